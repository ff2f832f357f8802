//! Finds out whether members respond. A lost host and a member without a leader both take seconds to
//! confirm, so the prober keeps observing them in the background, and a later check need not wait again.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use quorate_client::Config;
use quorate_net::{MemberUrl, connect_any, lookup_host_within};
use quorate_observe::member_address::Address;
use quorate_observe::{MemberPorts, MemberView};
use tokio::task::JoinHandle;

/// A host is silent once it has not answered for this long.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a silent host is dialled in the background. With the timeout, this bounds the open dials.
const REDIAL_EVERY: Duration = Duration::from_millis(200);
/// How long a check waits for a host that has been silent up to now.
const RECHECK_TIMEOUT: Duration = Duration::from_millis(100);
/// A lost host may have been the first name server, which costs 5 s for a search domain that lacks the name.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(7);

/// What a dial has shown, from the least to the most alive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reply {
    Unresolved,
    Silent,
    /// The host is up, and nothing listens.
    Refused,
    /// With the URL that accepts connections.
    Open(String),
}

/// Its clones share the observations, which end when the last one is dropped.
#[derive(Clone, Default)]
pub struct Prober(Arc<Mutex<Observations>>);

#[derive(Default)]
struct Observations {
    /// Each task ends when its host answers.
    silent: BTreeMap<Vec<SocketAddr>, Task<()>>,
    /// By endpoint.
    views: BTreeMap<String, Task<MemberView>>,
}

struct Task<T>(JoinHandle<T>);

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Prober {
    /// Dials all of a member's ports. An open one is reported as the member's client URL.
    pub async fn locate(&self, address: &Address) -> Reply {
        let replies = join_all(address.urls().iter().map(|url| self.dial(url))).await;
        let endpoints = address.endpoints();
        let open = endpoints.iter().find(|url| replies.contains(&Reply::Open((*url).clone())));
        match replies.into_iter().max().unwrap_or(Reply::Unresolved) {
            Reply::Open(_) => Reply::Open(open.or(endpoints.first()).cloned().unwrap_or_default()),
            reply => reply,
        }
    }

    pub async fn dial(&self, url: &str) -> Reply {
        let parsed = MemberUrl::new(url);
        let Some(port) = parsed.port.filter(|_| !parsed.is_unix()) else { return Reply::Silent };
        // The lookup has its own limit, or slow DNS would make a running member look stopped.
        let Ok(mut addresses) = lookup_host_within(parsed.host, port, LOOKUP_TIMEOUT).await else {
            return Reply::Unresolved;
        };
        addresses.sort();
        let mut answer = None;
        if self.is_silent(&addresses) {
            answer = connect(&addresses, RECHECK_TIMEOUT).await;
        }
        if answer.is_none() && !self.is_silent(&addresses) {
            answer = connect(&addresses, CONNECT_TIMEOUT).await;
        }
        match answer {
            Some(Answer::Accepted) => Reply::Open(url.to_owned()),
            Some(Answer::Refused) => Reply::Refused,
            None => {
                if !self.is_silent(&addresses) {
                    let task = Task(tokio::spawn(wait_for_answer(addresses.clone())));
                    self.lock().silent.insert(addresses, task);
                }
                Reply::Silent
            }
        }
    }

    /// Begins the observation that [`Prober::confirm`] concludes.
    pub fn watch(&self, config: &Config, ports: &MemberPorts) {
        let endpoint = ports.endpoint.clone();
        let config = config.clone();
        let ports = ports.clone();
        let task = Task(tokio::spawn(async move { MemberView::confirm(&config, &ports).await }));
        self.lock().views.insert(endpoint, task);
    }

    /// [`MemberView::confirm`], counted from the last [`Prober::watch`] of this endpoint. A watch serves only once.
    pub async fn confirm(&self, config: &Config, ports: &MemberPorts) -> MemberView {
        let watch = self.lock().views.remove(&ports.endpoint);
        if let Some(mut watch) = watch
            && let Ok(view) = (&mut watch.0).await
        {
            return view;
        }
        MemberView::confirm(config, ports).await
    }

    /// Whether these addresses have been dialled without a pause, and have not answered.
    fn is_silent(&self, addresses: &[SocketAddr]) -> bool {
        self.lock().silent.get(addresses).is_some_and(|task| !task.0.is_finished())
    }

    fn lock(&self) -> MutexGuard<'_, Observations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

enum Answer {
    Accepted,
    Refused,
}

async fn connect(addresses: &[SocketAddr], limit: Duration) -> Option<Answer> {
    match connect_any(addresses, None, limit).await {
        Ok(_) => Some(Answer::Accepted),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Some(Answer::Refused),
        Err(_) => None,
    }
}

async fn wait_for_answer(addresses: Vec<SocketAddr>) {
    let mut dials = FuturesUnordered::new();
    let mut ticks = tokio::time::interval(REDIAL_EVERY);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => dials.push(connect(&addresses, CONNECT_TIMEOUT)),
            Some(answer) = dials.next() => if answer.is_some() { return },
        }
    }
}

/// False for a host name that has no address here.
pub async fn resolves(url: &str) -> bool {
    let url = MemberUrl::new(url);
    url.is_unix() || lookup_host_within(url.host, 0, LOOKUP_TIMEOUT).await.is_ok()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::net::{TcpSocket, TcpStream};

    use super::*;

    #[tokio::test]
    async fn a_silent_host_is_noticed_when_it_returns() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        let url = format!("http://{address}");
        let prober = Prober::default();
        assert_eq!(prober.dial(&url).await, Reply::Refused);

        // With a full backlog, further attempts get no response.
        let listener = socket.listen(0).unwrap();
        let _queued = TcpStream::connect(address).await.unwrap();
        assert_eq!(prober.dial(&url).await, Reply::Silent);
        assert!(prober.is_silent(&[address]));
        assert_eq!(prober.dial(&url).await, Reply::Silent);

        drop(listener);
        assert_eq!(prober.dial(&url).await, Reply::Refused);
    }
}
