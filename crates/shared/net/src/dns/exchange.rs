//! Sends one query to one name server, and classifies the response.
//!
//! Source: `go:src/net/dnsclient_unix.go`.

use std::io;
use std::net::SocketAddr;

use hickory_proto::op::{Edns, Header, Message, MessageType, Query, ResponseCode};
use hickory_proto::rr::RData;
use hickory_proto::serialize::binary::BinDecodable;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UdpSocket;
use tokio::time::timeout;

use super::config::Config;
use super::order::any_address_like;
use crate::SocketOptions;
use crate::tcp::connect_from;

/// The largest response that needs no IP fragments.
const DATAGRAM_BYTES_MAX: u16 = 1232;
pub(super) const NO_SUCH_HOST: &str = "no such host";

/// Why a server has returned no records.
#[derive(Debug)]
pub(super) struct Failure {
    pub server: SocketAddr,
    /// In Go's words.
    pub reason: String,
}

/// At least one record, all of the queried type.
pub(super) type Answer = Result<Vec<RData>, Failure>;

/// Whether the server has answered the question, so that no other one is asked.
pub(super) fn is_final(answer: &Answer) -> bool {
    answer.as_ref().err().is_none_or(|failure| failure.reason == NO_SUCH_HOST)
}

pub(super) async fn ask(config: &Config, server: SocketAddr, query: &Query) -> Answer {
    let records = match exchange(config, server, query).await {
        Ok(response) => records(response, query).map_err(str::to_owned),
        Err(error) if error.kind() == io::ErrorKind::TimedOut => Err("i/o timeout".to_owned()),
        Err(error) => Err(error.to_string().to_lowercase()),
    };
    records.map_err(|reason| Failure { server, reason })
}

async fn exchange(config: &Config, server: SocketAddr, query: &Query) -> io::Result<Message> {
    let (mut request, mut edns) = (Message::query(), Edns::new());
    edns.set_max_payload(DATAGRAM_BYTES_MAX);
    request.add_query(query.clone()).set_edns(edns).metadata.recursion_desired = true;
    loop {
        let datagram = match config.uses_tcp {
            true => None,
            false => timeout(config.timeout, over_udp(server, &request)).await??,
        };
        let response = match datagram {
            Some(response) => response,
            None => timeout(config.timeout, over_tcp(server, &request)).await??,
        };
        // The C libraries and older releases of Go send no EDNS, so they work with a server that rejects it.
        if !rejects_the_format(&response) || request.edns.take().is_none() {
            return Ok(response);
        }
    }
}

/// `None` if the response is truncated.
async fn over_udp(server: SocketAddr, request: &Message) -> io::Result<Option<Message>> {
    let socket = UdpSocket::bind(any_address_like(server)).await?;
    // A connected socket ignores other senders, and fails at once if nothing listens.
    socket.connect(server).await?;
    socket.send(&request.to_vec().map_err(io::Error::other)?).await?;
    let mut buffer = vec![0; DATAGRAM_BYTES_MAX.into()];
    loop {
        let n_bytes = socket.recv(&mut buffer).await?;
        let bytes = &buffer[..n_bytes];
        // A truncated message can end in the middle of a record, so only its header is read.
        let header = Header::from_bytes(bytes).map(|header| header.metadata);
        if header.is_ok_and(|header| header.id == request.metadata.id && header.truncation) {
            return Ok(None);
        }
        if let Some(response) = response_to(request, bytes) {
            return Ok(Some(response));
        }
    }
}

async fn over_tcp(server: SocketAddr, request: &Message) -> io::Result<Message> {
    let mut stream = connect_from(None, server, SocketOptions::Standard).await?;
    let bytes = request.to_vec().map_err(io::Error::other)?;
    let length = u16::try_from(bytes.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), bytes.as_slice()].concat()).await?;
    let mut bytes = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut bytes).await?;
    response_to(request, &bytes).ok_or_else(|| io::Error::other("invalid response"))
}

fn response_to(request: &Message, bytes: &[u8]) -> Option<Message> {
    Message::from_vec(bytes).ok().filter(|response| {
        response.metadata.message_type == MessageType::Response
            && response.metadata.id == request.metadata.id
            && (response.queries == request.queries || rejects_the_format(response))
    })
}

fn rejects_the_format(response: &Message) -> bool {
    response.metadata.response_code == ResponseCode::FormErr
}

/// The server is recursive, so it has followed any CNAME.
fn records(response: Message, query: &Query) -> Result<Vec<RData>, &'static str> {
    let Message { metadata, answers, additionals, edns, .. } = response;
    let is_empty = answers.is_empty() && additionals.is_empty() && edns.is_none();
    let is_referral = is_empty && !metadata.authoritative && !metadata.recursion_available;
    let data = answers.into_iter().map(|record| record.data);
    let found = Vec::from_iter(data.filter(|data| data.record_type() == query.query_type()));
    match metadata.response_code {
        ResponseCode::NoError if is_referral => Err("lame referral"),
        ResponseCode::NoError if !found.is_empty() => Ok(found),
        ResponseCode::NoError | ResponseCode::NXDomain => Err(NO_SUCH_HOST),
        _ => Err("server misbehaving"),
    }
}
