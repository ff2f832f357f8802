//! What `restore-keys` refuses from the stored bytes alone, without an API server.

use serde_json::{Value, json};

use crate::support::{Agent, RunOutput, Stage, text};

const ETCD: &str = "3.7.4";

impl Stage {
    /// With the namespaces `kube-system` and `shop`.
    async fn kubernetes(uid: &str) -> Self {
        let stage = Self::start(ETCD, 1).await;
        for name in ["kube-system", "shop"] {
            let object = json!({"metadata": {"uid": uid}});
            stage.put_object(&format!("namespaces/{name}"), "Namespace", object);
        }
        stage
    }

    fn put_object(&self, key: &str, kind: &str, mut object: Value) {
        object["apiVersion"] = "v1".into();
        object["kind"] = kind.into();
        self.cluster.etcdctl(&format!("put /registry/{key} {object}"));
    }

    fn write(&self, name: &str, content: &str) -> String {
        let path = self.path(name);
        std::fs::write(&path, content).expect("a file");
        text(&path).to_owned()
    }

    fn export(&self, name: &str, arguments: &str) -> String {
        self.write(name, &self.cluster.etcdctl(&format!("get --prefix {arguments} -w json")))
    }

    async fn plan(&self, arguments: &str) -> RunOutput {
        let line = format!("restore-keys --dry-run {arguments}");
        Agent::default().at(&self.cluster).run(&Vec::from_iter(line.split_whitespace())).await
    }

    async fn refuses(&self, arguments: &str, cause: &str) {
        self.plan(arguments).await.fails_with(7, cause);
    }
}

#[tokio::test]
async fn without_an_argument_a_namespace_is_offered() {
    Stage::kubernetes("a").await.plan("").await.fails_with(2, "-n NAMESPACE");
}

#[tokio::test]
async fn a_partial_key_file_deletes_nothing() {
    let stage = Stage::start(ETCD, 1).await;
    for key in ["a1", "a2", "b"] {
        stage.cluster.etcdctl(&format!("put /app/{key} 1"));
    }
    let whole = stage.export("whole", "/app/");
    let narrow = stage.export("narrow", "/app/a");
    let limited = stage.export("limited", "/app/ --limit 2");
    stage.cluster.etcdctl("put /app/new 1");
    let restore = |file: &str| format!("/app/ --delete-extra --from-file {file}");
    stage.refuses(&restore(&narrow), "would delete them: /app/b\n").await;
    stage.refuses(&restore(&limited), "only some of the keys that it counts").await;
    let plan = stage.plan(&restore(&whole)).await.ok().stdout;
    assert!(plan.contains("Delete 1 key:\n  /app/new\n") && !plan.contains("warning"), "{plan}");

    let other = Stage::start(ETCD, 1).await;
    other.cluster.etcdctl("put /app/theirs 1");
    other.refuses(&restore(&whole), "is not from this cluster").await;
}

#[tokio::test]
async fn a_value_needs_evidence_that_the_api_server_reads_it() {
    let stage = Stage::kubernetes("a").await;
    stage.put_object("secrets/shop/plain", "Secret", json!({"metadata": {}}));
    stage.cluster.etcdctl("put /registry/secrets/shop/sealed k8s:enc:kms:v2:vault:data");
    let file = stage.export("keys", "/registry/");
    stage.cluster.etcdctl("del --prefix /registry/secrets/");
    let plain = format!("/registry/secrets/shop/plain --from-file {file}");
    let sealed = format!("/registry/secrets/shop/sealed --from-file {file}");
    stage.plan(&plain).await.ok();
    stage.refuses(&sealed, "no live object of that resource").await;

    let live = "put /registry/secrets/shop/live k8s:enc:kms:v2:vault:data";
    stage.cluster.etcdctl(live);
    stage.plan(&sealed).await.ok();
    stage.refuses(&plain, "(not encrypted): the live objects").await;
    let config = |secrets: &str| {
        let entries = format!(
            "{{resources: [secrets], providers: [{secrets}]}}, {{resources: ['*.*'], providers: [{{identity: {{}}}}]}}"
        );
        stage.write("config", &format!("{{kind: EncryptionConfiguration, resources: [{entries}]}}"))
    };
    let kms = "{kms: {apiVersion: v2, name: vault}}";
    let only_kms = format!("{plain} --encryption-config {}", config(kms));
    stage.refuses(&only_kms, "lacks that key or provider").await;
    let both = config(&format!("{kms}, {{identity: {{}}}}"));
    stage.plan(&format!("-n shop --from-file {file} --encryption-config {both}")).await.ok();

    // Without a live Secret, another resource shows that a file is outdated.
    stage.cluster.etcdctl("del /registry/secrets/shop/live");
    let outdated = format!("{sealed} --encryption-config {both}");
    stage.plan(&outdated).await.ok();
    stage.cluster.etcdctl("put /registry/configmaps/shop/live k8s:enc:kms:v2:newer:data");
    stage.refuses(&outdated, "/registry/configmaps/shop/live").await;

    // After a recovery, etcd has another ID, but Kubernetes is the same.
    for (uid, code) in [("a", 0), ("b", 7)] {
        let other = Stage::kubernetes(uid).await;
        other.cluster.etcdctl(live);
        other.plan(&sealed).await.fails(code);
    }
}

