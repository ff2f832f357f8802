//! Data directories written by earlier releases must open intact. `testing/released/` holds each release's directories and their
//! expected contents. Released backup stores are checked by the backup agent's tests.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use quorate_client::proto::etcdserverpb::RangeRequest;
use quorate_client::{Client, Config, Credentials, from_key_end};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use testbed::{Member, Process, programs, wait};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The contents of a data directory when its members stopped.
#[derive(Deserialize)]
struct Written {
    engine: String,
    token: String,
    user: Option<String>,
    client_urls: Vec<String>,
    peer_urls: Vec<String>,
    initial_cluster: String,
    revision: i64,
    cluster_id: String,
    hash_kv: u32,
    lease: String,
    lease_ttl: i64,
    keys: BTreeMap<String, Key>,
    /// Values by path.
    #[serde(default)]
    v2_keys: BTreeMap<String, String>,
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
struct Key {
    value: String,
    create: i64,
    #[serde(rename = "mod")]
    modified: i64,
    version: i64,
    lease: String,
}

impl Written {
    /// Each member, with its own directory and its original peer address.
    fn members(&self, dir: &Path) -> Vec<Process> {
        let urls = self.client_urls.iter().zip(&self.peer_urls);
        let member = |(i, (client, peer)): (usize, (&String, &String))| {
            let program = programs::server();
            Member::at(program, dir, &format!("m{}", i + 1), client, peer)
                .with_flag("initial-cluster", &self.initial_cluster)
                .with_flag("initial-cluster-token", &self.token)
                .with_flag("storage-engine", &self.engine)
                .with_arguments((!self.v2_keys.is_empty()).then_some("--enable-v2").as_slice())
                .process
        };
        urls.enumerate().map(member).collect()
    }

