//! Edits of each format, compared with the complete expected text.

use quorate_host::installation::{Control, SettingSource};

use super::*;
use crate::member::MemberSetup;

const CLUSTER: &str = "m1=https://a:2380,m2=https://[fd00::2]:2380";
const PEER_URL: &str = "https://10.0.0.1:2380";

/// Plans the edits of a member whose settings are all in one file.
fn plan(
    control: Control,
    source: SettingSource,
    names: &[&str],
    path: &str,
    text: &str,
) -> Reconfiguration {
    let mut settings: Vec<_> = names.iter().map(|name| (*name, "old", source.clone())).collect();
    settings.push(("initial-advertise-peer-urls", PEER_URL, source));
    let mut member = MemberSetup::example(control, &settings);
    member.files.insert(path.into(), text.to_owned());
    member.reconfiguration(CLUSTER.to_owned(), None).expect("a plan")
}

fn pod(text: &str) -> String {
    let (control, source) =
        (Control::StaticPod { manifest: "/m".into() }, SettingSource::Flag { file: None });
    plan(control, source, &["force-new-cluster"], "/m", text).files.remove(0).after
}

fn service(source: SettingSource, names: &[&str], path: &str, text: &str) -> FileEdit {
    let mut edits =
        plan(Control::Systemd { unit: "etcd.service".into() }, source, names, path, text).files;
    assert_eq!(edits.len(), 1, "{edits:?}");
    edits.remove(0)
}

#[test]
fn a_manifest_keeps_its_comments_annotations_and_line_endings() {
    let head = "# by kubeadm\nmetadata:\n  annotations: {a: b}\nspec:\n  containers:\n  - command:\n    - etcd\n";
    let tail = "    - --name=m1  # mine\n    image: etcd\n";
    let expected = format!(
        "{head}    - --initial-cluster={CLUSTER}\n    - --initial-cluster-state=existing\n{tail}"
    );
    for flags in [
        "    - --initial-cluster=m1=x\n    - --force-new-cluster\n",
        "    - \"--initial-cluster\"\n    - m1=x\n    - '--initial-cluster-state=new'\n",
    ] {
        let text = format!("{head}{flags}{tail}");
        assert_eq!(pod(&text), expected);
        assert_eq!(pod(&text.replace('\n', "\r\n")), expected.replace('\n', "\r\n"));
    }
}

#[test]
fn a_manifest_with_another_layout_keeps_its_meaning() {
    let edited = pod(r#"{"spec": {"containers": [{"command": ["etcd"], "args": ["--data-dir=/d"],
            "env": [{"name": "ETCD_INITIAL_CLUSTER_STATE", "value": "new"}]}]}}"#);
    let command = PodManifest::parse("/m".as_ref(), &edited).expect("a manifest").command();
    let expected =
        format!("etcd --data-dir=/d --initial-cluster={CLUSTER} --initial-cluster-state=existing");
    assert_eq!(command.join(" "), expected);
    assert!(!edited.contains("ETCD_"), "{edited}");
}

#[test]
fn an_environment_file_is_edited_in_place() {
    let path = "/etc/default/etcd";
    let text = "# ETCD_INITIAL_CLUSTER=\"x\nETCD_INITIAL_CLUSTER=\"a,\\\n  b\"\nETCD_FORCE_NEW_CLUSTER=true\nETCD_INITIAL_CLUSTER_TOKEN=t";
    let source = SettingSource::EnvironmentFile { file: path.into() };
    assert_eq!(
        service(source, &["initial-cluster", "force-new-cluster"], path, text).after,
        format!(
            "# ETCD_INITIAL_CLUSTER=\"x\nETCD_INITIAL_CLUSTER={CLUSTER}\nETCD_INITIAL_CLUSTER_TOKEN=t\nETCD_INITIAL_CLUSTER_STATE=existing\n"
        )
    );
}

#[test]
fn a_unit_is_edited_in_etc_and_overridden_elsewhere() {
    let names = ["initial-cluster", "initial-cluster-state"];
    let text = "[Service]\nExecStart=/bin/etcd \\\n  --initial-cluster \"m1=x\" \\\n  --initial-cluster-state='new' --name %H\nUser=etcd\n";
    let command = format!(
        "ExecStart=/bin/etcd \\\n  --initial-cluster={CLUSTER} \\\n  --initial-cluster-state=existing --name %H\n"
    );
    let edit =
        |path: &str| service(SettingSource::Flag { file: Some(path.into()) }, &names, path, text);
    let in_place = edit("/etc/systemd/system/etcd.service").after;
    assert_eq!(in_place, format!("[Service]\n{command}User=etcd\n"));
    let FileEdit { path, before, after } = edit("/lib/systemd/system/etcd.service");
    assert!(path.starts_with("/etc/systemd/system/etcd.service.d") && before.is_none());
    assert!(after.ends_with(&format!("[Service]\nExecStart=\n{command}")), "{after}");
}

