//! `doctor` against real etcd and Quorate clusters.

use super::audit::{dashboard_comparison, says};
use super::divergence::damage_m3;
use crate::lab::{Lab, command, ctl_ok, quorate, wait_until_caught_up};
use quorate_client::proto::etcdserverpb::{self as pb, request_op::Request};
use quorate_client::{Client, Config, HttpEndpoint};
use quorate_cluster::audit::{AuditOptions, Auditor};
use quorate_cluster::findings::what_fills_the_database;
use quorate_observe::{ClusterSnapshot, CollectorOptions};
use serde_json::Value;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use testbed::wait::{Polling, block_until, until};
use testbed::{Leaf, Pki, Version, free_port, free_url, initial_cluster, programs, reference};

/// Runs `doctor -w json`, and checks that the exit code is the reported one.
fn doctor(arguments: &[&str]) -> Value {
    let output = quorate(&[&["doctor", "-w", "json"], arguments].concat());
    let report: Value = serde_json::from_str(&output.stdout).expect(&output.stderr);
    assert_eq!(report["exit_code"].as_i64(), output.code.map(i64::from));
    report
}

/// Repeats `doctor` until its report satisfies `fits`, because a busy host can make any member look slow for a moment.
pub(super) fn doctor_until(arguments: &[&str], fits: impl Fn(&Value) -> bool) -> Value {
    block_until("the report", Duration::from_secs(60), || {
        let report = doctor(arguments);
        let seen = format!("{:#} {:#}", report["findings"], report["not_checked"]);
        if fits(&report) { Ok(report) } else { Err(seen) }
    })
}

/// Like [`doctor_until`], with root's certificate.
pub(super) fn doctor_with_tls(url: &str, pki: &Pki, fits: impl Fn(&Value) -> bool) -> Value {
    let mut flags = pki.client("root").unwrap().client_flags(pki);
    flags.push(format!("--endpoints={url}"));
    doctor_until(&Vec::from_iter(flags.iter().map(String::as_str)), fits)
}

/// The first entry for `rule` in one of the report's lists.
pub(super) fn entry<'a>(report: &'a Value, list: &str, rule: &str) -> Option<&'a Value> {
    report[list].as_array().unwrap().iter().find(|entry| entry["rule"] == rule)
}

pub(super) fn has_finding(report: &Value, rule: &str, title: &str) -> bool {
    let mut findings = report["findings"].as_array().unwrap().iter();
    findings.any(|finding| {
        finding["rule"] == rule && finding["title"].as_str().unwrap().contains(title)
    })
}

#[test]
#[ignore = "long"]
fn healthy_tls_clusters_pass() {
    for program in [reference(Version::V3_5_1, "etcd"), programs::server().to_owned()] {
        let (lab, pki) = Lab::with_tls(&program);
        let report = doctor_with_tls(&lab.url, &pki, |report| {
            let rules = ["consistency", "certificate", "anonymous-access", "stall", "settings"];
            report["verdict"] == "healthy"
                && rules.iter().all(|rule| entry(report, "passed", rule).is_some())
        });
        let statement = entry(&report, "passed", "certificate").unwrap()["statement"].to_string();
        assert!(statement.contains("server, peer, client, CA"), "{statement}");
        assert!(entry(&report, "not_applicable", "backup").is_some());
        let is_quorate = program == programs::server();
        assert_eq!(entry(&report, "not_applicable", "release").is_some(), is_quorate);
        assert_eq!(entry(&report, "findings", "release").is_some(), !is_quorate);
    }
}

/// One member is restored from an older snapshot. First only its revision differs, and after a write its hash too.
#[test]
#[ignore = "long"]
fn member_with_different_data_is_named() {
    let mut lab = Lab::etcd(Version::V3_7_4, 3);
    let endpoint = lab.endpoint();
    for colour in ["red", "green"] {
        lab.ok(&["put", "/colour", colour]);
        lab.ok(&["snapshot", "save", &lab.path(colour)]);
    }
    let initial = format!("--initial-cluster={}", initial_cluster(&lab.cluster.members));
    let snapshots = ["green", "green", "red"].map(|colour| lab.path(colour));
    for (member, file) in lab.cluster.members.iter_mut().zip(&snapshots) {
        member.kill();
        let data_dir = format!("--data-dir={}-restored", member.data_dir.display());
        let url = format!("--initial-advertise-peer-urls={}", member.peer_url);
        ctl_ok(&["snapshot", "restore", file, &data_dir, "--name", &member.name, &initial, &url]);
        member.process.add_argument(&data_dir);
    }
    lab.cluster.start_again(&[0, 1, 2]);
    let is_named_by = |evidence: &'static str| {
        move |report: &Value| {
            has_finding(report, "consistency", "m3 holds different data")
                && report["findings"][0]["evidence"].as_str().unwrap().contains(evidence)
        }
    };
    assert_eq!(
        doctor_until(&[&endpoint], is_named_by("revision at applied index"))["exit_code"],
        2
    );
    ctl_ok(&[&endpoint, "put", "/colour", "blue"]);
    doctor_until(&[&endpoint], is_named_by("hash at revision 3"));
}

