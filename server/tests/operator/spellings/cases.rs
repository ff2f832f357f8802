//! The spellings of each flag. `like`, `refused` and `accepted` list the differences from etcd, which
//! `docs/server-reference.md` summarises. Paths lose `.` and `..` without following symlinks. Stray spaces and quotes around a
//! directory are ignored, unless it exists under the name as written.
//!
//! `PORT` is the flag's usual port, `$PWD` the working directory and `$PKI` the certificates' directory. `Lab::reset`
//! creates the files that the paths refer to.

use std::collections::BTreeMap;

pub type Settings = BTreeMap<&'static str, String>;
type Pairs = &'static [(&'static str, &'static str)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    Same,
    /// Quorate does what etcd does with this other spelling.
    Like(&'static str),
    /// etcd starts, and Quorate exits with this message.
    Refused(&'static str),
    /// etcd exits, and Quorate starts with a warning, because an earlier release started.
    Accepted,
}

#[derive(Clone, Copy, Debug)]
pub struct Case {
    pub flag: &'static str,
    pub text: &'static str,
    /// Other flags that differ from the usual ones.
    pub with: Pairs,
    pub expect: Expect,
}

/// The flags with text values that are neither addresses nor paths. The tests of certificates cover the allowed names.
pub const OTHER_FLAGS: &str = "auto-compaction-mode auto-compaction-retention backend-bbolt-freelist-type cipher-suites \
    client-cert-allowed-cn client-cert-allowed-hostname discovery-fallback discovery-password discovery-srv-name \
    discovery-token discovery-user distributed-tracing-instance-id distributed-tracing-service-name feature-gates \
    initial-cluster-state initial-cluster-token log-format log-level log-rotation-config-json logger metrics \
    peer-cert-allowed-cn peer-cert-allowed-hostname storage-engine storage-layout tls-max-version tls-min-version \
    v2-deprecation";

const PLAIN: &str = "http://127.0.0.1:PORT";

#[rustfmt::skip]
const URLS: &[&str] = &[
    "", "HTTP://127.0.0.1:PORT", "https://127.0.0.1:PORT", "127.0.0.1:PORT", "http:/127.0.0.1:PORT", "tcp://127.0.0.1:PORT",
    "http://127.0.0.1:PORT/", "http://127.0.0.1:PORT?x", "http://127.0.0.1:PORT # comment", "http://me:word@127.0.0.1:PORT",
    "http://127.0.0.1", "http://127.0.0.1:", "http://127.0.0.1:0PORT", "http://127.0.0.1:99999",
    "http://127.0.0.1:http", "http://0.0.0.0:PORT", "http://10.9.0.1:PORT", "http://10.9.0.2:PORT",
    "http://127.1:PORT", "http://127.0.0.01:PORT", "http://localhost:PORT", "http://LOCALHOST:PORT",
    "http://Etcd_1.example.:PORT", "http://größe.example:PORT", "http://${HOST}:PORT", "http://<host>:PORT",
    "http://[::]:PORT", "http://[FD00:0::0001]:PORT", "http://[::ffff:127.0.0.1]:PORT", "http://[::1]",
    "http://[fe80::1%eth0]:PORT", "http://[fe80::1%25eth0]:PORT",
    "http://[::1]:PORT, http://127.0.0.1:PORT\r", "http://[::1]:PORT http://127.0.0.1:PORT",
    "http://0.0.0.0:PORT,http://127.0.0.1:PORT", "http://localhost:PORT,http://127.0.0.1:PORT",
    "unix://localhost:PORT", "unix://größe.sock",
];

#[rustfmt::skip]
const NONSTANDARD_URLS: &[&str] = &[
    "http://:PORT", "http://::1:PORT", "http://[127.0.0.1]:PORT", "http://127.0.0.1:+PORT", "unix://localhost:name",
];

const MESSY_URLS: Pairs = &[
    ("http://127.0.0.1:PORT,", PLAIN),
    ("\"http://127.0.0.1:PORT\"", PLAIN),
    // etcd removes duplicates from flags and variables, but not from a config file.
    ("http://127.0.0.1:PORT,HTTP://127.0.0.1:PORT", PLAIN),
];

/// etcd's peer and metrics listeners ignore the path of a socket, and TLS on it.
#[rustfmt::skip]
const SOCKET_URLS: &[&str] = &[
    "unix://$PWD/s", "unix:$PWD/s", "unix://./s", "unix://$PWD/my dir/größe/s", "unix://$PWD/missing/s", "unixs://localhost:PORT",
];

#[rustfmt::skip]
const INITIAL_CLUSTERS: &[&str] = &[
    "m=HTTP://127.0.0.1:2380", "m=http://127.0.0.1:02380", "m=http://[::ffff:7f00:1]:2380", "m=http://127.0.0.1:2380/",
    "m=http://localhost:2380", "m=https://127.0.0.1:2380", "m=127.0.0.1:2380", "m=http://127.0.0.1", "m=", ",",
    "M=http://127.0.0.1:2380", "http://127.0.0.1:2380", ",m= http://127.0.0.1:2380\r,", "m=http://::1:2380",
    "m=http://127.0.0.1:2380,m=http://127.0.0.1:2380", "m=http://127.0.0.1:2380,n=http://127.0.0.1:2380",
    "m=http://127.0.0.1:2380 n=http://127.0.0.2:2380", "m=http://127.0.0.1:2380,n=http://${OTHER}:2380",
    "m=http://me@127.0.0.1:2380", "default=http://localhost:2380",
];

/// If the path is that of a file to read, `x` exists wherever its directory does.
#[rustfmt::skip]
pub const PATHS: &[&str] = &[
    "./x", "$PWD/real//x", "../work/x", "link/../x", "link-to-x", "my dir/größe/x", "x/", "missing/../x", "missing/a/x",
    "link", "",
];

#[rustfmt::skip]
const DIRECTORIES: &[&str] = &["x//", "link/x", "link/", "real/deep", "~/x", "link-to-x/y", "file/x", "-x"];
const MESSY_PATHS: Pairs = &[("x\r", "x"), ("\"x\"", "x")];

#[rustfmt::skip]
const DISCOVERY_ENDPOINTS: &[&str] = &[
    "127.0.0.1:12379", "HTTP://localhost:012379/", "[fd00::1]:12379", "http://[::1]:12379,http://127.0.0.1:12379",
];

const DEFAULT_CLIENT: Pairs = &[("advertise-client-urls", "http://localhost:2379")];
const DEFAULT_PEER: Pairs = &[("initial-advertise-peer-urls", "http://localhost:2380")];
const LISTED_BY_ADDRESS: Pairs = &[DEFAULT_PEER[0], ("initial-cluster", "m=http://10.9.0.1:2380")];
/// `Lab` uses its own resolver for SRV records, and that has only `::1` for `localhost`.
const BY_SRV: Pairs = &[
    ("discovery-srv", "quorate.test"),
    ("initial-advertise-peer-urls", "http://m.quorate.test:2380"),
];
const BY_SERVICE: Pairs = &[("discovery-token", "t")];
const BY_SECURE_SERVICE: Pairs = &[
    BY_SERVICE[0],
    ("discovery-endpoints", "https://127.0.0.1:12479"),
    ("discovery-cacert", "$PKI/ca.pem"),
    ("discovery-cert", "$PKI/server.pem"),
    ("discovery-key", "$PKI/server.key"),
];
const OVER_TLS: Pairs = &[
    ("listen-client-urls", "https://127.0.0.1:2379"),
    ("listen-peer-urls", "https://127.0.0.1:2380"),
    ("client-cert-file", "$PKI/server.pem"),
    ("client-key-file", "$PKI/server.key"),
    ("peer-client-cert-file", "$PKI/server.pem"),
    ("peer-client-key-file", "$PKI/server.key"),
];

/// Collects the cases of one flag. A spelling replaces an earlier one with the same text and the same other flags.
struct Spellings {
    flag: &'static str,
    with: Pairs,
    cases: Vec<Case>,
}

impl Spellings {
    fn add(mut self, text: &'static str, expect: Expect) -> Self {
        let Self { flag, with, .. } = self;
        self.cases.retain(|case| (case.text, case.with) != (text, with));
        self.cases.push(Case { flag, text, with, expect });
        self
    }

    fn same(self, texts: &[&'static str]) -> Self {
        texts.iter().fold(self, |all, text| all.add(text, Expect::Same))
    }

    fn like(self, pairs: Pairs) -> Self {
        pairs.iter().fold(self, |all, (text, other)| all.add(text, Expect::Like(other)))
    }

    fn refused(self, texts: &[&'static str], message: &'static str) -> Self {
        texts.iter().fold(self, |all, text| all.add(text, Expect::Refused(message)))
    }

    fn accepted(self, texts: &[&'static str]) -> Self {
        texts.iter().fold(self, |all, text| all.add(text, Expect::Accepted))
    }

    /// Sets the other flags for the spellings that follow.
    fn with(self, with: Pairs) -> Self {
        Self { with, ..self }
    }

    fn urls(self) -> Self {
        self.same(URLS).like(MESSY_URLS).accepted(NONSTANDARD_URLS)
    }

    fn urls_with_socket_paths(self) -> Self {
        let like = &[("unix://$PWD/s", "unix://s"), ("unix://./s", "unix://s")];
        self.urls().like(like).refused(&["unix://$PWD/missing/s"], "No such file or directory")
    }
}

/// The cases of a flag. There are none unless it takes an address or a path.
pub fn of(flag: &'static str) -> Vec<Case> {
    let all = Spellings { flag, with: &[], cases: Vec::new() };
    let both_schemes = &["https://127.0.0.1:PORT,http://127.0.0.1:PORT"];
    let wildcards = &["http://0.0.0.0:PORT", "http://[::]:PORT"];
    let all = match flag {
        "listen-client-urls" => (all.urls().same(SOCKET_URLS).same(both_schemes))
            .like(&[("http://:PORT", "http://0.0.0.0:PORT")])
            .with(DEFAULT_CLIENT)
            .same(wildcards)
            .with(BY_SRV)
            .same(&["http://localhost:PORT"]),
        "listen-client-http-urls" => all.urls().same(SOCKET_URLS).same(both_schemes),
        "listen-peer-urls" => (all.urls_with_socket_paths().same(both_schemes))
            .with(DEFAULT_PEER)
            .same(wildcards)
            .with(LISTED_BY_ADDRESS)
            .same(wildcards),
        "listen-metrics-urls" => all.urls_with_socket_paths(),
        "advertise-client-urls" | "initial-advertise-peer-urls" => {
            all.urls().same(SOCKET_URLS).accepted(&["http://[fe80::1%eth0]:PORT"])
        }
        "initial-cluster" => (all.same(INITIAL_CLUSTERS))
            .like(&[("", "m=http://127.0.0.1:2380")])
            .like(&[(" m =http://127.0.0.1:2380", "m=http://127.0.0.1:2380")])
            .with(&[("name", "default")])
            .like(&[("", "default=http://127.0.0.1:2380")]),
        "cors" => (all.same(&["*", "HTTP://localhost:PORT", "http://localhost", "localhost:PORT"]))
            .same(&["http://localhost:PORT/", "http://[::1]:PORT, http://localhost:PORT"])
            .like(&[("", "*"), ("*,http://localhost:PORT", "*")])
            .like(MESSY_URLS),
        "host-whitelist" => (all.same(&["*", "localhost", "LOCALHOST", "localhost:PORT"]))
            .same(&["::1,127.0.0.1,", "[::1]"])
            .like(&[("", "*"), ("::1, localhost", "::1,localhost")]),
        "distributed-tracing-address" => all.same(&["", "[::1]:4317", "http://localhost:4317/"]),
        "discovery-srv" => all.with(BY_SRV).same(&["quorate.test", "Quorate.TEST.", "other.test"]),
        "discovery-endpoints" => (all.with(BY_SERVICE).same(DISCOVERY_ENDPOINTS))
            .like(&[("127.0.0.1:12379,", "127.0.0.1:12379")]),
        _ => paths(all),
    };
    all.cases
}

fn paths(all: Spellings) -> Spellings {
    match all.flag {
        // The name is the default data directory.
        "name" => (all.with(&[("data-dir", "")]).same(&["größe 1", "real/x"])).like(MESSY_PATHS),
        "data-dir" => (all.same(PATHS).same(DIRECTORIES).same(&[".", "x/.", "link/..", "file"]))
            .like(MESSY_PATHS)
            // etcd creates this directory behind the link, and then looks for it beside the link.
            .like(&[("link/../x", "x")]),
        "wal-dir" => (all.same(PATHS).same(DIRECTORIES).same(&[".", "data", "data/wal"]))
            .same(&["data/member", "data/member/wal/", "data/member/log", "./data/member/../wal"])
            .like(MESSY_PATHS)
            // etcd fails on these, at the first start or at the second.
            .like(&[("x/.", "x"), ("missing/../x", "x"), ("link/../x", "x")])
            // etcd deletes whatever is at the path: a link, a file or a directory with its contents.
            .like(&[("link", "real/deep"), ("link/", "real/deep"), ("link-to-x", "real/x")])
            .refused(&["real"], "It needs a dedicated directory")
            .refused(&["file"], "Not a directory"),
        "log-outputs" => (all.same(PATHS).same(&["x,stderr", "x,./x", "file://$PWD/x"]))
            .like(&[("", "default"), ("x,", "x"), ("stdout, stderr", "stdout,stderr")])
            .with(&[("enable-log-rotation", "true")])
            .same(&["missing/a/x", "$PWD/my dir/größe/x"]),
        "config-file" | "auth-token" => all.same(PATHS).like(&[("x\r", "x")]),
        // Without one of these files, etcd tries to connect forever.
        "discovery-cert" | "discovery-key" | "discovery-cacert" => {
            let paths = Vec::from_iter(PATHS.iter().copied().filter(|path| !path.is_empty()));
            all.with(BY_SECURE_SERVICE).same(&paths)
        }
        // etcd starts without a readable list, and rejects every peer.
        "peer-crl-file" => (all.with(OVER_TLS).same(PATHS))
            .refused(&["x/", "missing/../x", "missing/a/x", "link"], "os error"),
        flag if flag.ends_with("-file") => all.with(OVER_TLS).same(PATHS),
        _ => all,
    }
}

impl Case {
    /// Whether other flags take this spelling through the same code.
    pub fn is_repeat(&self) -> bool {
        if self.flag == "listen-client-http-urls" {
            return self.text.starts_with("http://") && !self.text.contains(',');
        }
        self.with == OVER_TLS && !self.flag.contains("crl") && !self.text.is_empty()
    }

    /// All settings of the member, with `text` as the flag's value.
    pub fn settings(&self, text: &str) -> Settings {
        let mut settings = usual_settings();
        settings.extend(self.with.iter().map(|(flag, value)| (*flag, (*value).to_owned())));
        let port = match self.flag {
            "listen-peer-urls" | "initial-advertise-peer-urls" => "2380",
            "listen-metrics-urls" => "2381",
            "listen-client-http-urls" => "2382",
            _ => "2379",
        };
        let value = match self.flag {
            "auth-token" => format!("jwt,sign-method=ES256,priv-key={text}"),
            _ => text.replace("PORT", port),
        };
        if self.with == OVER_TLS || ["https:", "unixs:"].iter().any(|tls| value.contains(tls)) {
            let files = [
                (["cert-file", "peer-cert-file"], "$PKI/server.pem"),
                (["key-file", "peer-key-file"], "$PKI/server.key"),
                (["trusted-ca-file", "peer-trusted-ca-file"], "$PKI/ca.pem"),
            ];
            for (flags, file) in files {
                settings.extend(flags.map(|flag| (flag, file.to_owned())));
            }
        }
        settings.insert(self.flag, value);
        settings
    }
}

pub fn usual_settings() -> Settings {
    let settings = [
        ("name", "m"),
        ("data-dir", "data"),
        ("listen-client-urls", "http://127.0.0.1:2379"),
        ("advertise-client-urls", "http://127.0.0.1:2379"),
        ("listen-peer-urls", "http://127.0.0.1:2380"),
        ("initial-advertise-peer-urls", "http://127.0.0.1:2380"),
        ("heartbeat-interval", "20"),
        ("election-timeout", "200"),
        ("unsafe-no-fsync", "true"),
    ];
    settings.map(|(flag, value)| (flag, value.to_owned())).into()
}
