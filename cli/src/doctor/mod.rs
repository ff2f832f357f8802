//! `doctor`: a one-shot audit of a cluster, with the same rules as the dashboard.

mod bundle;
mod endpoints;
mod other_hosts;
mod remote;
mod run;
mod text;
mod upgrade;

pub use run::{Args, UNKNOWN, run};
