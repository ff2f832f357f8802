//! A name or a command selects its tool, which behaves the same however it was reached.

use std::fs;

use quorate_version::RELEASE;
use testbed::{free_url, programs};

use crate::run::{run, run_file, run_with};

#[test]
fn each_file_name_is_its_tool() {
    // A release's programs name another commit than this test's build.
    let own = run("quorate --version").ok();
    assert!(own.starts_with(&format!("quorate {RELEASE} (")), "{own}");
    let full = own.trim_start_matches("quorate ").trim_end();
    assert_eq!(run("kubectl-quorate --version").ok(), format!("kubectl-quorate {full}\n"));
    assert!(run("quorate ctl --version").ok().starts_with(&format!("quorate ctl version: {full}")));
    for name in ["etcdctl", "etcdutl"] {
        let link = programs::standing_in_for(name);
        assert!(run_file(&link, "version", &[]).ok().starts_with(&format!("{name} version: 3.")));
        assert_eq!(run_file(&link, "doctor", &[]).code, Some(1));
    }
    for words in ["run --print-config", "prepare-service --help", "pod watch --help"] {
        let saved = run(&format!("quorate-backup-agent {words}"));
        assert_eq!(saved.ok(), run(&format!("quorate backup {words}")).ok());
    }
    assert_eq!(run("quorate-backup-agent backup now -h").ok(), run("quorate backup now -h").ok());
}

#[test]
fn the_plugin_recovers_only_with_the_flags_for_a_release() {
    let help = run("kubectl-quorate recover --help").ok();
    assert!(help.contains("--leave-out <POD>") && !help.contains("--data-dir"), "{help}");
    for flags in ["--data-dir d", "--others-are-off", "--store /s", "--undo --revision 2"] {
        let printed = run(&format!("kubectl-quorate recover {flags}"));
        assert_eq!(printed.code, Some(2), "{printed:#?}");
    }
}

/// The file has no tool beside it, and no `PATH`.
#[test]
fn one_renamed_file_is_every_tool() {
    let dir = tempfile::tempdir_in(programs::build_dir()).expect("a directory");
    let file = dir.path().join("download");
    let built = programs::quorate();
    fs::hard_link(built, &file).or_else(|_| fs::copy(built, &file).map(drop)).expect("a copy");
    assert_eq!(run_file(&file, "-h", &[]), run("quorate -h"));
    let plugin = dir.path().join("kubectl-quorate");
    fs::rename(&file, &plugin).expect("a new name");
    assert_eq!(run_file(&plugin, "version", &[]).ok(), run("quorate ctl version").ok());
}

#[test]
fn each_command_has_its_exit_codes() {
    let store = tempfile::tempdir().expect("a directory");
    let store = format!("--store=file://{}", store.path().display());
    let nobody = format!("--endpoints={}", free_url());
    for (words, code) in [
        (vec!["ctl version -w json"], 0),
        (vec!["ctl get --no-such-flag"], 1),
        (vec!["ctl get", &nobody], 128),
        (vec!["doctor --no-such-flag"], 3),
        (vec!["doctor -w table", &nobody], 3),
        (vec!["--no-such-flag"], 2),
        (vec!["--check stray"], 3),
        (vec!["backup list --output=json", &store], 0),
        (vec!["backup verify latest", &store], 4),
        (vec!["backup now --no-such-flag"], 2),
        (vec!["host-operation --protocol"], 0),
        (vec!["backup run --print-config"], 0),
    ] {
        let printed = run(&format!("quorate {}", words.join(" ")));
        assert_eq!(printed.code, Some(code), "{printed:#?}");
    }
}

#[test]
fn a_line_in_a_session_has_its_own_output_and_exit_code() {
    let store = tempfile::tempdir().expect("a directory");
    let store = format!("--store=file://{}", store.path().display());
    let session = "quorate backup pod in-session /nonexistent --workload=none --pod=agent --";
    for words in ["backup list --output=json", "backup verify latest", "backup now --no-such-flag"]
    {
        let alone = run(&format!("quorate {words} {store}"));
        let wrapped = run(&format!("{session} {words} {store}"));
        assert_eq!((wrapped.code, wrapped.stdout), (alone.code, alone.stdout), "{words}");
    }
}

#[test]
fn the_v2_api_applies_only_to_ctl() {
    let v2 = [("ETCDCTL_API", "2")];
    assert!(run_with("quorate doctor -h", &v2).ok().contains("Usage: quorate doctor"));
    assert!(run_with("quorate ctl mkdir -h", &v2).ok().contains("\n   quorate ctl mkdir /"));
}

#[test]
fn an_unknown_command_says_which_one_is_meant() {
    for (word, hint) in [
        ("docter", "did you mean `quorate doctor`?"),
        ("status", "did you mean `quorate backup status`?"),
        ("banana", "`quorate -h` lists the commands"),
        ("setpu", "did you mean `quorate backup setup`?"),
        ("get", "did you mean `quorate backup get` or `quorate ctl get`?"),
        ("--endpoints a:1 member list", "did you mean `quorate ctl member`?"),
    ] {
        let printed = run(&format!("quorate {word}"));
        assert_eq!(printed.code, Some(2), "{printed:#?}");
        assert!(printed.stderr.ends_with(&format!("\nhint: {hint}\n")), "{printed:#?}");
    }
}

#[test]
fn the_way_to_import_and_export_keys_is_named() {
    for (line, hint) in [
        ("import", "`quorate restore-keys --all-keys --from-file FILE`"),
        ("export", "`quorate ctl get --prefix PREFIX -w json`"),
        ("restore-keys --from-file app.json", "--all-keys"),
    ] {
        run(&format!("quorate {line}")).assert_exit(2, hint);
    }
    assert!(run("quorate restore-keys -h").ok().contains("--all-keys"));
}

#[test]
fn the_settings_of_the_service_apply_under_every_name() {
    let root = tempfile::tempdir().expect("a directory");
    let store = root.path().join("store");
    fs::create_dir(&store).expect("a store");
    fs::create_dir_all(root.path().join("etc/default")).expect("a directory");
    let settings = format!("QUORATE_BACKUP_STORE=file://{}\n", store.display());
    fs::write(root.path().join("etc/default/quorate-backup-agent"), settings).expect("written");
    let host = [("QUORATE_HOST_ROOT", root.path().to_str().expect("text"))];
    for name in ["quorate backup", "quorate-backup-agent"] {
        let listed = run_with(&format!("{name} list --output=json"), &host).ok();
        assert!(listed.contains("\"backups\""), "{name}: {listed}");
    }
}

#[test]
fn a_missing_store_names_the_command_that_sets_one_up() {
    let text = run("quorate backup status");
    assert_eq!((text.code, text.stdout.as_str()), (Some(2), ""), "{text:#?}");
    assert!(text.stderr.starts_with("error: no backup store is configured\n"), "{text:#?}");
    assert!(text.stderr.contains("quorate backup setup`"), "{text:#?}");
    let json = run("quorate backup list --output=json");
    assert_eq!(json.code, Some(2), "{json:#?}");
    assert!(json.stdout.contains(r#""error": "no_store""#), "{json:#?}");
}
