//! `setup` on a terminal, with real etcd and S3. The host's files are in a temporary directory, so no service is started.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;
use testbed::{Cluster, Pki, Plan, SHOWN_KEY, Version, programs, reference, shown_key};

use crate::support::{
    ACCESS_KEY, Agent, BUCKET, FaultyS3Proxy, ProxyFault, S3Server, SECRET_KEY, StrictS3,
    assert_shows, start_instance_role, temp_dir, text,
};

pub const SETTINGS: &str = "etc/default/quorate-backup-agent";

/// A host with Debian's unit for a real etcd that requires client certificates.
pub struct Host {
    pub cluster: Cluster,
    pub pki: Pki,
    root: TempDir,
}

impl Host {
    pub fn new() -> Self {
        let root = temp_dir();
        let pki = Pki::new(&root.path().join("pki")).expect("a CA");
        let program = reference(Version::V3_7_4, "etcd");
        let plan = Plan { program: &program, members: 1, dir: root.path(), extra: &[] };
        let host =
            Self { cluster: Cluster::start_tls(&plan, &pki).expect("etcd starts"), pki, root };
        let unit = format!(
            "[Service]\nExecStart=/usr/bin/etcd --name m1 --listen-client-urls {} \
             --trusted-ca-file /pki/ca.pem --cert-file /pki/server.pem --key-file /pki/server.key\n",
            host.cluster.members[0].client_url
        );
        fs::create_dir_all(host.path("etc/systemd/system")).expect("created");
        fs::write(host.path("etc/systemd/system/etcd.service"), unit).expect("written");
        host
    }

    pub fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path)
    }

    pub fn read(&self, path: &str) -> String {
        fs::read_to_string(self.path(path)).expect(path)
    }

    pub fn agent(&self) -> Agent {
        let agent = Agent::default().with_variable("AWS_EC2_METADATA_DISABLED", "true");
        agent.with_variable("QUORATE_HOST_ROOT", text(self.root.path()))
    }

    /// Runs `setup` on a terminal, types each answer once its question is shown, and returns the exit code and the screen.
    pub fn dialogue(&self, answers: &[(&str, &str)]) -> (Option<i32>, String) {
        self.dialogue_with("", &[], answers)
    }

    fn dialogue_with(
        &self,
        flags: &str,
        variables: &[(&str, &str)],
        answers: &[(&str, &str)],
    ) -> (Option<i32>, String) {
        converse(self.root.path(), &format!("backup setup {flags}"), variables, answers)
    }
}

