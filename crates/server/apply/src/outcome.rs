//! The result that an applied entry returns to its proposer.

use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::AlarmMember;
use quorate_proto::stored::{DeleteRangeResponse, PutResponse, TxnResponse};

/// The response to one request, or a deterministic error that all members agree on.
pub type Outcome = Result<Reply, EtcdError>;

/// A successful response. Headers carry only the revision; the server's `api` module fills in the rest.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    Put(PutResponse),
    DeleteRange(DeleteRangeResponse),
    Txn(TxnResponse),
    /// For compactions, lease revocations and all other requests that return only the revision.
    Done {
        /// Store revision after the entry.
        revision: i64,
    },
    LeaseGrant {
        /// Store revision.
        revision: i64,
        id: i64,
        /// Granted TTL in seconds.
        ttl: i64,
    },
    Authenticated {
        /// Store revision.
        revision: i64,
        /// The auth revision at which the entry was applied.
        auth_revision: u64,
        /// Log index of the entry: the second half of a simple token.
        index: u64,
    },
    /// The password hash in the request is not valid base64. This is a reply instead of an error because [`EtcdError`]
    /// has no value for etcd's message in this case.
    BadPasswordHash,
    /// For v2 API requests, which have their own error type.
    V2(quorate_v2::Outcome),
    Alarm {
        /// Store revision.
        revision: i64,
        /// The alarms that were listed, raised or disarmed.
        alarms: Vec<AlarmMember>,
    },
}
