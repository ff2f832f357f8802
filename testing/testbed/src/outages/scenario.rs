//! The faults, their variants, and their timing.

use std::fmt;
use std::time::Duration;

/// The time that any recovery gets. It is generous, because the host may be busy.
const RECOVERY_MAX: Duration = Duration::from_secs(30);
/// A split vote costs up to two more election timeouts.
const ELECTION_TIMEOUTS_MAX: u32 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// All packets between the members are lost for a while. Afterwards, every member must serve.
    SilentLoss(Names),
    /// A firewall between the members forgets idle connections. After a quiet time, the leader is killed.
    IdlePeers(Names),
    /// That firewall is in front of a watcher that sends no keep-alives. After a quiet time, it must get an event.
    IdleWatch(Names),
    /// A follower vanishes without closing its connections, and must serve at a new address. If DNS is down, it is so for the others.
    NewAddress(Names),
    /// A follower restarts behind a closed peer port, and the leader is killed.
    ClosedPeerPort,
    /// A follower restarts without DNS, and the leader is killed.
    UnresolvedPeers,
}

/// Whether the members can look each other up during the fault, as a new connection requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Names {
    Resolve,
    Fail,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scenario {
    pub fault: Fault,
    pub election_timeout: Duration,
}

impl Fault {
    pub const ALL: [Self; 10] = [
        Self::SilentLoss(Names::Resolve),
        Self::SilentLoss(Names::Fail),
        Self::IdlePeers(Names::Resolve),
        Self::IdlePeers(Names::Fail),
        Self::IdleWatch(Names::Resolve),
        Self::IdleWatch(Names::Fail),
        Self::NewAddress(Names::Resolve),
        Self::NewAddress(Names::Fail),
        Self::ClosedPeerPort,
        Self::UnresolvedPeers,
    ];

    pub(super) fn names(self) -> Names {
        match self {
            Self::SilentLoss(names)
            | Self::IdlePeers(names)
            | Self::IdleWatch(names)
            | Self::NewAddress(names) => names,
            Self::ClosedPeerPort | Self::UnresolvedPeers => Names::Resolve,
        }
    }
}

impl Scenario {
    /// etcd's default, and the one that Kubespray and KubeKey set.
    pub const ELECTION_TIMEOUTS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(5)];

    /// Every fault, with this election timeout.
    pub fn all_with(election_timeout: Duration) -> [Self; Fault::ALL.len()] {
        Fault::ALL.map(|fault| Self { fault, election_timeout })
    }

    /// How long [`Fault::SilentLoss`] lasts: 10 s by default. It grows with the election timeout, as the servers' own limits do.
    pub(super) fn silence(self) -> Duration {
        Duration::from_secs(5) + 5 * self.election_timeout
    }

    /// How long the members get to serve again.
    pub fn limit(self) -> Duration {
        let elections = ELECTION_TIMEOUTS_MAX * self.election_timeout;
        RECOVERY_MAX
            + match self.fault {
                // TCP doubles its pauses, so the next retransmission can take as long as the silence did.
                Fault::SilentLoss(_) => self.silence() + elections,
                Fault::IdlePeers(_) | Fault::ClosedPeerPort | Fault::UnresolvedPeers => elections,
                Fault::IdleWatch(_) | Fault::NewAddress(_) => Duration::ZERO,
            }
    }
}

/// For example, `silent-loss-no-dns-5s`.
impl fmt::Display for Scenario {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fault = match self.fault {
            Fault::SilentLoss(_) => "silent-loss",
            Fault::IdlePeers(_) => "idle-peers",
            Fault::IdleWatch(_) => "idle-watch",
            Fault::NewAddress(_) => "new-address",
            Fault::ClosedPeerPort => "closed-peer-port",
            Fault::UnresolvedPeers => "unresolved-peers",
        };
        let names = if self.fault.names() == Names::Fail { "-no-dns" } else { "" };
        write!(formatter, "{fault}{names}-{:?}", self.election_timeout)
    }
}
