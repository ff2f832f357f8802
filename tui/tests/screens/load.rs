//! The load screen: its layouts for etcd and Quorate, and when it samples writes.

use std::sync::Arc;
use std::time::Duration;

use quorate_observe::{
    ClusterSnapshot, Dated, KeyUsage, MethodLoad, PrefixSize, SlowRequest, Source, Top, Usage,
    Value, samples,
};
use quorate_tui::app::{Effect, Location, Message, update};
use quorate_tui::export;
use quorate_tui::query::{Query, SampledPrefix, WriteSample};

use super::golden_file::{GoldenFile, faults_of};
use super::session::Session;

pub fn write_sample() -> WriteSample {
    let row = |(prefix, writes, bytes): (&str, _, _)| SampledPrefix {
        prefix: prefix.into(),
        writes,
        bytes,
    };
    let prefixes = [
        ("/registry/leases/", 1_240, 620_000),
        ("/registry/pods/", 110, 540_000),
        ("/registry/events/", 650, 390_000),
    ];
    WriteSample {
        at: samples::moment(),
        duration: Duration::from_millis(1500),
        writes: 2_000,
        bytes: 1_550_000,
        prefixes: prefixes.map(row).into(),
    }
}

fn top(user: &str, prefix: &str) -> Top {
    let source = |user: &str, address: &str| Source {
        address: address.into(),
        port: Some(4711),
        user: user.into(),
    };
    let flow = |client, method: &str, prefix: &str, requests, response_bytes| Usage {
        client,
        method: method.into(),
        prefix: prefix.into(),
        requests,
        request_bytes: requests * 90,
        response_bytes,
        ..Usage::default()
    };
    let lister = source(user, "10.20.4.17");
    let flows = vec![
        flow(lister.clone(), "Range", prefix, 16, 384_000_000),
        flow(source("apiserver", "10.20.0.11"), "Txn", "/registry/leases/", 3_500, 140_000),
    ];
    let slow = |seconds| SlowRequest {
        client: lister.clone(),
        method: "Range".into(),
        key: prefix.into(),
        seconds,
        age_seconds: 7,
        response_bytes: 24_000_000,
        failed: false,
    };
    let slowest = [0.61, 0.34].map(slow).into();
    let (clients, prefixes, methods) = (flows.clone(), flows.clone(), flows.clone());
    Top { window_seconds: 8.0, clients, prefixes, methods, flows, slowest, ..Top::default() }
}

/// A client lists 24 MB from `n1` twice a second. If `top` is set, the members run Quorate.
fn large_reads(top: Option<Value<Top>>) -> ClusterSnapshot {
    let mut cluster = samples::healthy();
    for (at, member) in cluster.members.iter_mut().enumerate() {
        let mut load = samples::load();
        load.top = top.clone().map(|top| top.map(|top| if at == 0 { top } else { Top::default() }));
        if at == 0 {
            load.methods
                .insert("Range".into(), MethodLoad { per_second: 2.0, ..Default::default() });
            load.response_bytes_per_second = Some(48e6);
            load.client_sent_bytes_per_second = Some(51e6);
        }
        if top.is_none() {
            for method in load.methods.values_mut() {
                (method.p50_seconds, method.p99_seconds) = (None, None);
            }
        }
        member.load = Value::Known(load);
    }
    cluster
}

fn quorate() -> ClusterSnapshot {
    large_reads(Some(Value::Known(top("reports", "/registry/pods/"))))
}

#[test]
#[ignore = "long"]
fn layouts() {
    let not_root = Value::unknown("only root may read them; pass --user root");
    for (name, cluster, keys) in [
        ("load", samples::one_down(), "0"),
        ("load_etcd", large_reads(None), "0\t"),
        ("load_quorate", quorate(), "0\t\t"),
        ("load_not_root", large_reads(Some(not_root)), "0\t\t"),
        ("load_unknown", samples::etcd_3_4(), "0"),
    ] {
        let mut golden = GoldenFile::default();
        for (width, height) in [(60, 14), (80, 24), (160, 45)] {
            let mut session = Session::of(cluster.clone(), width, height).press(keys);
            golden.add(&session.app);
            assert_eq!(faults_of(name, &mut session.app), [""; 0]);
        }
        golden.compare(name);
    }
}

#[test]
fn missing_latency_is_explained() {
    let session = Session::new(large_reads(None), 80, 24).press("0");
    session.shows("latency needs --metrics=extensive").lacks("0 ms");
}

#[test]
fn text_from_clients_is_escaped() {
    let cluster = large_reads(Some(Value::Known(top("\x1b[2J", "/\x07\u{202e}/"))));
    let mut session = Session::new(cluster, 160, 45).press("0");
    for _ in ["prefixes", "clients", "slowest"] {
        session = session.press("\t");
        let csv = export::csv(&session.app.screen().listing(&session.app.world));
        assert!(csv.contains(r"\x1b[2J@10.20.4.17") && csv.contains(r"/\x07\u{202e}/"), "{csv}");
        assert!(!(csv + &session.text()).contains(['\x1b', '\x07', '\u{202e}']));
    }
}

#[test]
fn rows_lead_to_a_member_and_to_keys() {
    let location = |keys| Session::new(quorate(), 80, 24).press(keys).app.screen().location();
    assert_eq!(location("0\t\n"), Location::Keys(b"/registry/pods/".to_vec()));
    assert_eq!(location("0\t\t\t\tj\n"), Location::Load(Some(samples::IDS[1])));
    assert_eq!(location(":load n3\n"), Location::Load(Some(samples::IDS[2])));
}

/// Writes are sampled every 10 s, only on etcd, and only while the load screen is displayed.
#[test]
fn sampling_is_rare() {
    let samples_in_30_s = |cluster: ClusterSnapshot, keys| {
        let mut session = Session::new(cluster.clone(), 80, 24).press(keys);
        let mut count = 0;
        for _ in 0..30 {
            session.app.world.now += Duration::from_secs(1);
            for effect in update(&mut session.app, Message::Snapshot(Arc::new(cluster.clone()))) {
                if let Effect::Ask { query_id, question: Query::WriteSample, .. } = effect {
                    let reply = Err("failed".into());
                    update(&mut session.app, Message::Answer { query_id, reply });
                    count += 1;
                }
            }
        }
        count
    };
    assert_eq!(samples_in_30_s(large_reads(None), "0"), 3);
    assert_eq!(samples_in_30_s(large_reads(None), "0\x1b"), 0, "closed");
    assert_eq!(samples_in_30_s(large_reads(None), "02"), 0, "covered");
    assert_eq!(samples_in_30_s(quorate(), "0"), 0);
}

#[test]
fn a_full_database_shows_its_largest_prefix() {
    let mut cluster = samples::nospace();
    let prefixes = vec![PrefixSize { prefix: "/events/".into(), bytes: 700 << 20 }];
    let usage = KeyUsage { bytes: 800 << 20, prefixes, most_written: None };
    cluster.audit.key_usage = Some(Dated { at: cluster.at, result: Ok(usage) });
    Session::new(cluster, 80, 24).press("0").shows("database full: /events/ holds 700 MiB");
}
