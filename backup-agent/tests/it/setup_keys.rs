//! How `setup` takes S3 keys and replaces them, and what it does with the cluster's own keys.

use std::fs;

use age::secrecy::ExposeSecret;

use crate::setup::{Host, SETTINGS, converse};
use crate::support::{
    ACCESS_KEY, Agent, FaultyS3Proxy, Inbox, NEXT_KEYS, ProxyFault, S3Server, SECRET_KEY,
    assert_shows, start_instance_role, text,
};

const FIRST_KEYS: (&str, &str) = (ACCESS_KEY, SECRET_KEY);
const SAVED_ID: &str = "etc/quorate/s3-access-key-id";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Files,
    Variables,
    DefaultProfile,
    NamedProfile,
}

fn setup(host: &Host) -> Agent {
    host.agent().with_variable("HOME", text(&host.path("home")))
}

fn write_profile(host: &Host, name: &str, (id, secret): (&str, &str)) {
    fs::create_dir_all(host.path("home/.aws")).expect("created");
    let profile = format!("[{name}]\naws_access_key_id = {id}\naws_secret_access_key = {secret}\n");
    fs::write(host.path("home/.aws/credentials"), profile).expect("written");
}

fn with_keys(host: &Host, way: Way, keys: (&str, &str)) -> Agent {
    match way {
        Way::Files => {
            let (id, secret) = (host.path("id"), host.path("secret"));
            fs::write(&id, keys.0).and_then(|()| fs::write(&secret, keys.1)).expect("written");
            setup(host).with_key_files(id, secret)
        }
        Way::Variables => setup(host)
            .with_variable("AWS_ACCESS_KEY_ID", keys.0)
            .with_variable("AWS_SECRET_ACCESS_KEY", keys.1),
        Way::DefaultProfile => {
            write_profile(host, "default", keys);
            setup(host)
        }
        Way::NamedProfile => {
            write_profile(host, "work", keys);
            setup(host).with_variable("AWS_PROFILE", "work")
        }
    }
}

