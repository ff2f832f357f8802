//! Certificate files on a file system that hangs.

use super::fixture::{Caller, POLLING, TIMEOUT, configure_member_on, until_logged};
use crate::support::servers::curl_as;
use std::process::Command;
use testbed::wait::until;
use testbed::{Leaf, Pki, free_ports, programs};

/// The member keeps serving, accepts new TLS connections and can be stopped. Opening a FIFO blocks like a dead NFS mount.
#[tokio::test]
async fn a_hung_certificate_file_blocks_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    let ports = free_ports(3).unwrap();
    let [peer, client] = [1, 2].map(|n| format!("https://127.0.0.1:{}", ports[n]));
    let mut flags = pki.server_flags().unwrap();
    flags.push(format!("--listen-client-urls=http://127.0.0.1:{},{client}", ports[0]));
    flags.push(format!("--listen-peer-urls={peer}"));
    let mut member = configure_member_on(programs::server(), dir.path(), "m", &ports, &flags);
    member.process.start_and_wait(TIMEOUT).unwrap();

    let cert = flags.iter().find_map(|flag| flag.strip_prefix("--cert-file=")).unwrap();
    let fifo = dir.path().join("fifo");
    assert!(Command::new("mkfifo").arg(&fifo).status().unwrap().success());
    std::fs::rename(fifo, cert).unwrap();
    let pair = pki.issue(&Leaf { file: "caller", ..Leaf::default() }).unwrap();
    for url in [format!("{peer}/members"), format!("{client}/version")] {
        let output =
            curl_as(&pair, &pki).args(["-sSf", "--http1.1", "--max-time", "60", &url]).output();
        assert!(output.as_ref().unwrap().status.success(), "{url}: {output:?}");
    }
    let caller = Caller::to(&member.client_url).await;
    until("a successful write", POLLING, async || caller.put("k", "v").await).await;
    until_logged(&member.process, "reading the TLS files takes too long", 1).await;
    member.process.stop(TIMEOUT).unwrap();
}
