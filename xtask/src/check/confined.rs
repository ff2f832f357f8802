//! Restricts identifiers to certain directories: for example openraft to the raft crate, and clocks to code outside the
//! deterministic state machine.

use super::source::{Source, Violation};

struct Restriction {
    word: &'static str,
    /// Path prefixes to which the restriction applies.
    within: &'static [&'static str],
    /// Path prefixes that are exempt.
    except: &'static [&'static str],
    why: &'static str,
}

const DETERMINISTIC: &[&str] = &[
    "crates/server/apply/src/",
    "crates/server/mvcc/src/",
    "crates/shared/v2/src/",
    "crates/server/state/src/lease/",
    "crates/server/state/src/auth/",
    "crates/server/state/src/cluster/",
    "crates/server/state/src/alarm/",
];
const SERVER: &[&str] = &[
    "server/src/",
    "crates/shared/storage/src/",
    "crates/server/metrics/src/",
    "crates/server/tls/src/",
    "crates/server/mvcc/src/",
    "crates/shared/v2/src/",
    "crates/server/state/src/",
    "crates/server/raft/src/",
    "crates/server/apply/src/",
    "crates/server/http/src/",
];
/// The server and the tools, as opposed to xtask and the test crates.
const PRODUCT: &[&str] = &[
    "server/src/",
    "crates/shared/storage/src/",
    "crates/server/metrics/src/",
    "crates/server/tls/src/",
    "crates/server/mvcc/src/",
    "crates/shared/v2/src/",
    "crates/server/state/src/",
    "crates/server/raft/src/",
    "crates/server/apply/src/",
    "crates/server/http/src/",
    "cli/src/",
    "ctl/src/",
    "tui/src/",
    "backup-agent/src/",
    "kubectl-plugin/src/",
    "crates/tools/",
    "crates/client/src/",
    "crates/shared/etcd-files/src/",
    "proto/src/",
    "crates/shared/sled-sync/src/",
];
const MAINS: &[&str] = &["server/src/main.rs", "cli/src/main.rs"];
const RAFT_ONLY: &str =
    "openraft may be used only in crates/server/raft/src, so that it can be replaced";
const CLOCK: &str = "the state machine must be deterministic. Let the proposer put the time or random value into the entry";
const NO_IO: &str = "the state machine must not use files, sockets or the environment. Pass the value in from the caller";
const THREADS: &str = "use quorate_threads, so that the simulator can schedule it";
/// The code that runs in the simulator.
const SIMULATED: &[&str] = &[
    "crates/server/raft/src/",
    "crates/server/apply/src/",
    "crates/server/state/src/",
    "crates/server/mvcc/src/",
    "server/src/api/",
    "server/src/tasks/",
];
const UNBOUNDED: &str = "use a bounded queue with a named limit";

const RESTRICTIONS: &[Restriction] = &[
    Restriction {
        word: "openraft",
        within: SERVER,
        except: &["crates/server/raft/src/"],
        why: RAFT_ONLY,
    },
    Restriction {
        word: "clap",
        within: &["crates/tools/recovery/src/", "crates/tools/control/src/"],
        except: &[],
        why: "recovery and control are libraries; their flags belong in cli/recover",
    },
    Restriction {
        word: "tonic",
        within: SERVER,
        except: &[
            "server/src/api/",
            "crates/server/http/src/",
            "crates/server/raft/src/",
            "server/src/node/peer_listener.rs",
            "server/src/node/discovery.rs",
        ],
        why: "tonic may be used only in server/src/api, crates/server/http/src, the peer transport and the discovery client",
    },
    Restriction {
        word: "anyhow",
        within: PRODUCT,
        except: MAINS,
        why: "anyhow is for main.rs, xtask and tests. Give the module an error enum with thiserror",
    },
    Restriction { word: "Instant::now", within: DETERMINISTIC, except: &[], why: CLOCK },
    Restriction { word: "SystemTime", within: DETERMINISTIC, except: &[], why: CLOCK },
    Restriction { word: "rand", within: DETERMINISTIC, except: &[], why: CLOCK },
    Restriction { word: "std::fs", within: DETERMINISTIC, except: &[], why: NO_IO },
    Restriction { word: "std::net", within: DETERMINISTIC, except: &[], why: NO_IO },
    Restriction { word: "std::env", within: DETERMINISTIC, except: &[], why: NO_IO },
    Restriction { word: "tokio::net", within: DETERMINISTIC, except: &[], why: NO_IO },
    Restriction { word: "tokio::fs", within: DETERMINISTIC, except: &[], why: NO_IO },
    Restriction {
        word: "task::spawn_blocking",
        within: SIMULATED,
        except: &["crates/server/raft/src/grpc/"],
        why: THREADS,
    },
    Restriction {
        word: "std::thread",
        within: SIMULATED,
        except: &["crates/server/mvcc/src/open.rs", "crates/server/mvcc/src/parallel.rs"],
        why: THREADS,
    },
    Restriction { word: "unbounded_channel", within: PRODUCT, except: &[], why: UNBOUNDED },
    Restriction { word: "mpsc::channel()", within: PRODUCT, except: &[], why: UNBOUNDED },
    Restriction { word: "todo!", within: PRODUCT, except: &[], why: "finish it, or leave it out" },
    Restriction {
        word: "unimplemented!",
        within: PRODUCT,
        except: &[],
        why: "finish it, or leave it out",
    },
];

