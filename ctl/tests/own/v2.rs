//! v2 behaviour that the differential suite cannot cover: bootable backups, arguments that etcdctl
//! misparses, live watches, and hints for the v3 API.

use super::{ctl, ctl_ok, start};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;
use testbed::wait::{block_until, require};
use testbed::{Cluster, Version, programs, reference};

const LIMIT: Duration = Duration::from_secs(60);

/// Starts etcd 3.4.23, the last release with a v2 etcdctl, with extra flags.
fn etcd(dir: &Path, extra: &[&str]) -> Cluster {
    let program = reference(Version::V3_4_23, "etcd");
    Cluster::launch(&program, dir, 1, &[&["--logger=zap"], extra].concat())
}

const V2: &str = "--enable-v2=true";

fn command(args: &[&str]) -> Command {
    let mut command = Command::new(programs::quorate());
    command.env_clear().env("PATH", programs::path());
    command.env("ETCDCTL_API", "2").arg("ctl").args(args);
    command
}

fn v2(url: &str, args: &[&str]) -> Output {
    command(&[&["--endpoints", url], args].concat()).output().unwrap()
}

/// Stdout followed by stderr.
fn output_of(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

/// Runs a v2 command, asserts success and returns stdout.
fn v2_ok(url: &str, args: &[&str]) -> String {
    let output = v2(url, args);
    assert!(output.status.success(), "{args:?}: {}", output_of(&output));
    String::from_utf8(output.stdout).unwrap()
}

/// etcdctl silently misparses these command lines.
#[test]
fn arguments_that_etcdctl_misparses() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = etcd(dir.path(), &[V2]);
    let url = cluster.client_urls()[0].clone();
    let address = url.trim_start_matches("http://");
    // etcdctl stores the value `--ttl`.
    assert_eq!(v2_ok(&url, &["mk", "--in-order", "q", "job", "--ttl", "100"]), "job\n");
    assert!(v2_ok(&url, &["-o", "json", "ls", "q"]).contains("\"ttl\":"));
    // etcdctl does not sort, because the flag follows an argument.
    for key in ["b", "a", "c"] {
        v2_ok(address, &["set", &format!("s/{key}"), "1"]);
    }
    assert_eq!(v2_ok(address, &["ls", "-r", "s", "--sort"]), "/s/a\n/s/b\n/s/c\n");
    // etcdctl grants one role named `r1,r2`, and then fails to show the user.
    for args in [["user", "add", "u:pw"], ["role", "add", "r1"], ["role", "add", "r2"]] {
        v2_ok(&url, &args);
    }
    v2_ok(&url, &["user", "grant", "u", "--roles", "r1,r2"]);
    assert_eq!(v2_ok(&url, &["user", "get", "u"]), "User: u\nRoles:   r1 r2\n");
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
    let dir = tempfile::tempdir().unwrap();
    let cluster = etcd(dir.path(), &[V2]);
    let url = cluster.client_urls()[0].clone();
    let waiting = watch(&url, &["watch", "-r", "w"]);
    v2_ok(&url, &["set", "elsewhere", "1"]);
    v2_ok(&url, &["set", "w/a", "now"]);
    let output = waiting.wait_with_output().unwrap();
    assert_eq!((output_of(&output).as_str(), output.status.code()), ("[set] /w/a\nnow\n", Some(0)));

    let line =
        ["exec-watch", "w/a", "--", "sh", "-c", "echo $ETCD_WATCH_VALUE$ETCDCTL_API; kill $PPID"];
    let waiting = watch(&url, &line);
    v2_ok(&url, &["set", "w/a", "then"]);
    assert_eq!(output_of(&waiting.wait_with_output().unwrap()), "then\n");
}

/// A running member's backup has the v2 keys, and a stopped member's has all keys. etcd starts on
/// both. An existing backup is never overwritten.
#[test]
fn etcd_starts_on_a_backup() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    // A low snapshot count makes the backup start from a snapshot.
    let mut cluster = etcd(dir.path(), &[V2, "--snapshot-count=20"]);
    let url = cluster.client_urls()[0].clone();
    for n in 0..30 {
        v2_ok(&url, &["set", &format!("dir/k{n}"), &n.to_string()]);
        ctl_ok(&["--endpoints", &url, "put", &format!("new{n}"), &n.to_string()]);
    }
    v2_ok(&url, &["rm", "dir/k3"]);
    let listed = v2_ok(&url, &["ls", "-r", "--sort"]);
    let (source, live, whole) = (path("m1"), path("live"), path("whole"));
    let backup = |to: &str, more: &[&str]| {
        command(&[&["backup", "--data-dir", &source, "--backup-dir", to], more].concat())
            .output()
            .unwrap()
    };
    let output = backup(&live, &[]);
    assert!(output.status.success(), "{}", output_of(&output));
    let again = backup(&live, &[]);
    assert_eq!(again.status.code(), Some(1));
    assert!(output_of(&again).contains("refusing to overwrite"), "{}", output_of(&again));
    cluster.members[0].process.stop(LIMIT).unwrap();
    let output = backup(&whole, &["--with-v3"]);
    assert!(output.status.success(), "{}", output_of(&output));

    for (name, count) in [("live", "0"), ("whole", "30")] {
        // Move the copy to where the member expects its data directory.
        let place = dir.path().join(format!("on-{name}"));
        std::fs::create_dir(&place).unwrap();
        std::fs::rename(dir.path().join(name), place.join("m1")).unwrap();
        let cluster = etcd(&place, &[V2, "--force-new-cluster"]);
        let url = cluster.client_urls()[0].clone();
        assert_eq!(v2_ok(&url, &["ls", "-r", "--sort"]), listed, "{name}");
        assert_eq!(v2_ok(&url, &["get", "dir/k29"]), "29\n");
        assert!(v2_ok(&url, &["member", "list"]).contains("name=m1"));
        let found = ctl_ok(&[
            "--endpoints",
            &url,
            "get",
            "new",
            "--prefix",
            "--count-only",
            "-w",
            "fields",
        ]);
        assert!(found.contains(&format!("\"Count\" : {count}\n")), "{name}: {found}");
        v2_ok(&url, &["set", "goes", "on"]);
        ctl_ok(&["--endpoints", &url, "put", "goes", "on"]);
    }
}

