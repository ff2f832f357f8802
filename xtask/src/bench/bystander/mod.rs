//! `cargo xtask bench-bystander`: measures what one heavy client, the neighbour, does to a light one, the bystander.

mod command;
mod neighbour;
mod report;
mod run;
mod sample;

pub use command::{Options, run};
