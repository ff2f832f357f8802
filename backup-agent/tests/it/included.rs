//! `--include`: the files are stored encrypted next to a backup, are copied and pruned with it, and can be extracted
//! with `tar`.

use crate::import::shell;
use crate::support::{Agent, Cluster, temp_dir, text, write_age_key};

#[tokio::test(flavor = "multi_thread")]
async fn included_files_are_stored_with_their_backup_and_restored() {
    let cluster = Cluster::start("3.5.1", 1).await;
    let directory = temp_dir();
    let (root, path) = (directory.path(), |name: &str| directory.path().join(name));
    let long = "n".repeat(120);
    shell(root, &format!("mkdir -p pki/etcd; echo key > 'pki/etcd/c a.key'; echo x > pki/{long}"));
    shell(root, "chmod 600 pki/etcd/*; echo secret > real; ln -s real token; ln -s .. pki/etcd/up");
    let recipient = write_age_key(&path("key"));
    let store = Agent::with_directory(&path("one"));
    let take = store.at(&cluster);
    let take = take.with("--include", text(&path("pki"))).with("--include", text(&path("token")));
    for command in
        [&["backup", "now"][..], &["backup", "run", "--schedule", "0 0 1 1 *", "--runs", "1"]]
    {
        take.run(command).await.fails_with(2, "--encrypt-to");
    }
    let take = take.with("--encrypt-to", &recipient);
    take.backup(&["now"]).await.ok();
    assert_eq!(shell(root, "head -c 18 one/*/*.included.*"), "age-encryption.org");

    let second = format!("file://{}", text(&path("two")));
    store.with("--store", &second).backup(&["copy"]).await.ok();
    let copy = Agent::with_directory(&path("two"));
    let archive = path("files.tar");
    let fetch = ["backup", "fetch", "--included", "latest", text(&archive)];
    copy.run(&fetch).await.fails(7);
    let copy = copy.with("--identity-file", text(&path("key")));
    copy.run(&fetch).await.ok();
    let read = format!(
        "stat -c %a files.tar; mkdir -m 700 out; tar -xpf files.tar -C out; cd out{}; \
         stat -c %a pki/etcd/c*; cat 'pki/etcd/c a.key' pki/{long} token",
        text(root)
    );
    assert_eq!(shell(root, &read), "600\n600\nkey\nx\nsecret\n");

    // Damage to the files is reported, and leaves the snapshot usable.
    copy.backup(&["verify", "latest"]).await.ok();
    shell(root, "for file in two/*/*.included.*; do echo more >> $file; done");
    copy.backup(&["verify", "latest"]).await.fails(3);
    copy.backup(&["fetch", "latest", text(&path("snapshot.db"))]).await.ok();

    // A missing file fails the run, but the backup is stored and retention still runs.
    shell(root, "rm real");
    let once = ["backup", "run", "--schedule", "* * * * * *", "--runs", "1", "--keep-last", "1"];
    for command in [&["backup", "now"][..], &once] {
        take.run(command).await.fails_with(2, "is stored without");
    }
    assert_eq!(shell(root, "ls one/*/*.included.* one/*/*.manifest.json | wc -l").trim(), "2");
}