/// The live Secret has the same header, so only the file shows that the API server lacks the provider.
#[tokio::test]
async fn the_file_of_this_hosts_api_server_decides() {
    let stage = Stage::kubernetes("a").await;
    for name in ["db", "live"] {
        let put = format!("put /registry/secrets/shop/{name} k8s:enc:kms:v2:vault:data");
        stage.cluster.etcdctl(&put);
    }
    let file = stage.export("keys", "/registry/");
    stage.cluster.etcdctl("del /registry/secrets/shop/db");
    let entry = "{resources: [secrets], providers: [{kms: {apiVersion: v2, name: vault}}]}";
    let outdated = format!("{{kind: EncryptionConfiguration, resources: [{entry}]}}");
    let outdated = stage.write("outdated.yaml", &outdated);
    let root = stage.dir.path();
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
        stage.cluster.etcdctl(&format!("put /registry/secrets/shop/{name} {value}"));
    };
    put("db", "03:04:11");
    put("kept", "03:04:11");
    let file = stage.export("keys", "/registry/");
    stage.cluster.etcdctl("del /registry/secrets/shop/db");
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
    let volume = json!({"metadata": {"uid": "v"}, "spec": spec, "status": bound});
    stage.put_object("persistentvolumes/disk", "PersistentVolume", volume);
    let object = json!({"metadata": claim, "spec": {"volumeName": "disk"}, "status": bound});
    stage.put_object("persistentvolumeclaims/shop/data", "PersistentVolumeClaim", object);
    let terminating = json!({"metadata": {"deletionTimestamp": "2026-12-18T03:04:11Z"}});
    stage.put_object("namespaces/again", "Namespace", terminating);
    let file = stage.export("keys", "/registry/");
    stage.cluster.etcdctl("del --prefix /registry/persistentvolume");
    stage.put_object("namespaces/again", "Namespace", json!({"metadata": {}}));

    let restore = |keys: &str| format!("{keys} --from-file {file}");
    stage.refuses(&restore("/registry/persistentvolumes/"), "would delete the data").await;
    stage.refuses(&restore("/registry/ --overwrite"), "again is terminating").await;
    assert!(!stage.plan(&restore("/registry/")).await.ok().stdout.contains("warning"));
}

#[tokio::test]
async fn a_history_that_cannot_be_read_is_not_empty() {
    let stage = Stage::start(ETCD, 1).await;
    for line in [
        "put /app/a 1",
        "del /app/a",
        "user add app:secret",
        "role add app",
        "user grant-role app app",
        "role grant-permission app readwrite /app/ --prefix",
        // This one key is enough to pin a revision, but not to watch the prefix.
        "role grant-permission app readwrite /other/",
    ] {
        stage.cluster.etcdctl(line);
    }
    stage.cluster.enable_auth("secret").await;
    let agent = Agent::default().at(&stage.cluster);
    let agent =
        agent.with("--user", "app").with("--password-file", &stage.write("password", "secret"));
    agent.run(&["history", "/app/", "--live"]).await.ok().prints("deleted  /app/a");
    let screen = agent.on_terminal(&["restore-keys", "/other/"], &[]).await;
    assert_ne!(screen.code, 0);
    assert!(
        !screen.stdout.contains("has no deletion") && screen.stdout.contains("--time"),
        "{}",
        screen.stdout
    );
}

#[tokio::test]
async fn a_time_that_was_not_recorded_deletes_nothing() {
    let stage = Stage::start(ETCD, 1).await;
    let agent = &stage.agent;
    stage.cluster.etcdctl("put /app/old 1");
    agent.backup(&["now"]).await.ok();
    stage.cluster.etcdctl("put /app/wanted 1");
    let now = jiff::Timestamp::now().to_string();
    let plan = async |time: &str| {
        agent.run(&["restore-keys", "/app/", "--delete-extra", "--dry-run", "--time", time]).await
    };
    let refusal = plan(&now).await.fails(7).stderr;
    let (_, recorded) = refusal.rsplit_once("--time").expect("a hint");
    plan(recorded.trim()).await.ok().prints("Delete 1 key:\n  /app/wanted\n");
}
