//! Settings with the formatting that is common in environment files and config files.

use crate::support::{Agent, temp_dir, text};

#[tokio::test(flavor = "multi_thread")]
async fn variables_tolerate_quotes_whitespace_and_case() {
    let agent = Agent::default()
        .with_variable("QUORATE_BACKUP_STORE", "\"file:///mnt/my prod#1\"\r")
        .with_variable("QUORATE_BACKUP_COMPRESSION", "ZSTD")
        .with_variable("QUORATE_BACKUP_OUTPUT", "JSON")
        .with_variable("QUORATE_BACKUP_S3_PATH_STYLE", "TRUE")
        .with_variable("QUORATE_BACKUP_KEEP_LAST", " 3\r")
        .with_variable("QUORATE_BACKUP_KEEP_DAILY", "overridden")
        .with_variable("QUORATE_BACKUP_JITTER", "\"\"")
        .with_variable("QUORATE_BACKUP_ON_SUCCESS", "true # fine");
    let printed = agent.backup(&["run", "--print-config", "--keep-daily", "7"]).await.ok().stdout;
    for line in [
        "store = \"file:///mnt/my prod#1\"",
        "compression = \"zstd\"",
        "s3-path-style = true",
        "keep-last = 3",
        "keep-daily = 7",
        "on-success = \"true # fine\"",
    ] {
        assert!(printed.contains(&format!("\n{line}\n")), "{line}: {printed}");
    }
    let store = temp_dir();
    let listed =
        agent.backup(&["list", "--store", &format!("file://{}", text(store.path()))]).await;
    assert!(listed.ok().json()["backups"].is_array());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_names_the_invalid_variable() {
    for (variable, value, cause) in [
        ("QUORATE_BACKUP_STORE", "file:///mnt/prod # the NAS", "comment"),
        ("QUORATE_BACKUP_COMPRESSION", "gzip", "zstd"),
        ("QUORATE_BACKUP_KEEP_LAST", "many", "invalid digit"),
    ] {
        let agent = Agent::default().with_variable(variable, value);
        let error = agent.backup(&["run", "--print-config"]).await.fails(2).stderr;
        assert!(error.contains(variable) && error.contains(cause), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn print_config_keeps_the_settings_of_the_file() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let lines = ["keep-daily = 7", "keep-last = 0", "max-age = \"2h\"", "user = \"007\""];
    std::fs::write(file.path(), lines.join("\n")).expect("written");
    let agent = Agent::default().with("--config", text(file.path()));
    let printed = agent.backup(&["run", "--print-config"]).await.ok().stdout;
    let mut active: Vec<_> =
        printed.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    active.sort();
    assert_eq!(active, lines);
}
