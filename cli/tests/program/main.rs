//! `quorate` under each of its names. These tests need no cluster.

mod dispatch;
mod help;
mod host_operation;
mod logs;
mod run;
