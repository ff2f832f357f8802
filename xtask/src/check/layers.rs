//! Checks imports between the server's components against the layering in `docs/ARCHITECTURE.md`, and those between the
//! modules of `recovery` against the layering in its `lib.rs`.
//!
//! `manifests` checks dependencies between crates. This rule also covers components that share a crate.

use super::source::{Source, Violation};

/// Components that any other may import, and that import no other.
const LEAVES: [&str; 3] = ["types", "clock", "metrics"];
/// Components that hold replicated state. They never import each other.
const STATE: [&str; 6] = ["mvcc", "v2", "lease", "auth", "cluster", "alarm"];

/// What each component may import, besides the leaves. `"STATE"` stands for all components in `STATE`.
const ALLOWED: [(&str, &[&str]); 21] = [
    ("main", &["cli", "config", "logging", "node"]),
    ("cli", &["config", "logging", "node"]),
    ("logging", &["config"]),
    ("config", &[]),
    (
        "node",
        &["config", "logging", "api", "http", "tasks", "raft", "apply", "STATE", "storage", "tls"],
    ),
    ("api", &["config", "http", "apply", "raft", "STATE", "storage", "tls"]),
    ("tasks", &["config", "apply", "raft", "STATE", "storage"]),
    ("apply", &["raft", "STATE", "storage"]),
    // Raft drives the state machine through its own trait, so it needs `cluster` for the members but never `apply`.
    ("raft", &["cluster", "storage", "tls"]),
    ("http", &["tls"]),
    ("tls", &[]),
    ("mvcc", &["storage"]),
    ("v2", &[]),
    ("lease", &["storage"]),
    ("auth", &["storage"]),
    ("cluster", &["storage"]),
    ("alarm", &["storage"]),
    ("storage", &[]),
    ("types", &[]),
    ("clock", &[]),
    ("metrics", &[]),
];

/// Crates that contain several components, one per top-level module.
const COMPOUND_CRATES: [&str; 2] = ["server", "state"];
/// Components that are whole crates. The server also imports `quorate_metrics` as `crate::metrics`.
const COMPONENT_CRATES: [&str; 8] =
    ["metrics", "storage", "tls", "mvcc", "v2", "raft", "apply", "http"];

const RECOVERY: &str = "crates/tools/recovery/src/";
/// The layers of `recovery`, lowest first. A module may import only those that are listed before it.
const RECOVERY_LAYERS: [&[&str]; 8] = [
    &["error", "text", "facts", "inventory", "k3s", "chart", "hook_processes"],
    &["prober", "access", "operator", "member", "survivor", "host", "addresses"],
    &["options", "sources", "decision"],
    &["in_place", "in_pods", "request", "journal", "rollback"],
    &["workspace", "snapshot", "losses", "summary", "unprotected", "afterwards"],
    &["examined", "situation", "question", "preflight", "succession", "write_test", "pods"],
    &["steps", "plan", "report"],
    &["rejoin", "recovery", "undo", "planner"],
];

pub fn check(sources: &[Source]) -> Vec<Violation> {
    let server = sources.iter().flat_map(violations);
    server.chain(sources.iter().flat_map(recovery_violations)).collect()
}

fn recovery_violations(source: &Source) -> Vec<Violation> {
    let Some(inside) = source.path.strip_prefix(RECOVERY).filter(|inside| *inside != "lib.rs")
    else {
        return Vec::new();
    };
    let module = inside.split(['/', '.']).next().unwrap_or(inside);
    let rank = |name: &str| RECOVERY_LAYERS.iter().copied().flatten().position(|own| *own == name);
    let Some(own_rank) = rank(module) else {
        let message = format!(
            "`{module}` is in no layer. Add it to {RECOVERY}lib.rs and to xtask/src/check/layers.rs."
        );
        return vec![Violation::new(&source.path, 0, message)];
    };
    let mut found = Vec::new();
    for (line, target) in imports_under(source, &crate_roots(inside)) {
        let message = match rank(&target) {
            Some(rank) if rank <= own_rank => continue,
            Some(_) => format!(
                "`{module}` imports `{target}`, which {RECOVERY}lib.rs lists after it. Move the code to a lower layer, or let \
                 the caller pass it in."
            ),
            // A test module's `use super::*`.
            None if target.is_empty() => continue,
            None => format!(
                "Import `{target}` from the module that defines it. A re-export hides the layer."
            ),
        };
        found.push(Violation::new(&source.path, line, message));
    }
    found
}

