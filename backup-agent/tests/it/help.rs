//! `-h` is short, and `--help` is complete.

use crate::support::Agent;

async fn help(arguments: &[&str], width: usize) -> String {
    Agent::default().with_variable("COLUMNS", &width.to_string()).run(arguments).await.ok().stdout
}

#[tokio::test(flavor = "multi_thread")]
async fn short_help_fits_its_limits() {
    for width in [80, 100] {
        for (arguments, n_max) in
            [(&["backup", "-h"][..], 50), (&["backup", "list", "-h"], 40), (&["recover", "-h"], 40)]
        {
            let text = help(arguments, width).await;
            assert!(text.lines().count() <= n_max, "{text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_help_has_the_rest() {
    let text = help(&["backup", "list", "--help"], 100).await;
    assert!(text.contains("--s3-checksum") && text.contains("QUORATE_BACKUP_STORE"), "{text}");
    let (own, _) = text.split_once("\nStore:").expect("a heading");
    assert!(own.contains("--cluster-id"), "{text}");
    assert!(help(&["backup", "--help"], 100).await.contains("Exit codes:"));
}
