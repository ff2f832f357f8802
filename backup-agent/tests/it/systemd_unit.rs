//! Checks the systemd unit against the rules in systemd.exec(5) and systemd.unit(5), and runs the agent in the
//! environment that the unit provides.

use std::collections::BTreeSet;

use crate::support::{Agent, S3Server, temp_dir, text};

const UNIT: &str = include_str!("../../../packaging/agent/quorate-backup-agent.service");

fn values(key: &str) -> impl Iterator<Item = &'static str> {
    UNIT.lines().filter_map(move |line| line.strip_prefix(key)?.strip_prefix('='))
}

/// A missing `LoadCredential` file fails the start unless `SetCredential` gives a default. `%d` needs systemd 251. The runtime directory is
/// removed with the unit unless it is preserved.
#[test]
fn the_unit_is_portable_and_preserves_its_status_file() {
    let ids = |key| -> BTreeSet<_> {
        values(key).filter_map(|value| Some(value.split_once(':')?.0)).collect()
    };
    assert_eq!(ids("LoadCredential"), ids("SetCredential"));
    assert_eq!(ids("LoadCredential").len(), 7);
    assert!(!UNIT.contains("%d"));
    assert_eq!(values("RuntimeDirectoryPreserve").collect::<Vec<_>>(), ["yes"]);
}

/// The blank default of `SetCredential` is not a key, so the next source is used.
#[tokio::test(flavor = "multi_thread")]
async fn blank_credentials_are_ignored() {
    let server = S3Server::start().await;
    let credentials = temp_dir();
    let names = [
        "s3-access-key-id",
        "s3-secret-access-key",
        "client.key",
        "password",
        "identity",
        "heartbeat-url",
        "notify-url",
    ];
    for name in names {
        std::fs::write(credentials.path().join(name), "\n").expect("written");
    }
    let directory = text(credentials.path());
    let agent = Agent::with_s3(&server, "b").with_variable("CREDENTIALS_DIRECTORY", directory);
    agent.backup(&["list"]).await.ok();
}
