//! Every source of a store's settings, crossed with every kind of error, and the search for a forgotten prefix.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use crate::setup::SETTINGS;
use crate::support::{
    ACCESS_KEY, Agent, BUCKET, Cluster, FaultyS3Proxy, ProxyFault, SECRET_KEY, StrictS3,
    assert_shows, response, temp_dir, text,
};

#[derive(Clone, Copy, Debug)]
enum Source {
    Flags,
    Url,
    Saved,
    /// The saved settings, for a command that names the store.
    SavedWithStore,
    Variables,
    Profile,
    /// A named profile whose endpoint is in a `services` section.
    Services,
    /// A profile whose endpoint is nested under `s3`, as OVH and Scaleway document it.
    Nested,
}

const SOURCES: [Source; 8] = [
    Source::Flags,
    Source::Url,
    Source::Saved,
    Source::SavedWithStore,
    Source::Variables,
    Source::Profile,
    Source::Services,
    Source::Nested,
];

#[derive(Clone)]
struct Access {
    endpoint: String,
    store: String,
    id: &'static str,
    secret: &'static str,
}

/// A host whose only settings are those that the test writes.
struct Laptop(TempDir);

impl Laptop {
    fn new() -> Self {
        Self(temp_dir())
    }

    fn write(&self, name: &str, content: &str) -> String {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("created");
        fs::write(&path, content).expect("written");
        text(&path).to_owned()
    }

    fn agent(&self) -> Agent {
        let root = text(self.0.path());
        let agent = Agent::default().with_variable("AWS_EC2_METADATA_DISABLED", "true");
        agent.with_variable("HOME", root).with_variable("QUORATE_HOST_ROOT", root)
    }

    fn save(&self, Access { endpoint, store, id, secret }: &Access) {
        let settings =
            format!("QUORATE_BACKUP_STORE={store}\nQUORATE_BACKUP_S3_ENDPOINT={endpoint}\n");
        self.write(SETTINGS, &settings);
        self.write("etc/quorate/s3-access-key-id", id);
        self.write("etc/quorate/s3-secret-access-key", secret);
    }

    /// Returns the agent, and the words by which an error names the key.
    fn with(&self, source: Source, access: &Access) -> (Agent, &'static str) {
        let Access { endpoint, store, id, secret } = access;
        let (id_file, secret_file) = (self.write("id", id), self.write("secret", secret));
        let keys = format!("aws_access_key_id = {id}\r\naws_secret_access_key = {secret}\r\n");
        let agent = self.agent().with("--store", store);
        match source {
            Source::Flags => {
                (agent.with("--s3-endpoint", endpoint).with_key_files(id_file, secret_file), "/id")
            }
            Source::Url => {
                let files =
                    format!("access-key-id-file={id_file}&secret-access-key-file={secret_file}");
                let url = format!("{store}?endpoint={endpoint}&{files}");
                (self.agent().with("--store", &url), "/id")
            }
            Source::Saved | Source::SavedWithStore => {
                self.save(access);
                let agent = if matches!(source, Source::Saved) { self.agent() } else { agent };
                (agent, "/etc/quorate/s3-access-key-id")
            }
            Source::Variables => {
                let agent = agent.with_variable("AWS_ENDPOINT_URL", &format!("{endpoint}\r"));
                let agent = agent.with_variable("AWS_ACCESS_KEY_ID", id);
                (agent.with_variable("AWS_SECRET_ACCESS_KEY", secret), "AWS_ACCESS_KEY_ID")
            }
            Source::Profile => {
                self.write(".aws/config", &format!("[default]\nendpoint_url = {endpoint}\n"));
                self.write(".aws/credentials", &format!("[default]\r\n{keys}"));
                (agent, "AWS profile default")
            }
            Source::Services => {
                let services = format!("[services own]\ns3 =\n  endpoint_url = {endpoint}\n");
                self.write(".aws/config", &format!("[profile work]\nservices = own\n{services}"));
                self.write(".aws/credentials", &format!("[work]\n{keys}"));
                (agent.with_variable("AWS_PROFILE", "work"), "AWS profile work")
            }
            Source::Nested => {
                let s3 = format!("s3 =\n  endpoint_url = {endpoint}\n  signature_version = s3v4\n");
                self.write(".aws/config", &format!("[default]\n{s3}"));
                self.write(".aws/credentials", &format!("[default]\n{keys}"));
                (agent, "AWS profile default")
            }
        }
    }
}

