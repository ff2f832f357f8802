//! Checks of the chart that need only Helm.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use anyhow::Result;
use serde_json::{Value, json};
use testbed::{LATEST_RELEASE, kubernetes, output};

use crate::release::{FIRST_CHART, chart, released_chart};

fn helm(subcommand: &[&str], values: &str) -> Result<String> {
    let mut helm = Command::new(kubernetes("helm"));
    output(helm.env_clear().args(subcommand).arg(chart()).args(["--set", values]))
}

/// The objects in the output of `helm template`.
pub fn parse_manifests(text: &str) -> Result<Vec<Value>> {
    let documents = text.split("\n---\n").map(serde_yaml_ng::from_str::<serde_yaml_ng::Value>);
    // Unlike JSON's, YAML's value rejects duplicate keys.
    let objects = documents.map(|document| Ok(serde_json::to_value(document?)?));
    Ok(objects.collect::<Result<Vec<_>>>()?.into_iter().filter(Value::is_object).collect())
}

/// `KIND/NAME`.
pub fn name_of(object: &Value) -> String {
    let parts = [&object["kind"], &object["metadata"]["name"]];
    parts.map(|part| part.as_str().unwrap_or_default()).join("/")
}

#[test]
fn helm_lint_passes() -> Result<()> {
    for values in [
        "server=quorate",
        "server=etcd,replicaCount=5,antiAffinity=required,config.quota-backend-bytes=4294967296",
        "replicaCount=1,tls.enabled=false,auth.enabled=true,restore.waitForFile=true",
        "tls.existingSecret=own,auth.enabled=true,auth.existingSecret=own,image.tag=20270101",
        "tls.issuerRef.name=ca,tls.clientAuth=false,monitoring.enabled=true",
        "backup.store=s3://a/b,backup.existingSecret=s3,monitoring.enabled=true",
        "restore.store=s3://a/b,restore.backup=latest",
    ] {
        helm(&["lint", "--strict"], values)?;
        // The linter ignores a template that calls `fail`.
        helm(&["template"], values)?;
    }
    Ok(())
}

#[test]
fn deltas_and_drills_are_on_by_default() -> Result<()> {
    let own = "backup.env.QUORATE_BACKUP_DRILL_SCHEDULE=@daily";
    let extra = "extraEnv[0].name=QUORATE_BACKUP_DELTA_EVERY,extraEnv[0].value=off";
    let limit = "agentResources.limits.memory=128Mi";
    for (values, deltas, drills) in [
        ("replicaCount=3", "10s", &["@weekly"][..]),
        (extra, "off", &["@weekly"]),
        (limit, "10s", &["off"]),
        // As YAML reads an unquoted `off`.
        ("backup.env.QUORATE_BACKUP_DRILL_SCHEDULE=false", "10s", &["off"]),
        (&format!("{limit},{own}"), "10s", &["@daily"]),
    ] {
        let text = helm(&["template", "db"], &format!("backup.store=s3://a/b,{values}"))?;
        let objects = parse_manifests(&text)?;
        let agent = objects.iter().find(|object| name_of(object) == "Deployment/db-backup");
        let pod = &agent.expect("the agent")["spec"]["template"]["spec"];
        let variables = pod["containers"][0]["env"].as_array().expect("variables");
        let values_of = |name: &str| {
            let named = variables.iter().filter(|variable| variable["name"] == name);
            Vec::from_iter(named.filter_map(|variable| variable["value"].as_str()))
        };
        assert_eq!(values_of("QUORATE_BACKUP_DELTA_EVERY"), [deltas], "{values}");
        assert_eq!(values_of("QUORATE_BACKUP_DRILL_SCHEDULE"), drills, "{values}");
    }
    Ok(())
}

#[test]
fn wrong_values_are_rejected_by_name() {
    for (values, cause) in [
        ("replicas=5", "'replicas' not allowed"),
        ("tls.enable=false", "'enable' not allowed"),
        ("podSecurityContext.enabled=no", "/podSecurityContext/enabled"),
        ("replicaCount=0", "/replicaCount"),
        ("server=zookeeper", "/server"),
        ("backup.store=backups", "/backup/store"),
        ("backup.store=/backups", "must be in one of the extraVolumeMounts"),
        ("tls.extraIpAddresses={10.0.0}", "/tls/extraIpAddresses/0"),
        ("config.force-new-cluster=true", "config.force-new-cluster cannot be set"),
        ("tls.existingSecret=own,tls.issuerRef.name=ca", "either tls.existingSecret or"),
        ("restore.backup=latest", "needs restore.store"),
        ("restore.store=s3://a/b,restore.waitForFile=true", "either restore.store or"),
    ] {
        let error = helm(&["template"], values).expect_err(values).to_string();
        assert!(error.contains(cause), "{error}");
    }
}