/// Storage engine crates, each of which may be used in only one file.
const ENGINES: [&str; 2] = ["sled", "redb"];

pub fn check(sources: &[Source]) -> Vec<Violation> {
    let restrictions = RESTRICTIONS
        .iter()
        .flat_map(|restriction| sources.iter().flat_map(|source| violations(restriction, source)));
    restrictions
        .chain(ENGINES.iter().flat_map(|engine| engine_violations(engine, sources)))
        .collect()
}

fn violations(restriction: &Restriction, source: &Source) -> Vec<Violation> {
    let is_in = |places: &[&str]| places.iter().any(|place| source.path.starts_with(place));
    if !is_in(restriction.within) || is_in(restriction.except) {
        return Vec::new();
    }
    let lines = Source::lines_with(&source.product, restriction.word);
    let message = |line| {
        Violation::new(&source.path, line, format!("`{}`: {}.", restriction.word, restriction.why))
    };
    lines.into_iter().map(message).collect()
}

/// Reports every file that uses the engine, if more than one does. Matches only paths that start with the engine's
/// crate name, not modules or variables of the same name.
fn engine_violations(engine: &str, sources: &[Source]) -> Vec<Violation> {
    let path = format!("{engine}::");
    let uses_engine = |source: &&Source| {
        SERVER.iter().any(|place| source.path.starts_with(place))
            && source.product.lines().any(|line| uses_crate(line, &path))
    };
    let users: Vec<&Source> = sources.iter().filter(uses_engine).collect();
    let message = |source: &&Source| {
        let others: Vec<&str> =
            users.iter().map(|s| s.path.as_str()).filter(|path| *path != source.path).collect();
        let message = format!(
            "the crate {engine} is used in more than one file (also {}). Keep it behind the engine's trait.",
            others.join(", ")
        );
        Violation::new(&source.path, 0, message)
    };
    if users.len() > 1 { users.iter().map(message).collect() } else { Vec::new() }
}

fn uses_crate(line: &str, path: &str) -> bool {
    line.match_indices(path).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        // `engine::redb::Redb` and `self::redb::` are our own modules.
        !before.is_some_and(|c| c.is_alphanumeric() || c == '_' || c == ':')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(path: &str, text: &str) -> usize {
        check(&[Source::new(path, text)]).len()
    }

    #[test]
    fn openraft_stays_in_its_crate() {
        assert_eq!(found("server/src/node/start.rs", "use openraft::Raft;"), 1);
        assert_eq!(found("crates/server/raft/src/log.rs", "use openraft::Raft;"), 0);
        assert_eq!(found("server/src/node/start.rs", "// openraft would do this."), 0);
        assert_eq!(
            found("server/src/node/start.rs", "#[cfg(test)]\nmod tests { use openraft::A; }"),
            0
        );
    }

    #[test]
    fn tonic_is_restricted_to_transport_code() {
        assert_eq!(found("crates/server/mvcc/src/range.rs", "tonic::Status::ok()"), 1);
        assert_eq!(found("server/src/api/kv.rs", "tonic::Status::ok()"), 0);
    }

    /// If two files use an engine, both are reported.
    #[test]
    fn an_engine_has_one_file() {
        let one = Source::new("crates/shared/storage/src/sled.rs", "use sled::Db;");
        let own =
            Source::new("crates/shared/storage/src/lib.rs", "mod sled;\npub use self::sled::Sled;");
        let two = Source::new("crates/shared/storage/src/backend.rs", "fn f(db: &sled::Db) {}");
        assert!(check(&[one, own]).is_empty());
        let one = Source::new("crates/shared/storage/src/sled.rs", "use sled::Db;");
        assert_eq!(check(&[one, two]).len(), 2);
    }

    #[test]
    fn the_state_machine_uses_no_clock_randomness_or_files() {
        for text in [
            "Instant::now()",
            "SystemTime::now()",
            "rand::rng()",
            "use std::fs;",
            "std::env::var()",
        ] {
            assert_eq!(found("crates/server/apply/src/put.rs", text), 1, "{text}");
        }
        assert_eq!(found("server/src/tasks/tick.rs", "Instant::now()"), 0);
    }

    #[test]
    fn queues_are_bounded() {
        assert_eq!(found("tui/src/worker.rs", "mpsc::unbounded_channel()"), 1);
        assert_eq!(found("crates/client/src/watch.rs", "std::sync::mpsc::channel()"), 1);
        assert_eq!(found("crates/client/src/watch.rs", "mpsc::channel(QUEUE_MAX)"), 0);
    }

    #[test]
    fn anyhow_is_restricted_to_main_files() {
        assert_eq!(found("crates/client/src/lib.rs", "use anyhow::Result;"), 1);
        assert_eq!(found("cli/src/main.rs", "use anyhow::Result;"), 0);
        assert_eq!(found("xtask/src/main.rs", "use anyhow::Result;"), 0);
    }
}
