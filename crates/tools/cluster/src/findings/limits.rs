//! The fixed limits of the rules, and where each comes from.

use std::time::Duration;

const MIB: f64 = 1024.0 * 1024.0;

/// Entries that a member may lag behind the leader. Half of etcd's default snapshot count.
pub const LAG_ENTRIES: u64 = 5_000;
/// Quota usage that triggers a warning (etcd-diagnosis).
pub const QUOTA_WARNING: f64 = 0.80;
/// Quota usage that is critical (etcd's alert rules).
pub const QUOTA_CRITICAL: f64 = 0.95;
/// A file is fragmented if less than this fraction is in use (etcd's alert rules).
pub const IN_USE_SHARE: f64 = 0.5;
/// Smaller files are never reported as fragmented (etcd's alert rules).
pub const FRAGMENTATION_MIN_BYTES: u64 = 100 << 20;
/// Fsync p99 that etcd's FAQ still calls good.
pub const FSYNC_GOOD: Duration = Duration::from_millis(10);
/// Backend commit p99 that etcd's FAQ still calls good.
pub const COMMIT_GOOD: Duration = Duration::from_millis(25);
/// Backend commit p99 that etcd's alert rules warn about.
pub const COMMIT_WARNING: Duration = Duration::from_millis(250);
/// A linearizable read slower than this is reported: half of etcd's default election timeout.
pub const LINEARIZABLE_READ: Duration = Duration::from_millis(500);
/// Leader changes inside the window (etcd's alert rules: 4 in 15 minutes).
pub const LEADER_CHANGES: u32 = 4;
/// A certificate that expires sooner than this triggers a warning.
pub const CERTIFICATE_WARNING: Duration = Duration::from_secs(30 * 86_400);
/// A certificate that expires sooner than this is critical.
pub const CERTIFICATE_CRITICAL: Duration = Duration::from_secs(86_400);
/// Allowed clock skew. etcd warns above one second, and the Date header is only accurate to one second.
pub const CLOCK_SECONDS: u64 = 2;
/// Fraction of the open file limit that triggers a warning.
pub const FILES_SHARE: f64 = 0.80;

// The limits of the load rules leave room for a busy Kubernetes cluster.

/// Reads with this mean response size count as large, whatever the throughput. It is gRPC's default message limit.
pub const RESPONSE_BYTES: f64 = 4.0 * MIB;
/// Small reads lower the mean response size, so lower thresholds apply at high throughput. Each pair is a minimum
/// mean size in bytes and a minimum throughput in bytes per second.
pub const DILUTED_READS: [(f64, f64); 2] = [(MIB / 4.0, 4.0 * MIB), (MIB / 16.0, 20.0 * MIB)];
/// Above this throughput, small reads can hide large ones altogether.
pub const RESPONSE_BYTES_PER_SECOND: f64 = 20.0 * MIB;
/// Writes that would fill the whole quota within this time are a write storm. Kubernetes keeps up to ten minutes of history.
pub const QUOTA_FILL_TIME: Duration = Duration::from_secs(600);
/// Writes below this rate are never a storm, even with a small quota, and do not explain a slow disk.
pub const WRITTEN_BYTES_PER_SECOND: f64 = MIB;
/// Above this rate, writes are a storm if [`PENDING_PROPOSALS`] of them are waiting.
pub const WRITES_PER_SECOND: f64 = 1000.0;
pub const PENDING_PROPOSALS: f64 = 100.0;
/// Fewer leases are never reported as a leak.
pub const LEASES: u64 = 1000;
/// Leases with a shorter TTL expire before they add up.
pub const LEASE_TTL: Duration = Duration::from_secs(60);
/// A growing lease count is reported as a leak if it would reach this number before the first leases expire.
pub const PROJECTED_LEASES: f64 = 10_000.0;
/// A watcher that starts in the past is slow for a moment, which is normal.
pub const SLOW_WATCHER_TIME: Duration = Duration::from_secs(3);
/// A method is reported if this share of its calls fails, at this rate or more.
pub const ERROR_SHARE: f64 = 0.1;
pub const ERRORS_PER_SECOND: f64 = 5.0;
