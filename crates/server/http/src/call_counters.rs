//! Per-method RPC metrics, and a parser that counts the gRPC messages in a byte stream.

use super::grpc_headers::Deadline;
use super::methods::{Method, Shape};
use super::request_budget::RequestBudget;
use prometheus::{Histogram, IntCounter};
use quorate_metrics::Metrics;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Code;

/// grpc-go's names for status codes, indexed by code, as used in metric labels.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// grpc-go's name of a code.
pub fn code_name(code: Code) -> &'static str {
    CODES[code as usize]
}

/// The metrics of one method, looked up once at startup.
#[derive(Debug)]
pub struct CallCounters {
    path: &'static str,
    shape: Shape,
    request_budget: Arc<RequestBudget>,
    started: IntCounter,
    received: IntCounter,
    sent: IntCounter,
    received_bytes: IntCounter,
    sent_bytes: IntCounter,
    handled: [IntCounter; CODES.len()],
    latency: Option<Histogram>,
}

impl CallCounters {
    /// Registers a method with all its counters at zero.
    pub fn new(
        metrics: &Metrics,
        request_budget: &Arc<RequestBudget>,
        method: &'static Method,
    ) -> CallCounters {
        let (service, name) = method.names();
        let labels = [method.shape.label(), service, name];
        let grpc = &metrics.grpc;
        let handled =
            |code: &str| grpc.handled.with_label_values(&[labels[0], labels[1], labels[2], code]);
        CallCounters {
            path: method.path,
            shape: method.shape,
            request_budget: request_budget.clone(),
            started: grpc.started.with_label_values(&labels),
            received: grpc.received.with_label_values(&labels),
            sent: grpc.sent.with_label_values(&labels),
            received_bytes: metrics.network.client_received_bytes.clone(),
            sent_bytes: metrics.network.client_sent_bytes.clone(),
            handled: CODES.map(handled),
            latency: grpc.times.as_ref().map(|times| times.with_label_values(&labels)),
        }
    }

    pub fn path(&self) -> &'static str {
        self.path
    }

    /// Whether either side may send more than one message.
    pub fn is_stream(&self) -> bool {
        self.shape != Shape::Unary
    }

    /// Whether the client sends exactly one message.
    pub fn has_single_request(&self) -> bool {
        self.shape != Shape::BidiStream
    }

    pub fn request_budget(&self) -> Arc<RequestBudget> {
        self.request_budget.clone()
    }

    /// Counts the start of an RPC. The returned guard counts the end of the RPC.
    pub fn start(self: &Arc<Self>, deadline: Option<Deadline>) -> CountedCall {
        self.started.inc();
        CountedCall {
            counters: self.clone(),
            started: Instant::now(),
            deadline,
            is_finished: false,
        }
    }

    pub fn receive(&self, seen: MessageCounts) {
        self.received.inc_by(seen.messages);
        self.received_bytes.inc_by(seen.bytes);
    }

    pub fn send(&self, seen: MessageCounts) {
        self.sent.inc_by(seen.messages);
        self.sent_bytes.inc_by(seen.bytes);
    }

    pub fn receive_one(&self, bytes: usize) {
        self.receive(MessageCounts { messages: 1, bytes: bytes as u64 });
    }

    pub fn send_one(&self, bytes: usize) {
        self.send(MessageCounts { messages: 1, bytes: bytes as u64 });
    }
}

/// A running RPC. Its end is counted exactly once. If it is dropped unfinished, it counts as `DeadlineExceeded` or
/// `Canceled`.
#[derive(Debug)]
pub struct CountedCall {
    counters: Arc<CallCounters>,
    started: Instant,
    deadline: Option<Deadline>,
    is_finished: bool,
}

