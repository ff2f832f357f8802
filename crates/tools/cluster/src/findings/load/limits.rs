//! The thresholds of the load rules.

use std::time::Duration;

const MIB: f64 = 1024.0 * 1024.0;

/// When load counts as a problem. The defaults leave room for a busy Kubernetes cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct LoadLimits {
    /// Reads with this mean response size count as large, whatever the throughput. It is gRPC's default message limit.
    pub response_bytes: f64,
    /// Small reads lower the mean response size, so lower thresholds apply at high throughput. Each pair is a minimum
    /// mean size in bytes and a minimum throughput in bytes per second.
    pub diluted_reads: [(f64, f64); 2],
    /// Above this throughput, small reads can hide large ones altogether.
    pub response_bytes_per_second: f64,
    /// Writes that would fill the whole quota within this time are a write storm. Kubernetes keeps up to ten minutes of history.
    pub quota_fill_time: Duration,
    /// Writes below this rate are never a storm, even with a small quota, and do not explain a slow disk.
    pub written_bytes_per_second: f64,
    /// Above this rate, writes are a storm if [`LoadLimits::pending_proposals`] of them are waiting.
    pub writes_per_second: f64,
    pub pending_proposals: f64,
    /// Fewer leases are never reported as a leak.
    pub leases: u64,
    /// Leases with a shorter TTL expire before they add up.
    pub lease_ttl: Duration,
    /// A growing lease count is reported as a leak if it would reach this number before the first leases expire.
    pub projected_leases: f64,
    /// A watcher that starts in the past is slow for a moment, which is normal.
    pub slow_watcher_time: Duration,
    /// A method is reported if this share of its calls fails, at this rate or more.
    pub error_share: f64,
    pub errors_per_second: f64,
}

impl Default for LoadLimits {
    fn default() -> Self {
        Self {
            response_bytes: 4.0 * MIB,
            response_bytes_per_second: 20.0 * MIB,
            diluted_reads: [(MIB / 4.0, 4.0 * MIB), (MIB / 16.0, 20.0 * MIB)],
            quota_fill_time: Duration::from_secs(600),
            written_bytes_per_second: MIB,
            writes_per_second: 1000.0,
            pending_proposals: 100.0,
            leases: 1000,
            lease_ttl: Duration::from_secs(60),
            projected_leases: 10_000.0,
            slow_watcher_time: Duration::from_secs(3),
            error_share: 0.1,
            errors_per_second: 5.0,
        }
    }
}
