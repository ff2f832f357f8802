//! The trace of a run (faults, requests, responses and the members' logs) and its final result.

use std::fmt::{self, Write as _};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::OnceLock;

use parking_lot::Mutex;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use super::{Process, now, random};

/// How many of the lines before a failure are printed, in addition to the milestones.
const CONTEXT_LINES: usize = 25;

static LINES: Mutex<Vec<Line>> = Mutex::new(Vec::new());
/// The seed, and whether every line is printed.
static SETTINGS: OnceLock<(u64, bool)> = OnceLock::new();

#[derive(Hash)]
struct Line {
    time: u64,
    is_milestone: bool,
    text: String,
}

/// Records a fault or a phase. These are always printed with a failure.
pub fn milestone(text: String) {
    LINES.lock().push(Line { time: now(), is_milestone: true, text });
}

pub fn note(text: String) {
    LINES.lock().push(Line { time: now(), is_milestone: false, text });
}

pub fn fail(reason: &str) -> ! {
    fail_at(now(), reason)
}

/// Ends the run for a violation that happened at `time`.
pub fn fail_at(time: u64, reason: &str) -> ! {
    let (seed, prints_all) = *SETTINGS.wait();
    let lines = LINES.lock();
    let end =
        if prints_all { lines.len() } else { lines.partition_point(|line| line.time <= time) };
    for (index, line) in lines[..end].iter().enumerate() {
        if prints_all || line.is_milestone || index + CONTEXT_LINES >= end {
            println!("{line}");
        }
    }
    println!("seed {seed} FAILED at {time} ms: {reason}\n");
    std::process::exit(1)
}

pub(super) fn pass() -> ! {
    let (seed, prints_all) = *SETTINGS.wait();
    let lines = LINES.lock();
    if prints_all {
        lines.iter().for_each(|line| println!("{line}"));
    }
    // Hash the random generator's state too, so that the hash covers decisions that left no line in
    // the trace.
    let mut hasher = DefaultHasher::new();
    (&*lines, random::next()).hash(&mut hasher);
    println!("seed {seed} passed: {} ms, trace hash {:016x}", now(), hasher.finish());
    std::process::exit(0)
}

impl fmt::Display for Line {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let marker = if self.is_milestone { "==" } else { "  " };
        write!(formatter, "{:>6} {marker} {}", self.time, self.text)
    }
}

pub(super) fn install(seed: u64, prints_all: bool) {
    SETTINGS.get_or_init(|| (seed, prints_all));
    tracing::subscriber::set_global_default(MemberLogs).expect("installed only here");
    std::panic::set_hook(Box::new(|panic| fail(&format!("{} {panic}", machine_name()))));
}

fn machine_name() -> String {
    format!("m{}", Process::current().map_or(0, |process| process.machine))
}

/// Copies the members' log lines into the trace.
struct MemberLogs;

impl Subscriber for MemberLogs {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event()
            && *metadata.level() <= Level::INFO
            && metadata.target().starts_with("quorate")
    }

    fn max_level_hint(&self) -> Option<tracing::metadata::LevelFilter> {
        Some(Level::INFO.into())
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = Text(format!("{}:", machine_name()));
        event.record(&mut text);
        // Leave out this warning, because whether it is logged depends on real time.
        if !text.0.contains("slow fdatasync") {
            note(text.0);
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

struct Text(String);

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string cannot fail.
        let _ = match field.name() {
            "message" => write!(self.0, " {value:?}"),
            // These fields are left out. They hold real durations, which vary between runs, or
            // nothing of interest.
            "took" | "took_ms" | "report" | "logger" | "cluster_id" | "local_member_id" => Ok(()),
            name => write!(self.0, " {name}={value:?}"),
        };
    }
}
