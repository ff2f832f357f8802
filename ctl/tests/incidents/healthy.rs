//! Healthy clusters, on which neither tool may warn.

use std::time::Duration;

use crate::incident::{Action, HOST_RULES, both_tools, on_servers};
use crate::lab::{Server, eventually};
use crate::staging::{load, space};

fn assert_no_warning(name: &str, turn: usize, servers: &[Server], stage: Action) {
    on_servers(name, turn, servers, |mut lab| {
        stage(&mut lab);
        both_tools(|tool| {
            eventually("a healthy report", || {
                let diagnosis = lab.diagnose(tool);
                let findings = diagnosis.findings().iter();
                let mut warnings =
                    findings.filter(|finding| finding["severity"] != "info").peekable();
                let summary = format!("{tool:?} warns:\n{}", diagnosis.summary());
                let is_quiet = warnings.peek().is_none();
                // Other tests can really make this host slow for a while. Any other warning fails at once.
                assert!(
                    warnings.all(|finding| HOST_RULES.iter().any(|rule| finding["rule"] == *rule)),
                    "{summary}"
                );
                assert_eq!(diagnosis.json["members"].as_array().unwrap().len(), 3);
                if is_quiet { lab.confirm_exit_code(tool, &diagnosis) } else { Err(summary) }
            });
        });
    });
}

#[test]
fn idle() {
    assert_no_warning("idle", 0, &Server::ALL, |lab| lab.cluster(3, &[]));
}

#[test]
#[ignore = "long"]
fn loaded() {
    assert_no_warning("loaded", 1, &Server::ALL, |lab| {
        lab.cluster(3, &[]);
        load::ordinary_traffic(lab, Duration::from_millis(10));
    });
}

#[test]
#[ignore = "long"]
fn only_through_a_balancer() {
    let stage = crate::lab::Lab::cluster_advertising_a_balancer;
    assert_no_warning("only_through_a_balancer", 2, &Server::ALL, stage);
}

/// etcd 3.5.1 has no `--listen-client-http-urls`.
#[test]
#[ignore = "long"]
fn k3s_port_layout() {
    assert_no_warning("k3s_port_layout", 0, &[Server::Etcd37, Server::Quorate], |lab| {
        let flag = space::k3s_cluster(lab, &[]);
        lab.tool_flags.push(flag);
    });
}

#[test]
#[ignore = "long"]
fn with_tls() {
    assert_no_warning("with_tls", 1, &Server::ALL, crate::lab::Lab::cluster_with_tls);
}
