//! Compares the offline commands with etcdutl. Each side gets its own copy of the snapshots and
//! data directories written by etcd 3.4.23, 3.5.1 and 3.7.4 and by Quorate.

use crate::script::{self, Invocation, Run};
use crate::side::{Ports, Server, program, run_all};
use crate::{differences, must_agree};
use std::path::{Path, PathBuf};
use std::process::Command;
use testbed::{Version, programs, reference};

/// Runs the setup script, saves `<name>.db`, stops the server and keeps its data directory as
/// `<name>`.
fn prepare(name: &str, server: &Path, into: &Path) {
    let server = Server::start(server, Ports::choose(), 0, None);
    let setup = script::parse(&include_str!("scripts/utl_setup.txt").replace("$NAME", name));
    for (invocation, run) in setup.iter().zip(run_all(&setup, &program("etcdctl"), &server, into)) {
        assert_eq!(run.code, Some(0), "{}: {}", invocation.line, run.show());
    }
    let (data_dir, _dir) = server.stop();
    copy(&data_dir, &into.join(name));
}

fn copy(from: &Path, to: &Path) {
    let done = Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap();
    assert!(done.success());
}

/// Both sides use the same directory, so that paths in the output match.
fn run_side(invocations: &[Invocation], utl: &Path, prepared: &Path, work: &Path) -> Vec<Run> {
    let _ = std::fs::remove_dir_all(work);
    copy(prepared, work);
    let cut = work.join("cut.db");
    std::fs::copy(work.join("etcd37.db"), &cut).unwrap();
    std::fs::File::options().write(true).open(cut).unwrap().set_len(1000).unwrap();
    let mut flipped = std::fs::read(work.join("etcd37.db")).unwrap();
    flipped[10_000] ^= 1;
    std::fs::write(work.join("flipped.db"), flipped).unwrap();
    let run = |invocation: &Invocation| invocation.run_on_files(utl, work);
    invocations.iter().map(run).collect()
}

/// Snapshot files and data directories: status, HashKV, restore, defrag, migrate.
#[test]
fn offline_commands_match_etcdutl() {
    let dir = tempfile::tempdir().unwrap();
    let prepared = dir.path().join("prepared");
    std::fs::create_dir(&prepared).unwrap();
    let servers: [(&str, PathBuf); 4] = [
        ("etcd34", reference(Version::V3_4_23, "etcd")),
        ("etcd35", reference(Version::V3_5_1, "etcd")),
        ("etcd37", reference(Version::V3_7_4, "etcd")),
        ("quorate", programs::server().to_owned()),
    ];
    std::thread::scope(|scope| {
        for (name, server) in &servers {
            scope.spawn(|| prepare(name, server, &prepared));
        }
    });
    let invocations = script::parse(include_str!("scripts/utl.txt"));
    assert!(invocations.len() >= 80, "only {} invocations", invocations.len());
    let work = dir.path().join("work");
    let utls = [program("etcdutl"), programs::standing_in_for("etcdutl")];
    let runs = utls.map(|utl| run_side(&invocations, &utl, &prepared, &work));
    must_agree(&invocations, runs, differences::apply_utl);
}
