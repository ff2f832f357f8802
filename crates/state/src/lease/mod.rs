//! Leases: who holds which keys for how long. Knows no revisions and no log; `apply` brings keys and leases together.

mod checkpoint;
mod keys;
mod lessor;
mod rows;

pub use checkpoint::checkpoint_request;
pub use lessor::{LeaseInfo, Lessor, Renewal};
pub use rows::{decode_row, encode_row, row_key};

use rows::LEASE_TTL_SECONDS_MAX;