#[test]
fn no_member_is_hashed_after_a_slow_follower() {
    let lab = Lab::etcd(Version::V3_7_4, 3);
    let endpoint = lab.endpoint();
    doctor_until(&[&endpoint, "--hash-timeout=1ns"], |report| {
        let result = &report["audit"]["data"]["result"];
        let [gap] = &result["gaps"].as_array().unwrap()[..] else { return false };
        let is_named = |member: &Value| {
            let because = format!("because {} took", member["name"].as_str().unwrap());
            member["role"]["value"] == "follower" && gap["reason"].to_string().contains(&because)
        };
        result["hashes"][0].is_null() && report["members"].as_array().unwrap().iter().any(is_named)
    });
}

#[tokio::test]
async fn a_full_database_names_its_prefix_except_to_monitoring() {
    let lab =
        Lab::start(&reference(Version::V3_7_4, "etcd"), 1, &["--quota-backend-bytes=4194304"]);
    let endpoint = lab.endpoint();
    assert!(doctor(&[&endpoint])["audit"]["key_usage"].is_null());
    let client = Client::connect(Config::new(lab.cluster.client_urls())).await.unwrap();
    for n in 0..1000 {
        let key = format!("/app/\x1b[2Jjobs/{n}").into();
        let put = pb::PutRequest { key, value: vec![7; 20_000].into(), ..Default::default() };
        if client.kv().put(put).await.is_err_and(|error| error.message().contains("space")) {
            break;
        }
    }
    doctor_until(&[&endpoint], |report| {
        let evidence = entry(report, "findings", "alarm").and_then(|it| it["evidence"].as_str());
        evidence.is_some_and(|text| text.contains(r"; /app/\x1b[2Jjobs/ holds "))
    });
    let once = quorate(&[&endpoint, "--output=json"]).stdout;
    assert!(once.contains("NOSPACE") && !once.contains("jobs/"), "{once}");

    let second = Duration::from_secs(1);
    let polling = CollectorOptions::new(client.config().clone(), second, 2 * second);
    let auditor = Auditor::start(polling, &AuditOptions::default());
    let is_measured = |cluster: &ClusterSnapshot| {
        what_fills_the_database(cluster).is_some_and(|text| text.contains("jobs/ holds "))
    };
    let cluster = auditor.collector().wait_until(60 * second, is_measured).await;
    assert!(is_measured(&cluster), "{:?}", cluster.audit.key_usage);
}

/// A value that can be found in a database file.
pub(super) const MARK: &[u8] = b"a-value-that-is-nowhere-else";

/// Writes values of 1.2 KB until the database has this size.
pub(super) async fn fill(client: &Client, bytes: i64) {
    let value = bytes::Bytes::from(vec![7; 1200]);
    // Each batch writes more than 1 MiB, so the limit is only reached if writes keep failing.
    for batch in 0..bytes >> 19 {
        if client.maintenance().status().await.unwrap().db_size_in_use >= bytes {
            return;
        }
        let txn = |part| {
            let put = |n| {
                let key = format!("/registry/pods/ns-{part}/{batch}-{n}").into();
                let put = pb::PutRequest { key, value: value.clone(), ..Default::default() };
                pb::RequestOp { request: Some(Request::RequestPut(put)) }
            };
            let txn = pb::TxnRequest { success: (0..128).map(put).collect(), ..Default::default() };
            // A busy host can make a write time out, which only delays the fill.
            async move { client.kv().txn(txn).await.ok() }
        };
        futures::future::join_all((0..8).map(txn)).await;
    }
    panic!("the database does not grow to {bytes} bytes");
}

