//! Checks that `setup` saves every setting of `run`, given as a flag or as a variable.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use age::secrecy::ExposeSecret;
use testbed::{Version, reference};

use crate::setup::{Host, SETTINGS};
use crate::support::{
    ACCESS_KEY, Agent, BUCKET, Cluster, Inbox, Observed, S3Server, SECRET_KEY, assert_shows,
    temp_dir, text,
};

/// `output` only formats the report of `setup`. The next two need a real service: see the `hosts` suite. The endpoints that
/// `local` and `discovery-srv` find are saved in their place, and backups read no metrics.
const NOT_HERE: [&str; 6] =
    ["output", "spool-dir", "status-file", "local", "discovery-srv", "metrics-urls"];

/// Every setting of `run`, with the value that it would use.
async fn settings_of_run(agent: &Agent) -> BTreeMap<String, String> {
    let config = agent.backup(&["run", "--print-config"]).await.ok().stdout;
    let lines =
        config.split("\n\n").filter_map(|setting| setting.lines().last()?.split_once(" = "));
    let mut settings = BTreeMap::from_iter(lines.map(|(name, value)| {
        (name.trim_start_matches("# ").to_owned(), value.trim_matches(['"', '\'']).to_owned())
    }));
    settings.retain(|name, _| !NOT_HERE.contains(&name.as_str()));
    settings
}

struct Samples {
    host: Host,
    s3: S3Server,
    inbox: Inbox,
    identity: age::pq::Identity,
}

impl Samples {
    /// A value that works, and is not the default.
    fn of(&self, name: &str, default: &str) -> String {
        let path = |name: &str| text(&self.host.path(name)).to_owned();
        let file = |content: &str| {
            fs::write(path(name), format!("{content}\n")).expect("written");
            path(name)
        };
        match name {
            "endpoints" => self.host.cluster.members[0].client_url.clone(),
            "cacert" | "s3-cacert" => path("pki/ca.pem"),
            "cert" => path("pki/server.pem"),
            "key" | "include" => path("pki/server.key"),
            "password-file" => file("secret"),
            "store" => format!("s3://{BUCKET}/p?object-lock-days=0&cacert={}", path("pki/ca.pem")),
            "s3-endpoint" => self.s3.url.clone(),
            "s3-access-key-id-file" => file(ACCESS_KEY),
            "s3-secret-access-key-file" => file(SECRET_KEY),
            "encrypt-to" => self.identity.to_public().to_string(),
            "identity-file" => file(self.identity.to_string().expose_secret()),
            "heartbeat-url-file" => file("http://127.0.0.1:1/ping"),
            "notify-url-file" => text(self.inbox.url_file.path()).to_owned(),
            "server-binary" => text(&reference(Version::V3_7_4, "etcd")).to_owned(),
            _ => default
                .parse::<u64>()
                .map_or_else(|_| word(name).to_owned(), |n| (n + 11).to_string()),
        }
    }
}

