//! A person at a terminal, who reads the screen and answers what it asks.

use std::io::{Read, Write};
use std::num::NonZeroU16;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

/// In place of a question: the answer is a part of a menu's line.
pub const MENU: &str = "(a menu)";
/// The answer that leaves a menu.
pub const LEAVE: &str = "\x1b";
/// The answer that repeats the private key on the screen.
pub const SHOWN_KEY: &str = "(the key)";
const DOWN: &str = "\x1b[B";
const PROMPT_ENDS: [&str; 7] = ["]: ", "): ", "cancel: ", "join: ", "quit: ", ")? ", "password: "];
/// Nothing scrolls away, so a question is known by its row.
const ROWS: NonZeroU16 = NonZeroU16::new(400).expect("not zero");

pub struct Dialogue {
    pub screen: String,
    pub code: Option<i32>,
    pub n_confirmations: usize,
    pub n_unused_answers: usize,
}

pub fn shown_key(screen: &str) -> Option<&str> {
    screen.split_whitespace().find(|word| word.starts_with("AGE-SECRET-KEY-1"))
}

/// Runs a command that provides a terminal of this width, such as `script`. Gives each of `answers` at the question that has its words, in
/// order. Otherwise the person takes what a menu has selected, and types the word that a confirmation asks for.
///
/// # Errors
/// There is no answer to a prompt.
pub fn converse(
    terminal: &mut Command,
    columns: u16,
    answers: &[(&str, &str)],
) -> Result<Dialogue> {
    let mut child = terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let (mut keyboard, mut output) =
        child.stdin.take().zip(child.stdout.take()).context("no pipes")?;
    let (mut parser, mut buffer) = (vt100::Parser::new(ROWS, columns.try_into()?, 0), [0; 4096]);
    let (mut answers, mut answered_row, mut n_confirmations) = (answers.iter().peekable(), None, 0);
    while let n_read @ 1.. = output.read(&mut buffer)? {
        parser.process(&buffer[..n_read]);
        let screen = parser.screen().contents();
        let rows = Vec::from_iter(screen.lines());
        let last = rows.last().copied().unwrap_or_default();
        let is_menu = last.trim_end().ends_with("Esc quit]");
        let row = match is_menu {
            true => rows.iter().rposition(|row| row.starts_with("? ")),
            false => PROMPT_ENDS.iter().any(|end| last.ends_with(end)).then(|| rows.len() - 1),
        };
        let Some(row) = row.filter(|_| row > answered_row) else { continue };
        answered_row = Some(row);
        let keys = if is_menu {
            let line_of =
                |words: &str| rows[row + 1..].iter().position(|line| line.contains(words));
            match answers.next_if(|(cue, words)| {
                *cue == MENU && (*words == LEAVE || line_of(words).is_some())
            }) {
                Some((_, LEAVE)) => LEAVE.to_owned(),
                wanted => {
                    DOWN.repeat(wanted.and_then(|(_, words)| line_of(words)).unwrap_or(0)) + "\r"
                }
            }
        } else if let Some((_, answer)) = answers.next_if(|(cue, _)| last.contains(cue)) {
            let key = shown_key(&screen).filter(|_| *answer == SHOWN_KEY);
            format!("{}\n", key.unwrap_or(answer))
        } else if let Some((word, _)) =
            last.split_once("Type ").and_then(|(_, rest)| rest.split_once(' '))
        {
            n_confirmations += 1;
            format!("{word}\n")
        } else {
            child.kill()?;
            child.wait()?;
            bail!("an unexpected prompt:\n{screen}");
        };
        // An answered menu shrinks to one line.
        if is_menu {
            println!("{}", rows[row..].join("\n"));
        }
        keyboard.write_all(keys.as_bytes())?;
    }
    let (screen, code) = (parser.screen().contents() + "\n", child.wait()?.code());
    Ok(Dialogue { screen, code, n_confirmations, n_unused_answers: answers.len() })
}
