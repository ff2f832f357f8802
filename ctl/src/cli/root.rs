//! The top-level commands of etcdctl and etcdutl. The order matches etcdctl's, because "did you
//! mean" suggestions follow it. Each command's module defines its arguments.

use super::Global;
use crate::command as c;
use clap::{Parser, Subcommand};

/// Command-line client for etcd and Quorate, compatible with etcdctl
#[derive(Parser, Debug)]
#[command(
    after_help = "Run the `options` command to list the global options. Each can also be set in the\n\
                  environment as QUORATECTL_<OPTION> or ETCDCTL_<OPTION>.\n\
                  Set ETCDCTL_API=2 to use the v2 commands (set, ls, mkdir, exec-watch, …).\n\n\
                  Exit codes: 0 success, 1 error or timeout, 2 connection or login failed,\n\
                  3 invalid input, 4 unsupported value, 5 interrupted, 6 I/O error,\n\
                  128 invalid arguments.\n\n\
                  Manual: /usr/share/doc/quorate/docs (under /usr/local with the tarball)"
)]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand, Debug)]
pub enum Command {
    Get(c::get::Args),
    Put(c::put::Args),
    Del(c::del::Args),
    Txn(c::txn::Args),
    Compaction(c::compaction::Args),
    Alarm(c::alarm::Args),
    Defrag(c::defrag::Args),
    Endpoint(c::endpoint::Args),
    MoveLeader(c::move_leader::Args),
    Watch(c::watch::Args),
    Version(c::version::Args),
    Lease(c::lease::Args),
    Member(c::member::Args),
    Snapshot(c::snapshot::Args),
    MakeMirror(c::make_mirror::Args),
    Lock(c::lock::Args),
    Elect(c::elect::Args),
    Auth(c::auth::Args),
    User(c::user::Args),
    Role(c::role::Args),
    Check(c::check::Args),
    Completion(c::completion::Args),
    Downgrade(c::downgrade::Args),
    Options(c::options::Args),
    /// Prints the HashKV of a snapshot file or a stopped member's data directory
    Hashkv(c::snapshot_file::HashArgs),
    /// Migrates a stopped etcd member's database to the schema of another release
    Migrate(c::data_dir::MigrateArgs),
    Du(c::du::Args),
    Repair(c::repair::Args),
    Detect(c::detect::Args),
    #[command(hide = true)]
    PrintPem(c::print_pem::Args),
    #[command(hide = true)]
    Probe(c::probe::Args),
}

/// Offline tool for snapshots and stopped members' data directories, compatible with etcdutl
#[derive(Parser, Debug)]
pub struct Utl {
    /// Output format: simple, json, fields or table
    #[arg(short, long, global = true, default_value = "simple")]
    pub write_out: String,
    /// How long to wait for a file lock; 0 waits forever
    #[arg(long, global = true, default_value = "10s", value_parser = super::duration)]
    pub timeout: std::time::Duration,
    #[command(subcommand)]
    pub command: UtlCommand,
}

#[derive(Subcommand, Debug)]
pub enum UtlCommand {
    /// Inspects, exports and restores snapshots
    Snapshot {
        #[command(subcommand)]
        action: c::snapshot_file::Action,
    },
    /// Prints the HashKV of a snapshot file or a stopped member's data directory
    Hashkv(c::snapshot_file::HashArgs),
    /// Defragments a stopped member's database to reclaim disk space
    Defrag(c::data_dir::DefragArgs),
    /// Migrates a stopped etcd member's database to the schema of another release
    Migrate(c::data_dir::MigrateArgs),
    Version(c::version::Args),
    Completion(c::completion::Args),
}
