//! Decoded objects equal what the API server returns, and Secrets stay masked.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::control_plane::ControlPlane;
use crate::support::get_all;

/// The password of the Secret in shop.yaml, and its base64 without padding.
const PASSWORD: [&str; 2] = ["hunter2", "aHVudGVyMg"];

/// The API server stores these in alpha versions. Our schemas come from a newer Kubernetes release without those
/// versions, so the objects must be reported as unknown.
const REMOVED_ALPHA_KINDS: [&str; 2] = ["PodCertificateRequest", "StorageVersionMigration"];

/// One test, because starting an API server is expensive.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn every_served_kind_is_decoded_as_the_api_server_returns_it() {
    let flags = ["--runtime-config=api/all=true", "--feature-gates=AllAlpha=true,AllBeta=true"];
    let plane = ControlPlane::start("3.7.4", &flags, None).await;
    plane.create_shop();
    plane.apply(include_str!("other_kinds.yaml"));
    let stored = get_all(&plane.etcd.client().await).await.0;
    let widget = &stored[&b"/registry/example.com/widgets/shop/blue"[..]].0;
    assert!(widget.starts_with(b"\xd9\xd9\xf7"), "custom resources are stored as CBOR");

    compare_json(&plane).await;
    compare_yaml(&plane).await;
    check_masking(&plane).await;
    check_unknown_fields(&plane, &stored[&b"/registry/configmaps/shop/settings"[..]].0).await;
}

