//! Networks that stop delivering without an error, for the differential test and the benchmark. A [`Scenario`] starts three members
//! behind a router, injects a [`Fault`], and measures how long it takes until they serve again. This needs root and `nft`.

mod scenario;

mod cluster;
mod gateway;
mod network;
mod trial;

pub use scenario::{Fault, Names, Scenario};
pub use trial::{Recovery, Trial, run_side_by_side};
