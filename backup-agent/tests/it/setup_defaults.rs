//! The defaults of `setup` protect, and a host that cannot run drills still has healthy backups.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use testbed::{SHOWN_KEY, Version, programs, reference, shown_key};

use crate::setup::{Host, SETTINGS};
use crate::setup_policy::Site;
use crate::support::{
    ACCESS_KEY, Agent, Cluster, Inbox, Observed, QUORATE, S3Server, SECRET_KEY, Stage,
    assert_shows, server_binary, text, write_age_key,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_bucket_gets_a_generated_key_and_the_certificates() {
    let (host, s3) = (Host::new(), S3Server::start().await);
    let (code, screen) = host.dialogue(&[
        ("Store for", &s3.store("p")),
        ("S3 endpoint", &s3.url),
        ("Region", ""),
        ("Access key ID", ACCESS_KEY),
        ("Secret access key", SECRET_KEY),
        ("Encrypt", ""),
        ("Paste the private key", ""),
        ("Paste the private key", SHOWN_KEY),
        ("Webhook URL", ""),
        ("Save the settings", "yes"),
    ]);
    assert_eq!(code, Some(0), "{screen}");
    assert_shows(&screen, &["That is not the line", "to 1 age key", "a test restore passed"]);
    let key = shown_key(&screen).expect("a key");
    assert_eq!(screen.matches(key).count(), 1, "{screen}");
    assert!(!host.read(SETTINGS).contains(key));
    let copy = fs::metadata(host.path("etc/quorate/age.key")).expect("a copy");
    assert_eq!(copy.permissions().mode() & 0o777, 0o600);

    // What the operator has saved is enough on another host.
    let (saved, archive) = (host.path("saved.txt"), host.path("files.tar"));
    fs::write(&saved, key).expect("written");
    let fetch = ["fetch", "--included", "latest", text(&archive)];
    let store = Agent::with_s3(&s3, "p");
    store.backup(&fetch).await.fails_with(7, "is encrypted");
    store.with("--identity-file", text(&saved)).backup(&fetch).await.ok();
    let listed = testbed::output(std::process::Command::new("tar").arg("-tf").arg(&archive));
    assert_shows(&listed.expect("an archive"), &["pki/ca.pem\n", "pki/server.key\n"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ctrl_c_leaves_no_secret_behind() {
    let site = Site::start().await;
    let temporary = site.path("tmp");
    let arguments = format!(
        "backup setup --endpoints {} --store {} --s3-endpoint {} --s3-region us-east-1",
        site.cluster.endpoints(),
        site.s3.store("p"),
        site.s3.url
    );
    let keys = crate::support::credentials();
    let mut variables = Vec::from_iter(keys.iter().map(|(name, value)| (&**name, &**value)));
    variables.push(("TMPDIR", text(&temporary)));
    fs::create_dir_all(site.path("a/etc")).expect("created");
    let answers = [
        ("Access key ID", ""),
        ("Encrypt", ""),
        ("Paste the private key", SHOWN_KEY),
        ("Webhook URL", "\x03"),
    ];
    let (code, screen) = crate::setup::converse(&site.path("a"), &arguments, &variables, &answers);
    assert_eq!(code, Some(130), "{screen}");
    assert_eq!(fs::read_dir(temporary).expect("setup has used it").count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_must_choose_plaintext_and_gets_deltas_and_drills() {
    let site = Site::start().await;
    site.setup("a", "--yes").await.fails_with(7, "--encrypt-to none");
    assert_eq!(site.settings("a"), "");
    let shown = site.setup("a", "--yes --encrypt-to none").await.ok().stdout;
    assert_shows(&shown, &["Deltas     every 10s", "every week", "a test restore passed"]);
    assert_eq!([site.policy("delta-every"), site.policy("drill-schedule")], ["10s", "@weekly"]);
    // The store has the choice now.
    site.setup("b", "--yes").await.ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_of_an_earlier_release_keeps_its_settings() {
    let site = Site::start().await;
    fs::create_dir_all(site.path("a/etc/default")).expect("created");
    let settings = format!("QUORATE_BACKUP_STORE={}\n", site.s3.store("p"));
    fs::write(site.path("a").join(SETTINGS), settings).expect("written");
    let shown = site.setup("a", "--yes").await.ok().stdout;
    assert_shows(&shown, &["Encryption off", "Deltas     off", "Drills     off"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drills_wait_for_the_private_key_without_an_alarm() {
    let site = Site::start().await;
    let identity = site.path("key.txt");
    let key = write_age_key(&identity);
    let requested = format!("--yes --encrypt-to {key} --drill-schedule @daily");
    site.setup("a", &requested).await.fails_with(7, "drills need the private key");
    let host = site.host("a").with("--schedule", "@every 1s").with("--jitter", "0s");
    let shown = host.backup(&["setup", "--yes", "--encrypt-to", &key]).await.ok().stdout;
    assert_shows(&shown, &["every week, but not here: drills need the private key"]);
    assert_no_drill_and_no_alarm(&site.service("a")).await;

    let wrong = site.path("wrong.txt");
    write_age_key(&wrong);
    let answers = [
        ("Encrypt", ""),
        ("Webhook", ""),
        ("to test restores", "yes"),
        ("private key, or its file", text(&wrong)),
        ("private key, or its file", text(&identity)),
    ];
    assert_shows(
        &site.dialogue("a", &answers),
        &["is not the private key", "a test restore passed"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_without_a_server_raises_no_alarm() {
    let Stage { agent, .. } = &Stage::start("3.7.4", 1).await;
    let agent = agent.with("--schedule", "@every 1s").with("--drill-schedule", "@weekly");
    assert_no_drill_and_no_alarm(&agent.with_variable("PATH", "/nonexistent")).await;
}

async fn assert_no_drill_and_no_alarm(agent: &Agent) {
    let inbox = Inbox::start().await;
    let running = Observed::start(&inbox.attach(agent), &[]);
    let mut status = running.until_healthy("active").await;
    // A drill that is due comes between two backups.
    for _ in 0..2 {
        let last = status["last_success_at"].clone();
        status = running.until(|status| status["last_success_at"] != last).await;
    }
    assert_eq!(status["healthy"], true, "{status}");
    assert!(status["last_drill_error"].is_null() && status["last_proved_at"].is_null(), "{status}");
    assert!(!inbox.events().contains(&"drill_failed".to_owned()));
    running.stop().await;
}

/// The service's login is a certificate, which a drill's server does not accept.
#[tokio::test(flavor = "multi_thread")]
async fn a_default_drill_that_cannot_run_fails_no_setup() {
    let (host, s3) = (Host::new(), S3Server::start().await);
    let mut login = host.pki.client("root").expect("a certificate").client_flags(&host.pki);
    login.push(format!("--endpoints={}", host.cluster.members[0].client_url));
    for words in ["user add root:secret", "user grant-role root root", "auth enable"] {
        let mut etcdctl = std::process::Command::new(reference(Version::V3_7_4, "etcdctl"));
        testbed::output(etcdctl.args(&login).args(words.split(' '))).expect(words);
    }
    let setup = Agent::with_s3(&s3, "p").with_variable("QUORATE_HOST_ROOT", text(&host.path("")));
    let flags = login.iter().filter_map(|flag| flag.split_once('='));
    let setup = flags.fold(setup, |agent, (flag, value)| agent.with(flag, value));
    let setup = setup.with("--encrypt-to", "none").with("--schedule", "@every 1s");
    let setup = setup.with("--jitter", "0s").with_server("3.7.4");
    setup.backup(&["setup", "--yes"]).await.ok().prints("no test restore: ");
    assert_no_drill_and_no_alarm(&setup).await;
    setup.backup(&["setup", "--yes", "--drill-schedule=@daily"]).await.fails_with(7, "drill");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_uses_the_clusters_server_although_both_are_installed() {
    for (version, name) in [("3.7.4", "etcd"), (QUORATE, "quorate-server")] {
        let cluster = Cluster::start(version, 1).await;
        let dir = crate::support::temp_dir();
        symlink(server_binary("3.7.4"), dir.path().join("etcd")).expect("linked");
        let path = format!("{}:{}", programs::path(), text(dir.path()));
        let store = Agent::with_directory(&dir.path().join("store")).with_variable("PATH", &path);
        store.at(&cluster).back_up().await;
        store.backup(&["drill"]).await.ok().prints(&format!("/{name} "));
    }
}
