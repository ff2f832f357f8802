//! Pages whose commands are run by a test: the blocks of a section, as they stand there.

/// A block of commands.
#[derive(Debug, PartialEq, Eq)]
pub struct Block {
    /// What stands behind `sh`: empty, or for whom or when the commands are.
    pub note: String,
    /// The commands, without the block's indentation.
    pub commands: String,
}

/// The shell blocks below a heading, up to the next one.
///
/// # Panics
/// Where the page has no such heading, or nothing to run below it: a guide that nobody follows must not pass.
pub fn shell_blocks(page: &str, heading: &str) -> Vec<Block> {
    let is_heading = |line: &&str| line.starts_with('#');
    let mut lines = page.lines();
    let found = lines.find(|line| line.trim_start_matches('#').strip_prefix(' ') == Some(heading));
    assert!(found.is_some(), "the page has no heading {heading:?}");
    let mut blocks = Vec::new();
    // Comments of a shell look like headings.
    while let Some(line) = lines.next().filter(|line| !is_heading(line)) {
        let indentation = line.len() - line.trim_start().len();
        let Some(note) = line.trim_start().strip_prefix("```sh") else { continue };
        let inside = lines.by_ref().take_while(|line| line.trim() != "```");
        let commands = inside.map(|line| format!("{}\n", line.get(indentation..).unwrap_or("")));
        blocks.push(Block { note: note.trim().to_owned(), commands: commands.collect() });
    }
    assert!(!blocks.is_empty(), "nothing is to be run below {heading:?}");
    blocks
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Blocks keep their own indentation, and end where the section does.
    #[test]
    fn blocks_are_found() {
        let page = "# One\n```sh\na\n```\n## Two\n1. x\n\n   ```sh each\n   # b\n     c\n   ```\n```yaml\nd\n```\n## Three\n```sh\ne\n```\n";
        let block = Block { note: "each".to_owned(), commands: "# b\n  c\n".to_owned() };
        assert_eq!(shell_blocks(page, "Two"), [block]);
    }
}
