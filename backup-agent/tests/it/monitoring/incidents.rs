//! The shipped alerts during incidents of real clusters: Quorate and two etcd releases, side by side in one Prometheus.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use quorate_client::proto::etcdserverpb as pb;
use serde_json::json;
use tempfile::TempDir;
use testbed::wait::{block_until, require};
use testbed::{Cluster, Member, free_url};
use tokio::runtime::Runtime;

use super::prometheus::{POLLING, Prometheus, shipped};
use crate::support::{QUORATE, client, server_binary, temp_dir};

/// The `cluster` label of each cluster, which is also its server.
const CLUSTERS: [&str; 3] = [QUORATE, "3.4.23", "3.7.4"];

/// A minute lasts this long in the shortened rules. `alerts.test.yaml` covers the real durations.
const MINUTE_SECS: u64 = 6;

fn shipped_rules() -> String {
    fs::read_to_string(shipped("alerts.yaml")).expect("the rules")
}

/// The shipped rules, with every duration in minutes shortened.
fn shortened_rules() -> String {
    let rules = shipped_rules();
    let words = rules.split_inclusive(|letter: char| !letter.is_alphanumeric());
    let scale = |word: &str| {
        let (minutes, delimiter) = word.split_once('m')?;
        Some(format!("{}s{delimiter}", minutes.parse::<u64>().ok()? * MINUTE_SECS))
    };
    words.map(|word| scale(word).unwrap_or_else(|| word.to_owned())).collect()
}

struct Fixture {
    /// Runs a writer for each cluster.
    runtime: Runtime,
    prometheus: Prometheus,
    clusters: [Cluster; 3],
    dir: TempDir,
}

impl Fixture {
    fn start(rules: &str) -> Self {
        let dir = temp_dir();
        let launch = |name| Cluster::launch(&server_binary(name), &dir.path().join(name), 3, &[]);
        let clusters = CLUSTERS.map(launch);
        write_targets(dir.path(), &clusters, 3);
        // The interval is also the timeout of a scrape, which a debug build on a busy host must not reach.
        let config = format!(
            "rule_files: [alerts.yaml]\n\
             scrape_configs: [{{job_name: storage, scrape_interval: {}s, \
             file_sd_configs: [{{files: [targets.json]}}]}}]",
            MINUTE_SECS / 2
        );
        let prometheus = Prometheus::start(dir.path(), &config, rules);
        let runtime = Runtime::new().expect("a runtime");
        for cluster in &clusters {
            runtime.spawn(keep_writing(cluster.client_urls().join(",")));
        }
        let fixture = Self { runtime, prometheus, clusters, dir };
        fixture.wait_until_whole();
        fixture
    }

    fn wait_until_whole(&self) {
        self.prometheus.wait_for("sum(quorate:target_up) == 9 and sum(quorate:peer_up) == 9");
    }

    fn each_member(&mut self, index: usize, action: impl Fn(&mut Member) + Sync) {
        let action = &action;
        std::thread::scope(|scope| {
            for cluster in &mut self.clusters {
                scope.spawn(move || action(&mut cluster.members[index]));
            }
        });
    }

    /// The names and clusters of the alerts that `expression` returns. No backup agent is running.
    fn alerts(&self, expression: &str) -> BTreeSet<String> {
        let alerts = self.prometheus.query(expression).into_iter();
        let alerts = alerts.filter(|labels| labels["alertname"] != "BackupAgentGone");
        alerts.map(|labels| format!("{} {}", labels["alertname"], labels["cluster"])).collect()
    }

