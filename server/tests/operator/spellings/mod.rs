//! Addresses and paths as people type them, compared with etcd 3.7.4 and its tools.
//!
//! `cases` spells each flag, and lists the intentional differences. `lab` runs a server, and `outcome` observes it.

mod cases;
mod lab;
mod outcome;
mod servers;
mod tools;
