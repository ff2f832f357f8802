//! The heavy clients, which `xtask/load/neighbours.go` implements. Each uses the leader unless it says otherwise.

use std::fmt;

use clap::ValueEnum;
use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Neighbour {
    /// Only the bystander
    None,
    /// 300 watchers of quiet prefixes resume after 20,000 other writes
    ResumingWatchers,
    /// A watcher reads 16 MB of events at 5 MB/s, far slower than they are written
    SlowWatcher,
    /// One response of 64 MB crosses a link of 25 MB/s
    LargeRead,
    /// 16 clients each list 16 MB
    Lists,
    /// 16 clients each write a value of 1 MiB through a follower
    LargeWrites,
    /// One request deletes 20,000 keys, and a watcher receives their previous values
    Deletion,
    /// 64 clients take and release 500 different locks
    Locks,
    /// 1,000 leases are renewed on one stream, 10 times
    Renewals,
    /// The same, by a user with a JWT
    JwtRenewals,
    /// 500 clients each ask a follower for the time to live of two leases
    TimeToLive,
    /// 2,000 leases expire at once
    Expiry,
    /// 24 clients log in with a password at once
    Logins,
    /// 500 clients connect at once, and each reads and watches
    Crowd,
    /// A compaction removes 40,000 revisions
    Compaction,
    /// Three snapshots of 16 MB of objects are downloaded in a row
    Snapshots,
}

impl fmt::Display for Neighbour {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}
