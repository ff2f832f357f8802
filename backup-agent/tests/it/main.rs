//! Tests of the backup agent against real parts: real etcd processes, a real S3 server, the agent's own program.

mod backup;
mod disaster;
mod heartbeat;
mod histories;
mod many_backups;
mod moments;
mod moments_after;
mod moments_hard;
mod monitoring;
mod object_lock;
mod progress;
mod recover;
mod recover_again;
mod recover_hard;
mod recover_sources;
mod released;
mod restore;
mod s3_store;
mod s3_trouble;
mod schedule;
mod settings;
mod several_stores;
mod support;
mod timelines;
mod traps;
mod unit;
