//! Discovery, from pod specifications to endpoints and the sources of credentials.

use serde_json::{Value, json};

use crate::addresses::{Member, members};
use crate::credentials::tls_paths;
use crate::discovery::clusters;
use crate::kubectl::{Kubectl, text};
use crate::pod::Pod;
use crate::settings::Settings;
use crate::volumes::{Object, Objects, Source, source};

const PLAIN: &str = include_str!("../tests/manifests/plain.yaml");
const BITNAMI: &str = include_str!("../tests/manifests/bitnami.yaml");

fn yaml(text: &str) -> Value {
    serde_yaml_ng::from_str(text.split("\n---\n").next().unwrap()).unwrap()
}

/// Two pods, as the StatefulSet's controller would create them.
fn pods(set: &Value) -> Vec<Value> {
    let pod = |ordinal| {
        let (owner, mut spec) = (&set["metadata"]["name"], set["spec"]["template"]["spec"].clone());
        let name = format!("{}-{ordinal}", text(owner));
        (spec["hostname"], spec["subdomain"]) = (json!(name), set["spec"]["serviceName"].clone());
        let owners = json!([{"kind": "StatefulSet", "name": owner}]);
        let metadata = json!({"name": name, "namespace": "db", "ownerReferences": owners});
        json!({"metadata": metadata, "spec": spec, "status": {"podIP": format!("fd00::{ordinal}a")}})
    };
    (0..2).map(pod).collect()
}

fn with_spec(spec: &str) -> Vec<Value> {
    let mut set = yaml(PLAIN);
    set["spec"]["template"]["spec"] = yaml(spec);
    pods(&set)
}

fn kubeadm(node: u8) -> Value {
    yaml(&format!(
        "
metadata:
  name: etcd-cp-{node}
  namespace: kube-system
  annotations: {{kubeadm.kubernetes.io/etcd.advertise-client-urls: 'https://10.0.0.{node}:2379'}}
  ownerReferences: [{{kind: Node, name: cp-{node}}}]
spec:
  hostNetwork: true
  containers:
    - image: registry.k8s.io/etcd:3.6.4-0
      command:
        - etcd
        - --advertise-client-urls=https://10.0.0.{node}:2379
        - --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.{node}:2379
        - --listen-peer-urls=https://10.0.0.{node}:2380
        - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
      volumeMounts: [{{name: etcd-certs, mountPath: /etc/kubernetes/pki/etcd}}]
  volumes: [{{name: etcd-certs, hostPath: {{path: /pki}}}}]"
    ))
}

fn first(pods: &[Value], objects: &Objects) -> Member {
    members(&clusters(&json!({"items": pods}))[0].pods, objects).remove(0)
}

fn tls_sources(pod: &Pod, objects: &Objects) -> Vec<Source> {
    tls_paths(pod, &Settings::of(pod, objects)).iter().map(|(_, path)| source(pod, path)).collect()
}

fn secret(name: &str, key: &str) -> Source {
    Source::Object(Object(format!("secret/{name}")), key.into())
}

#[test]
fn pods_are_grouped_by_workload() {
    let all = [pods(&yaml(PLAIN)), pods(&yaml(BITNAMI)), vec![kubeadm(1), kubeadm(2)]].concat();
    let flags = vec!["--context=a b".into(), "--token=secret".into()];
    let kubectl = Kubectl { flags, ..Kubectl::default() };
    let found = clusters(&json!({"items": all}));
    let expected = ["db sts/etcd", "db sts/r-etcd", "kube-system static/etcd"];
    let found = found.iter().map(|cluster| (cluster.command(&kubectl), cluster.pods.len()));
    let expected = expected.map(|end| (format!("kubectl quorate '--context=a b' -n {end}"), 2));
    assert_eq!(Vec::from_iter(found), expected);
}

#[test]
fn clients_and_proxies_are_not_members() {
    for container in [
        "{image: bitnami/etcd:3.5, args: [sleep, infinity]}",
        "{image: etcd, command: [etcd, grpc-proxy, start], ports: [{containerPort: 2379}]}",
        "{image: etcd, command: [sh, -c, 'etcdctl snapshot save /backup/etcd']}",
        "{image: kube-apiserver, command: [kube-apiserver, '--etcd-servers=https://a:2379']}",
        "{image: pingcap/pd, ports: [{containerPort: 2379}]}",
    ] {
        let pods = with_spec(&format!("containers: [{container}]"));
        assert!(Pod::member(&pods[0]).is_none(), "{container}");
    }
}

#[test]
fn only_a_pods_own_addresses_lead_to_it() {
    let member = first(&pods(&yaml(PLAIN)), &Objects::default());
    assert_eq!(member.endpoint.url(), "https://etcd-0.etcd.db.svc.cluster.local:2379");
    for host in ["etcd-0", "ETCD-0.etcd", "etcd-0.etcd.db.svc.example.org.", "fd00::0a"] {
        assert_eq!(member.route(host, 2380), Some(2380), "{host}");
    }
    for host in ["etcd-1.etcd", "etcd-0.etcd.other.svc", "etcd-0.example.org", "127.0.0.1"] {
        assert_eq!(member.route(host, 2379), None, "{host}");
    }
}

