//! The shipped files are valid, and find their metrics on a Quorate member, an etcd member, the agent and the host.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use testbed::{Client, Cluster, Pki, Plan, Process, programs, prometheus, repository};

use super::prometheus::{Prometheus, shipped, start_process};
use crate::support::{QUORATE, free_ports, server_binary, temp_dir};

/// The metric name prefixes of the members, the agent, the hosts, the recording rules and Prometheus.
const PREFIXES: [&str; 6] = ["etcd_", "grpc_server_", "quorate_", "node_", "quorate:", "up"];

/// promtool accepts the rules, and each alert fires when it should.
#[test]
fn rules_pass_their_tests() {
    for (verb, file) in [
        (["check", "rules"], "alerts.yaml"),
        (["check", "config"], "prometheus.yaml"),
        (["test", "rules"], "alerts.test.yaml"),
    ] {
        let run_output =
            Command::new(prometheus("promtool")).args(verb).arg(shipped(file)).output();
        let run_output = run_output.expect("promtool runs");
        let printed = [run_output.stdout, run_output.stderr].concat();
        assert!(run_output.status.success(), "{file}:\n{}", String::from_utf8_lossy(&printed));
    }
}

/// Several releases can share a Prometheus, so every selector in a release's rules must name its cluster.
#[test]
#[ignore = "long"]
fn the_chart_limits_the_rules_to_its_release() {
    let mut helm = Command::new(testbed::kubernetes("helm"));
    helm.env_clear().args(["template", "db"]).arg(repository().join("packaging/helm/quorate"));
    helm.args(["--set", "monitoring.enabled=true,backup.store=s3://a/b"]);
    let manifests = testbed::output(&mut helm).expect("manifests");
    let manifest = manifests.split("\n---\n").find(|text| text.contains("kind: PrometheusRule"));
    let manifest: Value = serde_yaml_ng::from_str(manifest.expect("rules")).expect("YAML");
    let dir = temp_dir();
    let prometheus =
        Prometheus::start(dir.path(), "rule_files: [alerts.yaml]", &manifest["spec"].to_string());
    // No pod has an address.
    prometheus.wait_for(r#"ALERTS{alertname="ClusterDown", cluster=~"default/db.*"}"#);
    for rule in rules(&prometheus) {
        let selections = selections(rule["query"].as_str().expect("an expression"));
        let is_limited = |selection: &String| selection.contains(r#"cluster="default/db"#);
        assert!(!selections.is_empty() && selections.iter().all(is_limited), "{rule}");
    }
}

/// A Prometheus server and its scrape targets.
struct Fixture {
    prometheus: Prometheus,
    _parts: (Vec<Cluster>, Vec<Process>, tempfile::TempDir),
}

impl Fixture {
    fn start() -> Fixture {
        let dir = temp_dir();
        let path = dir.path();
        let pki = Pki::new(&path.join("pki")).expect("an authority");
        let [member, agent, machine] = free_ports();
        let extra = [format!("--listen-metrics-urls=http://127.0.0.1:{member}")];
        let (ours, theirs) = (server_binary(QUORATE), server_binary("3.7.4"));
        let plan = Plan { program: &ours, members: 1, dir: &path.join("ours"), extra: &extra };
        fs::create_dir(plan.dir).expect("a directory");
        let ours = Cluster::start_tls(&plan, &pki).expect("a member of Quorate");
        let theirs = Cluster::launch(&theirs, &path.join("etcd"), 1, &[]);

        let targets = [
            // Two clusters share one job. The label that follows in the config file applies to the second cluster.
            format!(
                "[\"{}\"]\n        labels: {{cluster: etcd}}\n      - targets: [\"127.0.0.1:{member}\"]",
                theirs.members[0].client_url.trim_start_matches("http://"),
            ),
            format!("[\"127.0.0.1:{agent}\"]"),
            format!("[\"127.0.0.1:{machine}\"]"),
        ];
        let flags = [
            format!("--server-binary={}", server_binary(QUORATE).display()),
            "--drill-schedule=@weekly".to_owned(),
            "--defrag-schedule=@weekly".to_owned(),
            "--delta-every=1s".to_owned(),
        ];
        let machine = [
            format!("--web.listen-address=127.0.0.1:{machine}"),
            "--collector.disable-defaults".to_owned(),
            "--collector.filesystem".to_owned(),
        ];
        let parts = vec![
            start_agent(path, &ours, &pki, agent, &flags),
            start_process("machine", path, &prometheus("prometheus-node-exporter"), &machine),
        ];
        let rules = fs::read_to_string(shipped("alerts.yaml")).expect("the rules");
        let prometheus = Prometheus::start(path, &configuration(&targets), &rules);
        Fixture { prometheus, _parts: (vec![ours, theirs], parts, dir) }
    }
}

/// Starts an agent that serves its metrics on `port`.
fn start_agent(dir: &Path, cluster: &Cluster, pki: &Pki, port: u16, flags: &[String]) -> Process {
    let own = [
        "backup".to_owned(),
        "run".to_owned(),
        format!("--endpoints={}", cluster.client_urls().join(",")),
        format!("--store=file://{}", dir.join("store").display()),
        format!("--metrics-address=127.0.0.1:{port}"),
    ];
    let root = pki.client("root").expect("a certificate").client_flags(pki);
    start_process("agent", dir, programs::quorate(), &[&own[..], flags, &root].concat())
}

/// The shipped configuration, with our targets.
fn configuration(targets: &[String]) -> String {
    let text = fs::read_to_string(shipped("prometheus.yaml")).expect("a configuration");
    let mut targets = targets.iter();
    let lines = text.lines().map(|line| match line.split_once("targets: ") {
        Some((before, _)) => format!("{before}targets: {}\n", targets.next().expect("a target")),
        None => format!("{line}\n"),
    });
    let lines: String = lines.collect();
    assert!(targets.next().is_none(), "{lines}");
    lines
}

/// The metric selectors in an expression.
fn selections(expression: &str) -> Vec<String> {
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
    let mut found = Vec::new();
    let mut rest = expression;
    while let Some(start) = rest.find(is_part) {
        rest = &rest[start..];
        let end = rest.find(|c| !is_part(c)).unwrap_or(rest.len());
        if PREFIXES.iter().any(|prefix| rest.starts_with(prefix)) {
            let selection = rest[end..].starts_with('{').then(|| rest.find('}')).flatten();
            found.push(rest[..selection.map_or(end, |brace| brace + 1)].to_owned());
        }
        rest = &rest[end..];
    }
    found
}

/// The rules that Prometheus has loaded.
fn rules(prometheus: &Prometheus) -> Vec<Value> {
    let answer = prometheus.get("rules", "");
    let groups = answer["data"]["groups"].as_array().expect("groups");
    let rules = groups.iter().flat_map(|group| group["rules"].as_array().expect("rules"));
    let rules = Vec::from_iter(rules.cloned());
    assert!(rules.len() > 5, "{answer}");
    rules
}

/// Every rule evaluates without an error, and finds its metrics.
fn check_rules(prometheus: &Prometheus) {
    for rule in rules(prometheus) {
        assert_ne!(rule["health"], "err", "{rule}");
        for selection in selections(rule["query"].as_str().expect("an expression")) {
            // A single member has no peers. `incidents` covers their metrics.
            if !selection.starts_with("etcd_network_peer_") {
                prometheus.wait_for(&selection);
            }
        }
    }
}

/// Every alert's runbook is a section of the alerts page that names the alert and has a command.
#[test]
fn every_runbook_explains_its_alert() {
    let page = testbed::docs::read("docs/alerts.md");
    let file = fs::read_to_string(shipped("alerts.yaml")).expect("the rules");
    let file: Value = serde_yaml_ng::from_str(&file).expect("YAML");
    let groups = file["groups"].as_array().expect("groups");
    let rules = groups.iter().flat_map(|group| group["rules"].as_array().expect("rules"));
    let alerts = Vec::from_iter(rules.filter(|rule| rule["alert"].is_string()));
    assert!(alerts.len() > 5, "{file}");
    for alert in alerts {
        let name = alert["alert"].as_str().expect("a name");
        let runbook = alert["annotations"]["runbook"].as_str().expect("a runbook");
        let section = page.split("\n## ").skip(1).find(|section| {
            let heading = section.lines().next().expect("a heading");
            runbook == format!("docs/alerts.md#{}", anchor(heading))
        });
        let section = section.unwrap_or_else(|| panic!("{name}: {runbook} is not a section"));
        assert!(section.contains(&format!("`{name}`")), "{runbook} does not name {name}");
        assert!(section.contains("Run `") || section.contains("`sudo "), "{runbook}: no command");
    }
}

/// The Markdown anchor of a heading.
fn anchor(heading: &str) -> String {
    let slug = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    slug.chars().filter(|c| c.is_alphanumeric() || *c == '-').collect()
}

/// Every dashboard field and value is valid for Grafana.
#[test]
fn the_dashboard_is_valid_for_grafana() {
    let output = Client::Grafana.command().arg(shipped("dashboard.json")).output();
    let output = output.expect("the program starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Every alert and dashboard panel finds its metrics. On etcd, only the Quorate-specific ones are empty.
#[test]
#[ignore = "long"]
fn every_expression_finds_its_metrics() {
    let fixture = Fixture::start();
    let prometheus = &fixture.prometheus;
    prometheus.wait_for("quorate_backup_recorded_timestamp_seconds");
    check_rules(prometheus);
    let dashboard = fs::read(shipped("dashboard.json")).expect("a dashboard");
    let dashboard: Value = serde_json::from_slice(&dashboard).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels");
    let targets = panels.iter().flat_map(|panel| panel["targets"].as_array().expect("targets"));
    for target in targets {
        let expression = target["expr"].as_str().expect("an expression");
        let on =
            |cluster| expression.replace("$cluster", cluster).replace("$__rate_interval", "5s");
        prometheus.wait_for(&on("prod"));
        if selections(expression)
            .iter()
            .all(|metric| metric.starts_with("etcd_") || metric.starts_with("up"))
        {
            prometheus.wait_for(&on("etcd"));
        }
    }
}

/// Quorate reports its CA itself, and the agent reports etcd's. The certificates outlast the CA by centuries.
#[test]
#[ignore = "long"]
fn a_ca_that_ends_is_reported_for_both_servers() {
    let dir = temp_dir();
    let path = dir.path();
    let pki = Pki::new(&path.join("pki")).expect("an authority");
    let mut shorten = Command::new("openssl");
    shorten.args("x509 -in ca.pem -signkey ca.key -days 5 -out ca.new".split(' '));
    testbed::output(shorten.current_dir(path.join("pki"))).expect("a CA that ends in five days");
    fs::rename(path.join("pki/ca.new"), pki.ca()).expect("renamed");
    let [member, agent] = free_ports();
    let start = |server: &str, extra: &[String]| {
        let plan =
            Plan { program: &server_binary(server), members: 1, dir: &path.join(server), extra };
        fs::create_dir(plan.dir).expect("a directory");
        Cluster::start_tls(&plan, &pki).expect("a member")
    };
    let _ours = start(QUORATE, &[format!("--listen-metrics-urls=http://127.0.0.1:{member}")]);
    let theirs = start("3.7.4", &[]);
    let _agent = start_agent(path, &theirs, &pki, agent, &[]);
    let job = |name, port| {
        format!("{{job_name: {name}, static_configs: [{{targets: ['127.0.0.1:{port}']}}]}}")
    };
    let jobs = [job("member", member), job("agent", agent)].join(", ");
    let config = format!("rule_files: [alerts.yaml]\nscrape_configs: [{jobs}]");
    let rules = fs::read_to_string(shipped("alerts.yaml")).expect("the rules");
    let prometheus = Prometheus::start(path, &config, &rules);
    // The client and peer ports of Quorate, and the client port of etcd.
    prometheus.wait_for(r#"count(ALERTS{alertname="CaEnds"}) == 3"#);
    prometheus.wait_for("max(quorate_tls_certificate_not_after_seconds) - time() <= 5 * 86400");
    let misleading = prometheus.query(r#"ALERTS{alertname="CertificateEnds"}"#);
    assert!(misleading.is_empty(), "{misleading:?}");
}
