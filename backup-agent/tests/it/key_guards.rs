//! What `restore-keys` refuses from the stored bytes alone, without an API server.

use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Agent, Cluster, RunOutput, text, tool};

const ETCD: &str = "3.7.4";

struct Stage {
    cluster: Cluster,
    directory: TempDir,
}

impl Stage {
    async fn start() -> Self {
        Self {
            cluster: Cluster::start(ETCD, 1).await,
            directory: TempDir::new().expect("a directory"),
        }
    }

    /// With the namespaces `kube-system` and `shop`.
    async fn kubernetes(uid: &str) -> Self {
        let stage = Self::start().await;
        for name in ["kube-system", "shop"] {
            stage.put_object(
                &format!("namespaces/{name}"),
                "Namespace",
                json!({"metadata": {"uid": uid}}),
            );
        }
        stage
    }

    fn etcdctl(&self, line: &str) -> String {
        let mut command = Command::new(tool(ETCD, "etcdctl"));
        command.args(["--endpoints", &self.cluster.endpoints()]).args(line.split(' '));
        testbed::output(&mut command).expect(line)
    }

    fn put_object(&self, key: &str, kind: &str, mut object: Value) {
        object["apiVersion"] = "v1".into();
        object["kind"] = kind.into();
        self.etcdctl(&format!("put /registry/{key} {object}"));
    }

    fn write(&self, name: &str, content: &str) -> String {
        let path = self.directory.path().join(name);
        std::fs::write(&path, content).expect("a file");
        text(&path).to_owned()
    }

    fn export(&self, name: &str, arguments: &str) -> String {
        self.write(name, &self.etcdctl(&format!("get --prefix {arguments} -w json")))
    }

    async fn plan(&self, arguments: &str) -> RunOutput {
        let agent = Agent::default().with("--endpoints", &self.cluster.endpoints());
        agent
            .run(&Vec::from_iter(format!("restore-keys --dry-run {arguments}").split_whitespace()))
            .await
    }

    async fn refuses(&self, arguments: &str, cause: &str) {
        let refusal = self.plan(arguments).await.fails(7).stderr;
        assert!(refusal.contains(cause), "{refusal}");
    }
}

#[tokio::test]
async fn without_an_argument_a_namespace_is_offered() {
    let hint = Stage::kubernetes("a").await.plan("").await.fails(2).stderr;
    assert!(hint.contains("-n NAMESPACE"), "{hint}");
}

#[tokio::test]
async fn a_partial_key_file_deletes_nothing() {
    let stage = Stage::start().await;
    for key in ["a1", "a2", "b"] {
        stage.etcdctl(&format!("put /app/{key} 1"));
    }
    let whole = stage.export("whole", "/app/");
    let narrow = stage.export("narrow", "/app/a");
    let limited = stage.export("limited", "/app/ --limit 2");
    stage.etcdctl("put /app/new 1");
    let restore = |file: &str| format!("/app/ --delete-extra --from-file {file}");
    stage.refuses(&restore(&narrow), "would delete them: /app/b\n").await;
    stage.refuses(&restore(&limited), "only some of the keys that it counts").await;
    let plan = stage.plan(&restore(&whole)).await.ok().stdout;
    assert!(plan.contains("Delete 1 key:\n  /app/new\n") && !plan.contains("warning"), "{plan}");

    let other = Stage::start().await;
    other.etcdctl("put /app/theirs 1");
    other.refuses(&restore(&whole), "is not from this cluster").await;
}

