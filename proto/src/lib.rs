//! Wire messages of etcd v3.7.4 and of Quorate's own peer traffic, and the table of client-visible errors.
//!
//! The messages are generated from `proto/*.proto`, with etcd's package names, field numbers and types. The only logic here is
//! [`errors`], on which the server and the tools must agree.

#![warn(missing_docs)]

pub mod errors;
mod secrets;

/// All messages and services as an encoded `google.protobuf.FileDescriptorSet`. The JSON gateway uses it.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// Includes one generated package; its items are documented in the `.proto` files.
macro_rules! package {
    ($(#[$about:meta])* $name:ident, $file:literal) => {
        $(#[$about])*
        #[allow(missing_docs, clippy::all, rust_2018_idioms, rustdoc::all)]
        pub mod $name {
            tonic::include_proto!($file);
        }
    };
}

package!(mvccpb, "mvccpb");
package!(authpb, "authpb");
package!(leasepb, "leasepb");
package!(membershippb, "membershippb");
package!(etcdserverpb, "etcdserverpb");
package!(v3lockpb, "v3lockpb");
package!(v3electionpb, "v3electionpb");
package!(raftpb, "raftpb");
package!(walpb, "walpb");
package!(snappb, "snappb");
package!(quoratepb, "quoratepb");
package!(
    /// The KV service as the server implements it. Each key-value pair in a response is an encoded `mvccpb.KeyValue`, exactly as
    /// stored, or empty if absent. Protobuf encodes a message field like a bytes field, so clients decode these responses as the
    /// messages of [`etcdserverpb`](crate::etcdserverpb).
    stored,
    "stored/etcdserverpb"
);
