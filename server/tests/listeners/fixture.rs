//! Starts members and runs third-party tools against them.

use std::ffi::OsStr;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use testbed::wait::{Polling, block_until};
use testbed::{Leaf, Member, Pair, Pki, Process, Version, both_servers, free_port, reference};

/// Generous, so that a slow host does not fail a test.
pub const POLLING: Polling = Polling::secs(60).every_ms(50);

pub const HTTP: &str = "http://127.0.0.1";
pub const HTTPS: &str = "https://127.0.0.1";

/// Real etcd 3.7.4.
pub fn etcd() -> PathBuf {
    reference(Version::V3_7_4, "etcd")
}

/// A program's output and exit code.
#[derive(Debug)]
pub struct CommandOutput {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl CommandOutput {
    /// The output of a program that must have succeeded.
    #[track_caller]
    pub fn assert_success(self) -> String {
        assert_eq!(self.code, 0, "{self:?}");
        self.out
    }
}

/// Runs a program to completion without input.
pub fn run(program: &Path, args: &[impl AsRef<OsStr>]) -> CommandOutput {
    run_with_input(program, args, "")
}

/// Runs a program to completion.
pub fn run_with_input(program: &Path, args: &[impl AsRef<OsStr>], input: &str) -> CommandOutput {
    let mut command = Command::new(program);
    command.env_remove("ETCDCTL_ENDPOINTS").env("ETCDCTL_API", "3").args(args);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // A program that ignores its input may exit before the write.
    child.stdin.take().unwrap().write_all(input.as_bytes()).ok();
    let output = child.wait_with_output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    CommandOutput {
        code: output.status.code().unwrap_or(-1),
        out: text(&output.stdout),
        err: text(&output.stderr),
    }
}

pub fn curl(args: &[&str]) -> CommandOutput {
    run(Path::new("curl"), args)
}

/// Issues a server certificate, and returns `--cert-file` and `--key-file` for it.
pub fn certificate_flags(pki: &Pki) -> [String; 2] {
    let server = pki.issue(&Leaf { file: "server", ..Leaf::default() }).unwrap();
    [
        format!("--cert-file={}", server.cert.display()),
        format!("--key-file={}", server.key.display()),
    ]
}

/// The arguments with which `unshare` runs a program for which only the names in `hosts` resolve. It needs root.
pub fn private_hosts(dir: &Path, hosts: &str) -> Vec<String> {
    let [hosts_file, resolver] = ["hosts", "resolv.conf"].map(|name| dir.join(name));
    std::fs::write(&hosts_file, hosts).unwrap();
    // No DNS server listens there.
    std::fs::write(&resolver, "nameserver 127.0.0.1\noptions timeout:1 attempts:1\n").unwrap();
    let mount = format!(
        "mount --bind {} /etc/hosts && mount --bind {} /etc/resolv.conf && exec \"$0\" \"$@\"",
        hosts_file.display(),
        resolver.display()
    );
    ["-m", "sh", "-c", &mount].map(str::to_owned).into()
}

/// etcdctl with a line of arguments.
pub fn etcdctl(version: Version, flags: &[String], line: &str) -> CommandOutput {
    let words = line.split(' ').map(str::to_owned);
    let args: Vec<String> = flags.iter().cloned().chain(words).collect();
    run(&reference(version, "etcdctl"), &args)
}

/// etcdctl's flags for the endpoints and an optional client certificate.
pub fn flags(endpoints: &[String], pki: &Pki, pair: Option<&Pair>) -> Vec<String> {
    let mut flags = vec![
        format!("--endpoints={}", endpoints.join(",")),
        "--dial-timeout=5s".to_owned(),
        "--command-timeout=20s".to_owned(),
    ];
    match pair {
        Some(pair) => flags.extend(pair.client_flags(pki)),
        None => flags.push(format!("--cacert={}", pki.ca().display())),
    }
    flags
}

/// A running single-node cluster and its ports.
pub struct SingleNode {
    pub process: Process,
    pub client: u16,
    pub peer: u16,
}

impl SingleNode {
    /// `origins` are the client URLs and the peer URL without their ports. `{client}` and `{peer}` in `extra` become the ports.
    #[track_caller]
    pub fn start(
        program: &Path,
        dir: &Path,
        name: &str,
        origins: (&[&str], &str),
        extra: &[impl AsRef<str>],
    ) -> SingleNode {
        std::fs::create_dir_all(dir).unwrap();
        let (client, peer) = (free_port(), free_port());
        let fill = |flag: &str| {
            flag.replace("{client}", &client.to_string()).replace("{peer}", &peer.to_string())
        };
        let extra: Vec<_> = extra.iter().map(|flag| fill(flag.as_ref())).collect();
        let urls: Vec<_> = origins.0.iter().map(|origin| format!("{origin}:{client}")).collect();
        let member =
            Member::at(program, dir, name, &urls.join(","), &format!("{}:{peer}", origins.1));
        let process = member.single_node().with_arguments(&extra).started().process;
        SingleNode { process, client, peer }
    }

    /// Starts a member without TLS.
    #[track_caller]
    pub fn plain(program: &Path, dir: &Path, name: &str, extra: &[&str]) -> SingleNode {
        SingleNode::start(program, dir, name, (&[HTTP], HTTP), extra)
    }

    /// The client URL without TLS.
    pub fn url(&self) -> String {
        format!("{HTTP}:{}", self.client)
    }

    /// Runs etcdctl 3.7.4 against the member, without TLS.
    pub fn etcdctl(&self, line: &str) -> CommandOutput {
        etcdctl(Version::V3_7_4, &[format!("--endpoints={}", self.url())], line)
    }
}

/// Lazily starts a single Quorate member named `ours`, then a single etcd member named `etcd`.
pub fn both(dir: &Path, flags: &[&str]) -> impl Iterator<Item = (&'static str, SingleNode)> {
    both_servers()
        .into_iter()
        .map(move |(kind, program)| (kind, SingleNode::plain(&program, dir, kind, flags)))
}

/// A value of the member's metrics.
pub fn metric(port: u16, name: &str) -> u64 {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
    socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let mut text = String::new();
    socket.read_to_string(&mut text).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix(&format!("{name} ")));
    line.unwrap_or_else(|| panic!("no {name}")).parse::<f64>().unwrap() as u64
}

/// Waits until a metric has this value. `what` completes "waiting for".
#[track_caller]
pub fn wait_for_metric(what: &str, port: u16, name: &str, value: u64) {
    block_until(what, POLLING, || metric(port, name) == value);
}
