//! A client that says anything at all: for the fuzzer, and for tests with nonsense made at random.

use super::connection::{Connection, Limits};
use super::frame::{Head, put_settings};
use crate::echo::Echo;
use bytes::BytesMut;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

pub(super) const LIMITS: Limits =
    Limits { streams_max: 100, ping_min: Some(Duration::from_secs(5)), keepalive: None };

/// Says `bytes` to a connection, in pieces of so many, after the settings that each client begins with. The connection ends or
/// goes on, and what it says are whole frames.
///
/// # Panics
/// The connection did, or broke off a frame.
pub fn say(bytes: &[u8], piece: usize) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    runtime.expect("a runtime needs no more than memory").block_on(async {
        let (mut pipe, server) = duplex(16 << 20);
        let mut connection = Connection::new(server, Echo::new(1 << 20), &LIMITS);
        let mut settings = BytesMut::new();
        put_settings(&mut settings, &[]);
        let mut is_over = false;
        for piece in [&settings[..]].into_iter().chain(bytes.chunks(piece.max(1))) {
            pipe.write_all(piece).await.expect("the pipe is longer than all of it");
            is_over = poll_fn(|cx| Poll::Ready(connection.poll(cx).is_ready())).await;
            if is_over {
                break;
            }
        }
        pipe.shutdown().await.expect("a pipe closes");
        if is_over {
            connection.part().await.expect("the other end reads on");
        }
        drop(connection);
        let mut said = Vec::new();
        pipe.read_to_end(&mut said).await.expect("a pipe is read to its end");
        let mut rest = &said[..];
        while let Some(head) = Head::read(rest) {
            rest = rest.get(9 + head.length..).expect("a frame is as long as it says");
        }
        assert!(rest.is_empty(), "no frame ends early");
    });
}
