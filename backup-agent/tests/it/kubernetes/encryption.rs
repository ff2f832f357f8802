//! A restore never writes what the API server cannot decrypt.

use super::control_plane::ControlPlane;

const OLD: &str = "{name: old, secret: MDEyMzQ1Njc4OWFiY2RlZg==}";
const NEW: &str = "{name: new, secret: ZmVkY2JhOTg3NjU0MzIxMA==}";

fn config(keys: &[&str]) -> String {
    let providers = format!("[{{aescbc: {{keys: [{}]}}}}]", keys.join(", "));
    format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources: [{{resources: [secrets], providers: {providers}}}]"
    )
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_secret_from_before_a_key_rotation_needs_its_key() {
    let mut plane = ControlPlane::start("3.7.4", &[], Some(&config(&[OLD]))).await;
    for name in ["db", "kept"] {
        plane.kubectl(&format!("create secret generic {name} --from-literal=a=b"));
    }
    plane.run("backup now").await.ok();
    plane.kubectl("delete secret db");
    let undo = plane.path("undo");
    let restore = format!(
        "restore-keys /registry/secrets/ --from-backup latest --watch-seconds 0 --undo-file {undo}"
    );
    assert!(!plane.run(&format!("{restore} --dry-run")).await.ok().stdout.contains("warning"));

    plane.kubectl("delete secret kept");
    plane.encrypt_with(&config(&[NEW]));
    plane.kubectl("create secret generic kept --from-literal=a=b");
    std::fs::write(plane.path("outdated.yaml"), config(&[OLD])).expect("a file");
    let current = format!(" --encryption-config {}", plane.path("encryption.yaml"));
    let outdated = format!(" --encryption-config {}", plane.path("outdated.yaml"));
    for (flags, cause) in [
        ("", "the live objects of that resource are encrypted with aescbc, key new"),
        (&*current, "/registry/secrets/default/db (encrypted with aescbc, key old)"),
        (&*outdated, "is not the API server's current one"),
    ] {
        plane.run(&format!("{restore} --yes{flags}")).await.fails_with(7, cause);
    }
    assert_eq!(plane.kubectl("get secrets --output=name").trim(), "secret/kept");

    plane.encrypt_with(&config(&[NEW, OLD]));
    plane.run(&format!("{restore} --yes{current}")).await.ok();
    assert_eq!(plane.kubectl("get secret db --output=jsonpath={.data.a}").trim(), "Yg==");
}
