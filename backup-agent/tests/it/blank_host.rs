//! After every host is lost, the bucket and its keys are enough: `recover` asks how to reach it, and a backup has
//! recorded how its member was installed.

use std::fs;

use crate::setup::{Host, converse};
use crate::support::{
    ACCESS_KEY, Agent, Cluster, S3Server, SECRET_KEY, assert_shows, temp_dir, text,
};

const UNIT: &str = "etc/systemd/system/etcd.service";
/// With a developer's own keys, the first request would go to AWS.
const NO_KEYS: [(&str, &str); 5] = [
    ("AWS_ACCESS_KEY_ID", ""),
    ("AWS_SECRET_ACCESS_KEY", ""),
    ("AWS_CONFIG_FILE", "/nonexistent"),
    ("AWS_SHARED_CREDENTIALS_FILE", "/nonexistent"),
    ("AWS_EC2_METADATA_DISABLED", "true"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_wizard_asks_for_the_endpoint_and_the_keys_until_they_work() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let s3 = S3Server::start().await;
    let agent = Agent::with_s3(&s3, "prod").at(&cluster);
    let backup = agent.back_up().await;
    drop(cluster);
    let host = temp_dir();
    let root = text(host.path());
    let recover = |prefix: &str| {
        let store = s3.store(prefix);
        format!(
            "recover --store {store} --from-backup latest --data-dir {root}/data --work-dir {root}/work --dry-run"
        )
    };
    let answers = |secret| {
        [
            ("S3 endpoint", s3.url.as_str()),
            ("Region", ""),
            ("Access key ID", ACCESS_KEY),
            ("Secret access key", secret),
        ]
    };

    let both = [answers("a-mistyped-secret"), answers(SECRET_KEY)].concat();
    let (code, screen) = converse(host.path(), &recover("prod"), &NO_KEYS, &both);
    assert_eq!(code, Some(0), "{screen}");
    let id = backup["id"].as_str().expect("an ID");
    assert_shows(&screen, &["HTTP 403", id, &format!("--s3-endpoint={}", s3.url)]);
    for hidden in [SECRET_KEY, "a-mistyped-secret", "chain"] {
        assert!(!screen.contains(hidden), "{screen}");
    }

    // The keys work, but the prefix is wrong.
    let chosen = [&answers(SECRET_KEY)[..], &[("A number", "1")]].concat();
    let (code, screen) = converse(host.path(), &recover("test"), &NO_KEYS, &chosen);
    assert_eq!(code, Some(0), "{screen}");
    assert_shows(&screen, &["has no backups", "1. s3://backups/prod", id]);

    // Whoever leaves the questions gets what a script gets.
    let (code, screen) = converse(host.path(), &recover("prod"), &NO_KEYS, &[("S3 endpoint", "q")]);
    assert_eq!(code, Some(6), "{screen}");
    let failed = without_keys().run(&Vec::from_iter(recover("prod").split(' '))).await.fails(6);
    for printed in [screen, failed.stderr] {
        assert_shows(&printed, &["AWS_ACCESS_KEY_ID", "--s3-access-key-id-file", "--s3-endpoint"]);
        assert!(!printed.contains("chain"), "{printed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_metadata_service_costs_only_seconds() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", silent.local_addr().expect("an address"));
    let agent = without_keys()
        .with_variable("AWS_EC2_METADATA_DISABLED", "false")
        .with_variable("AWS_EC2_METADATA_SERVICE_ENDPOINT", &url)
        .with_variable("AWS_ENDPOINT_URL", &url);
    let started = std::time::Instant::now();
    let failed = agent.backup(&["list", "--store", "s3://backups/prod"]).await.fails(6);
    assert!(started.elapsed().as_secs() < 10, "{:?}", started.elapsed());
    assert_shows(&failed.stderr, &["no S3 credentials"]);
    assert!(!failed.stderr.contains("IMDS"), "{}", failed.stderr);
}

fn without_keys() -> Agent {
    NO_KEYS.iter().fold(Agent::default(), |agent, (name, value)| agent.with_variable(name, value))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_records_its_members_settings_without_secrets() {
    let host = Host::new();
    let s3 = S3Server::start().await;
    let name = &host.cluster.members[0].name;
    let flags = format!(
        "--name {name} --max-txn-ops 512 --initial-cluster-token hush --auth-token jwt,priv-key=hush \
         --listen-metrics-urls http://root:hush@127.0.0.1:1"
    );
    let unit = host.read(UNIT).replace("--name m1", &flags);
    fs::write(host.path(UNIT), &unit).expect("written");
    let setup =
        Agent::with_s3(&s3, "prod").with_variable("QUORATE_HOST_ROOT", text(&host.path("")));
    setup.backup(&["setup", "--yes", "--encrypt-to=none"]).await.ok();

    let manifest = host.agent().back_up().await;
    let recorded = &manifest["installation"];
    assert_eq!(
        [&recorded["server"], &recorded["version"], &recorded["kind"]],
        ["etcd", "3.7.4", "systemd"]
    );
    assert_eq!(recorded["settings"]["max-txn-ops"], "512");
    assert_eq!(recorded["settings"]["key-file"], "/pki/server.key");
    assert!(recorded["saved_at"].is_null(), "{recorded}");
    let [cluster, id] = ["cluster_id", "id"].map(|field| manifest[field].as_str().expect(field));
    let stored = fs::read_to_string(s3.object_path(&format!("prod/{cluster}/{id}.manifest.json")));
    let saved = host.read("etc/default/quorate-backup-agent.member.json");
    for text in [stored.expect("the manifest"), saved] {
        assert!(text.contains("max-txn-ops") && !text.contains("hush"), "{text}");
    }

    // The current settings win over the saved ones.
    fs::write(host.path(UNIT), unit.replace("ops 512", "ops 1024")).expect("written");
    assert_eq!(host.agent().back_up().await["installation"]["settings"]["max-txn-ops"], "1024");

    // An agent that cannot see the member records the saved settings, and their date.
    fs::remove_file(host.path(UNIT)).expect("removed");
    let recorded = host.agent().back_up().await["installation"].take();
    assert_eq!(recorded["settings"]["max-txn-ops"], "512");
    assert!(recorded["saved_at"].is_string(), "{recorded}");

    // This host's member says nothing about another cluster, although the names are the same.
    fs::write(host.path(UNIT), &unit).expect("written");
    let other = Cluster::start("3.7.4", 1).await;
    let agent = setup.at(&other);
    let manifest = agent.back_up().await;
    assert_eq!(manifest["members"][0]["name"], **name);
    assert!(manifest["installation"].is_null(), "{manifest}");
}
