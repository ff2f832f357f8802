//! Rotates certificates and CAs while members and clients keep running.

use super::fixture::{POLLING, etcdctl, flags};
use crate::support::requests;
use crate::support::servers::launch_tls;
use std::fs;
use testbed::wait::block_until;
use testbed::{Leaf, Pki, Version, programs};

/// Rotates the certificates, keys and CAs of all members under load, without a failed request. Old and new clients are served
/// while both CAs are trusted, and only new ones after the old CA is removed. An invalid file is logged and ignored.
#[test]
fn ca_rotation_fails_no_request() {
    let dir = tempfile::tempdir().unwrap();
    let old = Pki::new(&dir.path().join("pki")).unwrap();
    let new = Pki::new(&dir.path().join("new")).unwrap();
    // An election would fail the puts in flight, and a loaded host can stall a member for over a second.
    let extra = ["--election-timeout=5000".to_owned()];
    let cluster = launch_tls(programs::server(), dir.path(), 3, &extra, &old);
    let (old_client, new_client) = (old.client("root").unwrap(), new.client("root").unwrap());
    let ca = old.ca();
    let both = dir.path().join("both.pem");
    let (old_ca, new_ca) =
        (fs::read_to_string(&ca).unwrap(), fs::read_to_string(new.ca()).unwrap());
    fs::write(&both, format!("{old_ca}{new_ca}")).unwrap();
    let put = |cert: &testbed::Pair| {
        let trusted = vec![format!("--cacert={}", both.display())];
        let flags = flags(&cluster.client_urls(), &old, Some(cert));
        let flags =
            [flags.into_iter().filter(|f| !f.starts_with("--cacert")).collect(), trusted].concat();
        etcdctl(Version::V3_7_4, &flags, "put a b")
    };
    put(&old_client).assert_success();
    assert_ne!(put_with_short_timeout(&cluster.client_urls(), &both, &new_client), 0);
    let traffic = Traffic::start(&cluster.client_urls(), &both, &old_client);
    let replace = |path: &std::path::Path, text: &str| {
        let next = path.with_extension("next");
        fs::write(&next, text).unwrap();
        fs::rename(&next, path).unwrap();
    };

    // 1. Trust both CAs.
    replace(&ca, &format!("{old_ca}{new_ca}"));
    put(&old_client).assert_success();
    put(&new_client).assert_success();

    // 2. An invalid certificate: the previous one stays in use, and the error is logged once.
    let server = dir.path().join("pki/server.pem");
    let (server_cert, server_key) =
        (fs::read_to_string(&server).unwrap(), server.with_extension("key"));
    replace(&server, "this is no certificate\n");
    put(&old_client).assert_success();
    block_until("a report of the invalid file", POLLING, || {
        let reported = "TLS files have changed and cannot be used";
        cluster.members.iter().all(|m| m.process.log_text().contains(reported))
    });
    put(&new_client).assert_success();

    // 3. Switch the members to certificates from the new CA, replacing the key and the certificate one at a time.
    let next = new.issue(&Leaf { file: "server", ..Leaf::default() }).unwrap();
    replace(&server_key, &fs::read_to_string(&next.key).unwrap());
    put(&old_client).assert_success();
    replace(&server, &fs::read_to_string(&next.cert).unwrap());
    put(&old_client).assert_success();
    put(&new_client).assert_success();
    assert_ne!(server_cert, fs::read_to_string(&server).unwrap());

    // 4. Remove the old CA. No request has failed so far.
    let calls = traffic.stop();
    assert!(calls > 20, "only {calls} requests were made during the rotation");
    let traffic = Traffic::start(&cluster.client_urls(), &both, &new_client);
    replace(&ca, &new_ca);
    put(&new_client).assert_success();
    assert_ne!(put_with_short_timeout(&cluster.client_urls(), &both, &old_client), 0);
    let urls = cluster.client_urls();
    for url in &urls {
        let mut flags = vec![format!("--endpoints={url}")];
        flags.extend(new_client.client_flags(&new));
        etcdctl(Version::V3_7_4, &flags, "put a b").assert_success();
    }
    traffic.stop();
    for member in &cluster.members {
        let log = member.process.log_text();
        assert!(log.contains("reloaded TLS files"), "{log}");
    }
    // New peer connections use the new certificates.
    let mut cluster = cluster;
    for n in 0..3 {
        cluster.members[n].process.stop(std::time::Duration::from_secs(30)).unwrap();
        cluster.members[n].process.start_and_wait(std::time::Duration::from_secs(60)).unwrap();
    }
    let flags = flags(&urls[..1], &new, Some(&new_client));
    etcdctl(Version::V3_7_4, &flags, "put a b").assert_success();
}

/// Continuous puts, over one persistent connection and over a new connection each time. None may fail.
struct Traffic {
    stop: std::sync::Arc<std::sync::atomic::AtomicBool>,
    callers: Vec<std::thread::JoinHandle<usize>>,
}

impl Traffic {
    fn start(urls: &[String], ca: &std::path::Path, pair: &testbed::Pair) -> Traffic {
        use std::sync::atomic::Ordering;
        let stop = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
        let caller = |keeps: bool| {
            let mut config = quorate_client::Config::new(urls.iter().cloned());
            config.dial_timeout = std::time::Duration::from_secs(20);
            config.request_timeout = Some(std::time::Duration::from_secs(30));
            config.tls = Some(quorate_client::Tls {
                ca: Some(ca.to_owned()),
                cert: Some(pair.cert.clone()),
                key: Some(pair.key.clone()),
                ..Default::default()
            });
            let stop = stop.clone();
            std::thread::spawn(move || {
                let mut runtime = tokio::runtime::Builder::new_current_thread();
                let runtime = runtime.enable_all().build().unwrap();
                runtime.block_on(async move {
                    let mut client = quorate_client::Client::connect(config.clone()).await.unwrap();
                    let mut calls = 0;
                    while !stop.load(Ordering::Relaxed) {
                        if !keeps {
                            client = quorate_client::Client::connect(config.clone()).await.unwrap();
                        }
                        let put = requests::put("traffic", "v");
                        client.kv().put(put).await.expect("no call fails");
                        calls += 1;
                    }
                    calls
                })
            })
        };
        let callers = vec![caller(true), caller(false)];
        Traffic { stop, callers }
    }

    /// Returns the number of requests, all of which succeeded.
    fn stop(self) -> usize {
        self.stop.store(true, std::sync::atomic::Ordering::Relaxed);
        self.callers.into_iter().map(|caller| caller.join().expect("no call failed")).sum()
    }
}

/// A put with a short timeout, for when it is expected to fail.
fn put_with_short_timeout(urls: &[String], ca: &std::path::Path, pair: &testbed::Pair) -> i32 {
    let flags = vec![
        format!("--endpoints={}", urls[0]),
        format!("--cacert={}", ca.display()),
        format!("--cert={}", pair.cert.display()),
        format!("--key={}", pair.key.display()),
        "--command-timeout=2s".to_owned(),
        "--dial-timeout=2s".to_owned(),
    ];
    etcdctl(Version::V3_7_4, &flags, "put a b").code
}
