//! A client's endpoints, each with one lazily opened connection.
//!
//! The pool starts at a random endpoint to spread clients over the members. It stays there until
//! the endpoint fails, then moves to the next one, round robin. [`crate::liveness`] moves it past
//! a member that hangs.

use crate::config::Config;
use crate::dial::Dialer;
use crate::endpoint::Endpoint;
use crate::error::{ClientError, Result};
use crate::liveness::Liveness;
use crate::lookup::{Lookup, cause_of_timeout};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quorate_proto::errors::EtcdError;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tonic::Status;
use tonic::transport::Channel;

/// Go's gRPC library never pings more often than this; etcd disconnects clients that do.
const KEEPALIVE_TIME_MIN: Duration = Duration::from_secs(10);

/// Flow-control windows, large enough that latency does not throttle snapshots and long ranges.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;

/// One endpoint and its connection.
#[derive(Clone)]
pub(crate) struct Subchannel {
    pub(crate) endpoint: Endpoint,
    pub(crate) channel: Channel,
    pub(crate) liveness: Arc<Liveness>,
    pub(crate) lookup: Lookup,
}

impl Subchannel {
    /// Converts a request's status, and remembers if it shows a learner. One that denies its status passes a probe as a voter.
    pub(crate) fn note_failure(&self, status: Status) -> ClientError {
        let error = ClientError::from_status(&self.endpoint.text, status);
        if error.etcd() == Some(EtcdError::NotSupportedForLearner) {
            self.liveness.mark_learner();
        }
        error
    }
}

pub(crate) struct Pool {
    subchannels: Vec<Subchannel>,
    current: AtomicUsize,
}

impl Pool {
    /// Opens no connections yet. Must be called on a tokio runtime.
    pub(crate) fn new(endpoints: &[String], config: &Config) -> Result<Pool> {
        let endpoints: Vec<&str> =
            endpoints.iter().flat_map(|text| quorate_input::split_list(text)).collect();
        if endpoints.is_empty() {
            return Err(ClientError::Config("etcdclient: no available endpoints".to_owned()));
        }
        let subchannels =
            endpoints.iter().map(|text| new_subchannel(text, config)).collect::<Result<_>>()?;
        // Each `RandomState` is seeded differently, which is random enough for load spreading.
        let start = RandomState::new().hash_one(endpoints.len()) as usize;
        Ok(Pool { subchannels, current: AtomicUsize::new(start % endpoints.len()) })
    }

    pub(crate) fn single(subchannel: Subchannel) -> Pool {
        Pool { subchannels: vec![subchannel], current: AtomicUsize::new(0) }
    }

    /// Number of endpoints, at least one.
    pub(crate) fn len(&self) -> usize {
        self.subchannels.len()
    }

    /// The current connection and its index.
    pub(crate) fn current(&self) -> (usize, &Subchannel) {
        let index = self.current.load(Ordering::Relaxed) % self.subchannels.len();
        (index, &self.subchannels[index])
    }

    /// The connection with an index that [`Pool::current`] could return.
    pub(crate) fn get(&self, index: usize) -> &Subchannel {
        &self.subchannels[index]
    }

    /// Advances past connection `failed`, unless another caller already has.
    pub(crate) fn move_on(&self, failed: usize) {
        self.move_to(failed, (failed + 1) % self.subchannels.len());
    }

    /// Moves from one connection to another, unless another caller has already left the first.
    pub(crate) fn move_to(&self, from: usize, to: usize) {
        let _ = self.current.compare_exchange(from, to, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// The connection to an endpoint, if it is in this pool.
    pub(crate) fn find(&self, text: &str) -> Option<&Subchannel> {
        self.subchannels.iter().find(|subchannel| subchannel.endpoint.text == text)
    }

    /// The current endpoint's lookup as an error, if it is to blame for a request that has reached its `timeout`.
    pub(crate) fn slow_lookup(&self, timeout: Duration) -> Option<ClientError> {
        let Subchannel { endpoint, lookup, .. } = self.current().1;
        Some(cause_of_timeout(&endpoint.text, lookup.blame(endpoint.host(), timeout)?))
    }

    /// Resolves once the address of an endpoint other than `slow` is known.
    pub(crate) async fn until_another_resolves(&self, slow: &Endpoint) {
        let endpoints = self.subchannels.iter().map(|subchannel| &subchannel.endpoint);
        let mut lookups = FuturesUnordered::new();
        for endpoint in endpoints.filter(|endpoint| endpoint.host() != slow.host()) {
            let Some((host, port)) = endpoint.name_to_resolve() else { return };
            lookups.push(quorate_net::lookup_host(host, port));
        }
        while let Some(found) = lookups.next().await {
            if found.is_ok() {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    /// The endpoints as written.
    pub(crate) fn endpoints(&self) -> impl Iterator<Item = &str> {
        self.subchannels.iter().map(|subchannel| subchannel.endpoint.text.as_str())
    }
}

pub(crate) fn new_subchannel(text: &str, config: &Config) -> Result<Subchannel> {
    let endpoint = Endpoint::parse(text, config)?;
    let dialer = Dialer::new(&endpoint, config, b"h2")?;
    subchannel_with(endpoint, dialer, config)
}

pub(crate) fn subchannel_with(
    endpoint: Endpoint,
    dialer: Dialer,
    config: &Config,
) -> Result<Subchannel> {
    let text = endpoint.text.as_str();
    let authority = endpoint.authority();
    let bad = |error: &dyn std::fmt::Display| {
        ClientError::Config(format!("invalid endpoint {text:?}: {error}"))
    };
    // The dialer handles TLS, so tonic is given `http`. The origin carries the real scheme.
    let origin: http::Uri =
        format!("{}://{authority}", endpoint.scheme()).parse().map_err(|e| bad(&e))?;
    let lookup = dialer.lookup.clone();
    let channel = Channel::from_shared(format!("http://{authority}"))
        .map_err(|e| bad(&e))?
        .origin(origin)
        .http2_keep_alive_interval(config.keepalive_time.max(KEEPALIVE_TIME_MIN))
        .keep_alive_timeout(config.keepalive_timeout)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .connect_with_connector_lazy(dialer);
    Ok(Subchannel { endpoint, channel, liveness: Arc::default(), lookup })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[tokio::test]
    async fn clients_spread_over_endpoints() {
        let endpoints = [1, 2, 3].map(|port| format!("127.0.0.1:{port}"));
        let pool = || Pool::new(&endpoints, &Config::default()).unwrap();
        let starts: HashSet<usize> = (0..200).map(|_| pool().current().0).collect();
        assert_eq!(starts.len(), 3);
    }
}
