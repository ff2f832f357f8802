//! Checks the dependencies between workspace crates, and that every crate inherits the workspace's lints.

use std::collections::BTreeSet;

use super::source::Violation;

/// Test programs for third-party clients, which are not workspace members.
const THIRD_PARTY: &str = "server/tests/clients/";

/// The start of the comment that justifies crate-specific lints.
const OWN_LINTS: &str = "# The workspace's lints, but";

/// The product that a crate belongs to, which its directory shows.
#[derive(Clone, Copy, PartialEq)]
enum Product {
    Server,
    Tools,
    Both,
    /// Tests, packaging and `xtask`.
    Neither,
}

impl Product {
    fn of(manifest: &str) -> Product {
        let mut dirs = manifest.split('/').skip_while(|dir| *dir == "crates");
        match dirs.next().unwrap_or_default() {
            "server" => Product::Server,
            "tools" | "client" | "cli" | "ctl" | "tui" | "backup-agent" | "kubectl-plugin" => {
                Product::Tools
            }
            "shared" | "proto" => Product::Both,
            _ => Product::Neither,
        }
    }

    fn may_use(self, other: Product) -> bool {
        self == other || self == Product::Neither || other == Product::Both
    }
}

/// `manifests`: the path and text of each crate's `Cargo.toml`.
pub fn check(manifests: &[(String, String)]) -> Vec<Violation> {
    let ours = manifests.iter().filter(|(path, _)| !path.starts_with(THIRD_PARTY));
    ours.flat_map(|(path, text)| crate_manifest(path, text, manifests)).collect()
}

fn dependencies(manifest: &str) -> impl Iterator<Item = (usize, String)> {
    entries(manifest, "[dependencies]").into_iter()
}

fn crate_manifest(path: &str, text: &str, manifests: &[(String, String)]) -> Vec<Violation> {
    let mut found = Vec::new();
    for (line, name) in dependencies(text) {
        let declaration = format!("[package]\nname = \"{name}\"");
        let used = manifests.iter().find(|(_, text)| text.contains(&declaration));
        if used.is_some_and(|(used, _)| !Product::of(path).may_use(Product::of(used))) {
            let message = format!(
                "`{name}` belongs to another product. Move what both need to crates/shared."
            );
            found.push(Violation::new(path, line, message));
        }
    }
    let inherits_lints = entries(text, "[lints]").iter().any(|(_, name)| name == "workspace");
    let has_reason = text.lines().any(|line| line.starts_with(OWN_LINTS));
    if !inherits_lints && !has_reason {
        let message = format!(
            "the crate does not inherit the workspace's lints. Inherit them, or add a comment: `{OWN_LINTS} …`."
        );
        found.push(Violation::new(path, 0, message));
    }
    found
}

/// Checks the dependency column of the crate table in `docs/ARCHITECTURE.md` against each `Cargo.toml`.
pub fn crate_table(architecture: &str, manifests: &[(String, String)]) -> Vec<Violation> {
    let short = |name: &str| name.trim_start_matches("quorate-").to_owned();
    let is_ours = |name: &String| name.starts_with("quorate-") || name == "testbed";
    let row = |dir: &str| {
        let row_start = format!("| `{dir}` |");
        architecture.lines().enumerate().find(|(_, line)| line.starts_with(&row_start))
    };
    let mut found = Vec::new();
    for (path, text) in manifests.iter().filter(|(path, _)| !path.starts_with(THIRD_PARTY)) {
        let dir = path.trim_end_matches("/Cargo.toml");
        let entries = dependencies(text).map(|(_, name)| name);
        let actual: BTreeSet<String> = entries.filter(is_ours).map(|name| short(&name)).collect();
        let (n, line) = row(dir).unwrap_or_default();
        let cell = line.split('|').nth(3).unwrap_or_default();
        let documented: BTreeSet<String> = cell.split('`').skip(1).step_by(2).map(short).collect();
        if line.is_empty() || documented != actual {
            let actual = Vec::from_iter(actual).join(", ");
            let message = format!("`{dir}` depends on: {actual}. Update its row.");
            found.push(Violation::new("docs/ARCHITECTURE.md", n + 1, message));
        }
    }
    found
}

/// The keys of a TOML section, with line numbers. For a dotted key, only the first segment.
pub fn entries(text: &str, section: &str) -> Vec<(usize, String)> {
    let mut inside = false;
    let mut found = Vec::new();
    for (n, line) in text.lines().enumerate() {
        if line.starts_with('[') {
            inside = line.trim() == section;
        } else if inside && line.contains('=') && !line.starts_with(['#', ' ', '\t']) {
            let name = line.split(['=', '.', ' ']).next().unwrap_or_default();
            found.push((n + 1, name.trim_matches('"').to_owned()));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines of the violations in one manifest, beside a crate of each product.
    fn lines(path: &str, text: &str) -> Vec<usize> {
        let known = [("proto", "proto"), ("crates/client", "client"), ("server", "server")];
        let known = known.map(|(dir, name)| {
            (format!("{dir}/Cargo.toml"), format!("[package]\nname = \"quorate-{name}\"\n"))
        });
        crate_manifest(path, text, &known).iter().map(|found| found.line).collect()
    }

    #[test]
    fn the_products_share_only_shared_crates() {
        let using = |name: &str| {
            format!("[lints]\nworkspace = true\n[dependencies]\nquorate-{name}.workspace = true\n")
        };
        assert!(lines("crates/shared/etcd-files/Cargo.toml", &using("proto")).is_empty());
        assert_eq!(lines("crates/shared/etcd-files/Cargo.toml", &using("client")), [4]);
        assert_eq!(lines("crates/server/raft/Cargo.toml", &using("client")), [4]);
        assert_eq!(lines("ctl/Cargo.toml", &using("server")), [4]);
        assert_eq!(lines("cli/Cargo.toml", &using("server")), [4]);
        assert!(lines("testing/simulator/Cargo.toml", &using("server")).is_empty());
        let tests = using("client") + "[dev-dependencies]\nquorate-server.workspace = true\n";
        assert!(lines("ctl/Cargo.toml", &tests).is_empty());
    }

    #[test]
    fn documented_dependencies_match_the_manifests() {
        let text = "[dependencies]\nquorate-proto.workspace = true\nbytes.workspace = true\n";
        let found = |table: &str| {
            crate_table(table, &[("crates/server/tls/Cargo.toml".to_owned(), text.to_owned())])
                .len()
        };
        assert_eq!(found("| `crates/server/tls` | `quorate-tls` | `proto` | certificates |"), 0);
        assert_eq!(found("| `crates/server/tls` | `quorate-tls` | – | certificates |"), 1);
        assert_eq!(
            found("| `crates/server/tls` | `quorate-tls` | `proto`, `input` | certificates |"),
            1
        );
        assert_eq!(found("| `crates/server/mvcc` | `quorate-mvcc` | `proto` | keys |"), 1);
    }

    #[test]
    fn crates_must_be_linted() {
        let found = |path: &str| check(&[(path.to_owned(), "[dependencies]\n".to_owned())]).len();
        assert_eq!(found("ctl/Cargo.toml"), 1);
        assert_eq!(found("server/tests/clients/rust/Cargo.toml"), 0);
    }
}
