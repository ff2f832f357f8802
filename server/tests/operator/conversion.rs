//! `--storage-layout` converts only to a value log. `released` tests that the conversion keeps the data.

use super::fixture::{Caller, TIMEOUT, failed_start, with_layout};
use quorate_storage::ValueLayout;

#[tokio::test]
async fn a_database_is_converted_to_a_value_log_but_not_back() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = with_layout(dir.path(), ValueLayout::Inline, &[]);
    let url = cluster.client_urls()[0].clone();
    let member = &mut cluster.members[0].process;
    member.stop(TIMEOUT).unwrap();
    member.add_argument("--storage-layout=value-log");
    member.start_and_wait(TIMEOUT).unwrap();
    member.has_logged("converted the database's layout").unwrap();
    Caller::to(&url).await.put("more", "x").await.unwrap();

    member.stop(TIMEOUT).unwrap();
    member.add_argument("--storage-layout=inline");
    let refusal = failed_start(member);
    assert!(refusal.contains("expected one of auto, value-log"), "{refusal}");
}
