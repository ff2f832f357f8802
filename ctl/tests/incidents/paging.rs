//! `--check` is safe to page on: on a healthy cluster it exits with 0 from every vantage point, also after a rolling
//! restart. Both tools are brief, and leave no trace in the load or in the members' logs.
//!
//! `QUORATE_CHECK_ROUNDS` is the number of runs from each vantage point, over all servers.
//! Other tests can really slow the host down, so a warning about latency alone is retried, unless that variable is set.

use std::process::{ExitStatus, Stdio};

use quorate_client::{Config, http_get};
use testbed::{Leaf, Printed, programs};

use crate::incident::on_servers;
use crate::lab::{Lab, PATIENCE, Server, eventually};
use crate::operator::Tool;
use crate::staging::members::force_elections;

const ROUNDS: &str = "QUORATE_CHECK_ROUNDS";

const SLOW_HOST: [&str; 4] =
    ["slow network", "slow WAL fsync", "slow backend commit", "slow linearizable reads"];

/// Several monitors can check at once, and must not take each other for load.
const AT_ONCE: usize = 2;

fn stays_quiet(turn: usize, stage: fn(&mut Lab)) {
    let total = std::env::var(ROUNDS).ok().map(|text| text.parse::<usize>().unwrap());
    let total = total.or(testbed::thorough(None, Some(36)));
    let servers = if total.is_some() { &Server::ALL[..] } else { &Server::ALL[turn..=turn] };
    let n_runs = total.map_or(AT_ONCE, |total| total.div_ceil(2 * servers.len()));
    for &server in servers {
        let mut lab = Lab::new(server);
        stage(&mut lab);
        check_repeatedly(&lab, n_runs);
        restart_leader_first(&mut lab);
        check_repeatedly(&lab, n_runs);
        let hashes = hash_count(&lab);
        check_repeatedly(&lab, 1);
        assert_eq!(hash_count(&lab), hashes, "{server:?}: --check hashed again");
        doctor_is_brief(&lab);
        leaves_no_trace(&lab);
    }
}

fn check_repeatedly(lab: &Lab, n_runs: usize) {
    for batch in (0..n_runs).collect::<Vec<_>>().chunks(AT_ONCE) {
        eventually("quiet checks", || {
            let start = |_| lab.quorate(&["--check"]).stdout(Stdio::piped()).spawn().unwrap();
            let children: Vec<_> = batch.iter().map(start).collect();
            let outputs: Vec<_> =
                children.into_iter().map(|child| child.wait_with_output().unwrap()).collect();
            outputs.into_iter().try_for_each(|output| {
                let line = String::from_utf8(output.stdout).unwrap();
                print!("{:?}: {line}", lab.server);
                let warnings =
                    line.split("; ").skip(2).filter(|field| !field.starts_with("not checked"));
                expect_success(output.status, warnings, &line)?;
                assert!(line.len() <= 160, "{line}");
                Ok::<(), String>(())
            })
        });
    }
}

fn doctor_is_brief(lab: &Lab) {
    eventually("a brief report", || {
        let output = lab.quorate(&["doctor"]).output().unwrap();
        let report = String::from_utf8(output.stdout).unwrap();
        print!("{report}");
        let problems = report
            .lines()
            .skip(1)
            .filter_map(|line| line.strip_prefix("WARNING").or(line.strip_prefix("CRITICAL")));
        expect_success(output.status, problems, &report)?;
        assert!(report.lines().count() <= 12, "{report}");
        Ok::<(), String>(())
    });
}

/// Returns an error if the run may be retried.
fn expect_success<'a>(
    status: ExitStatus,
    titles: impl Iterator<Item = &'a str>,
    output: &str,
) -> Result<(), String> {
    if status.success() {
        return Ok(());
    }
    let mut titles = titles.map(str::trim).peekable();
    let is_slow_host = titles.peek().is_some()
        && titles.all(|title| SLOW_HOST.iter().any(|slow| title.starts_with(slow)));
    assert!(is_slow_host && std::env::var_os(ROUNDS).is_none(), "{output}");
    Err(output.to_owned())
}

fn leaves_no_trace(lab: &Lab) {
    let diagnosis = lab.diagnose(Tool::Dashboard);
    let members = diagnosis.json["members"].as_array().unwrap().iter();
    let loads: Vec<_> =
        members.filter_map(|member| member["load"]["value"]["methods"].as_object()).collect();
    assert!(!loads.is_empty() && loads.iter().all(|methods| methods.is_empty()), "{loads:#?}");
    for member in &lab.members {
        let log = member.process.log_text();
        let is_rejection =
            |line: &&str| line.contains("rejected connection") && line.contains("certificate");
        assert_eq!(log.lines().find(is_rejection), None);
    }
}

fn hash_count(lab: &Lab) -> String {
    let (url, config) =
        (&lab.members[0].client_url, Config { tls: lab.tls.clone(), ..Config::default() });
    let page = lab.runtime.block_on(http_get(&config, url, "/metrics", PATIENCE)).unwrap();
    let name = "etcd_mvcc_hash_rev_duration_seconds_count ";
    page.text().lines().find_map(|line| line.strip_prefix(name)).unwrap().to_owned()
}

/// The worst order: every restart that can cause an election does.
fn restart_leader_first(lab: &mut Lab) {
    let mut waiting: Vec<usize> = (0..lab.members.len()).collect();
    while !waiting.is_empty() {
        let leads = |at: &usize| lab.is_leader(*at);
        let at = waiting.remove(waiting.iter().position(leads).unwrap_or_default());
        lab.members[at].restart();
        lab.assert_writable();
    }
}

