//! A restored namespace survives the garbage collector and the address allocators of a real control plane.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::ensure;
use futures::{StreamExt, stream};
use serde_json::{Value, json};
use testbed::wait_for;

use super::control_plane::ControlPlane;
use crate::support::{QUORATE, compact_all};

const CHAIN: &str = "widgets,statefulsets,secrets,persistentvolumeclaims";
pub const LEASE: &str = "lease kube-controller-manager --namespace=kube-system";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn chains_of_owners_stay_restored() {
    delete_and_restore(2, " --watch-seconds 1", Duration::ZERO).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_hundred_namespaces_are_complete_a_minute_later() {
    delete_and_restore(100, "", Duration::from_secs(60)).await;
}

async fn delete_and_restore(count: usize, flags: &str, wait: Duration) {
    // Without the feature, cluster IPs come from a bitmap, as they do by default before Kubernetes 1.33.
    let bitmaps = ["--emulated-version=1.32", "--feature-gates=MultiCIDRServiceAllocator=false"];
    let plane =
        &ControlPlane::start(QUORATE, if wait.is_zero() { &bitmaps } else { &[] }, None).await;
    let names = Vec::from_iter((0..count).map(|number| format!("shop-{number}")));
    create_chains(plane, &names);
    plane.kubectl("create service nodeport web --namespace=shop-0 --tcp=80 --node-port=30123");
    let ip =
        plane.kubectl("get service web --namespace=shop-0 --output=jsonpath={.spec.clusterIP}");
    let mut leader = plane.start_candidate("leader");
    plane.wait_for_garbage_collector();
    let _standby = plane.start_candidate("standby");
    let original = uids(plane);
    assert_eq!(original.len(), 4 * count);
    plane.run("backup now").await.ok();
    plane.kubectl(&format!("delete namespace {} --wait=false", names.join(" ")));
    for name in &names {
        wait_until_gone(plane, name);
    }

    let restore = |name: &str| {
        format!(
            "restore-keys --namespace {name} --from-backup latest --yes --undo-file {}{flags}",
            plane.path(name)
        )
    };
    for line in [&restore("shop-0"), "restore-keys /registry/ --from-backup latest --dry-run"] {
        let refusal = plane.run(line).await.fails(7).stderr;
        assert!(refusal.contains("kube-controller-manager must be restarted first"), "{refusal}");
        println!("{refusal}");
    }
    assert!(uids(plane).is_empty());
    let secrets = "restore-keys /registry/secrets/ --from-backup latest --dry-run";
    plane.run(secrets).await.fails_with(7, "does not exist: /registry/namespaces/shop-0");

    leader.kill().expect("a stopped leader");
    plane.kubectl(&format!(r#"patch {LEASE} --patch={{"spec":{{"leaseDurationSeconds":1}}}}"#));
    plane.wait_for_garbage_collector();
    let lines = stream::iter(names.iter().map(|name| restore(name)));
    lines.for_each_concurrent(25, |line| async move { drop(plane.run(&line).await.ok()) }).await;
    for service in
        ["nodeport a --node-port=30123", &format!("clusterip b --clusterip={}", ip.trim())]
    {
        let error =
            plane.try_kubectl(&format!("create service {service} --tcp=80")).expect_err(service);
        assert!(format!("{error:#}").contains("already allocated"), "{error:#}");
    }
    plane.kubectl("create service nodeport neighbour --tcp=80 --node-port=30124");
    tokio::time::sleep(wait).await;
    plane.wait_for_garbage_collector();
    assert_eq!(uids(plane), original);
    check_second_deletion(plane).await;
}

/// Objects that go again fail the restore, and the earlier restart does not cover their deletion.
async fn check_second_deletion(plane: &ControlPlane) {
    plane.kubectl(r#"patch pvc db --namespace=shop-1 --patch={"metadata":{"finalizers":["example.com/hold"]}}"#);
    plane.kubectl("delete pvc/db secret/db --namespace=shop-1 --wait=false");
    plane.kubectl("create secret generic db --namespace=shop-1");
    plane.kubectl("delete statefulset/db widget/db --namespace=shop-1");
    let resume = format!("restore-keys --resume {} --yes --watch-seconds 1", plane.path("shop-1"));
    let failed = plane.run(&resume).await.fails(10);
    let keys = ["example.com/widgets", "persistentvolumeclaims", "secrets", "statefulsets"]
        .map(|kind| format!("  /registry/{kind}/shop-1/db\n"));
    failed.prints(&format!("Deleted again after the restore:\n{}\n", keys.concat()));

    let again = "restore-keys --namespace shop-1 --from-backup latest --dry-run";
    plane.run(again).await.fails_with(7, "must be restarted first");
    let etcd = plane.etcd.client().await;
    compact_all(&etcd).await;
    plane.run(again).await.fails_with(7, "--controllers-restarted");
    plane.run(&format!("{again} --controllers-restarted")).await.ok();
}

pub fn wait_until_gone(plane: &ControlPlane, name: &str) {
    wait_for("the namespace to be gone", || {
        let found = plane.try_kubectl(&format!("get namespace {name} --ignore-not-found"))?;
        ensure!(found.is_empty(), "{found}");
        Ok(())
    })
    .expect("a deleted namespace");
}

/// In each namespace, a Widget owns a StatefulSet, which owns a claim and a Secret.
pub fn create_chains(plane: &ControlPlane, names: &[String]) {
    plane.define_widgets();
    let create = |items: Value| {
        plane.apply(&json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())
    };
    let roots = names.iter().flat_map(|name| [
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}),
        json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "db", "namespace": name}}),
    ]);
    create(roots.collect());
    let pod = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "c"}]}});
    let set = json!({"replicas": 0, "selector": {"matchLabels": {"a": "b"}}, "template": pod});
    let claim =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    for (owners, mut object) in [
        ("widgets", json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "spec": set})),
        ("statefulsets", json!({"apiVersion": "v1", "kind": "Secret"})),
        (
            "statefulsets",
            json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "spec": claim}),
        ),
    ] {
        let owned = plane.list(&format!("{owners} --all-namespaces")).into_iter().map(|owner| {
            let metadata = &owner["metadata"];
            let owner = json!({"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": "db", "uid": metadata["uid"]});
            object["metadata"] = json!({"name": "db", "namespace": metadata["namespace"], "ownerReferences": [owner]});
            object.clone()
        });
        create(owned.collect());
    }
}

pub fn uids(plane: &ControlPlane) -> BTreeSet<String> {
    let all = plane.list(&format!("{CHAIN} --all-namespaces"));
    let staying = all
        .iter()
        .map(|object| &object["metadata"])
        .filter(|metadata| metadata["deletionTimestamp"].is_null());
    staying.map(|metadata| metadata["uid"].to_string()).collect()
}
