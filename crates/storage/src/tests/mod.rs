//! Suites over the whole crate. Tests of one file lie in that file.

mod backend;
mod conformance;
mod damage;
mod invalid_state;
mod model;
mod power_loss;
mod power_loss_process;