/// For a Quorate directory, `backup` creates nothing and suggests the snapshot commands.
#[test]
fn backups_of_quorate_are_snapshots() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = start(dir.path(), 1);
    let source = dir.path().join("m1").to_str().unwrap().to_owned();
    let target = dir.path().join("copy");
    let args = ["backup", "--data-dir", &source, "--backup-dir", target.to_str().unwrap()];
    let output = command(&args).output().unwrap();
    let text = output_of(&output);
    assert_eq!(output.status.code(), Some(1));
    assert!(text.contains("quorate ctl snapshot save FILE") && !target.exists(), "{text}");
    cluster.members[0].process.stop(LIMIT).unwrap();
    let line = text.lines().find(|line| line.contains("snapshot export")).unwrap();
    let file = dir.path().join("saved.db").to_str().unwrap().to_owned();
    let args: Vec<String> =
        line.split_whitespace().skip(3).map(|word| word.replace("FILE", &file)).collect();
    ctl_ok(&args.iter().map(String::as_str).collect::<Vec<_>>());
}

#[test]
fn a_server_without_v2_yields_a_hint() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = etcd(dir.path(), &[]);
    let url = cluster.client_urls()[0].clone();
    for (args, code) in
        [(&["set", "a", "b"][..], 4), (&["member", "list"], 1), (&["user", "list"], 1)]
    {
        let output = v2(&url, args);
        assert_eq!(output.status.code(), Some(code));
        assert!(
            output_of(&output).contains("--enable-v2=true"),
            "{args:?}: {}",
            output_of(&output)
        );
    }
}

/// A command that exists only in the other API yields a hint.
#[test]
fn commands_of_the_other_api() {
    let output = ctl(&["set", "foo", "it's"]);
    let text = output_of(&output);
    assert_eq!(output.status.code(), Some(1));
    assert!(text.starts_with("Error: unknown command \"set\" for \"quorate ctl\"\n"), "{text}");
    assert!(
        text.contains("\tquorate ctl put foo 'it'\\''s'\n") && text.contains("ETCDCTL_API=2"),
        "{text}"
    );
    let output = command(&["put", "foo", "bar"]).output().unwrap();
    let text = output_of(&output);
    assert_eq!(output.status.code(), Some(3));
    assert!(
        text.starts_with("No help topic for 'put'\n") && text.contains("is a v3 command"),
        "{text}"
    );
}

/// The suggested v3 commands can be pasted into a shell, and do what the v2 command would.
#[test]
fn hints_can_be_pasted() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = start(dir.path(), 1);
    let url = cluster.client_urls()[0].clone();
    let paste = |args: &[&str]| {
        let text = output_of(&ctl(&[&["--endpoints", &url], args].concat()));
        let lines: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix('\t')).collect();
        assert!(!lines.is_empty(), "{text}");
        let program = programs::dir();
        let path = format!("{}:{}", program.display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
        output_of(&shell.env("PATH", path).args(["-c", &lines.join("\n")]).output().unwrap())
    };
    assert_eq!(paste(&["set", "a/b", "it's $HOME"]), "OK\n");
    assert_eq!(paste(&["ls", "a"]), "a/b\n\n");
    assert!(paste(&["mk", "a/b", "x"]).starts_with("FAILURE"));
    assert!(paste(&["update", "a/b", "two words"]).starts_with("SUCCESS"));
    assert!(paste(&["set", "a/b", "x", "--swap-with-value", "else"]).starts_with("FAILURE"));
    assert_eq!(ctl_ok(&["--endpoints", &url, "get", "a/b", "--print-value-only"]), "two words\n");
    assert!(paste(&["cluster-health"]).contains("is healthy"));
    assert_eq!(paste(&["rm", "-r", "a"]), "1\n");
}
