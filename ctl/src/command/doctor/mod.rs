//! `doctor`: a one-shot audit of a cluster, with the same rules as the dashboard.

mod bundle;
mod run;
mod text;

pub use run::{Args, UNKNOWN, run};
