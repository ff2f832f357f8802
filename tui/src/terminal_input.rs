//! The terminal's events, and its reply to the query for its background colour (OSC 11).
//!
//! The reply arrives among the keys, and crossterm reports it as Alt-`]` and letters. Libraries that wait for it discard
//! what is typed meanwhile, and a reply after their timeout acts as keys. So nothing waits here: the reply is taken out of
//! the stream whenever it comes.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use crossterm::event::{self, Event, EventStream, KeyCode, KeyEvent, KeyModifiers};
use futures::{FutureExt, Stream, StreamExt};
use tokio::time::Sleep;

use crate::style::ThemeName;

const QUERY: &[u8] = b"\x1b]11;?\x07";
/// What follows the Esc of a reply.
const REPLY_START: &str = "]11;";
/// The longest colour is `rgba:ffff/ffff/ffff/ffff`.
const COLOUR_LENGTH_MAX: usize = 24;

/// How long keys that look like the start of a reply are held back.
const HOLD_MAX: Duration = Duration::from_millis(500);
/// For this long after the query, the terminal is not handed over without the reply, which another program would read.
const REPLY_EXPECTED_WITHIN: Duration = Duration::from_millis(300);

#[derive(Default)]
pub struct TerminalInput {
    events: Option<EventStream>,
    asked_at: Option<Instant>,
    filter: ReplyFilter,
    hold: Option<Pin<Box<Sleep>>>,
}

impl TerminalInput {
    /// Sends the query, once. Returns whether it did so now.
    pub fn ask_for_background(&mut self) -> io::Result<bool> {
        // These terminals have no such query.
        let is_unsupported = || {
            let term = std::env::var("TERM").unwrap_or_default();
            matches!(term.as_str(), "" | "linux" | "Eterm")
        };
        if self.asked_at.is_some() || is_unsupported() {
            return Ok(false);
        }
        self.asked_at = Some(Instant::now());
        self.filter.state = State::Waiting;
        io::stdout().write_all(QUERY)?;
        io::stdout().flush()?;
        Ok(true)
    }

    /// The theme for the background, once the terminal has replied.
    pub fn theme(&self) -> Option<ThemeName> {
        self.filter.theme
    }

    /// Stops reading the keyboard until the next poll.
    pub fn release(&mut self) {
        self.events = None;
        let Some(asked_at) = self.asked_at else { return };
        while self.filter.state != State::Idle
            && let Some(left) = REPLY_EXPECTED_WITHIN.checked_sub(asked_at.elapsed())
        {
            // A poll can end early, because dropping the stream wakes it.
            let event =
                event::poll(left).and_then(|is_ready| is_ready.then(event::read).transpose());
            match event {
                Ok(Some(event)) => self.filter.push(event),
                Ok(None) => {}
                Err(_) => return,
            }
        }
    }
}

impl Stream for TerminalInput {
    type Item = io::Result<Event>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(event) = self.filter.passed.pop_front() {
                return Poll::Ready(Some(Ok(event)));
            }
            match self.events.get_or_insert_with(EventStream::new).poll_next_unpin(context) {
                Poll::Ready(Some(Ok(event))) => self.filter.push(event),
                Poll::Pending if !self.filter.held.is_empty() => {
                    let sleep = || Box::pin(tokio::time::sleep(HOLD_MAX));
                    ready!(self.hold.get_or_insert_with(sleep).poll_unpin(context));
                    self.filter.pass_held();
                }
                other => return other,
            }
            self.hold = None;
        }
    }
}

#[derive(Default, PartialEq, Eq)]
enum State {
    /// No reply is outstanding.
    #[default]
    Idle,
    Waiting,
    /// After an Esc, and as much of [`REPLY_START`] as is held.
    Start,
    Colour(String),
    /// After the Esc of a terminator whose backslash comes in a later read.
    Terminator,
}

#[derive(Default)]
struct ReplyFilter {
    state: State,
    /// Keys that may be the start of the reply. There are fewer than [`REPLY_START`] has letters.
    held: Vec<Event>,
    /// Events for the dashboard. No more are read until it has taken them.
    passed: VecDeque<Event>,
    theme: Option<ThemeName>,
}

impl ReplyFilter {
    fn push(&mut self, event: Event) {
        let Event::Key(KeyEvent { code, modifiers, .. }) = event else {
            return self.passed.push_back(event);
        };
        let is_plain = (modifiers - KeyModifiers::SHIFT).is_empty();
        match (&mut self.state, code, modifiers) {
            (State::Waiting, KeyCode::Char(']'), KeyModifiers::ALT) => {
                self.held.push(event);
                self.state = State::Start;
            }
            // A read can end after the reply's Esc. Holding every Esc back would delay the key.
            (State::Waiting, KeyCode::Esc, _) => {
                self.passed.push_back(event);
                self.state = State::Start;
            }
            (State::Start, KeyCode::Char(letter), KeyModifiers::NONE)
                if REPLY_START[self.held.len()..].starts_with(letter) =>
            {
                self.held.push(event);
                if self.held.len() == REPLY_START.len() {
                    self.held.clear();
                    self.state = State::Colour(String::new());
                }
            }
            (State::Start, ..) => {
                self.pass_held();
                self.push(event);
            }
            (State::Colour(colour), KeyCode::Char(letter), _)
                if is_plain && letter.is_ascii() && colour.len() < COLOUR_LENGTH_MAX =>
            {
                colour.push(letter);
            }
            (State::Colour(_), KeyCode::Char('g'), KeyModifiers::CONTROL)
            | (State::Colour(_), KeyCode::Char('\\'), KeyModifiers::ALT) => {
                self.finish(State::Idle);
            }
            (State::Colour(_), KeyCode::Esc, _) => self.finish(State::Terminator),
            (State::Terminator, KeyCode::Char('\\'), _) => self.state = State::Idle,
            (State::Colour(_) | State::Terminator, ..) => {
                self.state = State::Idle;
                self.passed.push_back(event);
            }
            (State::Idle | State::Waiting, ..) => self.passed.push_back(event),
        }
    }

    /// The held keys were typed after all.
    fn pass_held(&mut self) {
        self.passed.extend(self.held.drain(..));
        self.state = State::Waiting;
    }

    fn finish(&mut self, next: State) {
        if let State::Colour(colour) = std::mem::replace(&mut self.state, next)
            && let Ok(colour) = xterm_color::Color::parse(colour.as_bytes())
        {
            let is_light = colour.perceived_lightness() > 0.5;
            self.theme = Some(if is_light { ThemeName::Light } else { ThemeName::Dark });
            // An event without a meaning, so that the loop draws again.
            self.passed.push_back(Event::FocusGained);
        }
    }
}
