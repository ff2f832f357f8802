//! v2 behaviour that the differential suite cannot cover: bootable backups, arguments that etcdctl
//! misparses, live watches, and hints for the v3 API.

use crate::lab::{self, Lab, ctl, ctl_ok};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use testbed::wait::{block_until, require};
use testbed::{Printed, Version, programs, reference};

const LIMIT: Duration = Duration::from_secs(60);

/// Starts etcd 3.4.23, the last release with a v2 etcdctl, with extra flags.
fn etcd(extra: &[&str]) -> Lab {
    Lab::start(&reference(Version::V3_4_23, "etcd"), 1, &[&["--logger=zap"], extra].concat())
}

const V2: &str = "--enable-v2=true";

fn command(args: &[&str]) -> Command {
    let mut command = lab::command(&["ctl"]);
    command.env("ETCDCTL_API", "2").args(args);
    command
}

fn v2(url: &str, args: &[&str]) -> Printed {
    Printed::of(command(&["--endpoints", url]).args(args))
}

/// Runs a v2 command, asserts success and returns stdout.
fn v2_ok(url: &str, args: &[&str]) -> String {
    v2(url, args).ok()
}

/// etcdctl silently misparses these command lines.
#[test]
fn arguments_that_etcdctl_misparses() {
    let lab = etcd(&[V2]);
    let address = lab.url.trim_start_matches("http://");
    // etcdctl stores the value `--ttl`.
    assert_eq!(v2_ok(&lab.url, &["mk", "--in-order", "q", "job", "--ttl", "100"]), "job\n");
    assert!(v2_ok(&lab.url, &["-o", "json", "ls", "q"]).contains("\"ttl\":"));
    // etcdctl does not sort, because the flag follows an argument.
    for key in ["b", "a", "c"] {
        v2_ok(address, &["set", &format!("s/{key}"), "1"]);
    }
    assert_eq!(v2_ok(address, &["ls", "-r", "s", "--sort"]), "/s/a\n/s/b\n/s/c\n");
    // etcdctl grants one role named `r1,r2`, and then fails to show the user.
    for args in [["user", "add", "u:pw"], ["role", "add", "r1"], ["role", "add", "r2"]] {
        v2_ok(&lab.url, &args);
    }
    v2_ok(&lab.url, &["user", "grant", "u", "--roles", "r1,r2"]);
    assert_eq!(v2_ok(&lab.url, &["user", "get", "u"]), "User: u\nRoles:   r1 r2\n");
}

/// Starts a watch and returns once the server has registered it.
fn watch(url: &str, args: &[&str]) -> Child {
    let mut watch = command(&[&["--endpoints", url], args].concat());
    let child = watch.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    until_watched(url);
    child
}

fn until_watched(url: &str) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let config = quorate_client::Config::default();
    block_until("a watcher", LIMIT, || {
        let request = quorate_client::http_get(&config, url, "/v2/stats/store", LIMIT);
        let statistics: serde_json::Value =
            serde_json::from_slice(&runtime.block_on(request).unwrap().body).unwrap();
        require(statistics["watchers"] == 1, statistics)
    });
}

/// `watch` exits after the first event. `exec-watch` takes `KEY -- COMMAND`, which the etcdctl of
/// some distributions parses in reverse.
#[test]
fn watches_receive_live_events() {
    let lab = etcd(&[V2]);
    let waiting = watch(&lab.url, &["watch", "-r", "w"]);
    v2_ok(&lab.url, &["set", "elsewhere", "1"]);
    v2_ok(&lab.url, &["set", "w/a", "now"]);
    let output = Printed::from(waiting.wait_with_output().unwrap());
    assert_eq!((output.text().as_str(), output.code), ("[set] /w/a\nnow\n", Some(0)));

    let line =
        ["exec-watch", "w/a", "--", "sh", "-c", "echo $ETCD_WATCH_VALUE$ETCDCTL_API; kill $PPID"];
    let waiting = watch(&lab.url, &line);
    v2_ok(&lab.url, &["set", "w/a", "then"]);
    assert_eq!(Printed::from(waiting.wait_with_output().unwrap()).text(), "then\n");
}

