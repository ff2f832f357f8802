//! A fault-injecting proxy in front of an S3 server. It allows one request per connection, so that it sees the headers of every request.

use std::io;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Maximum size of request or response headers.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// An injected fault.
#[derive(Clone, Debug)]
pub enum ProxyFault {
    None,
    /// Accepts connections and never responds.
    Hang,
    /// Sends the headers and this many bytes of the body, then stalls.
    SilentAfter(u64),
    /// The same, but closes the connection.
    CutAfter(u64),
    /// Forwards bodies at 32 KiB/s at most.
    Slow,
    /// Requests with this verb are refused with this status and code.
    Refuse(&'static str, u16, &'static str),
    /// Rejects requests with a checksum header, with Backblaze B2's error message.
    RefuseChecksums,
    /// Conditional writes are not implemented.
    RefuseConditions,
    /// Snapshots can be written, but not downloaded.
    RefuseSnapshotReads,
    /// Forwards the request. Given its headers and the server's status, the function may return another raw response.
    Rewrite(fn(&str, u16) -> Option<String>),
}

struct Shared {
    upstream: String,
    fault: Mutex<ProxyFault>,
    n_refused: AtomicU32,
    n_tunnels: AtomicU32,
}

/// The proxy. It stops when the test's runtime shuts down.
pub struct FaultyS3Proxy {
    pub url: String,
    shared: Arc<Shared>,
}

impl FaultyS3Proxy {
    /// Starts in front of the server at `url`, with no fault.
    pub async fn start(url: &str) -> Self {
        let upstream = url.split_once("://").expect("a URL").1.to_owned();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let shared = Arc::new(Shared {
            upstream,
            fault: Mutex::new(ProxyFault::None),
            n_refused: AtomicU32::new(0),
            n_tunnels: AtomicU32::new(0),
        });
        let accepting = Arc::clone(&shared);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let shared = Arc::clone(&accepting);
                tokio::spawn(async move { handle(client, &shared).await });
            }
        });
        Self { url, shared }
    }

    /// Injects this fault from now on.
    pub fn set(&self, fault: ProxyFault) {
        *self.shared.fault.lock().expect("the lock") = fault;
    }

    /// Requests refused so far.
    pub fn n_refused(&self) -> u32 {
        self.shared.n_refused.load(Ordering::SeqCst)
    }

    /// Tunnels opened by `CONNECT` so far.
    pub fn n_tunnels(&self) -> u32 {
        self.shared.n_tunnels.load(Ordering::SeqCst)
    }
}

/// A raw response, for [`ProxyFault::Rewrite`].
pub fn response(status: u16, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {status} X\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}")
}