#[test]
fn a_config_file_takes_precedence() {
    let path = "/etc/etcd.yaml";
    let text = "# mine\ninitial-cluster: m1=x\nforce-new-cluster: true\nname: m1\n";
    let source = SettingSource::ConfigFile { file: path.into() };
    assert_eq!(
        service(source, &["initial-cluster", "force-new-cluster"], path, text).after,
        format!(
            "# mine\ninitial-cluster: '{CLUSTER}'\nname: m1\ninitial-cluster-state: 'existing'\n"
        )
    );
}

#[test]
fn the_summary_names_a_raised_quota() {
    let settings = [("initial-advertise-peer-urls", PEER_URL, SettingSource::Flag { file: None })];
    let mut member = MemberSetup::example(Control::StaticPod { manifest: "/m".into() }, &settings);
    let manifest = "spec:\n  containers:\n  - command:\n    - etcd\n    - --name=m1\n";
    member.files.insert("/m".into(), manifest.to_owned());
    let summary =
        |quota| member.reconfiguration(CLUSTER.to_owned(), Some(quota)).unwrap().summary();
    assert_eq!(summary(1 << 30).unwrap(), "edit /m");
    assert_eq!(summary(4 << 30).unwrap(), "edit /m, raise --quota-backend-bytes to 4294967296");
}

#[test]
fn a_name_cannot_inject_a_line() {
    let member = MemberSetup::example(Control::Systemd { unit: "etcd".into() }, &[]);
    let edits = member.reconfiguration("m1\nUser=root=http://a:1".to_owned(), None);
    assert!(matches!(edits, Err(crate::ControlError::Refused { .. })));
}

#[test]
fn a_script_is_left_to_the_operator() {
    let path = "/srv/start.sh";
    let source = SettingSource::Flag { file: Some(path.into()) };
    let settings = [("initial-advertise-peer-urls", PEER_URL, source)];
    let mut member = MemberSetup::example(Control::Systemd { unit: "etcd".into() }, &settings);
    member.installation.start_script = Some(path.into());
    let script = "export ETCD_INITIAL_CLUSTER_STATE=new\netcd --data-dir etcd \\\n  --initial-cluster \"$ALL\"\n";
    member.files.insert(path.into(), script.to_owned());
    let plan = member.reconfiguration(CLUSTER.to_owned(), None).expect("a plan");
    assert_eq!(plan.summary(), None);
    assert_eq!(
        plan.instructions(&member).join("\n"),
        format!(
            "--- {path}\n-export ETCD_INITIAL_CLUSTER_STATE=new\n+export ETCD_INITIAL_CLUSTER_STATE=existing\n\
             -  --initial-cluster \"$ALL\"\n+  --initial-cluster={CLUSTER}"
        )
    );
}

#[test]
fn a_compose_file_is_left_to_the_operator_with_the_lines_of_its_own_service() {
    let (path, source) = ("/srv/compose.yaml", SettingSource::Variable { file: None });
    let settings = [
        ("initial-advertise-peer-urls", PEER_URL),
        ("initial-cluster", "m1=x"),
        ("initial-cluster-state", "new"),
    ];
    let control = Control::Container { runtime: "docker".into(), name: "app-m1-1".into() };
    let mut member =
        MemberSetup::example(control, &settings.map(|(name, value)| (name, value, source.clone())));
    let container = serde_json::json!({
        "runtime": "docker", "name": "app-m1-1", "has_own_network": true, "lasting_mounts": [],
        "compose": {"project": "app", "service": "m1", "files": [path], "env_files": []},
    });
    member.installation.container = serde_json::from_value(container).expect("a container");
    let mut instructions = |service: &str| {
        let text = format!(
            "services:\n  m1:\n{service}\n  m2:\n    command: --initial-cluster=m1=x\n{service}"
        );
        member.files.insert(path.into(), text);
        let plan = member.reconfiguration(CLUSTER.to_owned(), None).expect("a plan");
        plan.instructions(&member).join("\n")
    };
    for (cluster, state) in [
        ("    - ETCD_INITIAL_CLUSTER=m1=x", "    - ETCD_INITIAL_CLUSTER_STATE=new"),
        ("    ETCD_INITIAL_CLUSTER: \"m1=x\"", "    ETCD_INITIAL_CLUSTER_STATE: 'new' # at first"),
    ] {
        let (new_cluster, new_state) =
            (cluster.replace("m1=x", CLUSTER), state.replace("new", "existing"));
        assert_eq!(
            instructions(&format!("{cluster}\r\n{state}")),
            format!(
                "--- {path}\n@@ service m1\n-{cluster}\n+{new_cluster}\n-{state}\n+{new_state}"
            )
        );
    }
    assert_eq!(
        instructions("    env_file: m1.env"),
        format!(
            "in {path}, service m1:\nETCD_INITIAL_CLUSTER={CLUSTER}\nETCD_INITIAL_CLUSTER_STATE=existing"
        )
    );
}
