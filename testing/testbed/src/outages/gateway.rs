//! Requests to a member's HTTP gateway, on plain sockets that send nothing of their own accord.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

pub(super) const CLIENT_PORT: u16 = 2379;
const TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between writes, and so the resolution of a delay.
const INTERVAL: Duration = Duration::from_millis(100);
/// A write that is sent too early may never be answered, so later ones overlap it.
const PENDING_MAX: usize = 50;
const OK: &[u8] = b"HTTP/1.1 200";
/// The key `k`, in base64.
const KEY: &str = r#"{"key":"aw=="}"#;

fn send(member: Ipv4Addr, request: &str) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect_timeout(&(member, CLIENT_PORT).into(), TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(request.as_bytes())?;
    Ok(stream)
}

fn post(member: Ipv4Addr, path: &str, body: &str) -> io::Result<TcpStream> {
    let length = body.len();
    send(
        member,
        &format!(
            "POST {path} HTTP/1.1\r\nHost: {member}\r\nContent-Length: {length}\r\n\r\n{body}"
        ),
    )
}

pub(super) fn is_leader(member: Ipv4Addr) -> Result<bool> {
    let page = io::read_to_string(send(member, "GET /metrics HTTP/1.0\r\n\r\n")?)?;
    Ok(page.lines().any(|line| line == "etcd_server_is_leader 1"))
}

/// How long it takes until each of the members has acknowledged a write. `None` if one has not within `limit`.
pub(super) fn time_to_write(members: &[Ipv4Addr], limit: Duration) -> Option<Duration> {
    let start = Instant::now();
    let mut waiting: Vec<_> = members.iter().map(|&member| (member, VecDeque::new())).collect();
    while start.elapsed() < limit {
        for (member, pending) in &mut waiting {
            pending.truncate(PENDING_MAX - 1);
            // A member that is still starting refuses the connection.
            if let Ok(stream) = post(*member, "/v3/kv/put", KEY)
                && stream.set_nonblocking(true).is_ok()
            {
                pending.push_front(stream);
            }
        }
        std::thread::sleep(INTERVAL);
        waiting.retain(|(_, pending)| !pending.iter().any(is_acknowledged));
        if waiting.is_empty() {
            return Some(start.elapsed());
        }
    }
    None
}

fn is_acknowledged(stream: &TcpStream) -> bool {
    let mut status = [0; OK.len()];
    stream.peek(&mut status).is_ok() && status == OK
}

/// A watch of the key that [`time_to_write`] writes.
pub(super) struct Watch(TcpStream);

impl Watch {
    pub fn open(member: Ipv4Addr) -> Result<Self> {
        let mut watch = Self(post(member, "/v3/watch", &format!(r#"{{"create_request":{KEY}}}"#))?);
        ensure!(watch.receives("created", TIMEOUT)?, "the watch was not created");
        Ok(watch)
    }

    /// Whether `text` arrives before the stream ends, or stays silent for `limit`.
    pub fn receives(&mut self, text: &str, limit: Duration) -> Result<bool> {
        self.0.set_read_timeout(Some(limit))?;
        let mut received = String::new();
        let mut buffer = [0; 4096];
        while !received.contains(text) {
            let Ok(n_bytes @ 1..) = self.0.read(&mut buffer) else { return Ok(false) };
            received += &String::from_utf8_lossy(&buffer[..n_bytes]);
        }
        Ok(true)
    }
}