async fn handle(mut client: TcpStream, shared: &Shared) -> io::Result<()> {
    let fault = shared.fault.lock().expect("the lock").clone();
    if matches!(fault, ProxyFault::Hang) {
        tokio::time::sleep(Duration::from_secs(3600)).await;
    }
    let (mut head, mut body) = read_head(&mut client).await?;
    if head.starts_with("CONNECT ") {
        shared.n_tunnels.fetch_add(1, Ordering::SeqCst);
        let mut server = TcpStream::connect(&shared.upstream).await?;
        client.write_all(b"HTTP/1.1 200 Connected\r\n\r\n").await?;
        tokio::io::copy_bidirectional(&mut client, &mut server).await?;
        return Ok(());
    }
    if let Some((status, code, message)) = refusal(&fault, &head) {
        shared.n_refused.fetch_add(1, Ordering::SeqCst);
        // Drain the request body first. Otherwise the client would see a broken connection instead of the error
        // response.
        let left = content_length(&head).saturating_sub(body.len() as u64);
        tokio::io::copy(&mut (&mut client).take(left), &mut tokio::io::sink()).await?;
        let xml = format!(
            "<?xml version=\"1.0\"?><Error><Code>{code}</Code><Message>{message}</Message></Error>"
        );
        let answer = format!(
            "HTTP/1.1 {status} X\r\nContent-Type: application/xml\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{xml}",
            xml.len()
        );
        return client.write_all(answer.as_bytes()).await;
    }
    let mut server = TcpStream::connect(&shared.upstream).await?;
    let first_line = head.find("\r\n").expect("header lines") + 2;
    head.insert_str(first_line, "Connection: close\r\n");
    server.write_all(head.as_bytes()).await?;
    server.write_all(&body).await?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let up = forward(&mut from_client, &mut to_server, &fault);
    let down = async {
        let limit = match fault {
            ProxyFault::SilentAfter(limit) | ProxyFault::CutAfter(limit) => limit,
            _ => u64::MAX,
        };
        let request = head.clone();
        (head, body) = read_head(&mut from_server).await?;
        if let ProxyFault::Rewrite(rewrite) = &fault
            && let Some(response) = rewrite(&request, head[9..12].parse().expect("a status"))
        {
            shared.n_refused.fetch_add(1, Ordering::SeqCst);
            return to_client.write_all(response.as_bytes()).await;
        }
        to_client.write_all(head.as_bytes()).await?;
        body.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
        to_client.write_all(&body).await?;
        let left = limit.saturating_sub(body.len() as u64);
        let n_copied = forward(&mut from_server.take(left), &mut to_client, &fault).await?;
        if n_copied == left && matches!(fault, ProxyFault::SilentAfter(_)) {
            tokio::time::sleep(Duration::from_secs(3600)).await;
        }
        io::Result::Ok(())
    };
    // Finish as soon as the response is complete, because the client may keep its side of the connection open.
    tokio::select! {
        result = down => result,
        Err(error) = up => Err(error),
    }
}

async fn forward(
    from: &mut (impl AsyncReadExt + Unpin),
    to: &mut (impl AsyncWriteExt + Unpin),
    fault: &ProxyFault,
) -> io::Result<u64> {
    if !matches!(fault, ProxyFault::Slow) {
        return tokio::io::copy(from, to).await;
    }
    let mut n_copied = 0;
    while let n @ 1.. = tokio::io::copy(&mut from.take(4 << 10), to).await? {
        n_copied += n;
        tokio::time::sleep(Duration::from_millis(125)).await;
    }
    Ok(n_copied)
}

/// Reads the headers up to the blank line. Also returns any body bytes that were read with them.
async fn read_head(from: &mut (impl AsyncReadExt + Unpin)) -> io::Result<(String, Vec<u8>)> {
    let mut bytes = Vec::new();
    loop {
        if let Some(at) = bytes.windows(4).position(|window| window == b"\r\n\r\n") {
            let body = bytes.split_off(at + 4);
            return Ok((String::from_utf8_lossy(&bytes).into_owned(), body));
        }
        if bytes.len() > HEAD_BYTES_MAX || from.read_buf(&mut bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

fn refusal(fault: &ProxyFault, head: &str) -> Option<(u16, &'static str, &'static str)> {
    match fault {
        ProxyFault::Refuse(verb, status, code) if head.starts_with(verb) => {
            Some((*status, code, "refused by the test"))
        }
        ProxyFault::RefuseChecksums if head.to_ascii_lowercase().contains("checksum") => {
            let message =
                "Unsupported header 'x-amz-sdk-checksum-algorithm' received for this API call.";
            Some((400, "InvalidArgument", message))
        }
        ProxyFault::RefuseConditions if head.to_ascii_lowercase().contains("\r\nif-") => {
            Some((501, "NotImplemented", "refused by the test"))
        }
        ProxyFault::RefuseSnapshotReads
            if head.starts_with("GET") && head.contains(".snapshot.db") =>
        {
            Some((403, "AccessDenied", "refused by the test"))
        }
        _ => None,
    }
}

fn content_length(head: &str) -> u64 {
    let values = head.lines().filter_map(|line| line.split_once(':'));
    let found = values.filter(|(name, _)| name.eq_ignore_ascii_case("content-length"));
    found.filter_map(|(_, value)| value.trim().parse().ok()).next().unwrap_or(0)
}
