//! A name server on loopback, over UDP and TCP, that responds from a table.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;
use std::{io, thread};

use hickory_proto::op::{Message, OpCode, ResponseCode};
use hickory_proto::rr::rdata::CNAME;
use hickory_proto::rr::{Name, RData, Record, RecordType};

#[derive(Clone, Copy, Debug)]
pub enum Reply {
    Address(IpAddr),
    /// A CNAME, followed by its address.
    Alias(IpAddr),
    /// Truncated over UDP.
    Long(IpAddr),
    Empty(ResponseCode),
    /// From a server that is neither recursive nor authoritative.
    Referral,
    Silence,
}

#[derive(Clone, Debug, Default)]
pub struct NameServer {
    pub delay: Duration,
    /// For A and AAAA, by name. Other names do not exist.
    pub replies: BTreeMap<String, [Reply; 2]>,
}

impl NameServer {
    /// Serves until the process exits.
    pub fn start(&self, ip: Ipv4Addr) {
        let (socket, server) = (UdpSocket::bind((ip, 53)).unwrap(), self.clone());
        thread::spawn(move || {
            let mut buffer = [0; 512];
            while let Ok((n, from)) = socket.recv_from(&mut buffer) {
                server.respond(&buffer[..n], false).map(|bytes| socket.send_to(&bytes, from));
            }
        });
        let (listener, server) = (TcpListener::bind((ip, 53)).unwrap(), self.clone());
        thread::spawn(move || listener.incoming().flatten().for_each(|it| drop(server.serve(it))));
    }

    fn serve(&self, mut stream: TcpStream) -> io::Result<()> {
        let mut length = [0; 2];
        stream.read_exact(&mut length)?;
        let mut request = vec![0; u16::from_be_bytes(length).into()];
        stream.read_exact(&mut request)?;
        let response = self.respond(&request, true).unwrap_or_default();
        stream.write_all(&[&(response.len() as u16).to_be_bytes(), response.as_slice()].concat())
    }

    fn respond(&self, request: &[u8], is_tcp: bool) -> Option<Vec<u8>> {
        thread::sleep(self.delay);
        let request = Message::from_vec(request).unwrap();
        let (query, name) = (&request.queries[0], request.queries[0].name().clone());
        let mut response = Message::response(request.metadata.id, OpCode::Query);
        response.add_query(query.clone()).metadata.recursion_available = true;
        let replies = self.replies.get(&name.to_ascii().to_lowercase());
        let reply = replies.map(|both| both[usize::from(query.query_type() == RecordType::AAAA)]);
        let record = |name, data| Record::from_rdata(name, 60, data);
        match reply.unwrap_or(Reply::Empty(ResponseCode::NXDomain)) {
            Reply::Long(_) if !is_tcp => response.metadata.truncation = true,
            Reply::Address(ip) | Reply::Long(ip) => response.answers.push(record(name, ip.into())),
            Reply::Alias(ip) => {
                let target = Name::from_ascii("target.test.").unwrap();
                response.answers.push(record(name, RData::CNAME(CNAME(target.clone()))));
                response.answers.push(record(target, ip.into()));
            }
            Reply::Empty(code) => response.metadata.response_code = code,
            Reply::Referral => response.metadata.recursion_available = false,
            Reply::Silence => return None,
        }
        response.to_vec().ok()
    }
}
