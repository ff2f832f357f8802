//! The cluster's policy in the store, with agents on several hosts.

mod agents;
mod commands;
mod generated;
mod site;