fn violations(source: &Source) -> Vec<Violation> {
    let Some(component) = component_of(&source.path) else { return Vec::new() };
    let mut found = Vec::new();
    if !is_component(component) {
        let message = format!(
            "`{component}` is not a server component listed in docs/ARCHITECTURE.md. Move the file into one, or add the component \
             there and in xtask/src/check/layers.rs."
        );
        found.push(Violation::new(&source.path, 0, message));
        return found;
    }
    for (line, target) in imports(source) {
        if target != component && is_component(&target) && !may_import(component, &target) {
            let message = format!(
                "`{component}` imports `{target}`, which docs/ARCHITECTURE.md does not allow. Move the code to a lower layer, or let \
                 the caller pass it in."
            );
            found.push(Violation::new(&source.path, line, message));
        }
    }
    found
}

fn is_component(name: &str) -> bool {
    LEAVES.contains(&name) || ALLOWED.iter().any(|(component, _)| *component == name)
}

fn may_import(component: &str, target: &str) -> bool {
    if LEAVES.contains(&component) {
        return false;
    }
    let row = ALLOWED.iter().find(|(name, _)| *name == component).map_or(&[][..], |(_, row)| *row);
    LEAVES.contains(&target)
        || row.contains(&target)
        || (row.contains(&"STATE") && STATE.contains(&target))
}

/// `server/src/api/kv.rs` → `api`, `server/src/main.rs` → `main`, `crates/server/metrics/src/set.rs` → `metrics`. The `lib.rs` of a
/// crate with several components belongs to none.
fn component_of(path: &str) -> Option<&str> {
    let (dir, inside) = split_at_src(path)?;
    if COMPONENT_CRATES.contains(&dir) {
        return Some(dir);
    }
    let first = inside.split('/').next()?;
    let component = first.trim_end_matches(".rs");
    (COMPOUND_CRATES.contains(&dir) && component != "lib" && component != "bin")
        .then_some(component)
}

/// `crates/server/raft/src/log/mod.rs` → (`raft`, `log/mod.rs`).
fn split_at_src(path: &str) -> Option<(&str, &str)> {
    let inside = ["crates/server/", "crates/shared/"].iter().find_map(|dir| path.strip_prefix(dir));
    inside.unwrap_or(path).split_once("/src/")
}

/// Whether the file is the `lib.rs` of one of the server's crates.
pub fn is_server_crate_root(path: &str) -> bool {
    matches!(split_at_src(path), Some((name, "lib.rs")) if COMPONENT_CRATES.contains(&name) || COMPOUND_CRATES.contains(&name))
}

/// The directory that holds a file's submodules.
pub fn module_dir(path: &str) -> &str {
    let stem = path.trim_end_matches(".rs");
    ["/mod", "/lib", "/main"].iter().find_map(|name| stem.strip_suffix(name)).unwrap_or(stem)
}

/// The components that a file imports, with line numbers. An import is a crate name, a `crate::` path in a compound crate, or a
/// chain of `super::` that leaves the file's component.
fn imports(source: &Source) -> Vec<(usize, String)> {
    let mut roots: Vec<String> =
        COMPOUND_CRATES.iter().map(|name| format!("quorate_{name}::")).collect();
    let (dir, inside) = split_at_src(&source.path).unwrap_or_default();
    if COMPOUND_CRATES.contains(&dir) {
        roots.extend(crate_roots(inside));
    }
    let mut found = imports_under(source, &roots);
    for component in COMPONENT_CRATES {
        let lines = find_paths(source, &format!("quorate_{component}"));
        found.extend(lines.into_iter().map(|(_, line)| (line, component.to_owned())));
    }
    found
}

/// The two ways in which a file names the root of its crate. `inside` is its path below `src`.
fn crate_roots(inside: &str) -> [String; 2] {
    ["crate::".to_owned(), "super::".repeat(module_dir(inside).split('/').count())]
}

/// The names that follow one of the `roots` in a path, with line numbers.
fn imports_under(source: &Source, roots: &[String]) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for root in roots {
        for (at, line) in find_paths(source, root) {
            let names = first_segments(&source.code[at + root.len()..]);
            found.extend(names.into_iter().map(|name| (line, name)));
        }
    }
    found
}

/// The offset and line of each path that starts with `root`.
fn find_paths(source: &Source, root: &str) -> Vec<(usize, usize)> {
    let is_ident = |c: char| c.is_alphanumeric() || c == '_';
    let is_match = |at: &usize| {
        let before = source.code[..*at].chars().next_back();
        let after = source.code[at + root.len()..].chars().next();
        let is_longer_name = root.ends_with(is_ident) && after.is_some_and(is_ident);
        !before.is_some_and(|c| is_ident(c) || c == ':') && !is_longer_name
    };
    let places = source.code.match_indices(root).map(|(at, _)| at).filter(is_match);
    places.map(|at| (at, source.code[..at].matches('\n').count() + 1)).collect()
}

