//! Name lookups with the rules of Go's resolver, which etcd uses (`docs/adr/0018-connections.md`).

mod config;
mod exchange;
mod hosts;
mod lookup;
mod order;
mod resolver;

pub use lookup::{
    LOOKUP_TIMEOUT, lookup_address, lookup_host, lookup_host_blocking, lookup_host_within,
    lookup_timed_out,
};
pub use resolver::{Dns, Target, is_lookup_failure};
