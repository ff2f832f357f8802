//! A webhook that the lab's hosts can reach.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, sync_channel};

use anyhow::Result;
use testbed::hosts::Lab;

/// The secret part of the URL.
pub const TOKEN: &str = "hook-token";
const MESSAGES_MAX: usize = 100;

pub struct Webhook {
    pub url: String,
    requests: Receiver<String>,
}

impl Webhook {
    /// Accepts every message.
    pub fn start(lab: &Lab) -> Result<Self> {
        let listener = TcpListener::bind((lab.gateway(), 0))?;
        let url = format!("http://{}/{TOKEN}", listener.local_addr()?);
        let (sender, requests) = sync_channel(MESSAGES_MAX);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut request = vec![0; 64 << 10];
                let n_read = stream.read(&mut request).unwrap_or(0);
                request.truncate(n_read);
                _ = stream.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n");
                _ = stream.read_to_end(&mut request);
                _ = sender.try_send(String::from_utf8_lossy(&request).into_owned());
            }
        });
        Ok(Self { url, requests })
    }

    /// The requests since the last call.
    pub fn take(&self) -> Vec<String> {
        self.requests.try_iter().collect()
    }
}
