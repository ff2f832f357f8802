//! Known bugs that the simulator must find. They are planted in a copy of the source, so the shipped code contains none of them.
//! Each has a run-time switch, so one build covers them all.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::repo;
use crate::shard::Shard;

/// The environment variable that names the bug to switch on.
const VARIABLE: &str = "PLANTED_BUG";

/// Replaces the text `correct`, which occurs once in `file`, with `faulty`. Within `faulty`, `BUG` is true while the
/// bug is switched on, and `CORRECT` stands for the original text.
struct Edit {
    bug: &'static str,
    file: &'static str,
    correct: &'static str,
    faulty: &'static str,
}

const EDITS: &[Edit] = &[
    Edit {
        bug: "renewal trusts the leader flag",
        file: "server/src/api/renewals.rs",
        correct: "let term = context.confirm_leadership().await?;",
        faulty: "let term = match lessor.term().filter(|_| BUG && context.raft.is_leader()) {
            Some(term) => term, None => context.confirm_leadership().await? };",
    },
    Edit {
        bug: "raft's thread waits for the WAL sync",
        file: "crates/server/raft/src/log/store.rs",
        correct: "self.writer.push(Op::Append { entries, first_sequence, done });",
        faulty: "CORRECT
            while BUG && self.unsynced_bytes() > 0 { quorate_threads::sleep(std::time::Duration::from_millis(1)); }",
    },
    Edit {
        bug: "a removed leader reads as the only member",
        file: "crates/server/raft/src/read/read_index.rs",
        correct: "members.keys().eq([&own]);",
        faulty: "CORRECT
            let is_alone = is_alone || BUG && self.is_leader() && self.progress.membership.borrow().membership.members.len() == 1;",
    },
    Edit {
        bug: "a leader with a hung disk keeps leading",
        file: "crates/server/raft/src/disk_health/step_down.rs",
        correct: "let stalled = *stall.borrow_and_update();",
        faulty: "CORRECT let stalled = stalled.filter(|_| !BUG);",
    },
    Edit {
        bug: "forwarded requests are not retried",
        file: "server/src/api/forward.rs",
        correct: "result.as_ref().is_err_and(is_transient)",
        faulty: "CORRECT && !BUG",
    },
    Edit {
        bug: "entries are acknowledged before the sync",
        file: "crates/server/raft/src/log/group.rs",
        correct: "if !group.needs_sync {",
        faulty: "if BUG { group.append_waiters.drain(..).for_each(|done| done.io_completed(Ok(()))); } CORRECT",
    },
    Edit {
        bug: "a read index needs no quorum",
        file: "crates/server/raft/src/leadership/leader_ops.rs",
        correct: "if is_majority(",
        faulty: "if BUG || is_majority(",
    },
    Edit {
        bug: "a vote is not synced",
        file: "crates/server/raft/src/log/group.rs",
        correct: "group.is_hard_state_changed = true;\n                group.needs_sync = true;",
        faulty: "group.is_hard_state_changed = true; group.needs_sync |= !BUG;",
    },
    Edit {
        bug: "a read does not wait for its index to be applied",
        file: "crates/server/raft/src/read/read_index.rs",
        correct: "Ok(point) if shared",
        faulty: "Ok(point) if BUG || shared",
    },
    Edit {
        bug: "a watcher that catches up skips a revision",
        file: "crates/server/mvcc/src/watch/catch_up.rs",
        correct: "from: watcher.next }",
        faulty: "from: watcher.next + i64::from(BUG && state.served - watcher.next > 3) }",
    },
    Edit {
        bug: "a candidate whose lease has ended wins the election",
        file: "server/src/api/election.rs",
        correct: "caller.still_holds(entry)",
        faulty: "if BUG { return Ok(()); } CORRECT",
    },
    Edit {
        bug: "a renewal does not move the deadline",
        file: "crates/server/state/src/lease/lessor.rs",
        correct: "table.set_deadline(id, Some(deadline));\n        renewal",
        faulty: "if !BUG { table.set_deadline(id, Some(deadline)); } renewal",
    },
    Edit {
        bug: "a purge waits for a follower with a hung disk",
        file: "crates/server/raft/src/retention.rs",
        correct: "if is_cut_off {",
        faulty: "if is_cut_off && !BUG {",
    },
    Edit {
        bug: "the log is held without a limit in bytes",
        file: "crates/server/raft/src/retention.rs",
        correct: "> config.wal_limits.held_bytes_max",
        faulty: "CORRECT && !BUG",
    },
    Edit {
        bug: "the log is held until the disk is full",
        file: "crates/server/raft/src/retention.rs",
        correct: "self.free_bytes().await <",
        faulty: "!BUG && CORRECT",
    },
    Edit {
        bug: "the entries after a snapshot in transit are purged",
        file: "crates/server/raft/src/retention.rs",
        correct: "None => upto = upto.min(observed.position),",
        faulty: "None if BUG => {} CORRECT",
    },
    Edit {
        bug: "a member starts without its restored database",
        file: "crates/server/raft/src/log/reconcile.rs",
        correct: "state.reject_gap(dir, replay)?;",
        faulty: "if !BUG { CORRECT }",
    },
    Edit {
        bug: "members of different foundings accept each other",
        file: "crates/server/raft/src/founding.rs",
        correct: "let is_settled = is_from_a_leader(&self.log.committed());",
        faulty: "CORRECT let is_settled = is_settled && !BUG;",
    },
    Edit {
        bug: "a follower accepts a leader that lacks its committed entries",
        file: "crates/server/raft/src/peer/divergence.rs",
        correct: "if leader < voted",
        faulty: "if BUG || leader < voted",
    },
    Edit {
        bug: NEEDS_A_ROLLBACK,
        file: "crates/server/raft/src/peer/divergence.rs",
        correct: "if has_known_leader(&held.log_id)",
        faulty: "CORRECT && !BUG",
    },
    Edit {
        bug: "a pause counts as silence",
        file: "crates/server/raft/src/leadership/tracker.rs",
        correct: "let step_max = self.heartbeat * 3 / 2;",
        faulty: "CORRECT let step_max = if BUG { Duration::MAX } else { step_max };",
    },
    Edit {
        bug: LAZY_BULK_LANE,
        file: "crates/server/raft/src/grpc/keeper.rs",
        correct: "let mut listed_urls = self.peer.listed_urls.subscribe();",
        faulty: "CORRECT
            if BUG && self.lane == Lane::Bulk {
                while self.peer.sent_bytes.load(Relaxed) == 0 { sleep(GRACE).await; }
            }",
    },
    Edit {
        bug: SILENCE_CLOSES,
        file: "crates/server/raft/src/grpc/keeper.rs",
        correct: "self.link.set_health(source, connection, Health::InDoubt);",
        faulty: "CORRECT
            if BUG { sleep(Duration::from_secs(4)).await; connection.tasks.abort(); }",
    },
    Edit {
        bug: LATE_DIAL,
        file: "crates/server/raft/src/grpc/keeper.rs",
        correct: "Lane::Bulk => self.timing.election,",
        faulty: "Lane::Bulk if BUG => 10 * self.timing.election, CORRECT",
    },
    Edit {
        bug: NO_TUNNELS,
        file: "crates/server/raft/src/grpc/keeper.rs",
        correct: "let endpoint = self.transport.open_endpoint().await;",
        faulty: "if BUG { return; } CORRECT",
    },
];

