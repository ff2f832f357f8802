//! The heavy clients, which `xtask/load/neighbours.go` implements. Each uses the leader unless it says otherwise.

use std::fmt;

use clap::ValueEnum;
use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Neighbour {
    /// Only the bystander
    None,
    /// 2,000 watchers of quiet prefixes resume after 50,000 other writes
    ResumingWatchers,
    /// A watcher reads 32 MB of events at 12.5 MB/s, far slower than they are written
    SlowWatcher,
    /// One response of 550 MB crosses a link of 125 MB/s
    LargeRead,
    /// 16 clients each list 32 MB twice
    Lists,
    /// 16 clients write 64 values of 1 MiB through a follower
    LargeWrites,
    /// One request deletes 50,000 keys, and a watcher receives their previous values
    Deletion,
    /// 64 clients take and release 1,000 different locks
    Locks,
    /// 1,000 leases are renewed on one stream, 20 times
    Renewals,
    /// The same, by a user with a JWT
    JwtRenewals,
    /// 1,000 clients each ask a follower for the time to live of three leases
    TimeToLive,
    /// 3,000 leases expire at once
    Expiry,
    /// 48 clients log in with a password at once
    Logins,
    /// 1,000 clients connect at once, and each reads and watches
    Crowd,
    /// A compaction removes 100,000 revisions
    Compaction,
    /// Five snapshots of 32 MB of objects are downloaded in a row
    Snapshots,
}

impl fmt::Display for Neighbour {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.to_possible_value().ok_or(fmt::Error)?.get_name())
    }
}