#[tokio::test]
async fn a_value_needs_evidence_that_the_api_server_reads_it() {
    let stage = Stage::kubernetes("a").await;
    stage.put_object("secrets/shop/plain", "Secret", json!({"metadata": {}}));
    stage.etcdctl("put /registry/secrets/shop/sealed k8s:enc:kms:v2:vault:data");
    let file = stage.export("keys", "/registry/");
    stage.etcdctl("del --prefix /registry/secrets/");
    let plain = format!("/registry/secrets/shop/plain --from-file {file}");
    let sealed = format!("/registry/secrets/shop/sealed --from-file {file}");
    stage.plan(&plain).await.ok();
    stage.refuses(&sealed, "no live object of that resource").await;

    let live = "put /registry/secrets/shop/live k8s:enc:kms:v2:vault:data";
    stage.etcdctl(live);
    stage.plan(&sealed).await.ok();
    stage.refuses(&plain, "(not encrypted): the live objects").await;
    let config = |secrets: &str| {
        let entries = format!(
            "{{resources: [secrets], providers: [{secrets}]}}, {{resources: ['*.*'], providers: [{{identity: {{}}}}]}}"
        );
        stage.write("config", &format!("{{kind: EncryptionConfiguration, resources: [{entries}]}}"))
    };
    let kms = "{kms: {apiVersion: v2, name: vault}}";
    stage
        .refuses(
            &format!("{plain} --encryption-config {}", config(kms)),
            "lacks that key or provider",
        )
        .await;
    let both = config(&format!("{kms}, {{identity: {{}}}}"));
    stage.plan(&format!("-n shop --from-file {file} --encryption-config {both}")).await.ok();

    // Without a live Secret, another resource shows that a file is outdated.
    stage.etcdctl("del /registry/secrets/shop/live");
    let outdated = format!("{sealed} --encryption-config {both}");
    stage.plan(&outdated).await.ok();
    stage.etcdctl("put /registry/configmaps/shop/live k8s:enc:kms:v2:newer:data");
    stage.refuses(&outdated, "/registry/configmaps/shop/live").await;

    // After a recovery, etcd has another ID, but Kubernetes is the same.
    for (uid, code) in [("a", 0), ("b", 7)] {
        let other = Stage::kubernetes(uid).await;
        other.etcdctl(live);
        other.plan(&sealed).await.fails(code);
    }
}

/// The live Secret has the same header, so only the file shows that the API server lacks the provider.
#[tokio::test]
async fn the_file_of_this_hosts_api_server_decides() {
    let stage = Stage::kubernetes("a").await;
    for name in ["db", "live"] {
        stage.etcdctl(&format!("put /registry/secrets/shop/{name} k8s:enc:kms:v2:vault:data"));
    }
    let file = stage.export("keys", "/registry/");
    stage.etcdctl("del /registry/secrets/shop/db");
    let entry = "{resources: [secrets], providers: [{kms: {apiVersion: v2, name: vault}}]}";
    let outdated = format!("{{kind: EncryptionConfiguration, resources: [{entry}]}}");
    let outdated = stage.write("outdated.yaml", &outdated);
    let root = stage.directory.path();
    std::fs::create_dir_all(root.join("etc/kubernetes/manifests")).expect("a directory");
    let current = "{kind: EncryptionConfiguration, resources: []}";
    let current = stage.write("etc/kubernetes/enc.yaml", current);
    let endpoint = stage.cluster.endpoints();
    let (_, port) = endpoint.rsplit_once(':').expect("a port");
    let agent = Agent::default().with("--endpoints", &endpoint);
    let agent = agent.with_variable("QUORATE_HOST_ROOT", text(root));
    let without_flag = format!("restore-keys --dry-run -n shop --from-file {file}");
    let with_flag = format!("{without_flag} --encryption-config {outdated}");
    for (servers, code) in [
        (endpoint.clone(), 7),
        (format!("http://localhost:{port}"), 7),
        ("http://localhost:1".to_owned(), 0),
        (format!("http://other.invalid:{port}"), 0),
    ] {
        let servers = format!("--etcd-servers={servers}");
        let pod = json!({"spec": {
            "containers": [{
                "command": ["kube-apiserver", servers, "--encryption-provider-config=/enc/enc.yaml"],
                "volumeMounts": [{"name": "enc", "mountPath": "/enc"}],
            }],
            "volumes": [{"name": "enc", "hostPath": {"path": "/etc/kubernetes"}}],
        }});
        stage.write("etc/kubernetes/manifests/kube-apiserver.yaml", &pod.to_string());
        for (line, cause) in [(&with_flag, &*current), (&without_flag, "lacks that key")] {
            let errors = agent.run(&Vec::from_iter(line.split(' '))).await.fails(code).stderr;
            assert_eq!(errors.contains(cause), code == 7, "{errors}");
        }
    }
}

