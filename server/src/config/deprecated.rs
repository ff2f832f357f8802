//! Flag names from older etcd releases, mostly the `--experimental-*` names of 3.5, which many unit files still use.
//! They are accepted as flags, variables and config file keys, with one warning each. Current names are in [`super::FLAGS`].

use super::Kind;

/// What replaces a deprecated flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replacement {
    Flag(&'static str),
    Gate(&'static str),
}

#[derive(Clone, Copy, Debug)]
pub struct DeprecatedFlag {
    /// The name without dashes.
    pub name: &'static str,
    pub kind: Kind,
    pub replacement: Replacement,
}

const fn flag(name: &'static str, kind: Kind, new_name: &'static str) -> DeprecatedFlag {
    DeprecatedFlag { name, kind, replacement: Replacement::Flag(new_name) }
}

const fn gate(name: &'static str, new_name: &'static str) -> DeprecatedFlag {
    DeprecatedFlag { name, kind: Kind::Switch, replacement: Replacement::Gate(new_name) }
}

/// From `etcd:server/embed/config.go` in 3.4, 3.5 and 3.6.
#[rustfmt::skip]
pub const DEPRECATED_FLAGS: &[DeprecatedFlag] = &[
    gate("experimental-initial-corrupt-check", "InitialCorruptCheck"),
    gate("experimental-compact-hash-check-enabled", "CompactHashCheck"),
    gate("experimental-enable-lease-checkpoint", "LeaseCheckpoint"),
    gate("experimental-enable-lease-checkpoint-persist", "LeaseCheckpointPersist"),
    gate("experimental-txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"),
    gate("experimental-stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"),
    gate("experimental-set-member-localaddr", "SetMemberLocalAddr"),
    flag("experimental-corrupt-check-time", Kind::Time, "corrupt-check-time"),
    flag("experimental-compact-hash-check-time", Kind::Time, "compact-hash-check-time"),
    flag("experimental-compaction-batch-limit", Kind::Signed, "compaction-batch-limit"),
    flag("experimental-compaction-sleep-interval", Kind::Time, "compaction-sleep-interval"),
    flag("experimental-peer-skip-client-san-verification", Kind::Switch, "peer-skip-client-san-verification"),
    flag("experimental-memory-mlock", Kind::Switch, "memory-mlock"),
    flag("experimental-bootstrap-defrag-threshold-megabytes", Kind::Count, "bootstrap-defrag-threshold-megabytes"),
    flag("experimental-max-learners", Kind::Signed, "max-learners"),
    flag("experimental-watch-progress-notify-interval", Kind::Time, "watch-progress-notify-interval"),
    flag("experimental-warning-apply-duration", Kind::Time, "warning-apply-duration"),
    flag("experimental-warning-unary-request-duration", Kind::Time, "warning-unary-request-duration"),
    flag("experimental-downgrade-check-time", Kind::Time, "downgrade-check-time"),
    flag("experimental-snapshot-catchup-entries", Kind::Count, "snapshot-catchup-entries"),
    flag("experimental-backend-bbolt-freelist-type", Kind::Text, "backend-bbolt-freelist-type"),
    flag("experimental-enable-distributed-tracing", Kind::Switch, "enable-distributed-tracing"),
    flag("experimental-distributed-tracing-address", Kind::Text, "distributed-tracing-address"),
    flag("experimental-distributed-tracing-service-name", Kind::Text, "distributed-tracing-service-name"),
    flag("experimental-distributed-tracing-instance-id", Kind::Text, "distributed-tracing-instance-id"),
    flag("experimental-distributed-tracing-sampling-rate", Kind::Signed, "distributed-tracing-sampling-rate"),
];

#[cfg(test)]
mod tests {
    use super::super::FLAGS;
    use super::*;

    /// Every deprecated name maps to an existing flag and does not collide with a current name.
    #[test]
    fn replacements_exist() {
        for old in DEPRECATED_FLAGS {
            assert!(FLAGS.iter().all(|flag| flag.name != old.name), "{}", old.name);
            if let Replacement::Flag(name) = old.replacement {
                assert!(FLAGS.iter().any(|flag| flag.name == name), "{name}");
            }
        }
    }
}
