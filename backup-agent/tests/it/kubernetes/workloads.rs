//! The exit code of a restore says whether the workloads are whole, with real controllers.

use anyhow::ensure;
use serde_json::json;
use testbed::wait_for;

use super::control_plane::ControlPlane;
use super::controllers::wait_until_gone;
use crate::support::assert_shows;

const NAMESPACE: &str = "{apiVersion: v1, kind: Namespace, metadata: {name: shop}}";

pub fn wait_for_output(
    plane: &ControlPlane,
    line: &str,
    is_wanted: impl Fn(&str) -> bool,
) -> String {
    wait_for(line, || {
        let printed = plane.try_kubectl(line)?;
        ensure!(is_wanted(printed.trim()), "{printed}");
        Ok(printed)
    })
    .expect("the expected output")
}

fn delete_namespace(plane: &ControlPlane) {
    plane.kubectl("delete namespace shop --wait=false");
    wait_until_gone(plane, "shop");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_claim_without_its_volume_is_named_and_is_no_success() {
    let plane = ControlPlane::start("3.7.4", &[], None).await;
    let _controllers = plane.start_controllers();
    plane.apply(NAMESPACE);
    for name in ["gone", "kept"] {
        let modes = ["ReadWriteOnce"];
        let size = json!({"storage": "1Gi"});
        let volume =
            json!({"accessModes": modes, "capacity": size, "hostPath": {"path": "/nonexistent"}});
        let claim =
            json!({"accessModes": modes, "resources": {"requests": size}, "volumeName": name});
        for (kind, spec) in [("PersistentVolume", volume), ("PersistentVolumeClaim", claim)] {
            let metadata = json!({"name": name, "namespace": "shop"});
            plane.apply(
                &json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec})
                    .to_string(),
            );
        }
    }
    let phases = "get pvc --namespace=shop --output=jsonpath={.items[*].status.phase}";
    wait_for_output(&plane, phases, |phases| phases == "Bound Bound");
    plane.run("backup now").await.ok();
    delete_namespace(&plane);
    plane.kubectl("delete pv gone");

    let restore = "restore-keys -n shop --from-backup latest --watch-seconds 1";
    let named = "/registry/persistentvolumeclaims/shop/gone: its volume gone no longer exists";
    let plan = plane.run(&format!("{restore} --dry-run")).await.ok().stdout;
    assert!(plan.contains(named) && !plan.contains("its volume kept"), "{plan}");
    let result =
        plane.run(&format!("{restore} --yes --undo-file {}", plane.path("undo"))).await.fails(10);
    assert!(result.stderr.contains(named), "{}", result.stderr);
    wait_for_output(&plane, phases, |phases| phases == "Lost Bound");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn after_gitops_only_what_is_still_missing_comes_back() {
    let plane = ControlPlane::start("3.7.4", &[], None).await;
    let _controllers = plane.start_controllers();
    let deploy = |image: &str| {
        plane.apply(NAMESPACE);
        plane.kubectl(&format!(
            "create deployment web --namespace=shop --replicas=2 --image={image}"
        ));
        let pods = "get pods --namespace=shop --output=name";
        wait_for_output(&plane, pods, |pods| pods.lines().count() == 2)
    };
    deploy("web:1");
    // A network plugin keeps such an object for each Pod.
    let pod = plane.list("pods --namespace=shop")[0]["metadata"].take();
    let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": pod["name"], "uid": pod["uid"]});
    let metadata = json!({"name": "endpoint", "namespace": "shop", "ownerReferences": [owner]});
    plane
        .apply(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}).to_string());
    plane.kubectl("create secret generic db --namespace=shop --from-literal=a=b");
    plane.run("backup now").await.ok();
    let restore = "restore-keys -n shop --from-backup latest --watch-seconds 5 --yes --undo-file";

    delete_namespace(&plane);
    plane.apply(NAMESPACE);
    let orphans =
        plane.run(&format!("{restore} {} /registry/pods/", plane.path("pods"))).await.fails(7);
    assert_shows(&orphans.stderr, &["whose owner is gone: /registry/pods/shop/web-"]);

    let pods = deploy("web:2");
    let restored = plane.run(&format!("{restore} {}", plane.path("all"))).await.ok().stdout;
    assert!(restored.contains("Skip 4 keys that Kubernetes no longer needs"), "{restored}");
    plane.kubectl("get secret db --namespace=shop");
    assert_eq!(plane.kubectl("get pods --namespace=shop --output=name"), pods);
}
