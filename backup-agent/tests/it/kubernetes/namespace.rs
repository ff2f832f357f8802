//! A deleted namespace comes back through `restore-keys` and through `export`, while controllers and other writers run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::ensure;
use serde_json::{Value, json};
use testbed::{Kubeconfig, wait_for};

use super::control_plane::ControlPlane;
use super::controllers::wait_until_gone;
use crate::support::{Agent, QUORATE, Running, assert_shows, get_all};

/// All providers use the same key name, and two entries use it for different secrets.
const ENCRYPTION: &str = "
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [roles.rbac.authorization.k8s.io]
    providers: [{aescbc: {keys: [{name: k1, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}]
  - resources: [secrets]
    providers: [{aescbc: {keys: [{name: k1, secret: MDEyMzQ1Njc4OWFiY2RlZmdoaWprbG1ub3BxcnN0dXY=}]}}, {identity: {}}]
  - resources: [serviceaccounts, services]
    providers: [{aesgcm: {keys: [{name: k1, secret: MDEyMzQ1Njc4OWFiY2RlZmdoaWprbG1u}]}}]
  - resources: [rolebindings.rbac.authorization.k8s.io]
    providers: [{secretbox: {keys: [{name: k1, secret: MDEyMzQ1Njc4OWFiY2RlZmdoaWprbG1ub3BxcnN0dXY=}]}}]
";

/// With this many dependents, a restore needs several transactions. In key order, their owner would come later.
const OWNED_CONFIG_MAPS: usize = 140;

const RESOURCES: &str = "deployments,jobs,services,configmaps,secrets,serviceaccounts,persistentvolumeclaims,roles,rolebindings,widgets";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_deleted_namespace_comes_back_both_ways() {
    let plane = ControlPlane::start(QUORATE, &[], Some(ENCRYPTION)).await;
    plane.create_shop();
    let mut controllers = plane.start_controllers();
    let owner = plane.list("widgets --namespace=shop")[0]["metadata"]["uid"].take();
    let owned = (0..OWNED_CONFIG_MAPS).map(|number| {
        let owner = json!({"apiVersion": "example.com/v1", "kind": "Widget", "name": "blue", "uid": owner});
        let metadata = json!({"name": format!("owned-{number}"), "namespace": "shop", "ownerReferences": [owner]});
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    });
    plane.apply(
        &json!({"apiVersion": "v1", "kind": "List", "items": Value::from_iter(owned)}).to_string(),
    );
    plane.kubectl("create namespace shop-2");
    wait_for_pods(&plane);
    let original = objects(&plane);
    let _recorder = Running::recorder(&plane.agent, "1s");
    plane.store.wait_for_backups(1).await;
    let writer = Writer::start(plane.api.kubeconfig.clone());
    let config = format!("--encryption-config {}", plane.path("encryption.yaml"));
    check_encryption(&plane, &config).await;

    let [restore, export] = delete_namespace(&plane, &config).await;
    Agent::shell(&format!("{restore} --dry-run")).await.fails_with(7, "no readable leader lease");
    controllers.kill().and_then(|()| controllers.start()).expect("a restart");
    plane.wait_for_garbage_collector();
    let restore = format!("{restore} --controllers-restarted");
    plane.kubectl(
        "create service clusterip thief --namespace=shop-2 --clusterip=10.96.0.10 --tcp=53",
    );
    let taken = Agent::shell(&format!("{restore} --dry-run")).await.fails(7).stderr;
    assert!(taken.contains("had cluster IP 10.96.0.10, which now belongs to"), "{taken}");
    let blind = format!("{} --dry-run", restore.replace(&config, ""));
    Agent::shell(&blind).await.fails_with(7, "as --encryption-config");
    plane.kubectl("delete service thief --namespace=shop-2");
    let restored =
        Agent::shell(&format!("{restore} --yes --undo-file {}", plane.path("undo"))).await.ok();
    restored.prints("/registry/example.com/widgets/shop/blue");
    restored.prints("run:\n  kubectl delete namespace shop\n");
    plane.wait_for_garbage_collector();
    wait_for_pods(&plane);
    assert_eq!(objects(&plane), original, "even UIDs, owners and addresses are the same");
    let undo =
        plane.run(&format!("restore-keys --undo {} --dry-run", plane.path("undo"))).await.ok();
    undo.prints("`kubectl delete namespace`):\n  /registry/namespaces/shop\n");
    plane.store.wait_recorded(get_all(&plane.etcd.client().await).await.1).await;
    let history = plane.run("history --namespace shop --deletions").await.ok().stdout;
    assert!(
        history.contains("exists in the newest state") && !history.contains("bring it back"),
        "{history}"
    );

    delete_namespace(&plane, &config).await;
    let exported = Agent::shell(export.split(" | ").next().expect("a command")).await.ok();
    assert_shows(&exported.stderr, &["Service/web: it gets a new cluster IP"]);
    std::fs::write(plane.path("shop.yaml"), &exported.stdout).expect("a file");
    plane.kubectl(&format!("apply --server-side --filename={}", plane.path("shop.yaml")));
    plane.wait_for_garbage_collector();
    wait_for_pods(&plane);
    assert_eq!(declared(objects(&plane)), declared(original));
    plane.kubectl(&format!("apply --dry-run=server --filename={}", plane.path("shop.yaml")));

    let written = writer.stop();
    let kept = plane
        .list("configmaps --namespace=shop-2 --field-selector=metadata.name!=kube-root-ca.crt");
    assert!(written > 10 && kept.len() == written, "{} of {written}", kept.len());
}

async fn check_encryption(plane: &ControlPlane, config: &str) {
    for (name, provider) in [
        ("secret/db", "aescbc"),
        ("role/reader", "aescbc"),
        ("serviceaccount/web", "aesgcm"),
        ("rolebinding/reader", "secretbox"),
    ] {
        let get = format!("backup get {name} --namespace shop");
        let named = plane.run(&get).await.ok().stdout;
        assert!(named.starts_with(&format!("(encrypted with {provider}, key k1: ")), "{named}");
        let expected = plane
            .kubectl(&format!("get {name} --namespace=shop --output=yaml --show-managed-fields"));
        let decrypted = plane.run(&format!("{get} {config} --reveal --show-managed-fields")).await;
        assert_eq!(decrypted.ok().stdout, expected);
    }
    let masked =
        plane.run(&format!("backup get secret/db --namespace shop {config}")).await.ok().stdout;
    assert!(masked.contains("password: '***'") && !masked.contains("hunter2"), "{masked}");
    let refused = plane.run("backup export --namespace shop --reveal").await.fails(7);
    assert_shows(&refused.stderr, &["OLD", "/registry/secrets/shop/db is encrypted with aescbc"]);
}

/// Returns the `restore-keys` and the `export` command that `history` then suggests.
async fn delete_namespace(plane: &ControlPlane, config: &str) -> [String; 2] {
    let etcd = plane.etcd.client().await;
    let before = get_all(&etcd).await.1;
    // The finalizer keeps the namespace terminating.
    plane.kubectl(r#"patch role reader --namespace=shop --patch={"metadata":{"finalizers":["example.com/hold"]}}"#);
    plane.kubectl("delete namespace shop --wait=false");
    let early = plane
        .run(&format!("restore-keys --namespace shop --live --revision {before} --dry-run"))
        .await;
    early.fails_with(7, "still terminating in the cluster");
    let terminating = get_all(&etcd).await.1;
    plane.kubectl(r#"patch role reader --namespace=shop --patch={"metadata":{"finalizers":null}}"#);
    wait_until_gone(plane, "shop");
    plane.store.wait_recorded(get_all(&etcd).await.1).await;
    assert!(plane.run("backup keys --namespace shop --live").await.ok().stdout.is_empty());
    for command in ["restore-keys --dry-run", "backup export --reveal"] {
        let late = plane.run(&format!("{command} --namespace shop --revision {terminating}")).await;
        late.fails_with(7, "is terminating in this state");
    }
    let history =
        plane.run(&format!("history --namespace shop --deletions {config}")).await.ok().stdout;
    println!("{history}");
    let mut lines = history.lines().skip_while(|line| !line.contains("To bring it back")).skip(1);
    let commands = [(); 2].map(|()| lines.next().expect("a command").trim().to_owned());
    assert_eq!(
        history.lines().find_map(|line| line.strip_prefix("    undo: ")),
        Some(&*commands[0])
    );
    commands
}

/// Waits for the pods of the Deployment and the Job, and for the pod without an owner.
fn wait_for_pods(plane: &ControlPlane) {
    wait_for("the pods", || {
        let pods = plane.try_kubectl("get pods --namespace=shop --output=name")?;
        let count = |name: &str| pods.lines().filter(|pod| pod.starts_with(name)).count();
        ensure!(["pod/web-", "pod/migrate-", "pod/debug"].map(count) == [2, 1, 1], "{pods}");
        plane.try_kubectl("get --namespace=shop configmap/kube-root-ca.crt serviceaccount/default")
    })
    .expect("pods");
}

/// The namespace's objects by kind and name, without what controllers and this test keep changing.
fn objects(plane: &ControlPlane) -> BTreeMap<String, Value> {
    let mut all = plane.list(&format!("{RESOURCES} --namespace=shop"));
    all.extend(plane.list("namespaces --selector=team=sales"));
    let entries = all.into_iter().map(|mut object| {
        remove(&mut object, &["/status", "/metadata/resourceVersion", "/metadata/finalizers"]);
        (format!("{}/{}", object["kind"], object["metadata"]["name"]).replace('"', ""), object)
    });
    entries.collect()
}

/// Also removes what the cluster assigns to a new object.
fn declared(mut objects: BTreeMap<String, Value>) -> BTreeMap<String, Value> {
    for (name, object) in &mut objects {
        remove(object, &["/metadata/uid", "/metadata/creationTimestamp", "/metadata/generation"]);
        remove(object, &["/metadata/annotations", "/metadata/ownerReferences"]);
        match name.as_str() {
            "Service/web" => remove(object, &["/spec/clusterIP", "/spec/clusterIPs"]),
            "Job/migrate" => {
                remove(object, &["/spec/selector", "/metadata/labels", "/spec/template/metadata"])
            }
            _ => {}
        }
    }
    objects
}

fn remove(object: &mut Value, pointers: &[&str]) {
    for (parent, name) in pointers.iter().filter_map(|pointer| pointer.rsplit_once('/')) {
        object.pointer_mut(parent).and_then(Value::as_object_mut).expect(parent).remove(name);
    }
}

/// Keeps creating ConfigMaps in a namespace whose name starts like the deleted one's.
struct Writer {
    is_stopped: Arc<AtomicBool>,
    thread: std::thread::JoinHandle<usize>,
}

impl Writer {
    fn start(kubeconfig: Kubeconfig) -> Self {
        let is_stopped = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_stopped);
        let write = move |number: &usize| {
            let name = format!("write-{number}");
            kubeconfig
                .kubectl(&["create", "configmap", &name, "--namespace=shop-2"])
                .expect("a write");
            std::thread::sleep(Duration::from_millis(300));
        };
        let thread = std::thread::spawn(move || {
            (0..).take_while(|_| !flag.load(Relaxed)).inspect(write).count()
        });
        Self { is_stopped, thread }
    }

    /// Returns the number of writes.
    fn stop(self) -> usize {
        self.is_stopped.store(true, Relaxed);
        self.thread.join().expect("all writes succeed")
    }
}
