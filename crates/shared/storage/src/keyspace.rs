//! The keyspaces of the state, which correspond to etcd's buckets.

/// One ordered map of rows. The discriminant is the prefix byte on engines that have a single tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum Keyspace {
    /// Alarms raised and not yet disarmed.
    Alarm = 1,
    /// `authEnabled`, `authRevision`.
    Auth = 2,
    AuthRoles = 3,
    AuthUsers = 4,
    /// `clusterVersion`, `downgrade`.
    Cluster = 5,
    /// MVCC rows: revision key → `mvccpb.KeyValue`.
    Key = 6,
    Lease = 7,
    Members = 8,
    /// IDs of removed members, which can never be reused.
    MembersRemoved = 9,
    /// `consistent_index`, `term`, compaction marks, `storageVersion`, and Quorate's own marks.
    Meta = 10,
    /// The keys of the v2 API. Specific to Quorate and ignored by etcd. Absent if the v2 API was never used.
    V2 = 11,
}

impl Keyspace {
    /// All keyspaces in the order of their names, which is the order of buckets in a snapshot file.
    pub const ALL: [Keyspace; 11] = [
        Keyspace::Alarm,
        Keyspace::Auth,
        Keyspace::AuthRoles,
        Keyspace::AuthUsers,
        Keyspace::Cluster,
        Keyspace::Key,
        Keyspace::Lease,
        Keyspace::Members,
        Keyspace::MembersRemoved,
        Keyspace::Meta,
        Keyspace::V2,
    ];

    /// The bucket name, which is etcd's if etcd has this bucket.
    pub const fn name(self) -> &'static str {
        match self {
            Keyspace::Alarm => "alarm",
            Keyspace::Auth => "auth",
            Keyspace::AuthRoles => "authRoles",
            Keyspace::AuthUsers => "authUsers",
            Keyspace::Cluster => "cluster",
            Keyspace::Key => "key",
            Keyspace::Lease => "lease",
            Keyspace::Members => "members",
            Keyspace::MembersRemoved => "members_removed",
            Keyspace::Meta => "meta",
            Keyspace::V2 => quorate_etcd_files::rows::bucket::V2,
        }
    }

    /// Whether the keyspace is created only with its first row, so that a state without such rows keeps the older
    /// format.
    pub const fn is_optional(self) -> bool {
        matches!(self, Keyspace::V2)
    }
}