async fn first_setup(host: &Host, s3: &S3Server, way: Way) -> String {
    let agent = with_keys(host, way, FIRST_KEYS).with_variable("AWS_ENDPOINT_URL", &s3.url);
    let agent = agent.with("--encrypt-to", "none").with("--drill-schedule", "off");
    agent.backup(&["setup", "--yes", "--store", &s3.store("p")]).await.ok().stdout
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_run_takes_the_new_key_however_the_first_was_given() {
    let ways = [Way::Files, Way::Variables, Way::DefaultProfile, Way::NamedProfile];
    let host = Host::new();
    for (first, second) in ways.into_iter().flat_map(|first| ways.map(|second| (first, second))) {
        let s3 = S3Server::start().await;
        for directory in ["home", "etc/default", "etc/quorate"] {
            fs::remove_dir_all(host.path(directory)).ok();
        }
        let shown = first_setup(&host, &s3, first).await;
        assert_shows(&shown, &[&format!("Endpoint   {}, with a copy of the key in ", s3.url)]);
        with_keys(&host, second, NEXT_KEYS).backup(&["setup", "--yes"]).await.ok();
        // A default profile that the service's key never came from may be another account's.
        let is_unrelated = second == Way::DefaultProfile && first != second;
        let expected = if is_unrelated { ACCESS_KEY } else { NEXT_KEYS.0 };
        assert_eq!(host.read(SAVED_ID).trim(), expected, "{first:?}, then {second:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_was_replaced_by_hand_stays() {
    let (host, s3) = (Host::new(), S3Server::start().await);
    first_setup(&host, &s3, Way::DefaultProfile).await;
    fs::write(host.path(SAVED_ID), NEXT_KEYS.0).expect("written");
    fs::write(host.path("etc/quorate/s3-secret-access-key"), NEXT_KEYS.1).expect("written");
    let shown = setup(&host).backup(&["setup", "--dry-run"]).await.ok().stdout;
    assert_shows(&shown, &["with the saved key", "need no changes"]);

    let temporary =
        with_keys(&host, Way::Variables, FIRST_KEYS).with_variable("AWS_SESSION_TOKEN", "t");
    let shown = temporary.backup(&["setup", "--dry-run"]).await.ok().stdout;
    assert_shows(&shown, &["Keeping the saved key", "because it expires", "need no changes"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_store_is_checked_only_with_what_the_service_will_have() {
    let (host, s3) = (Host::new(), S3Server::start().await);
    let dry_run =
        ["backup", "setup", "--dry-run", "--store", &s3.store("p"), "--s3-endpoint", &s3.url];
    let temporary =
        with_keys(&host, Way::Variables, FIRST_KEYS).with_variable("AWS_SESSION_TOKEN", "t");
    temporary.run(&dry_run).await.fails_with(6, "because it expires");
    let with_role = temporary
        .with("--encrypt-to", "none")
        .with_variable("AWS_EC2_METADATA_DISABLED", "false")
        .with_variable("AWS_EC2_METADATA_SERVICE_ENDPOINT", &start_instance_role().await);
    with_role.run(&dry_run).await.ok().prints("with this host's role");

    first_setup(&host, &s3, Way::Files).await;
    let other = FaultyS3Proxy::start(&s3.url).await;
    other.set(ProxyFault::Refuse("", 403, "AccessDenied"));
    let moved = setup(&host).backup(&["setup", "--yes", "--s3-endpoint", &other.url]).await;
    moved.fails_with(6, "was left out, because it is for");
    for agent in [setup(&host), with_keys(&host, Way::Variables, NEXT_KEYS)] {
        let in_shell = agent.with_variable("AWS_ENDPOINT_URL", &other.url);
        let shown = in_shell.backup(&["setup", "--yes"]).await.ok().stdout;
        assert_shows(&shown, &["Ignoring ", "need no changes"]);
    }
    assert_eq!(other.n_refused(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alerts_and_the_clusters_keys_are_offered() {
    let (host, s3, inbox) = (Host::new(), S3Server::start().await, Inbox::start().await);
    let shown = first_setup(&host, &s3, Way::Files).await;
    let plan =
        ["Encryption off", "Lock       no Object Lock", "Alerts     none", "Needs      ca.pem, "];
    assert_shows(&shown, &plan);
    assert_shows(&shown, &["! A rebuild also needs the keys in "]);
    let again = setup(&host).backup(&["setup", "--yes", "--delta-every=5s"]).await.ok().stdout;
    assert!(!again.contains("rebuild"), "{again}");
    setup(&host).backup(&["setup", "--yes", "--include-certificates"]).await.fails(2);

    let identity = age::pq::Identity::generate();
    let url = fs::read_to_string(inbox.url_file.path()).expect("a URL");
    let arguments = format!(
        "backup setup --delta-every off --drill-schedule off --encrypt-to {}",
        identity.to_public()
    );
    let answers = [
        ("Store for", ""),
        ("S3 endpoint", ""),
        ("Region", ""),
        ("Access key ID", ""),
        ("Include them", ""),
        ("Webhook URL", "hooks.example"),
        ("Webhook URL", url.trim()),
        ("Save the settings", "yes"),
    ];
    let (code, screen) = converse(&host.path(""), &arguments, &[], &answers);
    assert_eq!(code, Some(0), "{screen}");
    assert_shows(
        &screen,
        &["Encryption to 1 age key", "Deltas     off", "Alerts     to 127.0.0.1"],
    );
    assert_eq!(inbox.events(), ["test"]);
    assert!(!host.read(SETTINGS).contains("\nQUORATE_BACKUP_DELTA_EVERY"));

    let (key, archive) = (host.path("age.key"), host.path("files.tar"));
    fs::write(&key, identity.to_string().expose_secret()).expect("written");
    let fetch =
        ["backup", "fetch", "--included", "latest", text(&archive), "--identity-file", text(&key)];
    host.agent().run(&fetch).await.ok();
    let listed = testbed::output(std::process::Command::new("tar").arg("-tf").arg(&archive));
    assert_shows(&listed.expect("an archive"), &["pki/ca.pem\n", "pki/server.key\n"]);
}
