//! Test suites for the whole crate. Unit tests are next to their modules.

mod backend;
mod conformance;
mod damage;
mod invalid_state;
mod model;
mod power_loss;
mod power_loss_process;
