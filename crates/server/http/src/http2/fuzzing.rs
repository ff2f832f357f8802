//! Feeds arbitrary bytes to a connection, for the fuzzer and for property tests.

use super::connection::{Connection, Limits};
use super::frame::{FrameHeader, put_settings};
use crate::echo::Echo;
use bytes::BytesMut;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

pub(super) const LIMITS: Limits =
    Limits { streams_max: 100, ping_min: Some(Duration::from_secs(5)), keepalive: None };

/// Sends an empty SETTINGS frame, then `bytes` in chunks of `piece` bytes.
///
/// # Panics
/// If the connection panics or writes an incomplete frame.
pub fn feed(bytes: &[u8], piece: usize) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    runtime.expect("build the runtime").block_on(async {
        let (mut pipe, server) = duplex(16 << 20);
        let mut connection = Connection::new(server, Echo::new(1 << 20), &LIMITS);
        let mut settings = BytesMut::new();
        put_settings(&mut settings, &[]);
        let mut is_over = false;
        for piece in [&settings[..]].into_iter().chain(bytes.chunks(piece.max(1))) {
            pipe.write_all(piece).await.expect("the input fits into the pipe");
            is_over = poll_fn(|cx| Poll::Ready(connection.poll(cx).is_ready())).await;
            if is_over {
                break;
            }
        }
        pipe.shutdown().await.expect("close the pipe");
        if is_over {
            connection.close().await.expect("close the connection");
        }
        drop(connection);
        let mut received_output = Vec::new();
        pipe.read_to_end(&mut received_output).await.expect("read the output");
        let mut rest = &received_output[..];
        while let Some(head) = FrameHeader::read(rest) {
            rest = rest.get(9 + head.length..).expect("truncated frame payload");
        }
        assert!(rest.is_empty(), "truncated frame header");
    });
}
