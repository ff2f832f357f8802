//! Single lease, membership and HTTP requests, and a background writer.

use std::time::Duration;

use quorate_proto::etcdserverpb::cluster_client::ClusterClient;
use quorate_proto::etcdserverpb::lease_client::LeaseClient;
use quorate_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
    MemberAddRequest, MemberAddResponse, MoveLeaderRequest, StatusRequest,
};
use testbed::free_url;
use testbed::wait::until;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::fixture::TIMEOUT;
use super::query;
use crate::support::requests;

/// Time limit of one attempt of a request that is retried.
pub const ATTEMPT: Duration = Duration::from_secs(3);

/// A channel that is already connected, so that its requests need no accept or handshake.
pub async fn connect(url: &str) -> Channel {
    let channel = query::channel(url, TIMEOUT);
    MaintenanceClient::new(channel.clone()).status(StatusRequest {}).await.unwrap();
    channel
}

pub async fn member_id(url: &str) -> u64 {
    until("a status", TIMEOUT, async || query::status(url).await?.header).await.member_id
}

/// Grants a lease of `ttl` seconds, retrying through leader changes.
pub async fn grant(url: &str, ttl: i64) -> i64 {
    let mut client = LeaseClient::new(query::channel(url, ATTEMPT));
    let request = LeaseGrantRequest { ttl, id: 0 };
    let granted = until("a lease", TIMEOUT, async || client.lease_grant(request).await);
    granted.await.into_inner().id
}

/// Returns once the lease no longer exists, whether it was revoked or had expired.
pub async fn revoke(url: &str, id: i64) {
    let mut client = LeaseClient::new(query::channel(url, ATTEMPT));
    until("a revocation", TIMEOUT, async || {
        match client.lease_revoke(LeaseRevokeRequest { id }).await {
            Ok(_) => Some(()),
            Err(status) => (status.code() == Code::NotFound).then_some(()),
        }
    })
    .await;
}

/// Sends one keep-alive. Returns the new TTL, which is 0 if the lease does not exist.
pub async fn renew(channel: Channel, id: i64) -> Result<i64, Status> {
    let requests = tokio_stream::once(LeaseKeepAliveRequest { id });
    let mut responses = LeaseClient::new(channel).lease_keep_alive(requests).await?.into_inner();
    let response = responses.message().await?;
    Ok(response.ok_or_else(|| Status::unknown("the stream ended without a response"))?.ttl)
}

/// The remaining TTL, which is -1 if the lease does not exist.
pub async fn time_to_live(channel: Channel, id: i64) -> Result<i64, Status> {
    let request = LeaseTimeToLiveRequest { id, keys: false };
    Ok(LeaseClient::new(channel).lease_time_to_live(request).await?.into_inner().ttl)
}

pub fn cluster(url: &str) -> ClusterClient<Channel> {
    ClusterClient::new(query::channel(url, TIMEOUT))
}

/// Adds a member with an unused peer URL, without starting it.
pub async fn add_member(url: &str, is_learner: bool) -> MemberAddResponse {
    let request = MemberAddRequest { peer_ur_ls: vec![free_url()], is_learner };
    cluster(url).member_add(request).await.unwrap().into_inner()
}

pub async fn move_leader(leader_url: &str, target_id: u64) -> Result<(), Status> {
    let mut client = MaintenanceClient::new(query::channel(leader_url, TIMEOUT));
    client.move_leader(MoveLeaderRequest { target_id }).await.map(drop)
}

/// Transfers leadership to member `n` unless it already leads.
pub async fn make_leader(urls: &[String], n: usize) {
    let id = member_id(&urls[n]).await;
    until("a leadership transfer", TIMEOUT, async || {
        let (leader, _) = query::leader(urls, TIMEOUT).await;
        if leader != n {
            move_leader(&urls[leader], id).await.ok()?;
        }
        (leader == n).then_some(())
    })
    .await;
}

/// Sends one HTTP request; returns the status code and the body.
pub async fn http(url: &str, method: &str, path: &str, body: &str) -> (u16, String) {
    let address = url.trim_start_matches("http://");
    let mut stream = TcpStream::connect(address).await.unwrap();
    let headers = format!("Host: {address}\r\nConnection: close\r\nContent-Length: {}", body.len());
    let request = format!("{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n{body}");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    let read = tokio::time::timeout(TIMEOUT, stream.read_to_string(&mut response)).await;
    read.unwrap_or_else(|_| panic!("{method} {path} got no response")).unwrap();
    let (headers, body) = response.split_once("\r\n\r\n").unwrap();
    (headers.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

/// Sends small puts, ignoring errors, until the result is dropped.
pub fn keep_writing(url: &str) -> JoinSet<()> {
    let mut kv = query::kv(url, ATTEMPT);
    let mut writer = JoinSet::new();
    writer.spawn(async move {
        loop {
            let _ = kv.put(requests::put("background", "v")).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    writer
}
