//! `quorate demo`: the whole product on a temporary cluster. It opens the dashboard with a guided tour, or with `--headless`
//! runs the steps and verifies each.

mod command;

mod dashboard;
mod headless;
mod tour;

mod disaster;
mod mistake;

mod environment;
mod load;
mod members;
mod process;
mod server;
mod tools;

mod deadline;
mod error;
mod scratch;
mod variables;

pub use command::{Arguments, run};
