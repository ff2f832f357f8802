//! The config file, and its precedence relative to variables and flags.

use crate::support::{Agent, Cluster, assert_shows, temp_dir, text};

/// Flags override variables, which override the file. An unknown key is rejected with a suggestion.
#[tokio::test(flavor = "multi_thread")]
async fn flags_and_variables_override_the_config_file() {
    let dir = temp_dir();
    let config = dir.path().join("backup.toml");
    let store = |name: &str| format!("file://{}/{name}", dir.path().display());
    std::fs::write(&config, format!("\u{feff}store = \"{}\"\r\n", store("a"))).expect("written");
    let agent = Agent::default().with("--config", text(&config));

    agent.backup(&["list"]).await.ok().prints(&store("a"));
    let agent = agent.with_variable("QUORATE_BACKUP_STORE", &store("b"));
    agent.backup(&["list"]).await.ok().prints(&store("b"));
    agent.backup(&["list", "--store", &store("c")]).await.ok().prints(&store("c"));

    std::fs::write(&config, "keep-weakly = 5\n").expect("written");
    agent.backup(&["list"]).await.fails_with(2, "keep-weekly");
}

/// `--print-config` shows every setting, and its output is an equivalent config file.
#[tokio::test(flavor = "multi_thread")]
async fn print_config_output_is_a_valid_config_file() {
    let dir = temp_dir();
    let config = dir.path().join("backup.toml");
    let arguments = ["run", "--print-config", "--keep-daily", "7", "--store", "file:///b"];
    let printed = Agent::default().backup(&arguments).await.ok().stdout;
    assert_shows(&printed, &["\nkeep-daily = 7\n", "\n# keep-last = 0\n"]);
    let n_settings = printed.lines().filter(|line| line.contains(" = ")).count();
    assert!(n_settings > 30, "{n_settings}");
    std::fs::write(&config, &printed).expect("written");
    let again = Agent::default().with("--config", text(&config));
    again.backup(&["run", "--print-config"]).await.ok().prints("keep-daily = 7");
}

/// An empty recipient list may come from a failed template.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_stored_with_an_empty_recipient_list() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let dir = temp_dir();
    let config = dir.path().join("backup.toml");
    let store = format!("store = \"file://{}/b\"\n", dir.path().display());
    std::fs::write(&config, format!("{store}encrypt_to = \"\"\n")).expect("written");
    let agent = Agent::default().with("--config", text(&config));
    let now = ["backup", "now", "--endpoints", &cluster.endpoints()];
    let run = ["backup", "run", "--runs=1", "--endpoints", &cluster.endpoints()];
    for arguments in [&now[..], &run, &["backup", "import", "snapshot.db"]] {
        agent.run(arguments).await.fails_with(2, "encrypt-to in the config file is empty");
    }
    assert!(!dir.path().join("b").exists());
    agent.backup(&["list"]).await.ok();

    let key = age::pq::Identity::generate().to_public().to_string();
    agent.with_variable("QUORATE_BACKUP_ENCRYPT_TO", &key).run(&now).await.ok();
    std::fs::write(&config, store).expect("written");
    let blank = agent.with_variable("QUORATE_BACKUP_ENCRYPT_TO", " ");
    blank.run(&now).await.fails_with(2, "QUORATE_BACKUP_ENCRYPT_TO is empty");
}

/// The order is the caller, the service's variables, and the service's config file.
#[tokio::test(flavor = "multi_thread")]
async fn the_service_is_a_layer_and_its_variables_reach_hooks() {
    let root = temp_dir();
    let path = |name: &str| root.path().join(name).display().to_string();
    let config =
        format!("store = '{}'\nkeep-last = 1\nkeep-daily = 1\nkeep-weekly = 1\n", path("store"));
    std::fs::write(path("backup.toml"), config).expect("written");
    // The hook shows the environment of a backup that fails at once, because its identity file is missing.
    let settings = format!(
        "QUORATE_BACKUP_CONFIG={}\nQUORATE_BACKUP_KEEP_LAST=2\nQUORATE_BACKUP_KEEP_DAILY=2\n\
         QUORATE_BACKUP_ON_FAILURE='echo \"[$AWS_PROFILE] [$TZ] [$QUORATE_BACKUP_KEEP_DAILY]\"'\n\
         QUORATE_BACKUP_IDENTITY_FILE={}\nQUORATE_BACKUP_SPOOL_DIR={}\nQUORATE_BACKUP_KEEP_DAYLY=1\n\
         QUORATE_BACKUP_ENDPOINTS=127.0.0.1:1\nETCDCTL_ENDPOINTS=127.0.0.1:2\n\
         AWS_PROFILE='a $b \"c\"'\nTZ=UTC\n",
        path("backup.toml"),
        path("missing"),
        path("")
    );
    std::fs::create_dir_all(path("etc/default")).expect("created");
    std::fs::write(path("etc/default/quorate-backup-agent"), settings).expect("written");
    let agent = Agent::default()
        .with_variable("QUORATE_HOST_ROOT", &path(""))
        .with_variable("QUORATE_BACKUP_KEEP_LAST", "3")
        .with_variable("TZ", "CET");
    let printed = agent.backup(&["run", "--print-config"]).await.ok().stdout;
    assert_shows(&printed, &["\nkeep-last = 3\n", "\nkeep-daily = 2\n", "\nkeep-weekly = 1\n"]);

    let log = agent.backup(&["now"]).await.fails(1).stderr;
    assert_shows(&log, &["[a $b \"c\"] [CET] [2]\n", "KEEP_DAYLY is not a known setting"]);
    assert!(log.matches("using the settings").count() == 1 && !log.contains("except"), "{log}");
}