fn word(name: &str) -> &'static str {
    match name {
        "user" => "root",
        "dial-timeout" | "command-timeout" | "keepalive-time" | "keepalive-timeout" => "14s",
        "max-request-bytes" | "max-recv-bytes" => "9000000",
        "insecure-transport" | "insecure-discovery" => "false",
        "insecure-skip-tls-verify" => "true",
        "discovery-srv-name" => "backups",
        "stores-needed" | "object-lock-days" => "1",
        "s3-region" => "us-east-1",
        "s3-path-style" | "defrag-allow-downtime" | "ignore-v2-keys" => "true",
        "s3-sse" => "aws:kms",
        "s3-sse-kms-key-id" => "alias/backups",
        "s3-checksum" | "compression" => "none",
        "object-lock-mode" => "compliance",
        "verify" => "head",
        "notify-format" => "generic",
        "on-failure" | "on-success" => "echo \"$HOME\" 100% > /dev/null # a, b",
        "keep-within" | "keep-deltas" | "delta-every" | "jitter" | "overdue-after"
        | "lease-duration" => "7m",
        "schedule" | "drill-schedule" | "defrag-schedule" => "0 2,14 * * *",
        "time-zone" => "Asia/Shanghai",
        "metrics-address" => "127.0.0.1:9379",
        "log-format" => "json",
        "log-level" => "warn",
        _ => panic!("add a sample for --{name}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_setting_is_saved_from_a_flag_a_variable_and_a_config_file() {
    for way in ["flag", "variable", "file"] {
        let (s3, inbox) = (S3Server::start().await, Inbox::start().await);
        let samples =
            Samples { host: Host::new(), s3, inbox, identity: age::pq::Identity::generate() };
        let host = &samples.host;
        let mut given = settings_of_run(&host.agent()).await;
        assert!(given.len() > 50, "{given:?}");
        for (name, value) in &mut given {
            let sample = samples.of(name, value);
            assert_ne!(std::mem::replace(value, sample), *value, "{name}");
        }
        fs::write(host.path("config"), toml::to_string(&given).unwrap()).unwrap();
        let setup = match way {
            "flag" => host.agent(),
            "variable" => given.iter().fold(host.agent(), |agent, (name, value)| {
                agent.with_variable(
                    &format!("QUORATE_BACKUP_{}", name.to_uppercase().replace('-', "_")),
                    value,
                )
            }),
            _ => host.agent().with("--config", text(&host.path("config"))),
        };
        let flags = given.iter().map(|(name, value)| format!("--{name}={value}"));
        let flags = if way == "flag" { Vec::from_iter(flags) } else { Vec::new() };
        let words = ["setup", "--yes"].into_iter().chain(flags.iter().map(String::as_str));
        setup.backup(&Vec::from_iter(words)).await.ok();

        for (name, saved) in settings_of_run(&host.agent()).await {
            match name.as_str() {
                // Commands that are run by hand do not inherit the service's port.
                "metrics-address" => {
                    assert_shows(&host.read(SETTINGS), &[&format!("_ADDRESS={}", given[&name])])
                }
                _ if name.ends_with("-file") => {
                    assert_eq!(host.read(&saved), host.read(&given[&name]), "{name} as a {way}")
                }
                _ => assert_eq!(saved, given[&name], "{name} as a {way}"),
            }
        }
        let again = host.agent().backup(&["setup", "--dry-run", "-v"]).await.ok().stdout;
        assert_shows(&again, &["need no changes"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_is_saved_until_it_is_emptied_and_its_password_is_hidden() {
    let (host, s3) = (Host::new(), S3Server::start().await);
    let setup = Agent::with_s3(&s3, "p").with_variable("QUORATE_HOST_ROOT", text(&host.path("")));
    let setup = setup
        .with("--encrypt-to", "none")
        .with("--drill-schedule", "off")
        .with_variable("https_proxy", "http://me:hunter2@127.0.0.1:1")
        .with_variable("no_proxy", "*");
    let shown = setup.backup(&["setup", "--yes", "-v", "--s3-region=us-east-1"]).await.ok().stdout;
    assert!(shown.contains("https_proxy=***@127.0.0.1:1") && !shown.contains("hunter2"), "{shown}");
    assert_eq!(host.path(SETTINGS).metadata().unwrap().permissions().mode() & 0o777, 0o600);

    host.agent().backup(&["setup", "--yes", "--keep-daily=90"]).await.ok();
    assert_shows(&host.read(SETTINGS), &["hunter2", "no_proxy="]);
    host.agent().with_variable("https_proxy", "").backup(&["setup", "--yes"]).await.ok();
    assert!(!host.read(SETTINGS).contains("hunter2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_rejects_what_the_service_would() {
    let host = Host::new();
    let setup = host.agent().with("--store", "/mnt/etcd");
    for flag in [
        "--schedule=0 0 30 2 *",
        "--drill-schedule=weekly-ish",
        "--time-zone=Mars",
        "--include=/etc/hosts",
    ] {
        setup.backup(&["setup", "--dry-run", flag]).await.fails(2);
    }
    let shown = setup
        .with_variable("TZ", "CST-8")
        .backup(&["setup", "--dry-run", "--schedule=0 2 * * *"])
        .await
        .ok();
    assert_shows(&shown.stdout, &["0 2 * * * (UTC; see --time-zone), next at ", " 10:0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_host_takes_the_retention_of_the_first() {
    let (cluster, s3) = (Cluster::start("3.7.4", 1).await, S3Server::start().await);
    let agent = Agent::with_s3(&s3, "p").at(&cluster);
    let first = Observed::start(&agent, &["--schedule=@daily", "--keep-daily=90"]);
    first.until_healthy("active").await;
    let root = temp_dir();
    let second = agent.with_variable("QUORATE_HOST_ROOT", text(root.path()));
    let shown = second.backup(&["setup", "--dry-run"]).await.ok().stdout;
    assert_shows(&shown, &["Schedule   @daily", "keep daily 90, and"]);
    let shown = second.backup(&["setup", "--dry-run", "--keep-daily=3"]).await.ok().stdout;
    assert_shows(&shown, &["change --keep-daily from 90 to 3", "keep daily 3, and"]);
}
