//! The benchmark cases: workloads and their client counts.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Work {
    /// Put of 256 bytes to one of 100,000 keys.
    Put,
    /// Linearizable get of one of 100,000 keys that were written in random order.
    Get,
    /// Serializable get of one key.
    GetSerializable,
    /// Linearizable range of 1,000 of those keys, from a random starting point.
    Range,
    /// Compare the key's revision and put, as locks and controllers do.
    Txn,
    /// Grant a lease and put a key with it, counted as one operation.
    Lease,
    /// Renew a lease over an open keep-alive stream.
    Renew,
    /// Clients put, and 1,000 watchers receive every event. Each delivered event is one operation.
    Watch,
    /// 50% linearizable gets, 20% serializable gets, 20% puts and 10% txns.
    Mixed,
    /// Put of 64 KiB. Not run by default.
    PutLarge,
    /// The range as a stream. Not run by default.
    RangeStream,
    /// The range in a txn. Not run by default.
    RangeInTxn,
}

impl Work {
    const DEFAULTS: [Self; 9] = [
        Self::Put,
        Self::Get,
        Self::GetSerializable,
        Self::Range,
        Self::Txn,
        Self::Lease,
        Self::Renew,
        Self::Watch,
        Self::Mixed,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::GetSerializable => "get-serializable",
            Self::Range => "range",
            Self::Txn => "txn",
            Self::Lease => "lease",
            Self::Renew => "renew",
            Self::Watch => "watch",
            Self::Mixed => "mixed",
            Self::PutLarge => "put-large",
            Self::RangeStream => "range-stream",
            Self::RangeInTxn => "range-in-txn",
        }
    }

    fn clients(self) -> &'static [usize] {
        match self {
            Self::Put => &[1, 64, 1000],
            Self::Get | Self::GetSerializable => &[1, 1000],
            Self::Range | Self::RangeStream | Self::RangeInTxn | Self::PutLarge => &[8],
            Self::Txn | Self::Mixed => &[1000],
            Self::Lease => &[500],
            Self::Renew | Self::Watch => &[1, 100],
        }
    }
}

/// One line of the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Case {
    pub work: Work,
    pub clients: usize,
}

impl fmt::Display for Case {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(&format!("{} ×{}", self.work.name(), self.clients))
    }
}

impl Case {
    /// The single-client put, which shares its WAL sync with no other request.
    pub const SINGLE_CLIENT_PUT: Case = Case { work: Work::Put, clients: 1 };

    /// The cases of a run. `clients` overrides each workload's default client counts.
    pub fn all(only: &[Work], clients: &[usize]) -> Vec<Self> {
        let works = if only.is_empty() { &Work::DEFAULTS[..] } else { only };
        let cases_of = |work: &Work| {
            let work = *work;
            let counts = if clients.is_empty() { work.clients() } else { clients };
            counts.iter().map(move |&clients| Self { work, clients }).collect::<Vec<_>>()
        };
        works.iter().flat_map(cases_of).collect()
    }

    /// One connection per ten clients, up to 100.
    pub fn connections(self) -> usize {
        self.clients.div_ceil(10).clamp(1, 100)
    }

    /// Whether the echo server can provide a baseline for this case.
    pub fn has_floor(self) -> bool {
        matches!(self.work, Work::Put | Work::Get)
    }
}