const LAZY_BULK_LANE: &str = "the connection for entries is opened on first use";
const SILENCE_CLOSES: &str = "a silent connection is closed before another works";
const LATE_DIAL: &str = "a dead connection for entries is replaced late";
const NO_TUNNELS: &str = "a connection carries requests in one direction";
const NEEDS_A_ROLLBACK: &str = "entries with equal IDs count as equal";

/// The scenario that all seeds of a bug run. Only a few scenarios have the gRPC transport, and one in 600 random seeds shows
/// the rollback's bug.
fn scenario_for(bug: &str) -> Option<&'static str> {
    match bug {
        LAZY_BULK_LANE => Some("no-new-connections"),
        SILENCE_CLOSES | LATE_DIAL => Some("silent-loss"),
        NO_TUNNELS => Some("one-way"),
        NEEDS_A_ROLLBACK => Some("rollback"),
        _ => None,
    }
}

fn plant(edit: &Edit, source: &str) -> Result<String> {
    let Edit { bug, file, correct, faulty } = edit;
    let count = source.matches(correct).count();
    ensure!(count == 1, "{file} has {count} places for the bug \"{bug}\"; update its edit");
    let switch = format!("std::env::var({VARIABLE:?}).is_ok_and(|bug| bug == {bug:?})");
    Ok(source.replace(correct, &faulty.replace("BUG", &switch).replace("CORRECT", correct)))
}

