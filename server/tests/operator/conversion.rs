//! `--storage-layout` does not push a member over the quota. `released` tests that conversions keep the data.

use super::fixture::{Caller, TIMEOUT, ours};

#[tokio::test]
async fn a_conversion_that_would_exceed_the_quota_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = ours(dir.path(), 1, &["--quota-backend-bytes=8388608"]);
    let url = cluster.client_urls()[0].clone();
    let caller = Caller::to(&url).await;
    // Inline, each of these values takes two pages.
    for n in 0..1100 {
        caller.put(&format!("k{n}"), vec![0; 4200]).await.unwrap();
    }
    let member = &mut cluster.members[0].process;
    member.stop(TIMEOUT).unwrap();
    member.add_argument("--storage-layout=inline");
    member.start().unwrap();
    let refusal = member.wait_ready(TIMEOUT).unwrap_err().to_string();
    assert!(refusal.contains("Raise --quota-backend-bytes"), "{refusal}");
    let values = dir.path().join("m1/member/snap/state/000001.values");
    assert!(values.exists());

    member.add_argument("--quota-backend-bytes=33554432");
    member.start_and_wait(TIMEOUT).unwrap();
    Caller::to(&url).await.put("more", "x").await.unwrap();
    assert!(!values.exists());
}