/// Writes through one member until `done`, and returns the times at which writes were acknowledged.
async fn write_until(url: String, done: tokio::sync::watch::Receiver<bool>) -> Vec<Instant> {
    let client = Client::connect(Config::new([url])).await.unwrap().with_timeout(None);
    let mut times = vec![Instant::now()];
    while !*done.borrow() {
        let put = pb::PutRequest { key: "/probe".into(), ..Default::default() };
        client.kv().put(put).await.unwrap();
        times.push(Instant::now());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    times
}

/// Compacts twice, after which `doctor` can rely on the hashes that etcd has stored.
async fn compact_twice(client: &Client) {
    for _ in 0..2 {
        let put = pb::PutRequest { key: "/probe".into(), ..Default::default() };
        compact(client, client.kv().put(put).await.unwrap().header.unwrap().revision).await;
    }
}

/// Waits for every member, because none stores a hash for a compaction that is requested while the previous one runs.
async fn compact(client: &Client, revision: i64) {
    let urls = &client.config().endpoints;
    let count = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count";
    let before = futures::future::join_all(urls.iter().map(|url| metric(url, count))).await;
    ctl_ok(&["--endpoints", &urls[0], "compaction", &revision.to_string()]);
    for (url, before) in urls.iter().zip(before) {
        let has_compacted = async || metric(url, count).await != before;
        until("the compaction", Polling::secs(180).every_ms(100), has_compacted).await;
    }
}

pub(super) async fn metric(url: &str, name: &str) -> u64 {
    let http = HttpEndpoint::new(&Config::new([url]), url).unwrap();
    let page = http.get("/metrics", Duration::from_secs(30)).await.unwrap();
    page.text().lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap()
}

/// How often the members have scanned their databases for a hash.
pub(super) async fn scans(lab: &Lab) -> u64 {
    let urls = lab.cluster.client_urls();
    let each = urls.iter().map(|url| metric(url, "etcd_mvcc_hash_rev_duration_seconds_count"));
    futures::future::join_all(each).await.into_iter().sum()
}

pub(super) async fn filled(program: &Path, bytes: i64) -> (Lab, Client) {
    // The file can be much larger than the size in use.
    let lab = Lab::start(program, 3, &[&format!("--quota-backend-bytes={}", 8_u64 << 30)]);
    let client = Client::connect(Config::new(lab.cluster.client_urls())).await.unwrap();
    let client = client.with_timeout(None);
    let put = pb::PutRequest { key: "/marked".into(), value: MARK.into(), ..Default::default() };
    client.kv().put(put).await.unwrap();
    fill(&client, bytes).await;
    // The writes only needed two of the members.
    wait_until_caught_up(&lab.cluster.client_urls());
    (lab, client)
}

#[tokio::test]
#[ignore = "long"]
async fn large_etcd_is_scanned_only_on_request() {
    for version in [Version::V3_6_18, Version::V3_7_4] {
        scanned_only_on_request(version).await;
    }
}

async fn scanned_only_on_request(version: Version) {
    let (mut lab, client) = filled(&reference(version, "etcd"), 66 << 20).await;
    let endpoint = lab.endpoint();
    let has_read_keys = |report: &Value| {
        says("passed", "3 voters had the same data")(report)
            && report["audit"]["data"]["result"]["stored_at"].is_null()
    };
    doctor_until(&[&endpoint], has_read_keys);
    // These hashes cover too few revisions.
    for revision in [2, 3] {
        compact(&client, revision).await;
    }
    doctor_until(&[&endpoint], has_read_keys);
    compact_twice(&client).await;
    ctl_ok(&[&endpoint, "put", "/later", "1"]);
    doctor_until(&[&endpoint], says("passed", "Later revisions not hashed: 1."));
    assert!(dashboard_comparison(&client).await.stored_at.is_some());

    damage_m3(&mut lab);
    let is_named = |report: &Value| has_finding(report, "consistency", "m3 holds different data");
    doctor_until(&[&endpoint], is_named);
    compact_twice(&client).await;
    doctor_until(&[&endpoint], |report| {
        is_named(report) && says("findings", "last compaction")(report)
    });

    // A restart discards the stored hash of a good member, so the other two have no majority.
    lab.cluster.members[1].kill();
    lab.cluster.members[1].start();
    lab.cluster.wait_ready().unwrap();
    doctor_until(&[&endpoint], is_named);
    assert_eq!(scans(&lab).await, 0);
    doctor_until(&[&endpoint, "--force-hashes"], is_named);
    assert!(scans(&lab).await >= 3);

    // Once the key is overwritten, only the stored hashes differ. The repair explains that, and its advice ends it.
    compact_twice(&client).await;
    ctl_ok(&[&endpoint, "put", "/marked", "new"]);
    doctor_until(&[&endpoint], says("findings", "have been overwritten since"));
    let refusal = lab.ctl(&["repair", "m3", "--guarded"]).stderr;
    let (_, rest) = refusal.split_once("`quorate ctl compaction ").expect(&refusal);
    compact(&client, rest.split('`').next().unwrap().parse().unwrap()).await;
    doctor_until(&[&endpoint], says("passed", "3 voters had the same data"));
}

/// Runs `doctor` while a client writes through each member. Returns the report, its duration, and the longest pause of
/// the writes through one member.
async fn measure(lab: &Lab, flags: &'static [&str]) -> (Value, Duration, Duration) {
    let urls = lab.cluster.client_urls();
    let (finish, done) = tokio::sync::watch::channel(false);
    let writers = urls.iter().map(|url| tokio::spawn(write_until(url.clone(), done.clone())));
    let writers: Vec<_> = writers.collect();
    let (start, endpoints) = (Instant::now(), format!("--endpoints={}", urls.join(",")));
    let run = move || doctor(&[&[&*endpoints], flags].concat());
    let report = tokio::task::spawn_blocking(run).await.unwrap();
    let took = start.elapsed();
    finish.send_replace(true);
    let each = futures::future::try_join_all(writers).await.unwrap();
    let mut all = each.concat();
    all.sort();
    let pause =
        |times: &Vec<Instant>| times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap();
    let (one, all) = (each.iter().map(pause).max().unwrap(), pause(&all));
    let outcome =
        entry(&report, "passed", "consistency").or(entry(&report, "not_checked", "consistency"));
    println!(
        "doctor {flags:?}: {took:.1?}; pause of one member {one:.1?}, of all {all:.1?}; {}",
        outcome.unwrap()
    );
    (report, took, one)
}

/// By default, `doctor` compares the data, within 10 s unless it has to read the keys, and no member's writes pause for a second.
async fn assert_quick_and_harmless(lab: &Lab, is_etcd: bool) {
    let endpoints = lab.all_endpoints();
    // Writing back the loaded data would delay the members' fsyncs, with or without `doctor`.
    assert!(Command::new("sync").status().unwrap().success());
    doctor_until(&[&endpoints, "--skip-hashes"], |report| report["verdict"] == "healthy");
    measure(lab, &["--skip-hashes"]).await;
    for _ in 0..3 {
        let (report, took, pause) = measure(lab, &[]).await;
        assert_eq!(report["audit"]["data"]["result"]["hashes"].as_array().unwrap().len(), 3);
        assert!(pause < Duration::from_secs(1));
        // The probes keep writing and nothing compacts, so stored hashes soon cover too little.
        if is_etcd && report["audit"]["data"]["result"]["stored_at"].is_null() {
            return;
        }
        assert!(took < Duration::from_secs(10));
    }
}

#[tokio::test]
#[ignore = "long"]
async fn benchmark_on_one_gib_of_etcd() {
    let (lab, client) = filled(&reference(Version::V3_7_4, "etcd"), 1 << 30).await;
    compact_twice(&client).await;
    assert_quick_and_harmless(&lab, true).await;
    assert_eq!(scans(&lab).await, 0);
    let (report, ..) = measure(&lab, &["--force-hashes", "--hash-timeout=1m"]).await;
    assert!(entry(&report, "passed", "consistency").is_some());
}

/// A debug build hashes too slowly.
#[tokio::test]
#[ignore = "long"]
async fn benchmark_on_one_gib_of_quorate() {
    let (lab, _) = filled(programs::server(), 1 << 30).await;
    assert_quick_and_harmless(&lab, false).await;
}

#[test]
#[ignore = "long"]
fn member_with_an_expired_peer_certificate_is_not_taken_for_dead() {
    let (mut lab, pki) = Lab::with_tls(&reference(Version::V3_5_1, "etcd"));
    let expired =
        pki.issue(&Leaf { file: "expired", is_expired: true, ..Leaf::default() }).unwrap();
    let member = &mut lab.cluster.members[2].process;
    member.kill().unwrap();
    expired.server_flags(&pki, "peer-").iter().for_each(|flag| member.add_argument(flag));
    member.start().unwrap();
    let report = doctor_with_tls(&lab.url, &pki, |report| {
        has_finding(report, "certificate", "peer certificate of m3 has expired")
            && has_finding(report, "member-up", "m3 is running but cannot join")
    });
    assert_eq!(
        entry(&report, "findings", "member-up").unwrap()["remedies"],
        Value::Array(Vec::new())
    );
}

/// The k3s layout: the client port serves only gRPC.
#[test]
#[ignore = "long"]
fn metrics_on_another_port() {
    let mut lab = Lab::etcd(Version::V3_7_4, 3);
    let mut urls = [free_url(), free_url(), free_url()];
    for (member, url) in lab.cluster.members.iter_mut().zip(&urls) {
        member.kill();
        member.process.add_argument(&format!("--listen-client-http-urls={url}"));
    }
    lab.cluster.start_again(&[0, 1, 2]);
    let endpoints = lab.all_endpoints();
    let blind = doctor_until(&[&endpoints], |report| report["verdict"] == "healthy");
    assert!(has_finding(&blind, "metrics", "m1, m2, m3"), "{blind:#}");
    let remedy = entry(&blind, "not_checked", "files").unwrap()["remedy"].to_string();
    assert!(remedy.contains("--metrics-urls"), "{remedy}");

    // The order of the URLs must not matter.
    urls.reverse();
    let metrics = format!("--metrics-urls={}", urls.join(","));
    let seeing =
        doctor_until(&[&endpoints, &metrics], |report| entry(report, "passed", "files").is_some());
    assert_eq!(seeing["members"][0]["metrics_url"]["value"], urls[2]);

    // Only the leader's metrics can confirm that a suspended follower is down.
    let members = seeing["members"].as_array().unwrap();
    let at = members.iter().position(|member| member["role"]["value"] == "follower").unwrap();
    lab.cluster.members[at].pause();
    doctor_until(&[&endpoints, &metrics], |report| has_finding(report, "member-up", "is hung"));
    let id = members[at]["id"].as_str().unwrap();
    let removal = [&endpoints, "member", "remove", id, "--dry-run", &metrics];
    assert!(ctl_ok(&removal).contains("Nothing was changed"));
}

#[test]
fn bundle_has_no_keys_values_or_secrets() {
    let lab = Lab::quorate(1);
    lab.run_all(&["user add root:planted-password", "auth enable"]);
    let login = [
        &format!("--endpoints={}", lab.url.replace("//", "//eve:planted-url@")),
        "--user=root:planted-password",
    ];
    let path = lab.dir().join("support.tar.gz");
    let arguments = [&login[..], &["--bundle", path.to_str().unwrap()]].concat();
    // The operator's own report names the busiest prefixes. The archive of that same run must not.
    let attempt = |_| {
        ctl_ok(&[&login[..], &["put", "/planted-prefix/planted-key", "planted-value"]].concat());
        let _ = std::fs::remove_file(&path);
        Some(doctor(&arguments)).filter(|report| report.to_string().contains("planted-prefix"))
    };
    let report = (0..10).find_map(attempt).expect("the prefix is reported");
    assert!(entry(&report, "passed", "anonymous-access").is_some(), "{report:#}");
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let unpacked = Command::new("tar").arg("-xzOf").arg(&path).output().unwrap();
    let contents = String::from_utf8(unpacked.stdout).unwrap();
    for expected in ["Passed", "\"verdict\"", "etcd_server_has_leader 1"] {
        assert!(contents.contains(expected), "{expected} is missing");
    }
    assert_eq!(contents.lines().find(|line| line.contains("planted")), None);
    let again = quorate(&[&["doctor"], &arguments[..]].concat());
    assert!(again.stderr.contains("already exists"));
}

#[test]
fn failure_to_check_exits_with_3() {
    let closed = format!("--endpoints=127.0.0.1:{}", free_port());
    assert_eq!(doctor(&[&closed])["verdict"], "unknown");
    for mistake in ["--no-such-flag", "--cacert=/no/such/file", "-wtable"] {
        assert_eq!(quorate(&["doctor", &closed, mistake]).code, Some(3), "{mistake}");
    }
}

#[test]
fn an_unfinished_recovery_explains_a_silent_member() {
    let root = tempfile::tempdir().unwrap();
    let drop_ins = root.path().join("etc/systemd/system/etcd.service.d");
    std::fs::create_dir_all(&drop_ins).unwrap();
    std::fs::write(drop_ins.join("zz-quorate-stopped.conf"), "").unwrap();
    let endpoint = format!("--endpoints=127.0.0.1:{}", free_port());
    let mut command = command(&["doctor", "-w", "json", &endpoint]);
    command.env("QUORATE_HOST_ROOT", root.path());
    let report: Value = serde_json::from_slice(&command.output().unwrap().stdout).unwrap();
    let first = &report["findings"][0];
    assert_eq!(first["remedies"][0]["commands"][0], "sudo quorate recover", "{first}");
}
