//! Tests the rates on small metrics pages, whose lines have the form that etcd 3.4 and 3.7 print.

use std::time::Duration;

use quorate_client::ClientError;

use super::{CountsBefore, LoadCounters, LoadWindow, MemberLoad, own_request};
use crate::{MemberId, Scrape};

fn handled(method: &str, code: &str, count: u32) -> String {
    format!(
        "grpc_server_handled_total{{grpc_code=\"{code}\",grpc_method=\"{method}\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"}} {count}\n"
    )
}

fn sent(bytes: u64) -> String {
    format!("etcd_network_client_grpc_sent_bytes_total {bytes}\n")
}

fn note(window: &mut LoadWindow, millis: u64, page: &str) -> Result<MemberLoad, String> {
    let scrape = Scrape { load: Some(LoadCounters::parse(page).into()), ..Scrape::parse(page) };
    window.note_scrape(Duration::from_millis(millis), &scrape);
    window.load(&scrape)
}

/// The load between two pages that are two seconds apart.
fn between(before: &str, after: &str) -> MemberLoad {
    let mut window = LoadWindow::default();
    note(&mut window, 0, before).unwrap_err();
    note(&mut window, 2000, after).unwrap()
}

#[test]
fn rates_cover_the_true_window() {
    let mut window = LoadWindow::default();
    assert!(note(&mut window, 0, &handled("Put", "OK", 0)).is_err());
    assert!(note(&mut window, 20, &handled("Put", "OK", 9)).is_err(), "too close together");
    let page = handled("Put", "OK", 90) + &handled("Put", "Unavailable", 10);
    let load = note(&mut window, 2500, &page).unwrap();
    assert_eq!(load.window, Duration::from_millis(2500));
    assert_eq!((load.requests_per_second(), load.errors_per_second()), (40.0, 4.0));
    assert_eq!(load.methods["Put"].p99_seconds, None, "no histogram is not zero latency");
    assert_eq!((load.watchers, load.cpu_cores), (None, None));
    let load = note(&mut window, 12_500, &page).unwrap();
    assert_eq!((load.window.as_secs(), load.methods.len()), (10, 0));
}

/// The restart is detected even though the counter is higher afterwards than before.
#[test]
fn a_restart_clears_the_window() {
    let page =
        |start, puts| format!("process_start_time_seconds {start}\n{}", handled("Put", "OK", puts));
    let mut window = LoadWindow::default();
    note(&mut window, 0, &page(100, 5)).unwrap_err();
    note(&mut window, 2000, &page(100, 7)).unwrap();
    note(&mut window, 4000, &page(103, 50)).unwrap_err();
    assert_eq!(note(&mut window, 6000, &page(103, 60)).unwrap().requests_per_second(), 5.0);
}

#[tokio::test]
async fn own_requests_are_neither_load_nor_errors() {
    let member = Some(MemberId(0x0bad_cafe));
    let send = async |result| drop(own_request::<()>(member, "Range", async { result }).await);
    for _ in 0..6 {
        send(Ok(())).await;
    }
    // These overlap the scrape.
    let before = CountsBefore::now();
    for _ in 0..4 {
        send(Err(ClientError::Config(String::new()))).await;
    }
    let rates = |ok, denied| {
        let mut window = LoadWindow::default();
        note(&mut window, 0, "").unwrap_err();
        let page = handled("Range", "OK", ok)
            + &handled("Range", "PermissionDenied", denied)
            + &handled("Status", "OK", 190);
        let counters = LoadCounters { own: before.bounds(member), ..LoadCounters::parse(&page) };
        let scrape = Scrape { load: Some(counters.into()), ..Scrape::default() };
        window.note_scrape(Duration::from_secs(2), &scrape);
        let load = window.load(&scrape).unwrap();
        (load.requests_per_second(), load.errors_per_second())
    };
    assert_eq!([rates(6, 0), rates(6, 4)], [(0.0, 0.0); 2]);
    assert_eq!([rates(26, 4), rates(6, 24)], [(10.0, 0.0), (10.0, 10.0)]);
}

#[test]
fn the_end_of_a_stream_is_not_an_error() {
    let labels = r#"grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream""#;
    let page = format!(
        "grpc_server_handled_total{{grpc_code=\"Unavailable\",{labels}}} 8\ngrpc_server_msg_received_total{{{labels}}} 8\n"
    );
    let load = between("", &page);
    assert_eq!((load.methods["Watch"].per_second, load.errors_per_second()), (4.0, 0.0));
}

#[test]
fn read_only_and_writing_transactions_share_a_histogram() {
    let mut page = handled("Txn", "OK", 100);
    for (kind, fast, all) in [("ReadonlyTxn", 90, 90), ("Txn", 0, 10)] {
        for (bound, count) in [("0.001", fast), ("0.101", all), ("+Inf", all)] {
            let labels = format!(r#"success="true",type="{kind}",le="{bound}""#);
            page += &format!("etcd_server_request_duration_seconds_bucket{{{labels}}} {count}\n");
        }
    }
    let txn = &between("", &page).methods["Txn"];
    assert!(txn.p50_seconds.unwrap() < 0.001);
    assert!((txn.p99_seconds.unwrap() - 0.091).abs() < 1e-9, "{txn:?}");
}

#[test]
fn snapshots_and_watch_events_are_not_responses() {
    let responses = |before: &str, after: &str| {
        let load = between(&(sent(0) + before), &(sent(64 << 20) + after));
        load.response_bytes_per_second.unwrap() as u64
    };
    assert_eq!(responses("", ""), 32 << 20);
    let snapshot =
        r#"grpc_server_msg_sent_total{grpc_method="Snapshot",grpc_type="server_stream"} 2048"#;
    assert_eq!(responses("", snapshot), 0);
    let watched = |puts: u64| {
        format!(
            "etcd_mvcc_put_total {puts}\netcd_debugging_mvcc_total_put_size_in_bytes {}\netcd_debugging_mvcc_events_total {}\n",
            puts << 20,
            puts * 32
        )
    };
    assert_eq!(responses(&watched(0), &watched(2)), 0);
}

#[test]
fn slow_watchers_are_timed_from_the_last_sample_without_any() {
    let mut window = LoadWindow::default();
    let mut slow_for = |millis, count: u32| {
        let page = format!("etcd_debugging_mvcc_slow_watcher_total {count}");
        note(&mut window, millis, &page).map_or(0, |load| load.slow_watchers_for.as_secs())
    };
    let seconds =
        [(0, 1), (2000, 1), (4000, 0), (6000, 3), (9000, 1)].map(|(at, n)| slow_for(at, n));
    assert_eq!(seconds, [0, 2, 0, 0, 3]);
}