/// Copies the tracked files to `source` in the returned directory, and plants the bugs.
/// Unchanged files keep their mtimes, so that cargo rebuilds little.
pub(super) fn copy_with_bugs() -> Result<PathBuf> {
    let home = repo::target_dir().join("planted");
    let copy = home.join("source");
    let files = repo::output(repo::git().arg("ls-files"))?;
    for file in files.lines() {
        let mut content = fs::read(repo::root().join(file)).with_context(|| file.to_owned())?;
        for edit in EDITS.iter().filter(|edit| edit.file == file) {
            content = plant(edit, str::from_utf8(&content)?)?.into_bytes();
        }
        let path = copy.join(file);
        if fs::read(&path).ok().as_ref() != Some(&content) {
            fs::create_dir_all(path.parent().unwrap_or(&copy))?;
            fs::write(&path, content).with_context(|| path.display().to_string())?;
        }
    }
    Ok(home)
}

/// Prints a Markdown table, and fails if a bug survives `runs` seeds.
pub(super) fn find_bugs(simulator: &Path, shard: Shard, first_seed: u64, runs: u64) -> Result<()> {
    let edits = shard.select(EDITS.iter().collect());
    ensure!(!edits.is_empty(), "--shard selects none of the {} bugs", EDITS.len());
    let mut survivors = Vec::new();
    println!("| planted bug | seeds | the check that failed |\n|---|---|---|");
    for Edit { bug, .. } in edits {
        let mut command = Command::new(simulator);
        command.env(VARIABLE, bug).args([format!("--seed={first_seed}"), format!("--runs={runs}")]);
        command.args(scenario_for(bug).map(|name| format!("--scenario={name}")));
        match first_failure(&String::from_utf8_lossy(&command.output()?.stdout)) {
            Some((seed, reason)) => println!("| {bug} | {} | {reason} |", seed - first_seed + 1),
            None => survivors.push(*bug),
        }
    }
    ensure!(survivors.is_empty(), "not found in {runs} seeds: {}", survivors.join("; "));
    Ok(())
}

/// The lowest seed with a line `seed N FAILED at T ms: REASON`, and its reason.
fn first_failure(output: &str) -> Option<(u64, String)> {
    let failure = |line: &str| {
        let (seed, rest) = line.strip_prefix("seed ")?.split_once(" FAILED ")?;
        Some((seed.parse().ok()?, rest.split_once(": ")?.1.to_owned()))
    };
    output.lines().filter_map(failure).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_without_bugs_does_not_pass() {
        let error = find_bugs(Path::new("unused"), "99/99".parse().unwrap(), 1, 1).unwrap_err();
        assert!(error.to_string().starts_with("--shard selects none"), "{error}");
    }

    #[test]
    fn every_bug_can_still_be_planted() {
        for edit in EDITS {
            let source = fs::read_to_string(repo::root().join(edit.file)).unwrap();
            assert_ne!(plant(edit, &source).unwrap(), source);
        }
    }
}