/// A running member's backup has the v2 keys, and a stopped member's has all keys. etcd starts on
/// both. An existing backup is never overwritten.
#[test]
fn etcd_starts_on_a_backup() {
    // A low snapshot count makes the backup start from a snapshot.
    let mut lab = etcd(&[V2, "--snapshot-count=20"]);
    for n in 0..30 {
        v2_ok(&lab.url, &["set", &format!("dir/k{n}"), &n.to_string()]);
        lab.ok(&["put", &format!("new{n}"), &n.to_string()]);
    }
    v2_ok(&lab.url, &["rm", "dir/k3"]);
    let listed = v2_ok(&lab.url, &["ls", "-r", "--sort"]);
    let (source, live, whole) = (lab.path("m1"), lab.path("live"), lab.path("whole"));
    let backup = |to: &str, more: &[&str]| {
        Printed::of(command(&["backup", "--data-dir", &source, "--backup-dir", to]).args(more))
    };
    backup(&live, &[]).ok();
    backup(&live, &[]).assert_exit(1, "refusing to overwrite");
    lab.cluster.members[0].stop();
    backup(&whole, &["--with-v3"]).ok();

    for (name, count) in [("live", "0"), ("whole", "30")] {
        let data_dir = format!("--data-dir={}", lab.path(name));
        let lab = etcd(&[V2, "--force-new-cluster", &data_dir]);
        assert_eq!(v2_ok(&lab.url, &["ls", "-r", "--sort"]), listed, "{name}");
        assert_eq!(v2_ok(&lab.url, &["get", "dir/k29"]), "29\n");
        assert!(v2_ok(&lab.url, &["member", "list"]).contains("name=m1"));
        let found = lab.ok(&["get", "new", "--prefix", "--count-only", "-w", "fields"]);
        assert!(found.contains(&format!("\"Count\" : {count}\n")), "{name}: {found}");
        v2_ok(&lab.url, &["set", "goes", "on"]);
        lab.ok(&["put", "goes", "on"]);
    }
}

/// For a Quorate directory, `backup` creates nothing and suggests the snapshot commands.
#[test]
fn backups_of_quorate_are_snapshots() {
    let mut lab = Lab::quorate(1);
    let source = lab.path("m1");
    let target = lab.dir().join("copy");
    let args = ["backup", "--data-dir", &source, "--backup-dir", target.to_str().unwrap()];
    let output = Printed::of(&mut command(&args));
    output.assert_exit(1, "quorate ctl snapshot save FILE");
    assert!(!target.exists());
    lab.cluster.members[0].stop();
    let line = output.stderr.lines().find(|line| line.contains("snapshot export")).unwrap();
    let file = lab.path("saved.db");
    let args: Vec<String> =
        line.split_whitespace().skip(3).map(|word| word.replace("FILE", &file)).collect();
    ctl_ok(&args.iter().map(String::as_str).collect::<Vec<_>>());
}

#[test]
fn a_server_without_v2_yields_a_hint() {
    let lab = etcd(&[]);
    for (args, code) in
        [(&["set", "a", "b"][..], 4), (&["member", "list"], 1), (&["user", "list"], 1)]
    {
        v2(&lab.url, args).assert_exit(code, "--enable-v2=true");
    }
}

/// A command that exists only in the other API yields a hint.
#[test]
fn commands_of_the_other_api() {
    let output = ctl(&["set", "foo", "it's"]);
    let text = output.text();
    assert_eq!(output.code, Some(1));
    assert!(text.starts_with("Error: unknown command \"set\" for \"quorate ctl\"\n"), "{text}");
    assert!(
        text.contains("\tquorate ctl put foo 'it'\\''s'\n") && text.contains("ETCDCTL_API=2"),
        "{text}"
    );
    let output = Printed::of(&mut command(&["put", "foo", "bar"]));
    let text = output.text();
    assert_eq!(output.code, Some(3));
    assert!(
        text.starts_with("No help topic for 'put'\n") && text.contains("is a v3 command"),
        "{text}"
    );
}

/// The suggested v3 commands can be pasted into a shell, and do what the v2 command would.
#[test]
fn hints_can_be_pasted() {
    let lab = Lab::quorate(1);
    let paste = |args: &[&str]| {
        let text = lab.ctl(args).text();
        let lines: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix('\t')).collect();
        assert!(!lines.is_empty(), "{text}");
        Printed::of(
            Command::new("sh").env("PATH", programs::path()).args(["-c", &lines.join("\n")]),
        )
        .text()
    };
    assert_eq!(paste(&["set", "a/b", "it's $HOME"]), "OK\n");
    assert_eq!(paste(&["ls", "a"]), "a/b\n\n");
    assert!(paste(&["mk", "a/b", "x"]).starts_with("FAILURE"));
    assert!(paste(&["update", "a/b", "two words"]).starts_with("SUCCESS"));
    assert!(paste(&["set", "a/b", "x", "--swap-with-value", "else"]).starts_with("FAILURE"));
    assert_eq!(lab.ok(&["get", "a/b", "--print-value-only"]), "two words\n");
    assert!(paste(&["cluster-health"]).contains("is healthy"));
    assert_eq!(paste(&["rm", "-r", "a"]), "1\n");
}