/// `storage::Batch` → storage; `{mvcc::{A, B}, lease}` → mvcc, lease.
fn first_segments(rest: &str) -> Vec<String> {
    let name = |text: &str| -> String {
        text.trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect()
    };
    let Some(group) = rest.strip_prefix('{') else { return vec![name(rest)] };
    let (mut depth, mut names, mut start) = (0_i32, Vec::new(), 0);
    for (at, c) in group.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth == 0 => {
                names.push(name(&group[start..at]));
                break;
            }
            '}' => depth -= 1,
            ',' if depth == 0 => {
                names.push(name(&group[start..at]));
                start = at + 1;
            }
            _ => {}
        }
    }
    names.retain(|name| !name.is_empty());
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &str, text: &str) -> Vec<usize> {
        check(&[Source::new(path, text)]).iter().map(|found| found.line).collect()
    }

    #[test]
    fn imports_of_lower_layers_are_allowed() {
        let text = "use crate::raft::Propose;\nuse crate::{mvcc::{A, B}, types::C};\n";
        assert!(lines("server/src/api/kv.rs", text).is_empty());
        assert!(
            lines("crates/server/apply/src/machine.rs", "use quorate_state::lease::Lessor;")
                .is_empty()
        );
        assert!(
            lines("crates/server/state/src/lease/lessor.rs", "use crate::clock::Clock;").is_empty()
        );
        assert!(
            lines("crates/server/apply/src/machine.rs", "use quorate_raft::Machine;").is_empty()
        );
        assert!(lines("server/src/main.rs", "use quorate_server::cli;").is_empty());
    }

    #[test]
    fn imports_of_higher_layers_are_caught() {
        assert_eq!(lines("server/src/tasks/tick.rs", "//! x\nuse crate::node::run;"), [2]);
        assert_eq!(lines("crates/server/state/src/types.rs", "fn f() { crate::lease::go() }"), [1]);
        assert_eq!(
            lines("crates/server/raft/src/start.rs", "use quorate_state::auth::AuthView;"),
            [1]
        );
        assert_eq!(
            lines("crates/server/apply/src/put.rs", "use quorate_server::config::Config;"),
            [1]
        );
    }

    /// State components never import each other, nor do request handlers and background tasks.
    #[test]
    fn imports_within_a_layer_are_caught() {
        assert_eq!(
            lines("crates/server/state/src/auth/view.rs", "use crate::{clock::X, lease::L};"),
            [1]
        );
        assert_eq!(
            lines("crates/server/mvcc/src/put.rs", "use quorate_state::{clock::X, lease::L};"),
            [1]
        );
        assert_eq!(lines("server/src/tasks/tick.rs", "use crate::api::Kv;"), [1]);
    }

    #[test]
    fn a_leaf_that_imports_is_caught() {
        assert_eq!(lines("crates/server/state/src/clock.rs", "use crate::types::Time;"), [1]);
    }

    /// A `super::` chain counts only if it leaves its component.
    #[test]
    fn super_is_followed() {
        assert_eq!(
            lines("crates/server/state/src/auth/view.rs", "use super::super::lease::L;"),
            [1]
        );
        assert!(lines("crates/server/state/src/auth/view.rs", "use super::lease::L;").is_empty());
        assert_eq!(lines("crates/server/state/src/auth/mod.rs", "use super::lease::L;"), [1]);
    }

    #[test]
    fn an_unlisted_component_is_caught() {
        assert_eq!(lines("server/src/cache/mod.rs", "//! x"), [0]);
    }

    #[test]
    fn whole_crates_are_components() {
        assert!(lines("server/src/api/pages.rs", "use quorate_metrics::Metrics;").is_empty());
        assert_eq!(lines("server/src/config/parse.rs", "use quorate_storage::Batch;"), [1]);
        assert_eq!(lines("crates/server/metrics/src/set.rs", "use quorate_storage::Batch;"), [1]);
        assert!(lines("crates/server/metrics/src/set.rs", "use crate::raft::Lag;").is_empty());
    }

    #[test]
    fn a_module_of_recovery_imports_only_earlier_ones() {
        let lines = |file: &str, text| lines(&format!("{RECOVERY}{file}"), text);
        assert!(lines("planner/next.rs", "use crate::error::Result;\nuse super::mode;").is_empty());
        assert!(lines("journal.rs", "mod tests { use super::*; }").is_empty());
        assert_eq!(lines("error.rs", "use crate::planner::Question;"), [1]);
        assert_eq!(lines("request.rs", "use super::journal::Journal;"), [1]);
        assert_eq!(lines("steps/fence.rs", "use crate::Recovery;"), [1]);
        assert_eq!(lines("unlisted.rs", "//! x"), [0]);
    }

    #[test]
    fn comments_and_strings_are_not_imports() {
        assert!(
            lines("server/src/tasks/tick.rs", "// crate::node::run\nlet a = \"crate::api\";")
                .is_empty()
        );
    }
}
