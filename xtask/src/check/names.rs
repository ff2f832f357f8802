//! Rejects vague file and module names such as `util`, `common` and `misc`.

use super::source::{Source, Violation};

const VAGUE_NAMES: [&str; 8] =
    ["util", "utils", "common", "misc", "helper", "helpers", "stuff", "shared"];

pub fn check(sources: &[Source]) -> Vec<Violation> {
    sources.iter().flat_map(|source| path(source).into_iter().chain(modules(source))).collect()
}

fn path(source: &Source) -> Option<Violation> {
    // `crates/shared` is exempt: it holds the crates that both products use, and is not a module.
    let stem = source.path.trim_start_matches("crates/shared/").trim_end_matches(".rs");
    let part = stem.split('/').find(|part| VAGUE_NAMES.contains(part))?;
    let message = format!("`{part}` is too vague. Name the file after its contents.");
    Some(Violation::new(&source.path, 0, message))
}

fn modules(source: &Source) -> Vec<Violation> {
    let named = VAGUE_NAMES.iter().flat_map(|name| {
        let lines = Source::lines_with(&source.code, &format!("mod {name}"));
        lines.into_iter().map(move |line| (line, name))
    });
    let message = |(line, name)| {
        Violation::new(&source.path, line, format!("the module name `{name}` is too vague."))
    };
    named.map(message).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vague_names_are_caught() {
        assert_eq!(check(&[Source::new("ctl/src/utils.rs", "")]).len(), 1);
        assert_eq!(check(&[Source::new("ctl/src/common/a.rs", "")]).len(), 1);
        assert_eq!(check(&[Source::new("ctl/src/a.rs", "mod helpers {}")]).len(), 1);
        assert!(check(&[Source::new("crates/shared/commonality.rs", "mod utility;")]).is_empty());
    }
}