/// Renders today's chart with one of a release's values files, and the `--set` argument `overrides`.
fn render_released(commit: &str, file: &str, overrides: &str) -> Result<String> {
    let file = released_chart(commit).join(file);
    helm(&["template", "db", &format!("--values={}", file.display())], overrides)
}

#[track_caller]
fn assert_contains_all(manifests: &str, expected: &[&str]) {
    let missing: Vec<_> = expected.iter().filter(|text| !manifests.contains(**text)).collect();
    assert!(missing.is_empty(), "missing {missing:#?} in:\n{manifests}");
}

#[test]
fn released_default_values_take_effect() -> Result<()> {
    [FIRST_CHART, LATEST_RELEASE].into_iter().try_for_each(check_default_values)
}

fn check_default_values(commit: &str) -> Result<()> {
    let manifests = render_released(commit, "values.yaml", "tls.renew=2027")?;
    let expected = [
        "replicas: 3",
        "- quorate-server",
        r#"secretName: "db-tls""#,
        r#"\"renew\":2027"#,
        r#"storage: "8Gi""#,
        r#"\"auto-compaction-retention\":\"1h\""#,
        "bootstrap: found",
        REQUIRES_CLIENT_CERTIFICATES,
    ];
    assert_contains_all(&manifests, &expected);

    let own_secret = render_released(commit, "values.yaml", "tls.existingSecret=own-tls")?;
    assert_contains_all(&own_secret, &[r#"secretName: "own-tls""#]);
    let plain =
        render_released(commit, "values.yaml", "tls.enabled=false,restore.waitForFile=true")?;
    assert_contains_all(&plain, &["http://0.0.0.0:2379", "bootstrap: wait-for-file"]);
    Ok(())
}

/// Part of the server's settings, which are JSON in a quoted string.
const REQUIRES_CLIENT_CERTIFICATES: &str = r#"\"client-transport-security\":{\"cert-file\":\"/etc/quorate/tls/tls.crt\",\"client-cert-auth\":true"#;

#[test]
fn released_custom_values_take_effect() -> Result<()> {
    let manifests = render_released(FIRST_CHART, "custom-values.yaml", "tls.enabled=true")?;
    let expected = [
        "replicas: 5",
        r#"image: "registry.test/tools:20270101""#,
        "imagePullPolicy: Always",
        r#"imagePullSecrets: [{"name":"pull"}]"#,
        r#"image: "registry.test/etcd:v3.6.18""#,
        "imagePullPolicy: Never",
        r#"\"auto-compaction-mode\":\"revision\""#,
        r#"\"auto-compaction-retention\":\"1000\""#,
        r#"\"quota-backend-bytes\":4294967296"#,
        r#"issuerRef: {"kind":"Issuer","name":"etcd-ca"}"#,
        r#"{name: "own-root", key: "password"}"#,
        r#"storage: "20Gi""#,
        r#"storageClassName: "fast""#,
        r#""QUORATE_BACKUP_STORE", value: "s3://backups/new""#,
        "--schedule=15 * * * *",
        "--defrag-schedule=45 4 * * *",
        r#"secretName: "own-s3""#,
        r#""QUORATE_BACKUP_KEEP_DAILY", value: "14""#,
        r#""QUORATE_BACKUP_STORE", value: "s3://backups/old""#,
        r#"--from-backup, "20261230T040435Z-31-f11e899f""#,
        "kind: ServiceMonitor",
        r#""release": "prometheus""#,
        r#""cpu":"750m""#,
        r#""cpu":"25m""#,
        "requiredDuringSchedulingIgnoredDuringExecution",
        r#"nodeSelector: {"disk":"ssd"}"#,
        r#"tolerations: [{"key":"dedicated","operator":"Exists"}]"#,
        r#"priorityClassName: "critical""#,
        r#""owner": "storage""#,
        r#""tier": "data""#,
        r#""runAsUser":1001"#,
        r#""runAsGroup":1002"#,
        r#""fsGroup":1003"#,
        r#""role": "backups""#,
        ".svc.corp.test:2379",
    ];
    assert_contains_all(&manifests, &expected);
    assert!(!manifests.contains(REQUIRES_CLIENT_CERTIFICATES), "{manifests}");
    Ok(())
}

#[test]
fn rendering_depends_only_on_the_values() -> Result<()> {
    let values = "auth.enabled=true,backup.store=s3://a/b,monitoring.enabled=true";
    assert_eq!(
        helm(&["template", "db"], values)?,
        helm(&["template", "db", "--is-upgrade"], values)?
    );
    // Without a cluster, `lookup` finds nothing, so two renderings cannot reveal it.
    for template in fs::read_dir(chart().join("templates"))? {
        let path = template?.path();
        assert!(!fs::read_to_string(&path)?.contains("lookup "), "{}", path.display());
    }
    Ok(())
}

/// Argo CD compares only the objects that are not hooks.
#[test]
fn a_renewal_makes_argo_cd_sync() -> Result<()> {
    let render = |values| helm(&["template", "db", "--no-hooks"], values);
    assert_ne!(render("tls.renew=1")?, render("tls.renew=2")?);
    Ok(())
}

#[test]
fn values_for_integration_take_effect() -> Result<()> {
    let from_gateway = json!({"from": [{"ipBlock": {"cidr": "10.1.0.0/16"}}]});
    let on_ssd =
        json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": []}});
    let variable = json!({"name": "HTTPS_PROXY", "value": "http://proxy.test"});
    let (volume, mount) =
        (json!({"name": "nfs", "nfs": {}}), json!({"name": "nfs", "mountPath": "/nfs"}));
    let values = json!({
        "fullnameOverride": "kv",
        "commonLabels": {"team": "common"},
        "podLabels": {"team": "pods"},
        "monitoring": {"enabled": true, "labels": {"team": "monitoring"}},
        "service": {"type": "LoadBalancer", "annotations": {"internal": true}},
        "tls": {"issuerRef": {"name": "ca"}, "extraDnsNames": ["kv.test"], "extraIpAddresses": ["::1"]},
        "networkPolicy": {"enabled": true, "extraIngress": [from_gateway]},
        "persistence": {"annotations": {"snapshots": "daily"}},
        "affinity": {"nodeAffinity": on_ssd},
        "topologySpreadConstraints": [{"topologyKey": "zone"}],
        "backup": {"store": "/nfs/kv"},
        "extraEnv": [variable], "extraVolumes": [volume], "extraVolumeMounts": [mount],
    });
    let text = helm(&["template", "shop", &format!("--set-json={values}")], "auth.enabled=true")?;
    let objects = parse_manifests(&text)?;
    assert_eq!(text.matches("shop").count(), text.matches("shop/quorate").count(), "{text}");
    assert!(objects.iter().all(|object| object["metadata"]["labels"]["team"].is_string()));

    let pod = |path| format!("/spec/template/spec/{path}");
    let spread =
        pod("topologySpreadConstraints/0/labelSelector/matchLabels/app.kubernetes.io~1instance");
    let claim = "/spec/volumeClaimTemplates/0/metadata";
    let expected = [
        ("Service/kv", "/spec/type".into(), json!("LoadBalancer")),
        ("Service/kv", "/metadata/annotations/internal".into(), json!("true")),
        ("ServiceMonitor/kv", "/metadata/labels/team".into(), json!("monitoring")),
        ("Certificate/kv-tls", "/spec/dnsNames/9".into(), json!("kv.test")),
        ("Certificate/kv-tls", "/spec/ipAddresses".into(), json!(["127.0.0.1", "::1"])),
        ("NetworkPolicy/kv", "/spec/ingress/2".into(), json!({"ports": [{"port": 2379}]})),
        ("NetworkPolicy/kv", "/spec/ingress/3".into(), from_gateway),
        ("StatefulSet/kv", "/spec/template/metadata/labels/team".into(), json!("pods")),
        (
            "StatefulSet/kv",
            claim.into(),
            json!({"name": "data", "annotations": {"snapshots": "daily"}}),
        ),
        ("StatefulSet/kv", spread, json!("kv")),
        ("StatefulSet/kv", pod("affinity/nodeAffinity"), on_ssd.clone()),
        ("StatefulSet/kv", pod("volumes/2"), volume),
        ("StatefulSet/kv", pod("containers/0/volumeMounts/2"), mount),
        ("Job/kv-hook", pod("affinity/nodeAffinity"), on_ssd),
    ];
    for (name, pointer, value) in expected {
        let object = objects.iter().find(|object| name_of(object) == name).expect(name);
        assert_eq!(object.pointer(&pointer), Some(&value), "{name}{pointer}");
    }
    // The server, its two agents and the backup agent.
    assert_eq!(text.matches(&variable.to_string()).count(), 4);
    Ok(())
}

/// Every pod and pod template, by the name of its object, both with and without a store.
fn pods(values: &Value) -> Result<BTreeMap<String, Value>> {
    let mut pods = BTreeMap::new();
    for store in ["backup.store=", "backup.store=s3://a/b"] {
        let text = helm(&["template", "db", &format!("--set-json={values}")], store)?;
        for object in parse_manifests(&text)? {
            let places = ["", "/spec/template", "/spec/jobTemplate/spec/template"];
            let mut candidates = places.iter().filter_map(|place| object.pointer(place));
            let pod = candidates.find(|pod| pod["spec"]["containers"].is_array());
            pods.extend(pod.map(|pod| (name_of(&object), pod.clone())));
        }
    }
    assert_eq!(pods.len(), 6, "{:?}", pods.keys());
    Ok(pods)
}

#[test]
fn every_pod_can_leave_a_mesh() -> Result<()> {
    let values = json!({
        "podAnnotations": {"linkerd.io/inject": "disabled", "team": 7},
        "podLabels": {"sidecar.istio.io/inject": false},
    });
    for (name, pod) in pods(&values)? {
        assert_eq!(pod["metadata"]["annotations"]["linkerd.io/inject"], "disabled", "{name}");
        assert_eq!(pod["metadata"]["annotations"]["team"], "7", "{name}");
        assert_eq!(pod["metadata"]["labels"]["sidecar.istio.io/inject"], "false", "{name}");
    }
    Ok(())
}

/// Chart 0.2.0 annotated only the members, so its releases may have these.
#[test]
fn annotations_that_would_break_other_pods_stay_with_the_members() -> Result<()> {
    let annotations = BTreeMap::from([
        ("linkerd.io/inject", "enabled"),
        ("vault.hashicorp.com/agent-inject", "true"),
        ("container.apparmor.security.beta.kubernetes.io/etcd", "runtime/default"),
        ("prometheus.io/port", "2381"),
        ("backup.velero.io/backup-volumes", "data"),
    ]);
    for (name, pod) in pods(&json!({"podAnnotations": annotations}))? {
        for key in annotations.keys() {
            let is_set = pod["metadata"]["annotations"][key].is_string();
            assert_eq!(is_set, name == "StatefulSet/db", "{key} of {name}");
        }
    }
    Ok(())
}

#[test]
fn the_platform_can_assign_the_user() -> Result<()> {
    let nulls = json!({"runAsUser": null, "runAsGroup": null, "fsGroup": null});
    let expected = json!({
        "runAsNonRoot": true,
        "seccompProfile": {"type": "RuntimeDefault"},
        "fsGroupChangePolicy": "OnRootMismatch",
    });
    for context in [json!({"enabled": false}), nulls] {
        for (name, pod) in pods(&json!({"podSecurityContext": context}))? {
            assert_eq!(pod["spec"]["securityContext"], expected, "{name}");
        }
    }
    Ok(())
}

#[test]
fn the_password_key_applies_only_to_an_existing_secret() -> Result<()> {
    for (secret, expected) in
        [("own", r#""own", key: "pw""#), ("", r#""db-root", key: "password""#)]
    {
        let values = format!(
            "auth.enabled=true,auth.existingSecret={secret},auth.existingSecretPasswordKey=pw"
        );
        let text = helm(&["template", "db"], &values)?;
        assert_contains_all(&text, &[expected]);
        assert_eq!(text.matches(expected).count(), text.matches("secretKeyRef").count(), "{text}");
    }
    Ok(())
}

/// With `--reuse-values`, the templates get no defaults for the values that a release predates.
#[test]
fn values_that_chart_0_2_0_lacks_may_be_absent() -> Result<()> {
    let values = "auth.enabled=true,auth.existingSecret=own,backup.store=s3://a/b";
    let absent = "auth.existingSecretPasswordKey=null,podSecurityContext.enabled=null";
    assert_eq!(helm(&["template"], &format!("{values},{absent}"))?, helm(&["template"], values)?);
    Ok(())
}