impl CountedCall {
    pub fn counters(&self) -> &CallCounters {
        &self.counters
    }

    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.is_finished
    }

    /// Counts the end of the RPC. Later calls do nothing.
    pub fn finish(&mut self, code: Code) {
        if std::mem::replace(&mut self.is_finished, true) {
            return;
        }
        self.counters.handled[code as usize].inc();
        if let Some(latency) = &self.counters.latency {
            latency.observe(self.elapsed().as_secs_f64());
        }
    }
}

impl Drop for CountedCall {
    fn drop(&mut self) {
        if !self.is_finished {
            let is_expired = self.deadline.is_some_and(Deadline::has_passed);
            self.finish(if is_expired { Code::DeadlineExceeded } else { Code::Cancelled });
        }
    }
}

/// The messages found in a chunk of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MessageCounts {
    /// Messages that started in the chunk.
    pub messages: u64,
    /// Bytes of messages, without gRPC's prefixes.
    pub bytes: u64,
}

/// Tracks gRPC's framing: each message has a five-byte prefix that ends with its length.
#[derive(Clone, Copy, Debug, Default)]
pub struct MessageMeter {
    prefix: [u8; 5],
    /// How many bytes of the next prefix have arrived.
    n_prefix: usize,
    /// The length of the latest message.
    length: usize,
    /// How many bytes of that message have not arrived yet.
    left: usize,
}

impl MessageMeter {
    pub fn scan(&mut self, mut bytes: &[u8]) -> MessageCounts {
        let mut seen = MessageCounts::default();
        while !bytes.is_empty() {
            if self.left > 0 {
                let n = self.left.min(bytes.len());
                self.left -= n;
                seen.bytes += n as u64;
                bytes = &bytes[n..];
                continue;
            }
            let n = (self.prefix.len() - self.n_prefix).min(bytes.len());
            self.prefix[self.n_prefix..self.n_prefix + n].copy_from_slice(&bytes[..n]);
            self.n_prefix += n;
            bytes = &bytes[n..];
            if self.n_prefix == self.prefix.len() {
                let [_, a, b, c, d] = self.prefix;
                self.length = u32::from_be_bytes([a, b, c, d]) as usize;
                self.left = self.length;
                self.n_prefix = 0;
                seen.messages += 1;
            }
        }
        seen
    }

    /// How many bytes of the latest message have been received, whether or not it is complete.
    pub fn latest_message_bytes(&self) -> usize {
        self.length - self.left
    }

    /// How many bytes of an incomplete message have been received, including its prefix.
    pub fn incomplete_bytes(&self) -> usize {
        if self.left > 0 { self.latest_message_bytes() + self.prefix.len() } else { self.n_prefix }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_counted_across_any_split() {
        let bytes = b"\0\0\0\0\x03abc\0\0\0\0\0\0\0\0\0\x01x";
        for size in 1..=bytes.len() {
            let mut meter = MessageMeter::default();
            let mut all = MessageCounts::default();
            for chunk in bytes.chunks(size) {
                let seen = meter.scan(chunk);
                all.messages += seen.messages;
                all.bytes += seen.bytes;
            }
            assert_eq!((meter.latest_message_bytes(), meter.incomplete_bytes()), (1, 0), "{size}");
            assert_eq!(all, MessageCounts { messages: 3, bytes: 4 }, "{size}");
        }
    }

    #[test]
    fn partial_message_size_is_tracked() {
        let mut meter = MessageMeter::default();
        let sizes_seen: Vec<usize> = b"\0\0\0\0\x03abc\0"
            .iter()
            .map(|byte| {
                meter.scan(&[*byte]);
                meter.incomplete_bytes()
            })
            .collect();
        assert_eq!(sizes_seen, [1, 2, 3, 4, 5, 6, 7, 0, 1]);
    }

    #[test]
    fn codes_have_names() {
        assert_eq!(CODES[Code::Unauthenticated as usize], "Unauthenticated");
        assert_eq!(CODES[Code::Cancelled as usize], "Canceled");
        assert_eq!(CODES[Code::NotFound as usize], "NotFound");
    }
}
