//! The heartbeat is sent after each successful backup, over HTTP and HTTPS. Its failure does not fail the backup.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use testbed::{Leaf, Pki};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::support::{Agent, Cluster, Stage, StrictS3, temp_dir, text};

const SECRET: &str = "d0a0e5c1-secret-path";

/// A monitor that responds with this status line, or never. Returns its address and the requested paths.
async fn monitor(answer: Option<&'static str>) -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let calls: Arc<Mutex<Vec<String>>> = Arc::default();
    let called = Arc::clone(&calls);
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let called = Arc::clone(&called);
            tokio::spawn(async move {
                let mut head = vec![0; 4096];
                let n_read = client.read(&mut head).await.unwrap_or_default();
                let head = String::from_utf8_lossy(&head[..n_read]);
                // As some firewalls do, it ignores a request without this header.
                let has_user_agent = head.contains("\r\nuser-agent: quorate/");
                let line = head.lines().next().filter(|_| has_user_agent).map(str::to_owned);
                called.lock().expect("the lock").extend(line);
                let Some(answer) = answer else {
                    return tokio::time::sleep(Duration::from_secs(3600)).await;
                };
                let answer =
                    format!("HTTP/1.1 {answer}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
                let _ = client.write_all(answer.as_bytes()).await;
            });
        }
    });
    (url, calls)
}

/// Also checks that the URL appears in no output.
#[tokio::test(flavor = "multi_thread")]
async fn only_successful_backups_send_a_heartbeat() {
    let cluster = Cluster::start("3.7.4", 1).await;
    let dir = temp_dir();
    let (url, calls) = monitor(Some("200 OK")).await;
    let file = dir.path().join("heartbeat");
    std::fs::write(&file, format!("{url}/{SECRET}?from=agent\r\n")).expect("written");
    let agent = Agent::with_directory(&dir.path().join("store"))
        .with("--heartbeat-url-file", text(&file))
        .with("--log-level", "debug");
    let take = agent.at(&cluster);
    let run = take.with("--schedule", "* * * * * *");
    let output = run.backup(&["run", "--runs", "2"]).await.ok();
    assert!(!output.stderr.contains(SECRET), "{}", output.stderr);
    take.backup(&["now"]).await.ok();
    let down = agent.with("--endpoints", "http://127.0.0.1:1").with("--dial-timeout", "1");
    down.backup(&["now"]).await.fails(5);
    let line = format!("GET /{SECRET}?from=agent HTTP/1.1");
    assert_eq!(*calls.lock().expect("the lock"), [line.clone(), line.clone(), line]);
}

/// A timeout and an HTTP error both appear in the status. The backup is stored, and the run ends in time.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_unresponsive_monitor_does_not_fail_the_backup() {
    let cluster = Cluster::start("3.7.4", 1).await;
    for (answer, message) in [(None, "no answer within"), (Some("404 Not Found"), "answered 404")] {
        let dir = temp_dir();
        let (url, _) = monitor(answer).await;
        let status_file = dir.path().join("status.json");
        let store = Agent::with_directory(&dir.path().join("store"));
        let run = store
            .with_variable("QUORATE_BACKUP_HEARTBEAT_URL", &format!("{url}/{SECRET}"))
            .at(&cluster)
            .with("--status-file", text(&status_file));
        let began = Instant::now();
        let output = run.backup(&["run", "--runs", "1"]).await.ok();
        assert!(began.elapsed() < Duration::from_secs(40), "{:?}", began.elapsed());
        let status = std::fs::read_to_string(&status_file).expect("a status");
        let parsed: serde_json::Value = serde_json::from_str(&status).expect("JSON");
        let error = parsed["last_heartbeat_error"].as_str().expect("an error");
        assert!(error.contains(message), "{error}");
        assert!(parsed["last_error"].is_null() && parsed["n_stored"] == 1, "{status}");
        assert!(!status.contains(SECRET) && !output.stderr.contains(SECRET), "{status}");
        store.backup(&["check"]).await.ok();
    }
}

/// The certificate is verified against the system's CAs.
#[tokio::test(flavor = "multi_thread")]
async fn the_https_certificate_is_verified() {
    let Stage { agent, dir, .. } = &Stage::start("3.7.4", 1).await;
    let pki = Pki::new(dir.path()).expect("an authority");
    let pair = pki.issue(&Leaf { file: "monitor", ..Leaf::default() }).expect("a certificate");
    // The S3 server's health endpoint serves as the monitor.
    let server = StrictS3::start_with(Some((&pair.cert, &pair.key))).await;
    let take =
        agent.with_variable("QUORATE_BACKUP_HEARTBEAT_URL", &format!("{}/health", server.url));
    let distrusted = take.backup(&["now"]).await.ok();
    assert!(distrusted.stderr.contains("heartbeat URL is unreachable"), "{}", distrusted.stderr);
    let trusted = take.with_variable("SSL_CERT_FILE", text(&pki.ca()));
    let trusted = trusted.with_variable("SSL_CERT_DIR", "/nonexistent");
    let message = trusted.backup(&["now"]).await.ok();
    assert!(!message.stderr.contains("heartbeat"), "{}", message.stderr);
}