/// The bucket has one backup under `etcd/prod`. With a host name, it is found only with the bucket in the path.
async fn bucket_with_a_backup() -> (StrictS3, Access) {
    let (cluster, server) =
        (Cluster::start("3.7.4", 1).await, StrictS3::start_in("eu-west-1").await);
    let agent = Agent::with_s3_at(&server.url, "etcd/prod").at(&cluster);
    agent.backup(&["now"]).await.ok();
    let endpoint = server.url.replace("127.0.0.1", "localhost");
    let store = format!("s3://{BUCKET}/etcd/prod");
    (server, Access { endpoint, store, id: ACCESS_KEY, secret: SECRET_KEY })
}

async fn proxy_with(server: &StrictS3, fault: ProxyFault) -> String {
    let proxy = FaultyS3Proxy::start(&server.url).await;
    proxy.set(fault);
    proxy.url
}

fn web_page(_: &str, _: u16) -> Option<String> {
    Some(response(200, "<!doctype html><html><body>Log in</body></html>"))
}

#[tokio::test(flavor = "multi_thread")]
async fn each_error_is_named_alike_from_each_source() {
    const KEY: &str = "(the key)";
    let (server, right) = bucket_with_a_backup().await;
    let at = |endpoint: String| Access { endpoint, ..right.clone() };
    let in_store = |store: &str| Access { store: store.to_owned(), ..right.clone() };
    let refusing =
        async |status, code| at(proxy_with(&server, ProxyFault::Refuse("GET", status, code)).await);
    let cases: [(Access, i32, &[&str]); 12] = [
        (right.clone(), 0, &["OK  s3://"]),
        (Access { secret: "wrong", ..right.clone() }, 6, &["rejects", KEY, "Check the key's ID"]),
        (Access { id: "UNKNOWN", ..right.clone() }, 6, &["rejects", KEY, "Check the key's ID"]),
        (refusing(400, "ExpiredToken").await, 6, &[KEY, "has expired"]),
        (refusing(403, "AccessDenied").await, 6, &[KEY, "lacks permission", "Grant s3:ListBucket"]),
        (in_store("s3://absent/prod"), 6, &["has no bucket absent", "create the bucket"]),
        (in_store("s3://backups"), 4, &["pass --store ", "s3://backups/etcd/prod"]),
        (at(right.endpoint.replace("http", "https")), 6, &["localhost", "does not use TLS"]),
        (at(right.endpoint.replace("http://", "")), 2, &["localhost", "is not a URL"]),
        (at(proxy_with(&server, ProxyFault::Rewrite(web_page)).await), 6, &["not an S3 endpoint"]),
        (
            at(proxy_with(&server, ProxyFault::Hang).await),
            6,
            &["no response from", "store is running"],
        ),
        (at("http://127.0.0.1:1".to_owned()), 6, &["http://127.0.0.1:1", "store is running"]),
    ];
    for (access, code, words) in cases {
        let timeout = if words.contains(&"store is running") { "1" } else { "60" };
        let check = async |source| {
            let laptop = Laptop::new();
            let (agent, key) = laptop.with(source, &access);
            let run = agent.backup(&["status", "--store-timeout", timeout]).await;
            let shown = format!("{source:?}:\n{}{}", run.stdout, run.stderr);
            assert_eq!(run.code, code, "{shown}");
            let words = Vec::from_iter(words.iter().map(|it| if *it == KEY { key } else { it }));
            assert_shows(&shown, &words);
            assert_eq!(shown.contains("store is running"), timeout == "1", "{shown}");
            assert!(run.stderr.lines().count() <= 3 && !shown.contains(access.secret), "{shown}");
        };
        futures::future::join_all(SOURCES.map(check)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_credentials_are_explained_without_the_sdks_text() {
    let (server, laptop) = (StrictS3::start().await, Laptop::new());
    let sso =
        "sso_start_url = http://127.0.0.1:1\nsso_region = r\nsso_account_id = 1\nsso_role_name = r";
    let profiles = format!(
        "[profile sso]\n{sso}\n[profile program]\ncredential_process = false\n[profile half]\naws_access_key_id = a\n"
    );
    laptop.write(".aws/config", &profiles);
    let agent = laptop.agent().with("--store", "s3://backups").with("--s3-endpoint", &server.url);
    for (name, value, expected) in [
        ("AWS_PROFILE", "", "no S3 credentials were found\n"),
        ("AWS_PROFILE", "wrok", "profile wrok does not exist (there are: half, program, sso)"),
        ("AWS_DEFAULT_PROFILE", "sso", "profile sso signs in with SSO"),
        ("AWS_PROFILE", "program", "cannot get S3 credentials"),
        ("AWS_PROFILE", "half", "aws_secret_access_key"),
        ("AWS_ACCESS_KEY_ID", "a", "AWS_SECRET_ACCESS_KEY is not set"),
    ] {
        let shown = agent.with_variable(name, value).backup(&["list"]).await.fails(6).stderr;
        assert_shows(&shown, &[expected]);
        assert!(shown.lines().count() == 2 && !shown.contains("store is running"), "{shown}");
    }
    agent.backup(&["list", "-v"]).await.fails_with(6, "chain");
}

#[tokio::test(flavor = "multi_thread")]
async fn saved_keys_go_only_to_their_own_endpoint() {
    let ((server, right), laptop) = (bucket_with_a_backup().await, Laptop::new());
    laptop.save(&right);
    // This server would accept the keys.
    let other = FaultyS3Proxy::start(&server.url).await;
    other.set(ProxyFault::Refuse("", 403, "AccessDenied"));
    let with_store = || laptop.agent().with("--store", &right.store);
    let left_out = format!("left out, because it is for s3://{BUCKET} at {}", right.endpoint);
    for agent in [
        laptop.agent().with("--s3-endpoint", &other.url),
        laptop.agent().with_variable("QUORATE_BACKUP_S3_ENDPOINT", &other.url),
        laptop.agent().with("--store", &format!("{}?endpoint={}", right.store, other.url)),
        with_store().with("--s3-endpoint", &other.url),
        with_store().with_variable("AWS_ENDPOINT_URL", &other.url),
    ] {
        agent.backup(&["list"]).await.fails_with(6, &left_out);
    }
    laptop.agent().with_variable("AWS_ENDPOINT_URL", &other.url).backup(&["status"]).await.ok();
    assert_eq!(other.n_refused(), 0);

    let own = with_store().with("--s3-endpoint", &right.endpoint);
    own.backup(&["status"]).await.ok();
    let wrong =
        own.with_variable("AWS_ACCESS_KEY_ID", "a").with_variable("AWS_SECRET_ACCESS_KEY", "b");
    wrong.backup(&["list"]).await.fails_with(6, "saved is used only if no other");

    // 0.3.0 saved the shell's variable as it was.
    let settings =
        format!("QUORATE_BACKUP_STORE={}\nAWS_ENDPOINT_URL={}\n", right.store, right.endpoint);
    laptop.write(SETTINGS, &settings);
    laptop.agent().with_variable("AWS_ENDPOINT_URL", &other.url).backup(&["status"]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_finds_the_backups_under_another_prefix() {
    let ((server, right), laptop) = (bucket_with_a_backup().await, Laptop::new());
    fs::create_dir_all(server.bucket().join("photos/2026")).expect("created");
    let (file, directory) = (laptop.0.path().join("file"), server.bucket());
    let timeline = fs::read_dir(directory.join("etcd/prod")).expect("listed").next();
    let timeline = timeline.expect("a timeline").expect("read").file_name();
    let too_deep = format!("etcd/prod/{}", timeline.display());
    let in_bucket = |prefix: &str| Agent::with_s3_at(&server.url, prefix);
    let commands: [(&[&str], i32); 11] = [
        (&["backup", "list"], 0),
        (&["backup", "prune", "--keep-last=1", "--yes"], 0),
        (&["backup", "status"], 4),
        (&["backup", "check"], 4),
        (&["backup", "verify", "latest"], 4),
        (&["backup", "drill"], 4),
        (&["backup", "keys"], 4),
        (&["backup", "pin", "latest"], 4),
        (&["backup", "fetch", "latest", text(&file)], 4),
        (&["backup", "restore", "latest", "--data-dir", text(&file)], 4),
        (&["recover", "--dry-run", "--from-backup=latest", "--data-dir", text(&file)], 4),
    ];
    for (command, code) in commands {
        let run = in_bucket("").run(command).await.fails(code);
        assert_shows(&run.stderr, &[&format!("pass --store {}\n", right.store)]);
        assert!(
            !run.stdout.contains("damaged") && !run.stderr.contains("backup now"),
            "{command:?}"
        );
    }
    for prefix in ["etcd", "etcd/prdo", "other/place", &too_deep] {
        in_bucket(prefix).backup(&["status"]).await.fails_with(4, &right.store);
    }
    let found = format!("pass --store {}/etcd/prod\n", text(&directory));
    for below in ["", "etcd/prdo", &too_deep] {
        let shown =
            Agent::with_directory(&directory.join(below)).backup(&["status"]).await.fails(4);
        assert_shows(&shown.stderr, &[&found]);
    }
    in_bucket("etcd/prod").backup(&["verify", "latest"]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_in_the_endpoint_is_moved_to_the_store() {
    let (server, right) = bucket_with_a_backup().await;
    let wrong = Agent::with_s3_at(&format!("{}/{BUCKET}", server.url), "").without_store();
    let wrong = wrong.with("--s3-endpoint", &format!("{}/{BUCKET}", server.url));
    let advice = format!("pass --s3-endpoint {} --store {}\n", server.url, right.store);
    wrong.backup(&["list", "--store=s3://etcd/prod"]).await.fails_with(6, &advice);
}

/// As Backblaze B2 was, with a default retention.
#[tokio::test(flavor = "multi_thread")]
async fn uploads_without_a_checksum_have_content_md5() {
    let (cluster, server) = (Cluster::start("3.7.4", 1).await, StrictS3::start().await);
    let rewrite = |request: &str, _| {
        let lacks_md5 =
            request.starts_with("PUT") && !request.to_lowercase().contains("content-md5");
        lacks_md5.then(|| "HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n".to_owned())
    };
    let agent = Agent::with_s3_at(&proxy_with(&server, ProxyFault::Rewrite(rewrite)).await, "p");
    let agent = agent.at(&cluster);
    agent.backup(&["now"]).await.fails(6);
    agent.backup(&["now", "--s3-checksum=none"]).await.ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_copy_of_a_versioned_bucket_shows_its_last_generation() {
    let (cluster, store) = (Cluster::start("3.7.4", 1).await, Laptop::new());
    let agent = Agent::with_directory(store.0.path());
    let now = ["backup", "now", "--output=json", "--endpoints", &cluster.endpoints()];
    let backup = agent.run(&now).await.ok().json();
    let write = |name: &str, at: jiff::Timestamp| {
        let confirmed = serde_json::json!({"revision": 1, "at": at});
        let content = serde_json::json!({"tail": [], "confirmed": confirmed, "interval": "PT10S"});
        let name = format!("{}/{name}", backup["cluster_id"].as_str().expect("an ID"));
        let file = fs::File::open(Path::new(&store.write(&name, &content.to_string())));
        file.and_then(|file| file.set_modified(at.into())).expect("dated");
    };
    write("checkpoint.json", jiff::Timestamp::now() - jiff::SignedDuration::from_hours(1));
    agent.backup(&["status"]).await.fails(9);
    write("state/checkpoint.json.0000000002", jiff::Timestamp::now());
    agent.backup(&["status"]).await.ok();
}
