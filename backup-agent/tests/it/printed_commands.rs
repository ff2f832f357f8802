//! The commands that the agent prints: which program they name, which flags they repeat, and that they work when pasted.

use std::fs;
use std::os::unix::fs::symlink;

use testbed::programs;

use crate::setup::{Host, SETTINGS};
use crate::support::{Agent, text};

const MISSING: &str = "20000101T000000Z-1-00000000";

/// A host whose service has a backup, and a `bin` with only `quorate`.
async fn host_with_service() -> Host {
    let host = Host::new();
    fs::create_dir(host.path("bin")).expect("the host is writable");
    symlink(programs::quorate(), host.path("bin/quorate")).expect("the host is writable");
    // `setup` rejects a store in the temporary directory, which the service's sandbox would hide.
    let files = [
        ("STORE", "store"),
        ("CACERT", "pki/ca.pem"),
        ("CERT", "pki/server.pem"),
        ("KEY", "pki/server.key"),
    ];
    let mut settings = format!("QUORATE_BACKUP_ENDPOINTS={}\n", host.cluster.members[0].client_url);
    for (name, path) in files {
        settings += &format!("QUORATE_BACKUP_{name}={}\n", text(&host.path(path)));
    }
    fs::create_dir_all(host.path("etc/default")).expect("the host is writable");
    fs::write(host.path(SETTINGS), settings).expect("the host is writable");
    host.agent().backup(&["now"]).await.ok();
    host
}

fn agent(host: &Host) -> Agent {
    host.agent().with_variable("PATH", text(&host.path("bin")))
}

/// The command that lists the backups, from the hint for one that does not exist.
async fn printed_list(agent: Agent) -> String {
    let shown = agent.backup(&["verify", MISSING]).await.fails(4).stderr;
    shown.split('`').nth(1).expect(&shown).to_owned()
}

/// As under sudo, the shell has none of the first command's variables.
async fn paste(host: &Host, command: &str) -> String {
    let root = host.path("");
    let root = text(&root);
    Agent::shell(&format!("QUORATE_HOST_ROOT={root} PATH={root}/bin {command}")).await.ok().stdout
}

#[tokio::test(flavor = "multi_thread")]
async fn only_what_the_operator_gave_is_repeated() {
    let host = host_with_service().await;
    let directories = ["store", "copy"].map(|name| host.path(name));
    let [store, copy] = directories.each_ref().map(|path| text(path));
    host.agent().backup(&["copy", "--store", store, "--store", copy]).await.ok();
    let cases = [
        (agent(&host), String::new()),
        (agent(&host).with("--s3-region", "a"), " --s3-region a".to_owned()),
        (agent(&host).with_variable("QUORATE_BACKUP_S3_REGION", "a"), " --s3-region a".to_owned()),
        // It has turned the service's settings off, so the next command must do that too.
        (agent(&host).with("--store", store), format!(" --store {store}")),
        (agent(&host).with_variable("QUORATE_BACKUP_STORE", copy), format!(" --store {copy}")),
    ];
    for (agent, flags) in cases {
        let command = printed_list(agent).await;
        assert_eq!(command, format!("quorate backup list{flags}"));
        let listed = paste(&host, &format!("{command} --output json")).await;
        let listed: serde_json::Value = serde_json::from_str(&listed).expect(&listed);
        assert_eq!(listed["backups"].as_array().map(Vec::len), Some(1), "{listed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_program_and_the_account_are_the_operators() {
    let host = host_with_service().await;
    let without_quorate = host.agent().with_variable("PATH", "/nonexistent");
    let path = programs::quorate().canonicalize().expect("the program exists");
    assert_eq!(printed_list(without_quorate).await, format!("{} backup list", text(&path)));
    let through_sudo = agent(&host).with_variable("SUDO_COMMAND", "/usr/bin/quorate backup verify");
    assert_eq!(printed_list(through_sudo).await, "sudo quorate backup list");
    let root_shell = agent(&host).with_variable("SUDO_COMMAND", "/bin/bash");
    assert_eq!(printed_list(root_shell).await, "quorate backup list");

    // The service cannot read its own settings file, and gets the values from systemd.
    fs::create_dir_all(host.path("proc/self")).unwrap();
    let group = "0::/system.slice/quorate-backup-agent.service\n";
    fs::write(host.path("proc/self/cgroup"), group).unwrap();
    let service = agent(&host).with("--store", text(&host.path("store")));
    assert_eq!(printed_list(service).await, "sudo quorate backup list");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_reaches_the_same_cluster() {
    let host = host_with_service().await;
    let endpoint = &host.cluster.members[0].client_url;
    let tls = [("cacert", "ca.pem"), ("cert", "server.pem"), ("key", "server.key")];
    let tls =
        tls.map(|(flag, file)| format!("--{flag} {}", text(&host.path(&format!("pki/{file}")))));
    let ctl = format!("quorate ctl --endpoints {endpoint} {}", tls.join(" "));
    paste(&host, &format!("{ctl} put /a 1")).await;
    paste(&host, &format!("{ctl} del /a")).await;
    let undo_of = async |agent: Agent| {
        let arguments = ["history", "/a", "--live", "--deletions", "--output", "json"];
        let history = agent.run(&arguments).await.ok().json();
        history["events"][0]["undo"].as_str().expect("a command").to_owned()
    };
    let named = undo_of(agent(&host).with("--endpoints", endpoint)).await;
    assert!(named.contains(&format!("--endpoints {endpoint} --cacert ")), "{named}");
    assert!(!named.contains("--store"), "{named}");
    paste(&host, &format!("{named} --dry-run")).await;

    let undo = undo_of(agent(&host)).await;
    assert_eq!(undo, "quorate restore-keys /a --exact --revision 2 --live");
    paste(&host, &format!("{undo} --yes --undo-file {}", text(&host.path("undo")))).await;
    assert_eq!(paste(&host, &format!("{ctl} get /a")).await, "/a\n1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_for_another_host_names_the_store() {
    let host = host_with_service().await;
    let members = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.2:1";
    let restore = agent(&host).with("--initial-cluster", members).with("--name", "a");
    let restore = restore.with("--data-dir", text(&host.path("restored")));
    let restored = restore.report(&["restore", "latest"]).await;
    let [here, elsewhere] =
        [0, 1].map(|index| restored["other_members"][index]["command"].as_str().unwrap());
    assert!(!here.contains("--store"), "{here}");
    paste(&host, here).await;
    fs::remove_dir_all(host.path("restored")).unwrap();
    let bin = host.path("bin");
    Agent::shell(&format!("QUORATE_HOST_ROOT=/nonexistent PATH={} {elsewhere}", text(&bin)))
        .await
        .ok();
}
