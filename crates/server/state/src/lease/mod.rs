//! Leases, their TTLs and their attached keys. This module knows nothing about revisions or the log; `apply` connects
//! keys and leases.

mod checkpoint;
mod keys;
mod lessor;
mod rows;

pub use checkpoint::checkpoint_request;
pub use lessor::{LeaseInfo, Lessor, Renewal};
pub use rows::{decode_row, encode_row, row_key};

use rows::LEASE_TTL_SECONDS_MAX;
