//! Reads the documentation and extracts its shell blocks, so that tests can run its commands.

use std::path::PathBuf;

use crate::{notes, repository};

/// The full path of a file in the repository. Tests must reach the documentation through this function, which makes `--full`
/// repeat them after that file has changed.
pub fn path(page: &str) -> PathBuf {
    notes::add(notes::PAGE, page);
    repository().join(page)
}

/// # Panics
/// If the page is missing.
pub fn read(page: &str) -> String {
    std::fs::read_to_string(path(page)).expect(page)
}

#[derive(Debug, PartialEq, Eq)]
pub struct Block {
    /// The text after `sh` in the fence, which says where or when to run the commands. May be empty.
    pub note: String,
    /// The commands, without the block's indentation.
    pub commands: String,
}

/// The shell blocks between `heading` and the next heading.
///
/// # Panics
/// If the heading is missing or has no shell block, so that the test cannot pass without running anything.
pub fn shell_blocks(page: &str, heading: &str) -> Vec<Block> {
    let is_heading = |line: &&str| line.starts_with('#');
    let mut lines = page.lines();
    let found = lines.find(|line| line.trim_start_matches('#').strip_prefix(' ') == Some(heading));
    assert!(found.is_some(), "the page has no heading {heading:?}");
    let mut blocks = Vec::new();
    // Blocks are consumed whole, because shell comments look like headings.
    while let Some(line) = lines.next().filter(|line| !is_heading(line)) {
        let indentation = line.len() - line.trim_start().len();
        let Some(note) = line.trim_start().strip_prefix("```sh") else { continue };
        let inside = lines.by_ref().take_while(|line| line.trim() != "```");
        let commands = inside.map(|line| format!("{}\n", line.get(indentation..).unwrap_or("")));
        blocks.push(Block { note: note.trim().to_owned(), commands: commands.collect() });
    }
    assert!(!blocks.is_empty(), "no shell block under {heading:?}");
    blocks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_found() {
        let page = "# One\n```sh\na\n```\n## Two\n1. x\n\n   ```sh each\n   # b\n     c\n   ```\n```yaml\nd\n```\n## Three\n```sh\ne\n```\n";
        let block = Block { note: "each".to_owned(), commands: "# b\n  c\n".to_owned() };
        assert_eq!(shell_blocks(page, "Two"), [block]);
    }
}
