//! The undo file, units, settings, DaemonSet and chart of 0.4.0 work with today's program.
//! `testing/released/114fa879/README.md` describes them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_host::installation::syntax::{parse_environment_file, parse_unit};
use serde_json::Value;
use testbed::{output, programs, repository};

use crate::support::{Agent, Cluster, pairs, text, unpack};

fn saved(name: &str) -> PathBuf {
    repository().join("testing/released/114fa879").join(name)
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_undo_file_reverts_its_restore() {
    let dir = unpack(&saved("undo.tar.gz"));
    let cluster = Cluster::boot("3.6.18", &dir.path().join("m1"), "m1").await;
    let agent = Agent::default().at(&cluster);
    let file = dir.path().join("keys.undo");
    let redo = dir.path().join("redo.undo");
    agent
        .run(&["restore-keys", "--undo", text(&file), "--undo-file", text(&redo), "--yes"])
        .await
        .ok();
    let restored = pairs(&cluster.client().await).await;
    assert_eq!(restored, ["/app/added=new", "/app/changed=new", "/app/kept=old"]);
}

/// Asserts that the command starts the service, and that each of the agent's variables keeps its value.
fn assert_accepted(command: &[&str], variables: &BTreeMap<String, String>) {
    let name = Path::new(command[0]).file_name().expect("a program");
    let mut service = Command::new(programs::dir().join(name));
    service.args(&command[1..]).arg("--print-config");
    service.env("QUORATE_HOST_ROOT", "/nonexistent").envs(variables);
    let config = output(&mut service).expect("the settings are valid").replace('"', "");
    for (name, value) in variables {
        if let Some(setting) = name.strip_prefix("QUORATE_BACKUP_") {
            let line = format!("{} = {value}", setting.to_lowercase().replace('_', "-"));
            assert!(config.lines().any(|found| found == line), "no {line:?} in:\n{config}");
        }
    }
}

#[test]
fn released_units_and_settings_are_accepted() {
    const UNIT: &str = "etc/systemd/system/quorate-backup-agent.service";
    for (archive, has_unit) in [
        ("agent-setup.tar.gz", false),
        ("agent-setup-tarball.tar.gz", true),
        ("agent-setup-one-file.tar.gz", true),
    ] {
        let dir = unpack(&saved(archive));
        let packaged = repository().join("packaging/agent/quorate-backup-agent.service");
        let unit = parse_unit(&read(&if has_unit { dir.path().join(UNIT) } else { packaged }));
        let values = |key| unit.iter().filter(move |directive| directive.key == key);
        let mut settings =
            String::from_iter(values("Environment").map(|it| it.value.clone() + "\n"));
        settings += &read(&dir.path().join("etc/default/quorate-backup-agent"));
        let variables = parse_environment_file(&settings).into_iter();
        let variables = BTreeMap::from_iter(variables.map(|line| (line.name, line.value)));
        assert_eq!(variables["QUORATE_BACKUP_STORE"], "file:///srv/backups");
        let start = values("ExecStart").next().expect("a command");
        assert_accepted(&Vec::from_iter(start.value.split(' ')), &variables);
    }
}

#[test]
fn the_released_daemon_set_is_accepted() {
    let manifest: Value = serde_yaml_ng::from_str(&read(&saved("daemon-set.yaml"))).expect("YAML");
    let container = &manifest["spec"]["template"]["spec"]["containers"][0];
    let items = |field: &str| container[field].as_array().expect("a list").iter();
    let string = |value: &Value| value.as_str().expect("text").to_owned();
    let variables = items("env").map(|it| (string(&it["name"]), string(&it["value"])));
    let command = Vec::from_iter(items("command").filter_map(Value::as_str));
    assert_accepted(&command, &variables.collect());
}

/// `--help` comes last, so the parser has accepted every other word, and nothing runs.
#[test]
fn the_commands_of_released_units_and_charts_are_accepted() {
    for line in [
        "prepare-service",
        "run --metrics-address=0.0.0.0:9379 --schedule=@hourly --defrag-schedule=@daily",
        "pod prepare --cluster-id 75904c88 --empty",
        "pod watch",
        "pod settle 3",
        "pod defrag 3",
        "pod hook",
        "pod check-backups http://db-backup:9379",
    ] {
        let mut agent = Command::new(programs::named("quorate-backup-agent"));
        agent.args(line.split(' ')).arg("--help").env("QUORATE_HOST_ROOT", "/nonexistent");
        output(&mut agent).expect(line);
    }
}