async fn compare_json(plane: &ControlPlane) {
    // Compared with the empty first revision, every key is added.
    let line =
        "backup diff --live --revision 1 --values --reveal --show-managed-fields --output json";
    let changes = plane.run(line).await.ok().json()["changes"].take();
    let mut decoded: BTreeMap<(String, String), Vec<Value>> = BTreeMap::new();
    for stored in changes.as_array().expect("changes").iter().map(|change| &change["new"]) {
        let mut object = stored["object"].clone();
        let is_removed = REMOVED_ALPHA_KINDS.iter().any(|kind| object["kind"] == *kind);
        assert_eq!(stored["unknown_fields"] != serde_json::json!([]), is_removed, "{stored}");
        object["metadata"]["resourceVersion"] = stored["mod_revision"].to_string().into();
        add_unstored_defaults(&mut object);
        let [version, kind] =
            ["apiVersion", "kind"].map(|name| object[name].as_str().expect(name).to_owned());
        let group = version.rsplit_once('/').unwrap_or_default().0.to_owned();
        decoded.entry((group, kind)).or_default().push(object);
    }
    let (mut resources, mut missing) = (Vec::new(), BTreeSet::new());
    for row in plane.kubectl("api-resources --verbs=watch --no-headers").lines() {
        let [plural, .., version, _, kind] = Vec::from_iter(row.split_whitespace())[..] else {
            panic!("{row}")
        };
        let group = version.rsplit_once('/').unwrap_or_default().0;
        // The group events.k8s.io is another view of the core group's Events.
        if group == "events.k8s.io" || REMOVED_ALPHA_KINDS.contains(&kind) {
            continue;
        }
        missing.insert(kind.to_owned());
        if let Some(objects) = decoded.get(&(group.to_owned(), kind.to_owned())) {
            let stored_version =
                objects[0]["apiVersion"].as_str().and_then(|version| version.rsplit('/').next());
            resources.push(format!("{plural}.{}.{group}", stored_version.expect("a version")));
        }
    }
    let (kinds, mut different) = (missing.len(), Vec::new());
    for served in
        plane.list(&format!("{} --all-namespaces --show-managed-fields", resources.join(",")))
    {
        let identity = |object: &Value| {
            ["uid", "resourceVersion"].map(|name| object["metadata"][name].clone())
        };
        // The API server keeps updating a few objects, such as its lease.
        if let Some(object) =
            decoded.values().flatten().find(|object| identity(object) == identity(&served))
        {
            if *object != served {
                different.push(format!("decoded {object}\nserved  {served}"));
            }
            missing.remove(served["kind"].as_str().expect("a kind"));
        }
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
    assert!(missing.is_empty() && kinds > 60, "not compared, of {kinds} kinds: {missing:?}");
    println!("compared {kinds} kinds");
}

/// The API server does not store these values. It adds them each time it reads the object.
fn add_unstored_defaults(object: &mut Value) {
    if object["kind"] == "PersistentVolumeClaim" {
        object["status"]["phase"] = "Pending".into();
    } else if object["kind"] == "Job" {
        object["metadata"]["labels"] = object["spec"]["template"]["metadata"]["labels"].clone();
    } else if object["kind"] == "StatefulSet" {
        let claim = &mut object["spec"]["volumeClaimTemplates"][0];
        (claim["apiVersion"], claim["kind"]) = ("v1".into(), "PersistentVolumeClaim".into());
    }
}

async fn compare_yaml(plane: &ControlPlane) {
    for name in
        ["deployment/web", "service/web", "configmap/settings", "rolebinding/reader", "widget/blue"]
    {
        let expected = plane.kubectl(&format!("get {name} --namespace=shop --output=yaml"));
        let shown =
            plane.run(&format!("backup get {name} --namespace shop --live")).await.ok().stdout;
        let folded = "  # managedFields folded: kubectl-client-side-apply\n";
        assert!(shown.contains(folded), "{shown}");
        // YAML has two spellings of the escape character.
        assert_eq!(shown.replace(folded, "").replace("\\u001B", "\\e"), expected);
    }
    let expected = plane.kubectl("get namespace shop --output=yaml --show-managed-fields");
    assert_eq!(
        plane.run("backup get -n shop --live --show-managed-fields").await.ok().stdout,
        expected
    );
}

async fn check_masking(plane: &ControlPlane) {
    let before =
        plane.run("backup keys --live --output json").await.ok().json()["source"]["revision"]
            .take();
    plane.kubectl(
        r#"patch secret db --namespace=shop --patch={"stringData":{"password":"changed"}}"#,
    );
    let get = format!("backup get /registry/secrets/shop/db --live --revision {before}");
    let diff = format!("backup diff --namespace shop --values --live --revision {before}");
    for line in [&get, &diff] {
        for output in ["table", "json"] {
            let masked = plane.run(&format!("{line} --output {output}")).await.ok().stdout;
            assert!(
                masked.contains("***") && !PASSWORD.iter().any(|secret| masked.contains(secret)),
                "{masked}"
            );
            assert!(
                !masked.contains("\"value_base64\":\"") && !masked.contains("\"value_base64\": \"")
            );
            plane.run(&format!("{line} --output {output} --reveal")).await.ok().prints(PASSWORD[1]);
        }
    }
    let changes = plane.run(&diff).await.ok().stdout;
    let expected =
        "  -   password: '*** (before)'\n  +   password: '*** (after)'\n      user: '***'\n";
    assert!(changes.contains(expected), "{changes}");
    for line in [format!("{get} --raw").as_str(), "backup export --namespace shop --live"] {
        let refused = plane.run(line).await.fails(7);
        assert!(
            refused.stdout.is_empty() && refused.stderr.contains("--reveal"),
            "{}",
            refused.stderr
        );
    }
    let exported =
        plane.run("backup export --namespace shop --live --skip-secrets").await.ok().stdout;
    assert!(exported.contains("kind: ConfigMap") && !exported.contains("kind: Secret"));
}

/// Adds field 15 to a stored ConfigMap, as a newer Kubernetes would.
async fn check_unknown_fields(plane: &ControlPlane, config_map: &[u8]) {
    #[derive(prost::Message)]
    struct Envelope {
        #[prost(bytes = "vec", tag = "1")]
        kind: Vec<u8>,
        #[prost(bytes = "vec", tag = "2")]
        object: Vec<u8>,
    }
    let (magic, rest) = config_map.split_at(4);
    let mut envelope: Envelope = prost::Message::decode(rest).expect("an envelope");
    envelope.object.extend([15 << 3, 0]);
    let value = [magic, &prost::Message::encode_to_vec(&envelope)].concat().into();
    let key = "/registry/configmaps/shop/settings".into();
    let put = quorate_client::proto::etcdserverpb::PutRequest { key, value, ..Default::default() };
    plane.etcd.client().await.kv().put(put).await.expect("a put");

    let shown = plane.run("backup get configmap/settings --namespace shop --live").await.ok();
    assert!(
        shown.stdout.contains("<unknown field 15>: 0") && shown.stderr.contains("does not know")
    );
    let refused = plane.run("backup export --namespace shop --live --reveal").await.fails(7);
    assert!(refused.stdout.is_empty() && refused.stderr.contains("ConfigMap/settings has fields"));
    let partial =
        plane.run("backup export --namespace shop --live --reveal --allow-incomplete").await.ok();
    assert!(partial.stdout.contains("# INCOMPLETE: <unknown field 15> is missing"));
    assert!(partial.stderr.contains("<unknown field 15>"), "{}", partial.stderr);
}
