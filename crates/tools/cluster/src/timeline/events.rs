//! The list of events. A problem that ends soon after it began (a flap) takes one entry, which records both.

use std::borrow::Cow;
use std::collections::VecDeque;

use jiff::{SignedDuration, Timestamp};

use crate::findings::Location;
use crate::findings::Rule;
use quorate_observe::{Alarm, MemberId};

pub const EVENTS_MAX: usize = 2_000;

/// The end of a longer problem is a separate event, because its start is far down the list by then.
const FLAP_MAX: SignedDuration = SignedDuration::from_mins(5);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub at: Timestamp,
    pub source: Source,
    pub weight: EventSeverity,
    /// A lower-case description.
    pub text: String,
    /// Related screens.
    pub places: Vec<Location>,
    /// The problem that this event reports, while it lasts.
    problem: Option<Problem>,
    /// When and how the problem ended, if it was a flap.
    end: Option<(Timestamp, String)>,
}

/// Where an event came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// Observed in this session.
    Seen,
    /// Derived from the servers' metrics, from before this session. The time is by the servers' clocks.
    Metrics,
    /// An action run by this session.
    Here,
}

/// The severity of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventSeverity {
    /// A problem was resolved.
    Good,
    Info,
    Warning,
    Critical,
}

/// Something that begins with one event and ends with another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Problem {
    NoLeader,
    Alarm(Alarm),
    Member(MemberId),
    Finding { rule: Rule, subject: String },
}

impl Event {
    pub(super) fn new(
        at: Timestamp,
        source: Source,
        weight: EventSeverity,
        text: String,
        places: Vec<Location>,
    ) -> Self {
        Self { at, source, weight, text, places, problem: None, end: None }
    }

    /// An event that this session has observed.
    pub(super) fn seen(
        at: Timestamp,
        weight: EventSeverity,
        text: String,
        places: Vec<Location>,
    ) -> Self {
        Self::new(at, Source::Seen, weight, text, places)
    }

    /// The event's line in a list, including the end of a flap.
    pub fn line(&self) -> (EventSeverity, Cow<'_, str>) {
        self.line_at(Timestamp::MAX)
    }

    /// The line as it was at `now`, for a replay.
    pub fn line_at(&self, now: Timestamp) -> (EventSeverity, Cow<'_, str>) {
        match &self.end {
            Some((at, how)) if *at <= now => {
                (EventSeverity::Good, format!("{} ({how})", self.text).into())
            }
            _ => (self.weight, self.text.as_str().into()),
        }
    }

    /// The event's points on a time axis. A flap has two.
    pub fn markers(&self) -> impl Iterator<Item = (Timestamp, EventSeverity)> {
        let end = self.end.as_ref().map(|(at, _)| (*at, EventSeverity::Good));
        std::iter::once((self.at, self.weight)).chain(end)
    }
}

/// Oldest first. Memory is bounded by dropping the oldest events.
#[derive(Debug, Clone, Default)]
pub(super) struct Events(pub VecDeque<Event>);

impl Events {
    pub fn push(&mut self, event: Event) {
        // Usually appends. Only events derived from metrics belong earlier.
        let previous = self.0.iter().rposition(|other| other.at <= event.at);
        self.0.insert(previous.map_or(0, |index| index + 1), event);
        if self.0.len() > EVENTS_MAX {
            self.0.pop_front();
        }
    }

    /// Adds an event with which `problem` begins or changes.
    pub fn begin(&mut self, problem: Problem, event: Event) {
        self.push(Event { problem: Some(problem), ..event });
    }

    /// Makes the open events of `old` end when `new` does.
    pub fn continue_as(&mut self, old: &Problem, new: &Problem) {
        for event in self.0.iter_mut().filter(|event| event.problem.as_ref() == Some(old)) {
            event.problem = Some(new.clone());
        }
    }

    /// Ends `problem` with `event`. If it was a flap, only its most severe event is kept instead, with `how` it ended.
    pub fn end(&mut self, problem: &Problem, how: String, event: Event) {
        let is_open = |earlier: &Event| earlier.problem.as_ref() == Some(problem);
        let first = self.0.iter().find(|earlier| is_open(earlier));
        let is_flap = first.is_some_and(|first| event.at.duration_since(first.at) <= FLAP_MAX);
        let open = self.0.iter_mut().filter(|earlier| is_open(earlier));
        if !is_flap {
            open.for_each(|earlier| earlier.problem = None);
            return self.push(event);
        }
        if let Some(worst) = open.max_by_key(|earlier| earlier.weight) {
            (worst.problem, worst.end) = (None, Some((event.at, how)));
        }
        self.0.retain(|earlier| !is_open(earlier));
    }
}