    /// Waits until exactly these alerts fire, for every cluster.
    fn wait_for_alerts(&self, names: &[&str]) {
        let expected = names.iter().flat_map(|name| CLUSTERS.map(|it| format!("{name:?} {it:?}")));
        let expected = BTreeSet::from_iter(expected);
        block_until(&format!("{names:?}"), POLLING, || {
            let firing = self.alerts(r#"ALERTS{alertstate="firing"}"#);
            require(firing == expected, format!("{firing:#?}"))
        });
    }
}

/// Lists the first `n_members` of each cluster. Their job also has another program, which is down.
fn write_targets(dir: &Path, clusters: &[Cluster; 3], n_members: usize) {
    let group = |(name, cluster): (&str, &Cluster)| {
        let urls = cluster.client_urls().into_iter().take(n_members);
        let urls = urls.chain([free_url()]).map(|url| url.replace("http://", ""));
        json!({"targets": Vec::from_iter(urls), "labels": {"cluster": name}})
    };
    let groups = Vec::from_iter(CLUSTERS.into_iter().zip(clusters).map(group));
    fs::write(dir.join("targets.new"), json!(groups).to_string()).expect("written");
    fs::rename(dir.join("targets.new"), dir.join("targets.json")).expect("renamed");
}

async fn keep_writing(endpoints: String) {
    let client = client(&endpoints).await;
    loop {
        let request = pb::PutRequest { key: "key".into(), ..Default::default() };
        drop(client.kv().put(request).await);
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// The durations are the real ones, because shorter ones would limit how long a restart may take on a busy host.
#[test]
#[ignore = "long"]
fn a_rolling_restart_is_silent() {
    let mut fixture = Fixture::start(&shipped_rules());
    for index in 0..3 {
        fixture.each_member(index, Member::stop);
        let pending = r#"ALERTS{alertname="MemberMissing", alertstate="pending"}"#;
        fixture.prometheus.wait_for(&format!("count(count by (cluster) ({pending})) == 3"));
        fixture.each_member(index, Member::restart);
        fixture.wait_until_whole();
    }
    // No alert is left pending, so none would fire later either.
    fixture.prometheus.wait_for(r#"absent(ALERTS{alertname!="BackupAgentGone"})"#);
    let fired = fixture.alerts(r#"count_over_time(ALERTS{alertstate="firing"}[1h])"#);
    assert_eq!(fired, BTreeSet::new());
}

#[test]
#[ignore = "long"]
fn a_lost_quorum_alerts_until_it_is_back() {
    let mut fixture = Fixture::start(&shortened_rules());
    fixture.each_member(2, Member::kill);
    fixture.each_member(1, Member::kill);
    fixture.wait_for_alerts(&["MemberMissing", "QuorumAtRisk", "QuorumLost"]);
    fixture.each_member(0, Member::kill);
    fixture.wait_for_alerts(&["MemberMissing", "QuorumAtRisk", "ClusterDown"]);
    fixture.clusters.iter_mut().for_each(|cluster| cluster.start_again(&[0, 1, 2]));
    fixture.wait_for_alerts(&[]);
}

/// Only the leader knows of a member without a target, such as a pending pod or a learner that never started.
#[test]
#[ignore = "long"]
fn members_without_a_target_are_missed_and_rejected_writes_are_reported() {
    let mut fixture = Fixture::start(&shortened_rules());
    let clients = fixture
        .clusters
        .each_ref()
        .map(|cluster| fixture.runtime.block_on(client(&cluster.members[0].client_url)));
    let learners = clients.each_ref().map(|client| {
        // etcd rejects membership changes for a few seconds after its start.
        let add =
            || fixture.runtime.block_on(client.cluster().member_add_learner(vec![free_url()]));
        block_until("a learner", POLLING, add).member.expect("the learner").id
    });
    fixture.wait_for_alerts(&["MemberMissing"]);
    for (client, id) in clients.iter().zip(learners) {
        fixture.runtime.block_on(client.cluster().member_remove(id)).expect("removed");
    }
    fixture.wait_for_alerts(&[]);

    write_targets(fixture.dir.path(), &fixture.clusters, 2);
    fixture.each_member(2, Member::kill);
    for cluster in &fixture.clusters {
        let mut raise = Command::new("curl");
        raise.arg(format!("{}/v3/maintenance/alarm", cluster.members[0].client_url));
        raise.args(["--fail", "--data", r#"{"action":"ACTIVATE","memberID":1,"alarm":"NOSPACE"}"#]);
        block_until("the alarm", POLLING, || testbed::output(&mut raise));
    }
    fixture.prometheus.wait_for("count(quorate:target_up) == 6");
    fixture.wait_for_alerts(&["MemberMissing", "QuorumAtRisk", "WritesFail"]);
    fixture.each_member(1, Member::kill);
    write_targets(fixture.dir.path(), &fixture.clusters, 1);
    fixture.wait_for_alerts(&["QuorumAtRisk", "QuorumLost"]);
}
