//! Wire messages of etcd v3.7.4 and of Quorate's own peer traffic, and the table of client-visible errors.
//!
//! Generated from `proto/*.proto`, whose package names, field numbers and types are etcd's. No logic lives here
//! beyond what both server and tools must agree on: [`errors`].

#![warn(missing_docs)]

pub mod errors;
mod secrets;

/// All messages and services as an encoded `google.protobuf.FileDescriptorSet`: what the JSON gateway is driven by.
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
    /// The KV service as a member serves it: each pair in an answer is an encoded `mvccpb.KeyValue`, which is what a row
    /// holds, and empty where there is none. Protobuf writes a message in a field as it writes bytes, so clients read the
    /// messages of [`etcdserverpb`](crate::etcdserverpb).
    stored,
    "stored/etcdserverpb"
);
