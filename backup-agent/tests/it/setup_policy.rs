//! `setup` follows the policy in the store, and changes it only on request.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::setup::{SETTINGS, converse};
use crate::support::{
    Agent, Cluster, Observed, S3Server, assert_shows, credentials, put, temp_dir, text,
    write_age_key,
};

/// Without deltas, only the keep rules keep a backup.
const ONLY_SNAPSHOTS: &str = "--delta-every off --drill-schedule off";

/// One cluster and one bucket. Another name stands for another host, or for one that was installed again.
pub struct Site {
    pub cluster: Cluster,
    pub s3: S3Server,
    dir: TempDir,
}

impl Site {
    pub async fn start() -> Self {
        let cluster = Cluster::start("3.7.4", 1).await;
        Self { cluster, s3: S3Server::start().await, dir: temp_dir() }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn root(&self, host: &str) -> PathBuf {
        let root = self.path(host);
        fs::create_dir_all(root.join("etc")).expect("created");
        fs::write(root.join("etc/machine-id"), host).expect("written");
        root
    }

    /// Names neither the cluster nor the store.
    pub fn service(&self, host: &str) -> Agent {
        let root = self.root(host);
        let agent = Agent::default().with_variable("AWS_EC2_METADATA_DISABLED", "true");
        agent.with_variable("QUORATE_HOST_ROOT", text(&root)).with_variable("TMPDIR", text(&root))
    }

    pub fn host(&self, host: &str) -> Agent {
        let agent = Agent::with_s3(&self.s3, "p").at(&self.cluster);
        agent.with_variable("QUORATE_HOST_ROOT", text(&self.root(host)))
    }

    pub async fn setup(&self, host: &str, flags: &str) -> crate::support::RunOutput {
        let words = ["setup"].into_iter().chain(flags.split_whitespace());
        self.host(host).backup(&Vec::from_iter(words)).await
    }

    /// `answers` are those between the store's and the confirmation.
    pub fn dialogue(&self, host: &str, answers: &[(&str, &str)]) -> String {
        let arguments = format!(
            "backup setup --endpoints {} --store {} --s3-endpoint {} --s3-region us-east-1",
            self.cluster.endpoints(),
            self.s3.store("p"),
            self.s3.url
        );
        let keys = credentials();
        let keys = Vec::from_iter(keys.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        let answers = [&[("Access key ID", "")][..], answers, &[("Save the", "yes")][..]].concat();
        let (code, screen) = converse(&self.root(host), &arguments, &keys, &answers);
        assert_eq!(code, Some(0), "{screen}");
        screen
    }

    pub fn settings(&self, host: &str) -> String {
        fs::read_to_string(self.path(host).join(SETTINGS)).unwrap_or_default()
    }

    /// In all directories of the store.
    fn files(&self, prefix: &str) -> Vec<PathBuf> {
        let directories = fs::read_dir(self.s3.object_path(prefix)).into_iter().flatten().flatten();
        let files = directories.filter_map(|entry| entry.path().read_dir().ok()).flatten();
        files.flatten().map(|entry| entry.path()).collect()
    }

    fn snapshots(&self) -> BTreeSet<String> {
        self.snapshots_in("p")
    }

    fn snapshots_in(&self, prefix: &str) -> BTreeSet<String> {
        let names = self.files(prefix).into_iter().map(|file| text(&file).to_owned());
        names.filter(|name| name.contains(".snapshot.db")).collect()
    }

    fn assert_encrypted(&self) {
        let snapshots = self.snapshots();
        assert!(!snapshots.is_empty());
        assert!(snapshots.iter().all(|name| name.contains(".age")), "{snapshots:?}");
    }

    fn policy_file(&self) -> Option<PathBuf> {
        self.files("p").into_iter().find(|file| file.ends_with("policy.json"))
    }

    fn document(&self) -> Value {
        let file = self.policy_file().expect("a policy");
        serde_json::from_slice(&fs::read(file).expect("read")).expect("JSON")
    }

    pub fn policy(&self, flag: &str) -> Value {
        self.document()["policy"]["settings"][flag].clone()
    }

    /// As an edit by hand would.
    fn edit_policy(&self, flag: &str, value: &str) {
        let mut document = self.document();
        document["policy"]["settings"][flag] = value.into();
        fs::write(self.policy_file().expect("a policy"), document.to_string()).expect("written");
    }

    async fn back_up(&self, host: &str, n_backups: usize) {
        for number in 0..n_backups {
            put(&self.cluster.client().await, "key", &number.to_string()).await;
            self.service(host).back_up().await;
        }
    }

    /// Runs the host's agent until it has pruned.
    async fn prune_as_agent(&self, host: &str) {
        let running = Observed::start(&self.service(host), &["--lease-duration=1s"]);
        let known = self.snapshots();
        let mut last = Value::Null;
        // It prunes between two backups.
        for _ in 0..3 {
            let status = running.until(|status| status["last_backup_id"] != last).await;
            last = status["last_backup_id"].clone();
        }
        running.stop().await;
        assert!(!self.snapshots().is_subset(&known), "the agent took no backup");
    }

    /// Lets the first backup of the next `setup` fail, or succeed again.
    fn break_host(&self, host: &str, is_broken: bool) {
        let line = "QUORATE_BACKUP_SPOOL_DIR=/dev/null/spool\n";
        let settings = self.settings(host).replace(line, "") + if is_broken { line } else { "" };
        fs::write(self.path(host).join(SETTINGS), settings).expect("written");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_encrypted_store_gets_no_plaintext() {
    let site = Site::start().await;
    let identity = site.path("key.txt");
    let key = write_age_key(&identity);
    site.setup("a", &format!("--yes --encrypt-to {key} {ONLY_SNAPSHOTS}")).await.ok();
    site.host("a").backup(&["now"]).await;
    site.setup("b", "--yes").await.fails_with(7, "--identity-file");
    assert_eq!(site.settings("b"), "");
    site.assert_encrypted();

    site.setup("b", &format!("--yes --identity-file {}", text(&identity))).await.ok();
    site.setup("c", &format!("--yes --encrypt-to {key}")).await.ok();
    let screen = site.dialogue("d", &[("Is that your key", "yes"), ("Webhook", "")]);
    assert_shows(&screen, &[&key, "Deltas     off"]);
    for host in ["b", "c", "d"] {
        assert_shows(&site.settings(host), &[&key]);
    }
    site.assert_encrypted();

    // Only a request ends the encryption, and only on the hosts that it is made on.
    site.break_host("b", true);
    site.setup("b", "--yes --encrypt-to none").await.fails(7);
    assert_eq!(site.policy("encrypt-to"), key);
    site.break_host("b", false);
    site.setup("b", "--yes --encrypt-to none").await.ok().prints("stop encrypting");
    assert_eq!(site.policy("encrypt-to"), "none");
    site.setup("a", "--yes").await.fails_with(7, "has turned encryption off");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_or_a_text_that_was_put_into_the_store_is_not_adopted() {
    let site = Site::start().await;
    let identity = site.path("key.txt");
    let key = write_age_key(&identity);
    site.setup("a", &format!("--yes --encrypt-to {key} {ONLY_SNAPSHOTS}")).await.ok();
    let other = write_age_key(&site.path("other.txt"));
    site.edit_policy("encrypt-to", &format!("{key},{other}"));
    let with_identity = format!("--yes --identity-file {}", text(&identity));
    for (host, flags) in [("a", "--yes"), ("a", &with_identity), ("b", &with_identity)] {
        site.setup(host, flags).await.fails_with(7, "is yours");
        assert!(!site.settings(host).contains(&other));
    }
    let answers = [("Are those your keys", "no"), ("Encrypt", &key), ("Webhook", "")];
    assert_shows(&site.dialogue("b", &answers), &["encrypt to a new key"]);
    assert_eq!(site.policy("encrypt-to"), key);

    for (flag, value, own) in [
        ("schedule", "@daily\u{1b}[2J", "@hourly"),
        ("schedule", "0 * * *\n*", "@hourly"),
        ("time-zone", "\u{1b}[2J", "UTC"),
        ("encrypt-to", "age1\u{1b}[2J", key.as_str()),
    ] {
        site.edit_policy(flag, value);
        let refused = site.setup("c", &with_identity.replace("--yes", "--dry-run")).await;
        let shown = refused.stdout + &refused.stderr;
        assert!(!shown.contains(value), "{shown}");
        let shown = site.setup("a", &format!("--yes --{flag} {own}")).await.ok().stdout;
        assert!(!shown.contains(value), "{shown}");
        assert_eq!(site.policy(flag), own);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_key_reaches_the_other_hosts_without_its_private_key() {
    let site = Site::start().await;
    let identity = site.path("old.txt");
    let old = write_age_key(&identity);
    let with_identity = format!("--yes --identity-file {}", text(&identity));
    site.setup("a", &format!("{with_identity} --encrypt-to {old} {ONLY_SNAPSHOTS}")).await.ok();
    let new = write_age_key(&site.path("new.txt"));
    site.setup("a", &format!("--yes --encrypt-to {new}")).await.ok();
    site.setup("b", &format!("{with_identity} --encrypt-to {new} --copied-settings")).await.ok();
    assert_shows(&site.settings("b"), &[&new]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_encryption_is_the_end_of_the_included_files() {
    let site = Site::start().await;
    let file = site.path("key.txt");
    let key = write_age_key(&file);
    let include = format!("--yes --include {}", text(&file));
    site.setup("a", &format!("{include} --encrypt-to {key} {ONLY_SNAPSHOTS}")).await.ok();
    site.setup("a", &format!("{include} --encrypt-to none")).await.fails_with(2, "needs encrypted");
    site.setup("a", "--yes --encrypt-to none").await.ok().prints("no longer include");
    assert!(!site.settings("a").contains("\nQUORATE_BACKUP_INCLUDE"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuilt_host_deletes_no_kept_backup() {
    let site = Site::start().await;
    let first = format!("--yes --encrypt-to none --keep-within 90d {ONLY_SNAPSHOTS}");
    site.setup("old", &first).await.ok();
    site.back_up("old", 3).await;
    let before = site.snapshots();

    let rebuilt = site.host("new").with("--schedule", "@every 1s").with("--jitter", "0s");
    let shown = rebuilt.backup(&["setup", "--yes"]).await.ok().stdout;
    assert_shows(&shown, &["Using the cluster's policy", "within 90d", "change --schedule from"]);
    assert!(!shown.contains("DELETE"), "{shown}");
    assert_shows(&site.settings("new"), &["\nQUORATE_BACKUP_KEEP_WITHIN=90d"]);
    site.prune_as_agent("new").await;
    assert!(before.is_subset(&site.snapshots()), "{before:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_whose_rules_are_unknown_are_kept() {
    let site = Site::start().await;
    for _ in 0..3 {
        site.host("cron").back_up().await;
    }
    let before = site.snapshots();
    let host = site.host("a").with("--schedule", "@every 1s").with("--jitter", "0s");
    let host = host.with("--delta-every", "off").with("--drill-schedule", "off");
    host.backup(&["setup", "--yes"]).await.ok().prints("their rules are unknown");
    site.setup("b", "--yes --jitter 0s").await.ok().prints("their rules are unknown");
    site.prune_as_agent("b").await;
    assert!(before.is_subset(&site.snapshots()), "{before:?}");
    site.setup("a", "--dry-run --keep-daily 7").await.ok().prints("DELETE ");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shorter_retention_is_shown_and_waits_for_the_first_backup() {
    let site = Site::start().await;
    let first = format!("--yes --encrypt-to none --keep-within 90d {ONLY_SNAPSHOTS}");
    site.setup("a", &first).await.ok();
    site.setup("b", "--yes").await.ok();
    site.back_up("a", 2).await;
    let shorter = "--keep-within off --keep-hourly 0 --keep-daily 0 --keep-weekly 0 --keep-monthly 0 --keep-last 1";
    let plan = site.setup("b", &format!("--dry-run {shorter}")).await.ok().stdout;
    assert_shows(&plan, &["change --keep-within from 90d to off", "DELETE 3 backups"]);
    site.break_host("b", true);
    site.setup("b", &format!("--yes {shorter}")).await.fails(7);
    assert_eq!(site.policy("keep-within"), "90d");

    site.break_host("b", false);
    site.setup("b", &format!("--yes {shorter}")).await.ok();
    // The first host's stale settings do not change it back, also after a failed run.
    site.break_host("a", true);
    site.setup("a", "--yes").await.fails(7);
    site.break_host("a", false);
    Observed::start(&site.service("a"), &[]).until_healthy("active").await;
    assert_eq!(site.policy("keep-within"), "off");
    let copied = site.host("c").with_variable("QUORATE_BACKUP_KEEP_WITHIN", "90d");
    copied.backup(&["setup", "--yes", "--copied-settings"]).await.ok();
    site.setup("a", "--yes").await.ok().prints("keep last 1, and delete");
    assert_eq!([site.policy("keep-within"), site.policy("keep-last")], ["off", "1"]);
    assert!(!site.settings("a").contains("\nQUORATE_BACKUP_KEEP_WITHIN"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_that_no_agent_has_read_is_kept() {
    let site = Site::start().await;
    site.setup("a", &format!("--yes --encrypt-to none {ONLY_SNAPSHOTS}")).await.ok();
    let edited = site.settings("a") + "QUORATE_BACKUP_KEEP_WITHIN=90d\n";
    fs::write(site.path("a").join(SETTINGS), edited).expect("written");
    let shown = site.service("a").backup(&["setup", "--yes"]).await.ok().stdout;
    assert_shows(&shown, &["change --keep-within from off to 90d"]);
    assert_shows(&site.settings("a"), &["\nQUORATE_BACKUP_KEEP_WITHIN=90d"]);
    assert_eq!(site.policy("keep-within"), "90d");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_that_is_added_needs_a_choice() {
    let site = Site::start().await;
    site.setup("a", &format!("--yes --encrypt-to none {ONLY_SNAPSHOTS}")).await.ok();
    let both = site.host("a").with("--store", &site.s3.store("offsite"));
    both.backup(&["setup", "--yes"]).await.fails_with(7, "whether to encrypt");
    assert!(!site.settings("a").contains("offsite"));
    assert_eq!(site.snapshots_in("offsite"), BTreeSet::new());
    both.backup(&["setup", "--yes", "--encrypt-to", "none"]).await.ok();
    assert!(!site.snapshots_in("offsite").is_empty());
    both.backup(&["setup", "--yes"]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_plan_shows_the_rules_of_a_stores_url() {
    let site = Site::start().await;
    site.setup("a", &format!("--yes --encrypt-to none {ONLY_SNAPSHOTS}")).await.ok();
    let store = site.s3.store("p");
    site.edit_policy(&format!("keep in {store}"), "keep-last=3");
    site.setup("a", "--dry-run").await.ok().prints("keep last 3, and delete");
    site.setup("a", "--yes --keep-within 90d").await.fails_with(7, "?keep-last=0");
    let url = format!("{store}?keep-last=0");
    let words = ["setup", "--yes", "--keep-within", "90d", "--store", &url];
    site.service("a").backup(&words).await.ok().prints("within 90d");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_first_run_leaves_no_policy() {
    let site = Site::start().await;
    fs::create_dir_all(site.path("a/etc/default")).expect("created");
    site.break_host("a", true);
    site.setup("a", "--yes --encrypt-to none").await.fails_with(7, "were restored");
    assert_eq!(site.policy_file(), None);

    // As in a store of 0.4.0, there are backups, but no policy.
    let key = write_age_key(&site.path("key.txt"));
    site.host("cron").with("--encrypt-to", &key).back_up().await;
    site.setup("a", "--yes --encrypt-to none").await.fails_with(7, "were restored");
    assert_eq!(site.policy_file(), None);
}

async fn ask_for_daemon_set(site: &Site, flags: &str) -> Result<Value, String> {
    ask_with_installed(site, &json!({}), flags).await
}

/// Plays `kubectl quorate`, whose own tests need a node. Returns the answers, or else what `setup` has printed.
async fn ask_with_installed(site: &Site, installed: &Value, flags: &str) -> Result<Value, String> {
    let (socket, output) = UnixStream::pair().expect("a socket");
    let request =
        json!({"variables": {}, "installed": installed, "cluster_files": [], "is_retry": false});
    let workload = json!({"flags": [], "namespace": "kube-system", "kind": "static", "name": "etcd", "management": "StaticPods"});
    let laptop = Agent::with_s3(&site.s3, "p")
        .with_variable("QUORATE_KUBECTL_SETUP", &request.to_string())
        .with_variable("QUORATE_KUBECTL_WORKLOAD", &workload.to_string());
    let words = ["backup", "setup", "--yes"].into_iter().chain(flags.split_whitespace());
    let mut command = laptop.command(&Vec::from_iter(words));
    command.stdout(OwnedFd::from(output));
    let finished = tokio::spawn(Agent::finish(command));
    let mut lines = BufReader::new(&socket).lines();
    let mut next = || -> Option<Value> {
        let line = tokio::task::block_in_place(|| lines.next())?.expect("read");
        Some(serde_json::from_str(&line).expect("JSON"))
    };
    let early = next().expect("a request for the policy");
    let preview = in_pod(site, "Preview", &early["ReadPolicy"]).await;
    (&socket).write_all(preview.as_bytes()).expect("sent");
    socket.shutdown(Shutdown::Write).expect("closed");
    let answers = next().map(|message| message["Done"].clone());
    answers.ok_or(finished.await.expect("a task").stderr)
}

async fn in_pod(site: &Site, step: &str, answers: &Value) -> String {
    let pod = Agent::with_s3(&site.s3, "p").without_store();
    let pod = pod
        .with_variable("QUORATE_BACKUP_STORE", &site.s3.store("p"))
        .with_variable("QUORATE_BACKUP_S3_ENDPOINT", &site.s3.url)
        .with_variable("QUORATE_BACKUP_ENDPOINTS", &site.cluster.endpoints());
    let request = answers["policy_request"].as_str().expect("a request");
    let step = json!(step).to_string();
    let words = ["pod", "policy", &step, request, "--log-level=error", "--log-format=text"];
    pod.backup(&words).await.ok().stdout
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_daemon_set_follows_the_policy() {
    let site = Site::start().await;
    assert_shows(&ask_for_daemon_set(&site, "").await.unwrap_err(), &["--encrypt-to none"]);
    let answers = ask_for_daemon_set(&site, "--encrypt-to none").await.unwrap();
    let variables = &answers["variables"];
    assert_eq!(variables["QUORATE_BACKUP_DELTA_EVERY"], "10s");
    assert_eq!(variables["QUORATE_BACKUP_DRILL_SCHEDULE"], "@weekly");
    assert_eq!([&answers["drills"], &answers["needs_drill"]], [true, false]);

    let key = write_age_key(&site.path("key.txt"));
    site.setup("a", &format!("--yes --encrypt-to {key} --keep-within 90d")).await.ok();
    assert_shows(&ask_for_daemon_set(&site, "").await.unwrap_err(), &["is yours"]);
    let flags = format!("--encrypt-to {key} --keep-daily 3");
    let answers = ask_for_daemon_set(&site, &flags).await.unwrap();
    assert_eq!(answers["variables"]["QUORATE_BACKUP_KEEP_WITHIN"], "90d");
    assert_eq!(answers["drills"], false);
    in_pod(&site, "Prepare", &answers).await;
    assert_eq!(site.policy("keep-daily"), "7");
    in_pod(&site, "Commit", &answers).await;
    assert_eq!([site.policy("keep-daily"), site.policy("keep-within")], ["3", "90d"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_pod_that_restarts_in_a_rollout_changes_nothing() {
    let site = Site::start().await;
    let installed =
        json!({"QUORATE_BACKUP_STORE": site.s3.store("p"), "QUORATE_BACKUP_KEEP_DAILY": "7"});
    let flags = format!("--encrypt-to none --keep-daily 90 {ONLY_SNAPSHOTS}");
    let answers = ask_with_installed(&site, &installed, &flags).await.unwrap();
    in_pod(&site, "Prepare", &answers).await;
    in_pod(&site, "Commit", &answers).await;
    let old = Agent::with_s3(&site.s3, "p").at(&site.cluster).with("--keep-daily", "7");
    Observed::start(&old, &[]).until_healthy("active").await;
    assert_eq!(site.policy("keep-daily"), "90");
}
