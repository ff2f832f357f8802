//! The S3 store in isolation: every operation, an overloaded server and wrong credentials.

use quorate_backup::store::{S3Checksum, S3Options, S3Store, SnapshotStore};

use crate::support::{BUCKET, Fault, S3Server, key_files, s3_options, temp_dir};

async fn open(server: &S3Server, keys: &tempfile::TempDir, checksum: S3Checksum) -> S3Store {
    let options = S3Options {
        region: Some("us-east-1".into()),
        checksum,
        ..s3_options(&server.url, keys.path())
    };
    S3Store::open(BUCKET, "p", &options).await.expect("a store")
}

/// Every operation works in every checksum mode. A missing object is `None`, and deleting it is not an error.
#[tokio::test(flavor = "multi_thread")]
async fn small_objects() {
    let server = S3Server::start().await;
    let keys = temp_dir();
    for checksum in [S3Checksum::Crc32c, S3Checksum::Sha256, S3Checksum::None] {
        let store = open(&server, &keys, checksum).await;
        store.put_bytes("c/one", "first".into()).await.expect("written");
        store.put_bytes("c/two", "second".into()).await.expect("written");
        let listed = store.list().await.expect("listed");
        let names: Vec<_> = listed.iter().map(|object| object.name.as_str()).collect();
        assert_eq!(names, ["c/one", "c/two"]);
        assert_eq!(store.get_bytes("c/two", 100).await.expect("read"), "second");
        assert!(store.get_bytes("c/two", 3).await.is_err(), "larger than allowed");
        assert_eq!(store.stat("c/one").await.expect("stat").expect("there").size, 5);
        assert!(store.stat("c/none").await.expect("stat").is_none());
        for name in ["c/one", "c/two", "c/none"] {
            store.delete(name).await.expect("deleted");
        }
        assert!(store.list().await.expect("listed").is_empty());
        assert!(store.get_bytes("../escape", 10).await.is_err());
    }
}

/// The server occasionally responds with 503.
#[tokio::test(flavor = "multi_thread")]
async fn requests_to_an_overloaded_server_are_retried() {
    let server = S3Server::start().await;
    let keys = temp_dir();
    let store = open(&server, &keys, S3Checksum::Crc32c).await;
    server.set_fault(Fault::Flaky);
    for index in 0..3 {
        store.put_bytes(&format!("o{index}"), "x".into()).await.expect("written");
    }
    assert_eq!(store.list().await.expect("listed").len(), 3);
}

/// The error has the store's message and is not retryable.
#[tokio::test(flavor = "multi_thread")]
async fn wrong_credentials_are_reported() {
    let server = S3Server::start().await;
    let keys = temp_dir();
    let options =
        S3Options { region: Some("us-east-1".into()), ..s3_options(&server.url, keys.path()) };
    std::fs::write(key_files(keys.path()).1, "not the secret").expect("written");
    let store = S3Store::open(BUCKET, "", &options).await.expect("a store");
    let error = store.list().await.expect_err("refused");
    assert!(error.to_string().contains("SignatureDoesNotMatch"), "{error}");
    assert!(!error.is_retryable() && error.exit_code() == 6);
}
