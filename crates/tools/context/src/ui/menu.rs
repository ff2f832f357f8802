//! A choice among a few lines. It stays in the scrollback, and is numbered on a terminal that cannot move its cursor.

use std::io::stderr;

use inquire::Select;
use quorate_advice::text::printable;

use super::streams::Ui;

const PAGE_LINES: usize = 12;

pub struct Menu<T> {
    labels: Vec<String>,
    answers: Vec<T>,
}

impl<T> Default for Menu<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Menu<T> {
    pub fn new() -> Self {
        Self { labels: Vec::new(), answers: Vec::new() }
    }

    /// The first line is selected at the start.
    pub fn add(&mut self, label: impl AsRef<str>, answer: T) {
        self.labels.push(printable(label.as_ref().as_bytes()));
        self.answers.push(answer);
    }

    /// `None` if the operator leaves.
    pub fn ask(self, ui: &Ui, question: &str) -> Option<T> {
        let index = if can_move_cursor() {
            with_arrows(ui, question, self.labels)
        } else {
            by_number(ui, question, &self.labels)
        };
        self.answers.into_iter().nth(index?)
    }
}

fn can_move_cursor() -> bool {
    let has_size = rustix::termios::tcgetwinsize(stderr()).is_ok_and(|size| size.ws_col > 0);
    has_size && std::env::var("TERM").is_ok_and(|name| !["", "dumb", "unknown"].contains(&&*name))
}

fn with_arrows(ui: &Ui, question: &str, labels: Vec<String>) -> Option<usize> {
    let menu = Select::new(question, labels)
        .with_page_size(PAGE_LINES)
        .without_filtering()
        .with_vim_mode(true);
    let menu = menu.with_help_message("↑↓ choose · Enter continue · Esc quit");
    ui.await_operator(|| menu.raw_prompt()).ok().map(|chosen| chosen.index)
}

fn by_number(ui: &Ui, question: &str, labels: &[String]) -> Option<usize> {
    ui.note(question);
    let mut n_shown = 0;
    loop {
        for label in labels.iter().skip(n_shown).take(PAGE_LINES) {
            n_shown += 1;
            ui.note(format!("{n_shown:3}. {label}"));
        }
        let more = if n_shown < labels.len() { "m for more, " } else { "" };
        let answer = ui.ask_or_leave(&format!("A number, {more}or q to quit"), Some("1"))?;
        if let Some(number) =
            answer.trim_end_matches('.').parse().ok().filter(|n| (1..=n_shown).contains(n))
        {
            return Some(number - 1);
        }
        if more.is_empty() {
            ui.note(format!("{answer:?} is not in the list."));
        }
    }
}