/// Runs the agent on a terminal of the host in `root`, and types each answer once its question is shown.
pub fn converse(
    root: &Path,
    arguments: &str,
    variables: &[(&str, &str)],
    answers: &[(&str, &str)],
) -> (Option<i32>, String) {
    let line = format!("exec {} {arguments}", programs::quorate().display());
    let mut script = Command::new("timeout");
    script.args(["120", "script", "--quiet", "--return", "--command", &line, "/dev/null"]);
    script.env("QUORATE_HOST_ROOT", root).env("AWS_EC2_METADATA_DISABLED", "true");
    script.env("PATH", programs::path()).envs(variables.iter().copied());
    let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("runs");
    let mut keyboard = child.stdin.take().expect("an input");
    let mut screen = child.stdout.take().expect("an output");
    let mut shown = Vec::new();
    for (question, answer) in answers {
        let start = shown.len();
        while !(shown.ends_with(b": ")
            && String::from_utf8_lossy(&shown[start..]).contains(question))
        {
            let mut byte = [0];
            let is_read = screen.read_exact(&mut byte).is_ok();
            assert!(is_read, "no {question:?} in:\n{}", String::from_utf8_lossy(&shown));
            shown.extend(byte);
        }
        let so_far = String::from_utf8_lossy(&shown);
        let answer = if *answer == SHOWN_KEY { shown_key(&so_far).expect("a key") } else { answer };
        writeln!(keyboard, "{answer}").expect("typed");
    }
    screen.read_to_end(&mut shown).expect("read");
    (child.wait().expect("ends").code(), String::from_utf8_lossy(&shown).replace('\r', ""))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prompts_repeat_after_a_wrong_answer_and_hide_secrets() {
    let (host, s3) = (Host::new(), S3Server::start().await);
    let store = format!("s3://{BUCKET}/prod");
    let (code, screen) = host.dialogue(&[
        ("Store for", "backups"),
        ("Store for", "/tmp/backups"),
        ("Store for", &store),
        ("S3 endpoint", &s3.url),
        ("Region", ""),
        ("Access key ID", ACCESS_KEY),
        ("Secret access key", "a-mistyped-secret"),
        ("Store for", ""),
        ("S3 endpoint", ""),
        ("Region", ""),
        ("Access key ID", ACCESS_KEY),
        ("Secret access key", SECRET_KEY),
        ("Encrypt", "yes"),
        ("Encrypt", "none"),
        ("Webhook URL", ""),
        ("Save the settings", "maybe"),
        ("Save the settings", "yes"),
    ]);
    assert_eq!(code, Some(0), "{screen}");
    assert_shows(
        &screen,
        &["1 of 1 members respond", "hides /tmp", "HTTP 403", "stored and verified"],
    );
    assert_shows(
        &screen,
        &["keep hourly 24, daily 7, weekly 5, monthly 12, and delete", "Encryption off"],
    );
    assert!(!screen.contains(SECRET_KEY) && !host.read(SETTINGS).contains(SECRET_KEY), "{screen}");
    let secret = fs::metadata(host.path("etc/quorate/s3-secret-access-key")).expect("the secret");
    assert_eq!(secret.permissions().mode() & 0o777, 0o600);
    let drop_in = host.read("etc/systemd/system/quorate-backup-agent.service.d/setup.conf");
    assert_shows(&drop_in, &["LoadCredential=tls-key:/pki/server.key\n"]);

    // Commands without flags use the saved store and its keys.
    let listed = host.agent().backup(&["list", "--output", "json"]).await.ok();
    assert_eq!(listed.json()["backups"].as_array().map(Vec::len), Some(1));
    assert_shows(&listed.stderr, &["using the settings of quorate-backup-agent.service"]);
    let planned = host.agent().run(&["recover", "--dry-run"]).await;
    assert_shows(&planned.stderr, &["using the settings of quorate-backup-agent.service"]);

    // Ctrl-C at the hidden prompt cancels.
    let defaults = [("Store for", ""), ("S3 endpoint", ""), ("Region", ""), ("Access key ID", "x")];
    let (code, screen) = host.dialogue(&[&defaults[..], &[("Secret access key", "\x03")]].concat());
    assert_eq!(code, Some(130), "{screen}");

    // `none` removes the saved keys.
    let role = start_instance_role().await;
    let role =
        [("AWS_EC2_METADATA_DISABLED", "false"), ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &role)];
    let rest = [
        ("Access key ID", "none"),
        ("Encrypt", ""),
        ("Webhook URL", ""),
        ("Save the settings", "no"),
    ];
    let (_, screen) = host.dialogue_with("-v", &role, &[&defaults[..3], &rest[..]].concat());
    for file in ["etc/quorate/s3-access-key-id", "etc/quorate/s3-secret-access-key"] {
        assert_shows(
            &screen,
            &[&format!("remove {}\n{:13}(a secret)\n", text(&host.path(file)), "")],
        );
    }
    assert!(!screen.contains(SECRET_KEY), "{screen}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_plan_and_the_result_fit_on_one_screen() {
    let (host, s3) = (Host::new(), S3Server::start().await);
    std::os::unix::fs::symlink(reference(Version::V3_7_4, "etcd"), host.path("etcd")).unwrap();
    let path = format!("{}:/usr/bin:/bin", text(host.root.path()));
    let (code, screen) = host.dialogue_with(
        "--server-binary etcd",
        &[("PATH", &path), ("TZ", "CST-8")],
        &[
            ("Store for", &format!("s3://{BUCKET}/prod")),
            ("S3 endpoint", &s3.url),
            ("Region", ""),
            ("Access key ID", ACCESS_KEY),
            ("Secret access key", SECRET_KEY),
            ("Encrypt", ""),
            ("Paste the private key", SHOWN_KEY),
            ("Webhook URL", ""),
            ("Save the settings", "yes"),
        ],
    );
    assert_eq!(code, Some(0), "{screen}");
    assert_shows(&screen, &[" CST\n", "Deltas     every 10s", "every week", "test restore passed"]);
    assert_shows(&screen, &["waits"]);
    let from_the_plan = screen.lines().skip_while(|line| !line.starts_with("Store   "));
    assert!(from_the_plan.count() <= 24, "{screen}");
    // Progress bars erase themselves with escape sequences.
    let mut lines = screen.lines().filter(|line| !line.contains('\x1b'));
    assert!(lines.all(|line| line.chars().count() <= 100), "{screen}");
    assert!(!screen.contains("using the settings"), "{screen}");
    assert!(screen.starts_with("Found cluster") && !screen.contains(" v2"), "{screen}");
    assert!(screen.ends_with("enable --now quorate-backup-agent\n"), "{screen}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_v2_api_is_not_mentioned_while_it_has_no_keys() {
    for extra in [&[][..], &["--enable-v2"]] {
        let root = temp_dir();
        let cluster = Cluster::launch(&reference(Version::V3_5_1, "etcd"), root.path(), 1, extra);
        let agent = Agent::default().with_variable("QUORATE_HOST_ROOT", text(root.path()));
        let agent = agent.with("--endpoints", &cluster.members[0].client_url);
        let shown = agent.backup(&["setup", "--dry-run", "--store", "/mnt/etcd"]).await.ok().stdout;
        assert_shows(&shown, &["Store      file:///mnt/etcd\n"]);
        assert!(!shown.contains("v2 keys"), "{shown}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_second_run_shows_its_changes_and_keeps_the_previous_file() {
    let (host, s3) = (Host::new(), S3Server::start().await);
    let first = Agent::with_s3(&s3, "prod").with("--s3-region", "us-east-1");
    let first = first.with("--encrypt-to", "none");
    let first = first.with_variable("QUORATE_HOST_ROOT", text(host.root.path()));
    first.backup(&["setup"]).await.fails_with(2, "--yes");
    let done = first.backup(&["setup", "--yes", "--output", "json"]).await.ok();
    assert!(!done.stdout.contains(SECRET_KEY), "{}", done.stdout);
    let (report, listed) =
        (done.json(), host.agent().backup(&["list", "--output", "json"]).await.ok());
    assert_eq!(report["backup_id"], listed.json()["backups"][0]["id"]);
    assert_eq!(report["changes"][0]["path"], text(&host.path(SETTINGS)));
    assert_eq!(report["changes"][0]["action"], "create");
    assert_eq!(report["is_service_started"], false);
    let before = host.read(SETTINGS) + "# A note\nQUORATE_BACKUP_GRACE=5\n";
    fs::write(host.path(SETTINGS), &before).expect("written");

    let unchanged = host.agent().backup(&["setup", "--dry-run"]).await.ok();
    assert_shows(&unchanged.stdout, &["need no changes"]);
    let changed = host.agent().with("--schedule", "@daily");
    let planned = changed.backup(&["setup", "--dry-run", "-v"]).await.ok();
    let diff =
        ["- QUORATE_BACKUP_SCHEDULE=\"0 * * * *\"\n", "+ QUORATE_BACKUP_SCHEDULE=@daily\n\n"];
    assert_shows(&planned.stdout, &diff);
    assert_eq!(host.read(SETTINGS), before);

    let applied = changed.backup(&["setup", "--yes", "-v"]).await.ok().stdout;
    let kept = applied.lines().find_map(|line| line.strip_prefix("kept the previous file as "));
    assert_eq!(host.read(kept.expect(&applied)), before);
    assert_eq!(host.read(SETTINGS), before.replace("\"0 * * * *\"", "@daily"));

    // The backup fails after the files have been written.
    let broken = before + "QUORATE_BACKUP_SPOOL_DIR=/dev/null/spool\n";
    fs::write(host.path(SETTINGS), &broken).expect("written");
    changed.backup(&["setup", "--yes"]).await.fails(7);
    assert_eq!(host.read(SETTINGS), broken);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_services_settings_apply_only_to_its_own_store_and_only_if_trusted() {
    let root = temp_dir();
    let file = root.path().join(SETTINGS);
    fs::create_dir_all(root.path().join("etc/default")).expect("created");
    fs::write(&file, "QUORATE_BACKUP_CONFIG='/dev/null'\r\nQUORATE_BACKUP_KEEP_LAST=3\r\n")
        .expect("written");
    let agent = Agent::default().with_variable("QUORATE_HOST_ROOT", text(root.path()));
    let print = async |agent: Agent| agent.backup(&["run", "--print-config"]).await.ok();
    print(agent.clone()).await.prints("\nkeep-last = 3\n");
    let own = agent.with_variable("QUORATE_BACKUP_KEEP_LAST", "4");
    print(own).await.prints("\nkeep-last = 4\n");
    let other = agent.with("--store", "file:///other");
    print(other).await.prints("\n# keep-last = 0\n");

    fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).expect("changed");
    let untrusted = print(agent).await;
    assert_shows(&untrusted.stdout, &["\n# keep-last = 0\n"]);
    assert_shows(&untrusted.stderr, &["other users can write to"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_services_login_is_used_only_for_its_own_cluster() {
    let root = temp_dir();
    fs::create_dir_all(root.path().join("etc/default")).expect("created");
    let config = root.path().join("backup.toml");
    let toml = "store = 'file:///b'\nendpoints = ['127.0.0.1:1', '127.0.0.1:2']\nuser = 'root'\n";
    fs::write(&config, toml).expect("written");
    let variables = "QUORATE_BACKUP_STORE=file:///b\nQUORATE_BACKUP_USER=root\n\
                     QUORATE_BACKUP_ENDPOINTS=127.0.0.1:1,127.0.0.1:2\n";
    let agent = Agent::default().with_variable("QUORATE_HOST_ROOT", text(root.path()));
    let print = async |agent: Agent| agent.backup(&["run", "--print-config"]).await.ok().stdout;
    for settings in [variables, &format!("QUORATE_BACKUP_CONFIG={}\n", text(&config))] {
        fs::write(root.path().join(SETTINGS), settings).expect("written");
        let (store, no_user) = ("\nstore = \"file:///b\"\n", "\n# user = \"\"\n");
        let same = print(agent.with("--endpoints", "localhost:2")).await;
        assert_shows(&same, &[store, "\nuser = \"root\"\n"]);
        let other = print(agent.with("--endpoints", "127.0.0.1:3")).await;
        assert_shows(&other, &[store, no_user]);
        let other = print(agent.with_variable("ETCDCTL_ENDPOINTS", "127.0.0.1:3")).await;
        assert_shows(&other, &[store, no_user, "\nendpoints = \"127.0.0.1:3\"\n"]);
    }

    // A manual recovery uses the service's store only if its source is there.
    let agent = agent.with("--work-dir", text(&root.path().join("work")));
    let agent = agent.with("--data-dir", text(&root.path().join("new")));
    let copy = root.path().join("copy");
    for source in ["--from-data-dir", "--from-file", "--from-backup"] {
        let value = if source == "--from-backup" { "latest" } else { text(&copy) };
        let stderr = agent.run(&["recover", "--dry-run", source, value]).await.stderr;
        assert_eq!(stderr.contains("using the settings"), source == "--from-backup", "{stderr}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_inside_a_container_are_not_saved() {
    let root = temp_dir();
    let agent = Agent::default().with_variable("QUORATE_HOST_ROOT", text(root.path()));
    let agent = agent.with("--cacert", text(&root.path().join("proc/500/root/ca.crt")));
    let refused = agent.backup(&["setup", "--dry-run", "--endpoints", "https://127.0.0.1:1"]).await;
    refused.fails_with(2, "ca.crt: it exists only while the container runs");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_settings_that_a_provider_needs_are_found_and_saved() {
    let (host, s3) = (Host::new(), StrictS3::start().await);
    let proxy = FaultyS3Proxy::start(&s3.url).await;
    proxy.set(ProxyFault::RefuseChecksums);
    let agent = Agent::with_s3_at(&proxy.url, "prod")
        .with_variable("AWS_EC2_METADATA_DISABLED", "true")
        .with_variable("QUORATE_HOST_ROOT", text(host.root.path()));
    let agent = agent.with("--encrypt-to", "none");
    let shown = agent.backup(&["setup", "--yes", "--s3-region", "eu-west-1"]).await.ok().stdout;
    assert_shows(&shown, &["Using --s3-region us-east-1", "Using --s3-checksum none"]);
    let saved = ["\nQUORATE_BACKUP_S3_REGION=us-east-1", "\nQUORATE_BACKUP_S3_CHECKSUM=none"];
    assert_shows(&host.read(SETTINGS), &saved);
    assert_eq!(proxy.n_refused(), 1, "the first backup must use the saved settings");
}