/// k3s names each new key after the time of its rotation.
#[tokio::test]
async fn two_rotations_in_one_hour_are_told_apart() {
    let stage = Stage::kubernetes("a").await;
    let put = |name: &str, time: &str| {
        let value = format!("k8s:enc:aescbc:v1:aescbckey-2026-12-18T{time}Z:data");
        stage.etcdctl(&format!("put /registry/secrets/shop/{name} {value}"));
    };
    put("db", "03:04:11");
    put("kept", "03:04:11");
    let file = stage.export("keys", "/registry/");
    stage.etcdctl("del /registry/secrets/shop/db");
    let restore = format!("-n shop --from-file {file}");
    stage.plan(&restore).await.ok();
    put("kept", "03:40:00");
    stage.refuses(&restore, "key aescbckey-2026-12-18T03:40:00Z").await;
}

#[tokio::test]
async fn a_restore_makes_kubernetes_delete_no_namespace_or_volume() {
    let stage = Stage::kubernetes("a").await;
    let bound = json!({"phase": "Bound"});
    let claim = json!({"namespace": "shop", "name": "data", "uid": "c"});
    let spec = json!({"persistentVolumeReclaimPolicy": "Delete", "claimRef": claim});
    stage.put_object(
        "persistentvolumes/disk",
        "PersistentVolume",
        json!({"metadata": {"uid": "v"}, "spec": spec, "status": bound}),
    );
    let object = json!({"metadata": claim, "spec": {"volumeName": "disk"}, "status": bound});
    stage.put_object("persistentvolumeclaims/shop/data", "PersistentVolumeClaim", object);
    let terminating = json!({"metadata": {"deletionTimestamp": "2026-12-18T03:04:11Z"}});
    stage.put_object("namespaces/again", "Namespace", terminating);
    let file = stage.export("keys", "/registry/");
    stage.etcdctl("del --prefix /registry/persistentvolume");
    stage.put_object("namespaces/again", "Namespace", json!({"metadata": {}}));

    stage
        .refuses(
            &format!("/registry/persistentvolumes/ --from-file {file}"),
            "would delete the data",
        )
        .await;
    stage
        .refuses(&format!("/registry/ --overwrite --from-file {file}"), "again is terminating")
        .await;
    assert!(
        !stage
            .plan(&format!("/registry/ --from-file {file}"))
            .await
            .ok()
            .stdout
            .contains("warning")
    );
}

#[tokio::test]
async fn a_history_that_cannot_be_read_is_not_empty() {
    let stage = Stage::start().await;
    for line in [
        "put /app/a 1",
        "del /app/a",
        "user add app:secret",
        "role add app",
        "user grant-role app app",
        "role grant-permission app readwrite /app/ --prefix",
    ] {
        stage.etcdctl(line);
    }
    stage.cluster.enable_auth("secret").await;
    let agent = Agent::default().with("--endpoints", &stage.cluster.endpoints());
    let agent =
        agent.with("--user", "app").with("--password-file", &stage.write("password", "secret"));
    let screen = agent.on_terminal(&["restore-keys", "/app/"], &[]).await;
    assert_ne!(screen.code, 0);
    assert!(
        !screen.stdout.contains("has no deletion") && screen.stdout.contains("--time"),
        "{}",
        screen.stdout
    );
}

#[tokio::test]
async fn a_time_that_was_not_recorded_deletes_nothing() {
    let stage = Stage::start().await;
    let store = Agent::with_directory(&stage.directory.path().join("store"));
    let agent = store.with("--endpoints", &stage.cluster.endpoints());
    stage.etcdctl("put /app/old 1");
    agent.run(&["backup", "now"]).await.ok();
    stage.etcdctl("put /app/wanted 1");
    let now = jiff::Timestamp::now().to_string();
    let plan = async |time: &str| {
        agent.run(&["restore-keys", "/app/", "--delete-extra", "--dry-run", "--time", time]).await
    };
    let refusal = plan(&now).await.fails(7).stderr;
    let (_, recorded) = refusal.rsplit_once("--time").expect("a hint");
    let accepted = plan(recorded.trim()).await.ok().stdout;
    assert!(accepted.contains("Delete 1 key:\n  /app/wanted\n"), "{accepted}");
}
