//! The table of all etcd v3.7.4 flags and whether Quorate supports each.
//!
//! The parser, the environment variables, `--help` and `docs/flags.md` are all generated from this table.

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Text,
    /// A boolean. Without a value it means true.
    Switch,
    /// An unsigned Go integer literal.
    Count,
    /// A Go integer literal that may have a sign.
    Signed,
    /// A Go duration.
    Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    /// It has the same effect as in etcd.
    Honoured,
    /// It is accepted with one warning and has no effect.
    Ignored,
}

#[derive(Clone, Copy, Debug)]
pub struct Flag {
    /// Heading in `--help`.
    pub group: &'static str,
    /// Name without dashes.
    pub name: &'static str,
    pub kind: Kind,
    pub default: &'static str,
    pub support: Support,
    /// One sentence for `--help`.
    pub help: &'static str,
}

const fn flag(
    group: &'static str,
    name: &'static str,
    kind: Kind,
    default: &'static str,
    support: Support,
    help: &'static str,
) -> Flag {
    Flag { group, name, kind, default, support, help }
}

/// All flags, in the order of `--help`.
#[rustfmt::skip]
pub const FLAGS: &[Flag] = &[
    flag("Member", "name", Kind::Text, "default", Support::Honoured, "Human-readable name of this member."),
    flag("Member", "data-dir", Kind::Text, "", Support::Honoured, "Path to the data directory. If empty, NAME.etcd is used, where NAME is --name."),
    flag("Member", "wal-dir", Kind::Text, "", Support::Honoured, "Path to a dedicated directory for the write-ahead log (WAL)."),
    flag("Member", "snapshot-count", Kind::Count, "10000", Support::Honoured, "Number of applied entries after which the raft log is compacted."),
    flag("Member", "snapshot-catchup-entries", Kind::Count, "5000", Support::Honoured, "Number of log entries to keep after compaction so that slow followers can catch up."),
    flag("Member", "heartbeat-interval", Kind::Count, "100", Support::Honoured, "Heartbeat interval in milliseconds."),
    flag("Member", "election-timeout", Kind::Count, "1000", Support::Honoured, "Election timeout in milliseconds. Must be at least five heartbeat intervals."),
    flag("Member", "initial-election-tick-advance", Kind::Switch, "true", Support::Honoured, "Shorten the first election timeout after startup."),
    flag("Member", "listen-peer-urls", Kind::Text, "http://localhost:2380", Support::Honoured, "Comma-separated URLs to listen on for peer traffic."),
    flag("Member", "listen-client-urls", Kind::Text, "http://localhost:2379", Support::Honoured, "Comma-separated URLs to listen on for client traffic."),
    flag("Member", "listen-client-http-urls", Kind::Text, "", Support::Honoured, "Comma-separated URLs to listen on for HTTP client traffic. If set, --listen-client-urls serve only gRPC."),
    flag("Member", "max-snapshots", Kind::Count, "5", Support::Ignored, "Maximum number of snapshot files to keep. Deprecated."),
    flag("Member", "max-wals", Kind::Count, "5", Support::Honoured, "Maximum number of WAL files to keep. 0 means unlimited."),
    flag("Member", "memory-mlock", Kind::Switch, "false", Support::Ignored, "Lock the database in memory. Quorate does not memory-map its database."),
    flag("Member", "quota-backend-bytes", Kind::Signed, "0", Support::Honoured, "Database size in bytes above which the NOSPACE alarm is raised. 0 means 2 GiB; a negative value disables the quota."),
    flag("Member", "backend-bbolt-freelist-type", Kind::Text, "map", Support::Ignored, "Freelist type of bbolt. Quorate does not use bbolt."),
    flag("Member", "backend-batch-interval", Kind::Time, "0", Support::Honoured, "Maximum time before applied changes are committed to the database. 0 means 1s."),
    flag("Member", "backend-batch-limit", Kind::Signed, "0", Support::Honoured, "Maximum number of changed rows before they are committed to the database. 0 means 10000."),
    flag("Member", "max-txn-ops", Kind::Count, "128", Support::Honoured, "Maximum number of operations in a transaction."),
    flag("Member", "max-request-bytes", Kind::Count, "1572864", Support::Honoured, "Maximum size of a client request in bytes."),
    flag("Member", "max-concurrent-streams", Kind::Count, "4294967295", Support::Honoured, "Maximum number of concurrent streams per client connection."),
    flag("Member", "grpc-keepalive-min-time", Kind::Time, "5s", Support::Honoured, "Minimum interval between client pings. Clients that ping more often are disconnected."),
    flag("Member", "grpc-keepalive-interval", Kind::Time, "2h", Support::Honoured, "Interval between server pings on an idle connection. 0 disables them."),
    flag("Member", "grpc-keepalive-timeout", Kind::Time, "20s", Support::Honoured, "Time to wait for a ping response before closing the connection. 0 disables server pings."),
    flag("Member", "socket-reuse-port", Kind::Switch, "false", Support::Honoured, "Set SO_REUSEPORT on listeners."),
    flag("Member", "socket-reuse-address", Kind::Switch, "false", Support::Ignored, "Set SO_REUSEADDR on listeners. Quorate always sets it."),
    flag("Member", "enable-grpc-gateway", Kind::Switch, "true", Support::Honoured, "Serve the gRPC JSON gateway."),
    flag("Member", "enable-v2", Kind::Switch, "false", Support::Honoured, "Serve the etcd v2 API. Its keys are separate from v3 keys."),
    flag("Member", "raft-read-timeout", Kind::Time, "5s", Support::Ignored, "Read timeout of peer connections. Quorate uses pings instead."),
    flag("Member", "raft-write-timeout", Kind::Time, "5s", Support::Ignored, "Write timeout of peer connections. Quorate uses pings instead."),
    flag("Member", "feature-gates", Kind::Text, "", Support::Honoured, "Comma-separated Name=true or Name=false pairs that enable or disable features."),
    flag("Member", "storage-engine", Kind::Text, "redb", Support::Honoured, "Storage engine: redb or sled. Quorate only."),
    flag("Member", "storage-layout", Kind::Text, "auto", Support::Honoured, "Converts a redb database at startup to value-log, which is faster. With auto, a database keeps its layout, and a new one gets value-log. Quorate only."),
    flag("Clustering", "initial-advertise-peer-urls", Kind::Text, "http://localhost:2380", Support::Honoured, "Comma-separated peer URLs to advertise to the other members."),
    flag("Clustering", "initial-cluster", Kind::Text, "", Support::Honoured, "Initial members, as comma-separated name=url pairs. If empty, the cluster consists of this member."),
    flag("Clustering", "initial-cluster-state", Kind::Text, "new", Support::Honoured, "Set to new to bootstrap a cluster, or to existing to join one. Ignored if the data directory is initialized."),
    flag("Clustering", "initial-cluster-token", Kind::Text, "etcd-cluster", Support::Honoured, "Token that distinguishes this cluster from others during bootstrap."),
    flag("Clustering", "advertise-client-urls", Kind::Text, "http://localhost:2379", Support::Honoured, "Comma-separated client URLs to advertise to the cluster and its clients."),
    flag("Clustering", "discovery-token", Kind::Text, "", Support::Honoured, "Token of the cluster in the v3 discovery service."),
    flag("Clustering", "discovery-endpoints", Kind::Text, "", Support::Honoured, "Comma-separated endpoints of the v3 discovery service."),
    flag("Clustering", "discovery-dial-timeout", Kind::Time, "2s", Support::Honoured, "Timeout for connecting to the discovery service."),
    flag("Clustering", "discovery-request-timeout", Kind::Time, "5s", Support::Honoured, "Timeout for requests to the discovery service."),
    flag("Clustering", "discovery-keepalive-time", Kind::Time, "2s", Support::Honoured, "Interval between keepalive pings to the discovery service."),
    flag("Clustering", "discovery-keepalive-timeout", Kind::Time, "6s", Support::Honoured, "Time to wait for a ping response from the discovery service."),
    flag("Clustering", "discovery-insecure-transport", Kind::Switch, "true", Support::Honoured, "Connect to the discovery service without TLS."),
    flag("Clustering", "discovery-insecure-skip-tls-verify", Kind::Switch, "false", Support::Honoured, "Do not verify the certificate of the discovery service."),
    flag("Clustering", "discovery-cert", Kind::Text, "", Support::Honoured, "Path to the client certificate for the discovery service."),
    flag("Clustering", "discovery-key", Kind::Text, "", Support::Honoured, "Path to the client key for the discovery service."),
    flag("Clustering", "discovery-cacert", Kind::Text, "", Support::Honoured, "Path to the CA bundle that verifies the discovery service."),
    flag("Clustering", "discovery-user", Kind::Text, "", Support::Honoured, "Username for the discovery service."),
    flag("Clustering", "discovery-password", Kind::Text, "", Support::Honoured, "Password for the discovery service."),
    flag("Clustering", "discovery-fallback", Kind::Text, "exit", Support::Honoured, "Behavior when discovery fails. Only exit is supported, as in etcd 3.6 and later."),
    flag("Clustering", "discovery-srv", Kind::Text, "", Support::Honoured, "DNS domain whose SRV records list the initial members."),
    flag("Clustering", "discovery-srv-name", Kind::Text, "", Support::Honoured, "Suffix of the SRV service name."),
    flag("Clustering", "strict-reconfig-check", Kind::Switch, "true", Support::Honoured, "Reject membership changes that would cause quorum loss."),
    flag("Clustering", "pre-vote", Kind::Switch, "true", Support::Honoured, "Run a pre-vote before each election so that a rejoining member does not disrupt the cluster."),
    flag("Clustering", "auto-compaction-mode", Kind::Text, "periodic", Support::Honoured, "How to interpret --auto-compaction-retention: periodic or revision."),
    flag("Clustering", "auto-compaction-retention", Kind::Text, "0", Support::Honoured, "History to keep: hours or a duration in periodic mode, a number of revisions in revision mode. 0 disables automatic compaction."),
    flag("Clustering", "v2-deprecation", Kind::Text, "write-only", Support::Ignored, "Deprecation phase of the v2 store. Always write-only."),
    flag("Security", "cert-file", Kind::Text, "", Support::Honoured, "Path to the TLS certificate for client URLs."),
    flag("Security", "key-file", Kind::Text, "", Support::Honoured, "Path to the TLS key for client URLs."),
    flag("Security", "client-cert-file", Kind::Text, "", Support::Honoured, "Path to a separate certificate for outgoing client connections."),
    flag("Security", "client-key-file", Kind::Text, "", Support::Honoured, "Path to the key of --client-cert-file."),
    flag("Security", "client-cert-auth", Kind::Switch, "false", Support::Honoured, "Require clients to present a certificate signed by the trusted CA."),
    flag("Security", "client-crl-file", Kind::Text, "", Support::Honoured, "Path to the revocation list for client certificates."),
    flag("Security", "client-cert-allowed-cn", Kind::Text, "", Support::Honoured, "Comma-separated common names allowed in client certificates. etcd supports this only in the config file."),
    flag("Security", "client-cert-allowed-hostname", Kind::Text, "", Support::Honoured, "Comma-separated host names allowed in client certificates."),
    flag("Security", "trusted-ca-file", Kind::Text, "", Support::Honoured, "Path to the CA bundle that verifies client certificates."),
    flag("Security", "auto-tls", Kind::Switch, "false", Support::Honoured, "Generate a self-signed certificate for client URLs."),
    flag("Security", "peer-cert-file", Kind::Text, "", Support::Honoured, "Path to the TLS certificate for peer URLs."),
    flag("Security", "peer-key-file", Kind::Text, "", Support::Honoured, "Path to the TLS key for peer URLs."),
    flag("Security", "peer-client-cert-file", Kind::Text, "", Support::Honoured, "Path to a separate certificate for outgoing peer connections."),
    flag("Security", "peer-client-key-file", Kind::Text, "", Support::Honoured, "Path to the key of --peer-client-cert-file."),
    flag("Security", "peer-client-cert-auth", Kind::Switch, "false", Support::Honoured, "Require peers to present a certificate signed by the trusted peer CA."),
    flag("Security", "peer-trusted-ca-file", Kind::Text, "", Support::Honoured, "Path to the CA bundle that verifies peer certificates."),
    flag("Security", "peer-auto-tls", Kind::Switch, "false", Support::Honoured, "Generate a self-signed certificate for peer URLs."),
    flag("Security", "peer-crl-file", Kind::Text, "", Support::Honoured, "Path to the revocation list for peer certificates."),
    flag("Security", "peer-cert-allowed-cn", Kind::Text, "", Support::Honoured, "Comma-separated common names allowed in peer certificates."),
    flag("Security", "peer-cert-allowed-hostname", Kind::Text, "", Support::Honoured, "Comma-separated host names allowed in peer certificates."),
    flag("Security", "peer-skip-client-san-verification", Kind::Switch, "false", Support::Honoured, "Do not check that a peer's certificate matches the address that it connects from."),
    flag("Security", "cipher-suites", Kind::Text, "", Support::Honoured, "Comma-separated TLS cipher suites, by their Go names."),
    flag("Security", "tls-max-version", Kind::Text, "", Support::Honoured, "Maximum TLS version: TLS1.2 or TLS1.3. If empty, TLS1.3 is used."),
    flag("Security", "self-signed-cert-validity", Kind::Count, "1", Support::Honoured, "Validity period of generated certificates in years."),
    flag("Security", "tls-min-version", Kind::Text, "TLS1.2", Support::Honoured, "Minimum TLS version: TLS1.2 or TLS1.3."),
    flag("Security", "cors", Kind::Text, "*", Support::Honoured, "Comma-separated origins allowed for CORS requests. * allows all."),
    flag("Security", "host-whitelist", Kind::Text, "*", Support::Honoured, "Comma-separated host names accepted in plaintext HTTP requests. * allows all."),
    flag("Auth", "auth-token", Kind::Text, "simple", Support::Honoured, "Token type: simple, or jwt,pub-key=...,priv-key=...,sign-method=...,ttl=..."),
    flag("Auth", "bcrypt-cost", Kind::Count, "10", Support::Honoured, "bcrypt cost for hashing passwords."),
    flag("Auth", "auth-token-ttl", Kind::Count, "300", Support::Honoured, "Lifetime of simple tokens in seconds."),
    flag("Profiling and monitoring", "enable-pprof", Kind::Switch, "false", Support::Ignored, "Serve Go runtime profiles over HTTP. Quorate has no Go runtime."),
    flag("Profiling and monitoring", "metrics", Kind::Text, "basic", Support::Honoured, "Level of detail of the metrics: basic or extensive."),
    flag("Profiling and monitoring", "listen-metrics-urls", Kind::Text, "", Support::Honoured, "Comma-separated additional URLs that serve /metrics and the health endpoints."),
    flag("Logging", "logger", Kind::Text, "zap", Support::Honoured, "Logger to use. Only zap is supported."),
    flag("Logging", "log-outputs", Kind::Text, "default", Support::Honoured, "Comma-separated log targets: default, stderr, stdout, systemd/journal or file paths."),
    flag("Logging", "log-level", Kind::Text, "info", Support::Honoured, "Log level: debug, info, warn, error, panic or fatal."),
    flag("Logging", "log-format", Kind::Text, "json", Support::Honoured, "Log format: json or console."),
    flag("Logging", "enable-log-rotation", Kind::Switch, "false", Support::Honoured, "Rotate the log file. Requires exactly one file in --log-outputs."),
    flag("Logging", "log-rotation-config-json", Kind::Text, "{\"maxsize\": 100, \"maxage\": 0, \"maxbackups\": 0, \"localtime\": false, \"compress\": false}", Support::Honoured, "Log rotation settings: maxsize (MB), maxage (days), maxbackups, localtime and compress."),
    flag("Logging", "warning-unary-request-duration", Kind::Time, "300ms", Support::Honoured, "Log a warning for unary requests that take longer than this."),
    flag("Tracing", "enable-distributed-tracing", Kind::Switch, "false", Support::Ignored, "Export OpenTelemetry traces. Quorate does not support tracing."),
    flag("Tracing", "distributed-tracing-address", Kind::Text, "localhost:4317", Support::Ignored, "Address of the trace collector."),
    flag("Tracing", "distributed-tracing-service-name", Kind::Text, "etcd", Support::Ignored, "Service name in traces."),
    flag("Tracing", "distributed-tracing-instance-id", Kind::Text, "", Support::Ignored, "Instance ID in traces."),
    flag("Tracing", "distributed-tracing-sampling-rate", Kind::Signed, "0", Support::Ignored, "Number of spans to sample per million."),
    flag("Features", "corrupt-check-time", Kind::Time, "12h", Support::Honoured, "Interval at which the leader compares the members' data hashes. 0 disables the check. etcd defaults to 0."),
    flag("Features", "compact-hash-check-time", Kind::Time, "1m", Support::Honoured, "Interval at which the leader compares the members' compaction hashes (feature gate CompactHashCheck)."),
    flag("Features", "compaction-batch-limit", Kind::Signed, "0", Support::Honoured, "Maximum number of revisions deleted per compaction batch. 0 means 1000."),
    flag("Features", "compaction-sleep-interval", Kind::Time, "0", Support::Honoured, "Pause between compaction batches. 0 means 10ms."),
    flag("Features", "watch-progress-notify-interval", Kind::Time, "0", Support::Honoured, "Interval between watch progress notifications. 0 means 10m."),
    flag("Features", "warning-apply-duration", Kind::Time, "100ms", Support::Honoured, "Log a warning for requests that take longer than this to apply."),
    flag("Features", "bootstrap-defrag-threshold-megabytes", Kind::Count, "0", Support::Honoured, "Defragment at startup if at least this many megabytes can be freed. 0 disables it."),
    flag("Features", "max-learners", Kind::Signed, "1", Support::Honoured, "Maximum number of learners in the cluster."),
    flag("Features", "downgrade-check-time", Kind::Time, "5s", Support::Honoured, "Interval at which the leader checks whether a downgrade has finished."),
    flag("Features", "auto-promote-learners", Kind::Switch, "false", Support::Honoured, "Promote learners automatically once they have caught up. Quorate only."),
    flag("Features", "nospace-disarm-after", Kind::Time, "30s", Support::Honoured, "After raising NOSPACE, reclaim free space and disarm the alarm once the database has stayed well below the quota for this long. 0 disables it, as in etcd. Quorate only."),
    flag("Features", "max-answer-bytes-in-flight", Kind::Count, "0", Support::Honoured, "Maximum total size in bytes of responses that wait to be sent to clients. 0 means 512 MiB. Quorate only."),
    flag("Features", "max-request-bytes-in-flight", Kind::Count, "0", Support::Honoured, "Maximum total size in bytes of partly received requests and pending large writes. 0 means 256 MiB. Quorate only."),
    flag("Unsafe", "force-new-cluster", Kind::Switch, "false", Support::Honoured, "Create a new single-member cluster from this data directory."),
    flag("Unsafe", "unsafe-no-fsync", Kind::Switch, "false", Support::Honoured, "Disable fsync. Acknowledged writes are lost if the host crashes."),
    flag("Other", "config-file", Kind::Text, "", Support::Honoured, "Path to a YAML or JSON config file. If set, all other flags and environment variables are ignored."),
    flag("Retired", "cluster-active-size", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "cluster-remove-delay", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "cluster-sync-interval", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "config", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "force", Kind::Switch, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "max-result-buffer", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "max-retry-attempts", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "peer-heartbeat-interval", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "peer-election-timeout", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "retry-interval", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "snapshot", Kind::Switch, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "v", Kind::Switch, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "vv", Kind::Switch, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "proxy-failure-wait", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "proxy-refresh-interval", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "proxy", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "proxy-dial-timeout", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "proxy-read-timeout", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "proxy-write-timeout", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "debug", Kind::Switch, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "log-package-levels", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "experimental-enable-v2v3", Kind::Text, "", Support::Ignored, "Removed from etcd."),
    flag("Retired", "experimental-wait-cluster-ready-timeout", Kind::Text, "", Support::Ignored, "Removed from etcd."),
];

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn names_are_unique() {
        let mut seen = HashSet::new();
        for flag in FLAGS {
            assert!(seen.insert(flag.name), "{} twice", flag.name);
        }
    }

    /// The name of every supported flag appears in the code that builds the configuration.
    #[test]
    fn honoured_flags_are_read() {
        let readers = [
            include_str!("validation.rs"),
            include_str!("safeguards.rs"),
            include_str!("discovery.rs"),
            include_str!("gates.rs"),
            include_str!("log.rs"),
            include_str!("parse.rs"),
            include_str!("security.rs"),
        ];
        for flag in FLAGS.iter().filter(|flag| flag.support == Support::Honoured) {
            let quoted = format!("\"{}\"", flag.name);
            assert!(readers.iter().any(|text| text.contains(&quoted)), "{} is not read", flag.name);
        }
    }
}
