//! The names of etcd's buckets, in file order.

/// Raised alarms.
pub const ALARM: &str = "alarm";
/// `authEnabled`, `authRevision`.
pub const AUTH: &str = "auth";
/// Roles by name.
pub const AUTH_ROLES: &str = "authRoles";
/// Users by name.
pub const AUTH_USERS: &str = "authUsers";
/// `clusterVersion`, `downgrade`.
pub const CLUSTER: &str = "cluster";
/// Revisions of keys.
pub const KEY: &str = "key";
/// Leases by id.
pub const LEASE: &str = "lease";
/// Members by id.
pub const MEMBERS: &str = "members";
/// IDs of removed members, which can never rejoin.
pub const MEMBERS_REMOVED: &str = "members_removed";
/// Metadata about the database itself.
pub const META: &str = "meta";

/// v2 API keys. Specific to Quorate, and present only if that API was used.
pub const V2: &str = "quorate_v2";
/// etcd's v2 store as JSON. Only in the export of a survivor; a restore moves it to the `.snap` file.
pub const ETCD_V2: &str = "etcd_v2";

/// All buckets that etcd 3.4 to 3.7 create, sorted.
pub const ALL: [&str; 10] =
    [ALARM, AUTH, AUTH_ROLES, AUTH_USERS, CLUSTER, KEY, LEASE, MEMBERS, MEMBERS_REMOVED, META];
