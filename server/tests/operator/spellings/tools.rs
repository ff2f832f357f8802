//! The endpoints and paths that `quorate ctl` takes, compared with `etcdctl` and `etcdutl`. `ctl/src/lib.rs` lists
//! the differences.

use super::cases::{PATHS, usual_settings};
use super::lab::{Form, Lab, etcd};
use super::outcome::walk;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use testbed::{Member, programs};

#[rustfmt::skip]
const ENDPOINTS: &[&str] = &[
    "", "127.0.0.1:2379", "127.0.0.1:02379", "127.0.0.1", "127.0.0.1:", "127.0.0.1:99999", ":2379", "0.0.0.0:2379",
    "localhost:2379", "LOCALHOST:2379", "HTTP://localhost:2379/", "http://localhost:2379/v3?x", "http://localhost:2379#x",
    "http://me:word@localhost:2379", "tcp://127.0.0.1:2379", "http:/127.0.0.1:2379", "https://127.0.0.1:2379", "[::]:2379",
    "[::1]:2379", "::1:2379", "http://[FD00:0::0001]:2379", "[::ffff:127.0.0.1]:2379",
    "http://[fe80::1%25eth0]:2379", "127.0.0.1:2379,", ",127.0.0.1:2379", "127.0.0.1:2379, [::1]:2379",
    "127.0.0.1:2379 [::1]:2379", "127.0.0.1:2379,127.0.0.1:2379", "127.0.0.1:1,127.0.0.1:2379", "unix://s:1", "unix:s:1",
    "unix://./s:1", "unix://$PWD/s:1", "unix:$PWD/s:1", "unix://missing", "unix://$PWD/my dir/größe/s",
];

/// With a CA and a client certificate.
#[rustfmt::skip]
const SECURE_ENDPOINTS: &[&str] = &[
    "127.0.0.1:2479", "HTTPS://LOCALHOST:2479/", "https://[0::1]:2479", "https://[fd00::1]:2479", "http://127.0.0.1:2379",
    "127.0.0.1:2379", "unixs://localhost:2",
];

/// Endpoints that work with only one of the two, as (endpoint, has certificates, works with `quorate ctl`).
const DIFFERENCES: &[(&str, bool, bool)] = &[
    ("http://127.0.0.1", false, true),
    ("127.0.0.1:2379/", false, true),
    ("[fe80::1%eth0]:2379", false, true),
    ("unix://s:1", true, true),
    ("unix://localhost:2", true, false),
    ("unixs://secure.sock", true, true),
];

const CERTIFICATES: [&str; 3] =
    ["--cacert=$PKI/ca.pem", "--cert=$PKI/server.pem", "--key=$PKI/server.key"];

#[test]
#[ignore = "long"]
fn endpoints_match_etcdctl() {
    let lab = Lab::enter();
    lab.reset(None);
    let mut settings = usual_settings();
    let listen = "http://[::]:2379,http://[::]:80,https://[::]:2479,unix://s:1,unix://$PWD/my dir/größe/s,\
        unixs://localhost:2,unixs://secure.sock";
    let tls = [("cert-file", "$PKI/server.pem"), ("key-file", "$PKI/server.key")];
    settings
        .extend([("listen-client-urls", listen), tls[0], tls[1]].map(|(k, v)| (k, v.to_owned())));
    let _server = lab.start(&etcd("etcd"), &settings, Form::Flags).unwrap();
    let plain = ENDPOINTS.iter().map(|text| (*text, false, None));
    let secure = SECURE_ENDPOINTS.iter().map(|text| (*text, true, None));
    let different =
        DIFFERENCES.iter().map(|(text, has_tls, works)| (*text, *has_tls, Some(*works)));
    // etcdctl fails only at its timeout, so all cases run at once.
    let started = plain.chain(secure).chain(different).map(|(text, has_tls, works)| {
        let endpoints = format!("--endpoints={text}");
        let flags = CERTIFICATES.into_iter().filter(|_| has_tls).chain([endpoints.as_str()]);
        let flags = Vec::from_iter(flags.map(|flag| lab.expand(flag)));
        let spawn = |(program, prefix): (PathBuf, Option<&str>)| {
            let mut command = Command::new(program);
            command.args(prefix).args(&flags).args([
                "--dial-timeout=20s",
                "--command-timeout=20s",
                "get",
                "k",
            ]);
            command.current_dir(&lab.work).stderr(std::process::Stdio::piped()).spawn().unwrap()
        };
        (
            text,
            works,
            [(etcd("etcdctl"), None), (programs::quorate().to_owned(), Some("ctl"))].map(spawn),
        )
    });
    let mut failures = Vec::new();
    for (text, works, children) in Vec::from_iter(started) {
        let [theirs, ours] = children.map(|child| child.wait_with_output().unwrap());
        let results = (theirs.status.success(), ours.status.success());
        if results != works.map_or((results.0, results.0), |works| (!works, works)) {
            failures
                .push(format!("{text:?}: {results:?} {}", String::from_utf8_lossy(&ours.stderr)));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

/// Both succeed or both fail, and they leave the same files.
#[test]
#[ignore = "long"]
fn paths_match_etcdctl_and_etcdutl() {
    let lab = Lab::enter();
    let snapshot = std::fs::read(lab.snapshot()).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let (client, peer) = ("https://127.0.0.1:2379", "http://127.0.0.1:2380");
    let member = Member::at(&etcd("etcd"), dir.path(), "m", client, peer);
    let _server = member.with_arguments(&lab.pki.server_flags().unwrap()).started();
    let read = |path| Some(std::fs::read(lab.expand(path)).unwrap());
    let mut failures = Vec::new();
    for (tool, line, x) in [
        ("etcdctl", "get k --cacert=PATH", read("$PKI/ca.pem")),
        ("etcdctl", "get k --cert=PATH", read("$PKI/server.pem")),
        ("etcdctl", "get k --key=PATH", read("$PKI/server.key")),
        ("etcdctl", "snapshot save PATH", None),
        ("etcdutl", "snapshot status PATH", Some(snapshot.clone())),
        ("etcdutl", "hashkv PATH", Some(snapshot.clone())),
        ("etcdutl", "snapshot restore PATH", Some(snapshot)),
    ] {
        for path in PATHS {
            let flags = CERTIFICATES.iter().filter(|_| tool == "etcdctl").copied();
            let words = flags.chain(line.split(' ')).map(|word| word.replace("PATH", path));
            let words = Vec::from_iter(words);
            let run = |program: &Path, words: &[String]| {
                lab.reset(x.as_deref());
                let is_done = lab.run_tool(program, words).status.success();
                let files = walk(&lab.work).into_iter().filter(|path| is_done && path.is_file());
                (is_done, BTreeSet::from_iter(files))
            };
            let theirs = run(&etcd(tool), &words);
            let ours = run(programs::quorate(), &[&["ctl".to_owned()], &words[..]].concat());
            if theirs != ours {
                let files = Vec::from_iter(theirs.1.symmetric_difference(&ours.1).take(3));
                failures.push(format!("{line} {path:?}: {:?} {files:?}", (theirs.0, ours.0)));
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}