/// A host that other tests keep busy must not cause elections.
const STABLE: &[&str] = &["--election-timeout=3000", "--bcrypt-cost=4"];

#[test]
#[ignore = "long"]
fn on_a_members_host() {
    stays_quiet(1, |lab| {
        lab.cluster(5, STABLE);
        lab.endpoints = vec![lab.members[0].client_url.clone()];
    });
}

/// The advertised URLs lead nowhere from here. The tunnel leads to a follower, which knows less than the leader.
#[test]
#[ignore = "long"]
fn through_a_tunnel() {
    stays_quiet(2, |lab| {
        lab.cluster_advertising_nothing(5, STABLE);
        lab.elect(1);
        lab.endpoints = vec![lab.members[0].client_url.clone()];
    });
}

#[test]
#[ignore = "long"]
fn through_a_balancer() {
    stays_quiet(0, |lab| {
        lab.cluster(3, STABLE);
        lab.use_balancer();
    });
}

/// The cluster has mutual TLS, and the operator's certificate names a user who may read one prefix.
#[test]
#[ignore = "long"]
fn as_a_user_who_is_not_root() {
    stays_quiet(1, |lab| {
        lab.lay_out_with_tls();
        lab.members.iter_mut().for_each(|member| member.set("election-timeout", 3000));
        lab.start_all();
        lab.run_all(&[
            "user add root --no-password",
            "user add test --no-password",
            "user grant-role root root",
            "user grant-role test root",
            "user add operator --no-password",
            "role add app",
            "role grant-permission app read /app/ --prefix",
            "user grant-role operator app",
            "auth enable",
        ]);
    });
}

/// The default endpoint has no TLS, so trying it first would be a rejected connection on every run.
#[test]
fn without_flags_on_a_host_with_tls() {
    let mut lab = Lab::new(Server::Etcd37);
    lab.lay_out_with_tls();
    lab.members.truncate(1);
    let member = &mut lab.members[0];
    member.set("initial-cluster", format!("m1={}", member.peer_url));
    member.set("listen-client-urls", format!("https://127.0.0.1:2379,{}", member.client_url));
    lab.start_all();
    for argument in ["--check", "doctor"] {
        let output = lab.command(programs::quorate()).arg(argument).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains("1 of 1 alive"), "{output:?}");
    }
    let log = lab.members[0].process.log_text();
    assert!(!log.contains("rejected connection on client endpoint"), "{log}");
}

/// As on k3s, the peer port accepts only the members' certificates.
#[test]
#[ignore = "long"]
fn a_peer_certificate_is_read_again_only_while_it_is_defective() {
    let mut lab = Lab::new(Server::Etcd37);
    lab.lay_out_with_tls();
    lab.members.iter_mut().for_each(|member| member.set("election-timeout", 3000));
    lab.member("m1").set("peer-cert-allowed-cn", "peer-m2,peer-m3");
    lab.start_all();
    let reports_expiry = || {
        Printed::of(&mut lab.quorate(&["--check"]))
            .stdout
            .contains("peer certificate of m1 has expired")
    };
    let log = || lab.members[0].process.log_text();
    let n_rejections = || log().matches("client certificate authentication failed").count();
    lab.reissue("peer-m1", Leaf { is_expired: true, ..Leaf::default() });
    assert!(reports_expiry());
    lab.reissue("peer-m1", Leaf::default());
    assert_eq!((reports_expiry(), n_rejections()), (false, 2));
    assert_eq!((reports_expiry(), n_rejections()), (false, 2));
}

/// The members' counters, averaged over a month, hide the elections.
#[test]
#[ignore = "long"]
fn elections_between_runs_are_reported_after_a_month() {
    on_servers("elections_between_runs", 1, &Server::ALL, |mut lab| {
        // A process's start time is counted from the boot time in /proc/stat.
        let program = lab.server.program().display().to_string();
        lab.shell(&format!(
            r#"awk '$1 == "btime" {{ $2 = sprintf("%d", $2 - 30 * 86400) }} 1' /proc/stat >stat
            cat >old <<END && chmod +x old
#!/usr/bin/env -S unshare --mount sh
mount --bind $PWD/stat /proc/stat && exec {program} "\$@"
END"#
        ));
        lab.lay_out(3, "http", &[]);
        let old = lab.dir().join("old");
        lab.members.iter_mut().for_each(|member| member.process.set_program(&old));
        lab.start_all();
        let reports_elections = |lab: &Lab, state: &str| {
            let mut check = lab.quorate(&["--check"]);
            let output = check.env("XDG_STATE_HOME", lab.dir().join(state)).output().unwrap();
            String::from_utf8_lossy(&output.stdout).contains("frequent leader changes")
        };
        assert!(!reports_elections(&lab, "kept"));
        force_elections(&mut lab, 2);
        reports_elections(&lab, "kept");
        force_elections(&mut lab, 3);
        assert!(reports_elections(&lab, "kept"));
        assert!(!reports_elections(&lab, "new"), "the members look young");
    });
}

#[test]
fn a_disabled_quota_is_not_unknown() {
    let mut lab = Lab::new(Server::Etcd37);
    lab.cluster(1, &["--quota-backend-bytes=-1"]);
    eventually("the disabled quota", || {
        let diagnosis = lab.diagnose(Tool::Doctor);
        let is_disabled =
            diagnosis.json["not_applicable"].to_string().contains("the quota is disabled");
        is_disabled.then_some(()).ok_or_else(|| diagnosis.summary())
    });
}
