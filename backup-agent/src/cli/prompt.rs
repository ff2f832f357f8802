//! Interactive prompts. Without a terminal, all input must come from flags.

use std::io::{BufRead, IsTerminal, Write};

use crate::error::{AgentError, Result};

/// True if standard input and standard error are terminals.
pub fn is_interactive() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Reads one line. An empty answer selects the default, if any.
///
/// # Errors
/// [`AgentError::Cancelled`] at the end of the input.
pub fn ask(question: &str, default: Option<&str>) -> Result<String> {
    let shown = default.map(|default| format!(" [{default}]")).unwrap_or_default();
    loop {
        eprint!("{question}{shown}: ");
        // A failed flush only hides the prompt.
        let _ = std::io::stderr().flush();
        let mut line = String::new();
        match std::io::stdin().lock().read_line(&mut line) {
            Ok(0) | Err(_) => return Err(AgentError::Cancelled),
            Ok(_) => {}
        }
        match (line.trim(), default) {
            ("", Some(default)) => return Ok(default.to_owned()),
            ("", None) => {}
            (answer, _) => return Ok(answer.to_owned()),
        }
    }
}

/// Asks for a word to be typed; anything else cancels.
pub fn confirm(question: &str, word: &str) -> Result<()> {
    let answer =
        ask(&format!("{question}\nType {word} to continue, or anything else to cancel"), None)?;
    if answer == word { Ok(()) } else { Err(AgentError::Cancelled) }
}
