//! A step whose connection breaks is reported as done only if its effect is visible, and never as not done.

use quorate_cluster::plan::Outcome;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// The peer URL that the plan sets. Only the step's request contains it.
const NEW_URL: &str = "http://127.0.0.9:2380";
/// Large enough that a read does not split the request's frame.
const READ_SIZE: usize = 64 << 10;

/// Which half of the step's RPC the proxy drops.
#[derive(Clone, Copy, PartialEq)]
enum Lost {
    Request,
    Response,
}

/// Starts a TCP proxy in front of `endpoint`, and returns its address.
async fn start_proxy(endpoint: String, lost: Lost) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            tokio::spawn(forward(connection, endpoint.clone(), lost));
        }
    });
    address
}

/// Forwards both directions until the step's request arrives, and then closes the connection.
async fn forward(mut from: TcpStream, endpoint: String, lost: Lost) -> std::io::Result<()> {
    let mut to = TcpStream::connect(endpoint.trim_start_matches("http://")).await?;
    let (mut request, mut response) = (Vec::new(), Vec::new());
    while !request.windows(NEW_URL.len()).any(|bytes| bytes == NEW_URL.as_bytes()) {
        to.write_all(&std::mem::take(&mut request)).await?;
        from.write_all(&std::mem::take(&mut response)).await?;
        request.reserve(READ_SIZE);
        let n_read = tokio::select! {
            read = from.read_buf(&mut request) => read?,
            read = to.read_buf(&mut response) => read?,
        };
        if n_read == 0 {
            return Ok(());
        }
    }
    if lost == Lost::Response {
        to.write_all(&request).await?;
        // The end of the request may be in a later frame.
        let (mut rest, _) = from.split();
        tokio::select! {
            copied = tokio::io::copy(&mut rest, &mut to) => drop(copied?),
            () = wait_for_update(&endpoint) => {}
        }
    }
    Ok(())
}

async fn wait_for_update(endpoint: &str) {
    let client = Client::connect(Config::new([endpoint])).await.expect("an endpoint");
    while poll(&client).await.members[0].peer_urls != [NEW_URL] {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_outcome_follows_what_the_cluster_shows() {
    for server in both() {
        let cluster = start(&server, 1, &[]);
        let direct = client(&cluster).await;
        for (lost, outcome, text) in [
            (Lost::Request, Outcome::Unknown, "the step can still take effect"),
            (Lost::Response, Outcome::Done, "the step took effect anyway"),
        ] {
            let snapshot = settled(&direct).await;
            let proxy = start_proxy(cluster.endpoint(0), lost).await;
            let proxied = Client::connect(Config::new([proxy])).await.expect("an endpoint");
            let member = snapshot.members[0].id;
            let update = Operation::UpdatePeerUrls { member, peer_urls: vec![NEW_URL.into()] };
            let (record, result) = run_on(&proxied, &snapshot, &update).await;
            let error = result.expect_err("the connection broke");
            assert_eq!(record.steps[0].outcome, outcome, "{error}");
            assert!(error.to_string().contains(text) && !error.changed_nothing(), "{error}");
            let is_updated = poll(&direct).await.members[0].peer_urls == [NEW_URL];
            assert_eq!(is_updated, lost == Lost::Response);
        }
    }
}