#[test]
fn a_shared_url_is_routed_but_is_no_endpoint() {
    let spec = "
containers:
  - image: milvusdb/etcd:3.5.25-r1
    args: ['--advertise-client-urls=http://all:80,http://[$(IP)]:2379']
    env:
      - {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
      - {name: ETCD_LISTEN_CLIENT_URLS, value: 'http://[::]:2379'}";
    let member = first(&with_spec(spec), &Objects::default());
    assert_eq!(member.endpoint.url(), "http://[fd00::a]:2379");
    assert_eq!(member.route("all", 80), Some(2379));
}

#[test]
fn bitnamis_password_file_is_in_a_projected_secret() {
    let pod = first(&pods(&yaml(BITNAMI)), &Objects::default()).pod;
    let settings = Settings::of(&pod, &Objects::default());
    let path = settings.variable("ETCD_ROOT_PASSWORD_FILE").unwrap();
    assert_eq!(source(&pod, path), secret("r-etcd", "etcd-root-password"));
}

#[test]
fn kubeadm_has_host_files_and_no_tunnel_to_its_peer_port() {
    let member = first(&[kubeadm(1), kubeadm(2)], &Objects::default());
    assert_eq!(member.endpoint.url(), "https://10.0.0.1:2379");
    assert!(member.is_forwardable(2379) && !member.is_forwardable(2380));
    let files = ["ca.crt", "healthcheck-client.crt", "healthcheck-client.key"];
    let files = files.map(|name| Source::Host(format!("/pki/{name}")));
    assert_eq!(tls_sources(&member.pod, &Objects::default()), files);
}

#[test]
fn rke2_is_known_by_its_annotation_and_its_mounts() {
    let mut pod = yaml(include_str!("../tests/manifests/rke2.yaml"));
    let member = first(&[pod.clone()], &Objects::default());
    assert_eq!((&*member.endpoint.url(), &member.unread_config), ("https://cp1:2379", &None));
    let files = ["ca.pem", "server.pem", "server.key"];
    let files = files.map(|name| Source::Host(format!("/mnt/shared/rke2/{name}")));
    assert_eq!(tls_sources(&member.pod, &Objects::default()), files);
    pod["metadata"]["annotations"].take();
    let unread = first(&[pod], &Objects::default()).unread_config;
    assert_eq!(unread.as_deref(), Some("/server/db/etcd/config"));
}

#[test]
fn a_start_script_and_a_probe_are_followed() {
    let spec = r#"
containers:
  - {image: istio/proxyv2}
  - image: mirror.example:5000/store@sha256:0
    command:
      - sh
      - -c
      - |
        # Don't use the pod's address.
        export ME="$(hostname).etcd"
        exec etcd --listen-client-urls https://0.0.0.0:4001 \
          --advertise-client-urls "https://${ME}:4001" --trusted-ca-file /tls/ca.pem
    livenessProbe: {exec: {command: [sh, -c, etcdctl --cert /tls/c --key=/tls/k get a]}}
    volumeMounts:
      - {name: client, mountPath: /tls}
      - {name: ca, mountPath: /tls/ca.pem, subPath: root}
volumes:
  - {name: ca, secret: {secretName: ca}}
  - {name: client, secret: {secretName: me, items: [{key: a, path: c}, {key: b, path: k}]}}"#;
    let member = first(&with_spec(spec), &Objects::default());
    assert_eq!(member.endpoint.url(), "https://etcd-0.etcd:4001");
    let expected = [secret("ca", "root"), secret("me", "a"), secret("me", "b")];
    assert_eq!(tls_sources(&member.pod, &Objects::default()), expected);
}

#[test]
fn settings_come_from_config_maps() {
    let spec = "
containers:
  - image: etcd
    envFrom: [{prefix: ETCD_, configMapRef: {name: c}}]
    volumeMounts: [{name: c, mountPath: /conf}, {name: tls, mountPath: /tls}]
volumes: [{name: c, configMap: {name: c}}, {name: tls, secret: {secretName: s}}]";
    let config = "client-transport-security: {cert-file: /tls/own, trusted-ca-file: }";
    let map = json!({"data": {"CONFIG_FILE": "/conf/etcd.yaml", "etcd.yaml": config}});
    let objects = Objects([(Object("configmap/c".into()), Ok(map))].into());
    let member = first(&with_spec(spec), &objects);
    assert_eq!(member.endpoint.url(), "https://etcd-0.etcd.db.svc.cluster.local:2379");
    assert_eq!(tls_sources(&member.pod, &objects), [secret("s", "own")]);
}