    async fn compare(&self, url: &str) {
        let credentials = self.user.as_deref().and_then(|user| user.split_once(':'));
        let credentials = credentials.map(|(user, password)| Credentials::Password {
            user: user.to_owned(),
            password: password.to_owned(),
        });
        let config = Config {
            credentials,
            dial_timeout: TIMEOUT,
            request_timeout: Some(TIMEOUT),
            ..Config::new([url])
        };
        let client = Client::connect(config).await.unwrap();
        let all = RangeRequest {
            key: vec![0].into(),
            range_end: from_key_end(),
            ..RangeRequest::default()
        };
        let found = client.kv().range(all).await.unwrap();
        let header = found.header.unwrap();
        assert_eq!(format!("{:x}", header.cluster_id), self.cluster_id, "{url}");
        assert_eq!(header.revision, self.revision, "{url}");
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let key = |kv: &quorate_client::proto::mvccpb::KeyValue| Key {
            value: text(&kv.value),
            create: kv.create_revision,
            modified: kv.mod_revision,
            version: kv.version,
            lease: format!("{:x}", kv.lease),
        };
        let keys: BTreeMap<String, Key> =
            found.kvs.iter().map(|kv| (text(&kv.key), key(kv))).collect();
        assert_eq!(keys, self.keys, "{url}");
        let hash = client.maintenance().hash_kv(self.revision).await.unwrap();
        assert_eq!(hash.hash, self.hash_kv, "{url}");
        let lease = i64::from_str_radix(&self.lease, 16).unwrap();
        let left = client.lease().time_to_live(lease, false).await.unwrap().ttl;
        assert!((1..=self.lease_ttl).contains(&left), "{url}: {left} s left");
        for (path, value) in &self.v2_keys {
            let read =
                Command::new("curl").args(["-sSf", &format!("{url}/v2/keys{path}")]).output();
            let read: serde_json::Value = serde_json::from_slice(&read.unwrap().stdout).unwrap();
            assert_eq!(read["node"]["value"], *value, "{url}: {path}");
        }
    }
}

/// Unpacks an archive into the subdirectory `name` of a temporary directory.
fn unpack(release: &Path, name: &str) -> (Written, tempfile::TempDir) {
    let description = fs::read(release.join(format!("{name}.json"))).unwrap();
    let mut written: Written = serde_json::from_slice(&description).unwrap();
    // Some archives have ports in the ephemeral range, where any outgoing connection can take them. Peer ports are part of
    // the data, but they are odd, and Linux gives even ports to outgoing connections.
    let ports = testbed::free_ports(written.client_urls.len()).unwrap();
    written.client_urls = ports.iter().map(|port| format!("http://127.0.0.1:{port}")).collect();
    let dir = tempfile::tempdir().unwrap();
    let archive = release.join(format!("{name}.tar.gz"));
    let mut unpack = Command::new("tar");
    unpack.arg("-xzf").arg(&archive).arg("-C").arg(dir.path());
    assert!(unpack.status().unwrap().success(), "{}", archive.display());
    (written, dir)
}

/// Asserts that every key with its revisions, the v2 keys, the KV hash, the lease, the cluster ID and any founding ID are
/// unchanged: as the release left them, and after a conversion to a value log.
async fn assert_opens_intact(release: &Path, name: &str) {
    let (written, dir) = unpack(release, name);
    let dir = dir.path().join(name);
    // Releases before 70fe3ee6 wrote no founding ID.
    let founding_id = fs::read_to_string(founding_file(&dir, 1)).ok();
    let layouts: &[_] = match &*written.engine {
        "redb" => &["auto", "value-log"],
        _ => &["auto"],
    };
    for layout in layouts {
        let had_value_log = has_value_log(&dir.join("m1"));
        let mut members = written.members(&dir);
        for member in &mut members {
            member.add_argument(&format!("--storage-layout={layout}"));
            member.start().unwrap();
        }
        for member in &mut members {
            member.wait_ready(TIMEOUT).unwrap();
        }
        for url in &written.client_urls {
            written.compare(url).await;
        }
        let expected = had_value_log || *layout == "value-log";
        assert_eq!(has_value_log(&dir.join("m1")), expected, "{name}, {layout}");
        members.iter_mut().for_each(|member| member.kill().unwrap());
        if let Some(id) = &founding_id {
            for member in 1..=members.len() {
                let found = fs::read_to_string(founding_file(&dir, member)).unwrap();
                assert_eq!(found, *id, "{name}, {layout}, m{member}");
            }
        }
    }
}

fn founding_file(dir: &Path, member: usize) -> PathBuf {
    dir.join(format!("m{member}/member/wal/FOUNDING"))
}

/// A server that ignored the released file would also leave it unchanged, so this gives one member another founding's ID.
async fn assert_founding_id_is_enforced(release: &Path) {
    let name = "three-redb-auth-killed";
    let (written, dir) = unpack(release, name);
    let dir = dir.path().join(name);
    assert_eq!(fs::read_to_string(founding_file(&dir, 3)).unwrap(), "92f83320abe1053e\n");
    fs::write(founding_file(&dir, 3), "5d5614ab824fd194\n").unwrap();
    let mut members = written.members(&dir);
    members[..2].iter_mut().for_each(|member| member.start().unwrap());
    for member in &mut members[..2] {
        member.wait_ready(TIMEOUT).unwrap();
    }
    members[2].start().unwrap();
    for member in &members {
        let has_rejected = async || member.has_logged("founded with the same flags");
        wait::until("the rejection", TIMEOUT, has_rejected).await;
    }
    written.compare(&written.client_urls[0]).await;
}

fn has_value_log(data_dir: &Path) -> bool {
    let mut files = fs::read_dir(data_dir.join("member/snap/state")).unwrap();
    files.any(|file| file.unwrap().path().extension().is_some_and(|suffix| suffix == "values"))
}

/// Runs sequentially, because the archives use the same fixed ports.
#[tokio::test]
async fn data_of_every_release_opens_intact() {
    let releases = testbed::repository().join("testing/released");
    let mut opened = 0;
    for release in fs::read_dir(&releases).unwrap().map(|entry| entry.unwrap().path()) {
        let described = |path: PathBuf| {
            let is_description = path.extension().is_some_and(|extension| extension == "json");
            is_description.then(|| path.file_stem().unwrap().to_str().unwrap().to_owned())
        };
        let files = fs::read_dir(&release).unwrap().map(|entry| entry.unwrap().path());
        for name in files.filter_map(described) {
            println!("{}: {name}", release.display());
            assert_opens_intact(&release, &name).await;
            opened += 1;
        }
    }
    assert!(opened >= 28, "{} contains too few data directories", releases.display());
    assert_founding_id_is_enforced(&releases.join("70fe3ee6")).await;
}
