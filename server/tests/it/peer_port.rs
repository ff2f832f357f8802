//! A follower forwards its clients' lease requests on the connection that also carries its votes and pings.

use http::Request;
use std::time::Duration;
use testbed::{Cluster, programs};
use tokio::net::TcpStream;

#[tokio::test]
async fn a_thousand_forwarded_requests_do_not_block_the_next() {
    let dir = tempfile::tempdir().unwrap();
    let program = programs::server();
    let cluster = Cluster::launch(program, dir.path(), 1, &[]);
    let url = &cluster.members[0].peer_url;
    let socket = TcpStream::connect(url.trim_start_matches("http://")).await.unwrap();
    let (client, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let send = async |request: http::request::Builder, is_complete| {
        let mut client = client.clone().ready().await.unwrap();
        client.send_request(request.body(()).unwrap(), is_complete).unwrap()
    };
    let members = async || send(Request::get(format!("{url}/members")), true).await.0.await;
    // After this response, the client knows the server's limit.
    members().await.unwrap();
    let overtake = async {
        let mut unanswered = Vec::new();
        for _ in 0..1000 {
            let request = Request::post(format!("{url}/quoratepb.Peer/Forward"));
            unanswered.push(send(request.header("content-type", "application/grpc"), false).await);
        }
        assert!(members().await.unwrap().status().is_success());
        for (response, _) in &mut unanswered {
            assert!(futures::poll!(response).is_pending());
        }
    };
    tokio::time::timeout(Duration::from_secs(60), overtake).await.expect("the request is blocked");
}
