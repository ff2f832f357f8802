//! Runs the dashboard on a recording. The whole file is read once for events and charts, and individual snapshots are
//! rebuilt on demand.

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use jiff::civil::Time;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use quorate_observe::{ClusterSnapshot, Played, Replay, ReplayError};
use tokio::sync::mpsc;

use crate::app::{App, Effect, Message, Playing, World, update};
use crate::files;
use crate::query::{Query, Reply, Response};
use crate::run::{message_of, perform_local};
use crate::terminal::Screen;

/// The name of the notes (custom entries in a recording) that hold query replies.
pub const NOTE: &str = "reply";

const NOT_RECORDED: &str = "not in the recording";

/// The time between frames during playback.
const TICK: Duration = Duration::from_millis(500);

/// Why a replay cannot start.
#[derive(Debug, thiserror::Error)]
pub enum PlayError {
    /// The file is unreadable or not a recording.
    #[error(transparent)]
    Record(#[from] ReplayError),
    #[error("the recording contains no cluster snapshot")]
    Empty,
    /// The `--at` time cannot be parsed.
    #[error("invalid time {0:?}. Use 03:12:07 or 2026-03-14T03:12:07Z.")]
    Time(String),
}

/// A recording and the current position in it.
pub struct Player {
    replay: Replay,
    /// The timestamps of all snapshots.
    snapshot_times: Vec<Timestamp>,
    /// The replay's clock. It can be between two snapshots, so that steps shorter than their interval add up.
    now: Timestamp,
    /// The recorded replies and their times, by the query's JSON.
    replies: HashMap<String, Vec<(Timestamp, Reply)>>,
}

impl Player {
    /// Reads a recording and loads its whole timeline into `world`.
    pub fn open(path: &Path, world: &mut World) -> Result<Self, PlayError> {
        let file = std::fs::read(path).map_err(ReplayError::from)?;
        let mut replay = Replay::new(file)?;
        replay.set_place(world.settings.place.in_shell());
        let mut snapshot_times = Vec::new();
        let mut replies: HashMap<String, Vec<(Timestamp, Reply)>> = HashMap::new();
        for played in replay.by_ref() {
            match played {
                Played::Snapshot(snapshot) => {
                    snapshot_times.push(snapshot.at);
                    if snapshot.round > 0 {
                        world.timeline.note(&snapshot);
                    }
                }
                Played::Operation(act) => world.timeline.record_action(&act),
                Played::Note { at, name, note } if name == NOTE => {
                    if let Some(question) = note.get("question")
                        && let Ok(reply) = serde_json::from_value(note["reply"].clone())
                    {
                        replies.entry(question.to_string()).or_default().push((at, reply));
                    }
                }
                Played::Note { .. } => {}
            }
        }
        let (Some(first), Some(last)) = (snapshot_times.first(), snapshot_times.last()) else {
            return Err(PlayError::Empty);
        };
        world.playing = Some(Playing { span: (*first, *last), is_running: false, speed: 1 });
        world.settings.endpoints.clone_from(&replay.header().access.endpoints);
        Ok(Self { now: *last, replay, snapshot_times, replies })
    }

    /// Sets the clock to `at`, or to the nearer end of the recording, and returns the snapshot at that time.
    pub fn seek(&mut self, at: Timestamp) -> Option<Arc<ClusterSnapshot>> {
        self.now = at.max(*self.snapshot_times.first()?).min(*self.snapshot_times.last()?);
        self.snapshot()
    }

    /// The last snapshot at or before the clock.
    pub fn snapshot(&mut self) -> Option<Arc<ClusterSnapshot>> {
        let wanted = *self.snapshot_times.iter().rfind(|time| **time <= self.now)?;
        // Replay the preceding 70 seconds too, because rates and percentiles need history.
        self.replay.seek(wanted.saturating_sub(SignedDuration::from_secs(70)).unwrap_or(wanted));
        let mut found = None;
        for played in self.replay.by_ref() {
            if let Played::Snapshot(snapshot) = played {
                if snapshot.at > wanted {
                    break;
                }
                found = Some(snapshot);
            }
        }
        found
    }

    /// The last recorded reply to a query up to the clock, or else the first one after it.
    fn reply(&self, question: &Query) -> Response {
        let key = serde_json::to_value(question).map(|key| key.to_string()).unwrap_or_default();
        let replies = self.replies.get(&key).map_or(&[][..], Vec::as_slice);
        let found = replies.iter().rev().find(|(time, _)| *time <= self.now).or(replies.first());
        found.map(|(_, reply)| reply.clone()).ok_or_else(|| NOT_RECORDED.into())
    }
}

/// Parses a full timestamp, or a time of day as its last occurrence up to `last`.
pub fn parse_time(text: &str, last: Timestamp, zone: &TimeZone) -> Result<Timestamp, PlayError> {
    if let Ok(at) = text.parse() {
        return Ok(at);
    }
    let invalid = || PlayError::Time(text.to_owned());
    let time: Time = text.parse().map_err(|_| invalid())?;
    let day = last.to_zoned(zone.clone()).date();
    let at = day.to_datetime(time).to_zoned(zone.clone()).map_err(|_| invalid())?.timestamp();
    // A time after `last` refers to the previous day.
    let day_earlier = || at.checked_sub(SignedDuration::from_hours(24)).unwrap_or(at);
    Ok(if at > last { day_earlier() } else { at })
}

/// Runs the replay until the operator quits.
pub async fn run(
    mut player: Player,
    world: World,
    at: Option<Timestamp>,
    screen: &mut Screen,
    signals: &mut mpsc::Receiver<u8>,
) -> io::Result<ExitCode> {
    let mut app = App::new(world);
    let (width, height) = crossterm::terminal::size()?;
    update(&mut app, Message::Resized(width, height));
    let first = if let Some(at) = at { player.seek(at) } else { player.snapshot() };
    let mut waiting: Vec<Message> = first.map(Message::Snapshot).into_iter().collect();
    let mut tick = tokio::time::interval(TICK);
    loop {
        while let Some(message) = waiting.pop() {
            app.world.now = player.now;
            for effect in update(&mut app, message) {
                match effect {
                    Effect::Quit => return Ok(ExitCode::SUCCESS),
                    Effect::Report { path, text } => {
                        waiting.push(Message::Notice(files::write_new(&path, text.as_bytes())));
                    }
                    Effect::Ask { query_id, question, .. } => {
                        waiting.push(Message::Answer { query_id, reply: player.reply(&question) });
                    }
                    Effect::Seek(at) => waiting.extend(player.seek(at).map(Message::Snapshot)),
                    Effect::AskPast { query_id, .. } => {
                        waiting.push(Message::Answer { query_id, reply: Err(NOT_RECORDED.into()) });
                    }
                    effect => waiting.extend(perform_local(effect, screen)?.map(Message::Notice)),
                }
            }
        }
        screen.draw_app(&mut app)?;
        tokio::select! {
            biased;
            Some(code) = signals.recv() => return Ok(ExitCode::from(code)),
            event = screen.input().next() => match event {
                Some(event) => waiting.extend(message_of(event?)),
                None => return Ok(ExitCode::SUCCESS),
            },
            _ = tick.tick() => {
                if let Some(playing) = app.world.playing.filter(|playing| playing.is_running) {
                    let step = SignedDuration::from_millis(TICK.as_millis() as i64 * playing.speed);
                    let at = app.world.now.checked_add(step).unwrap_or(playing.span.1);
                    waiting.extend(player.seek(at).map(Message::Snapshot));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A time of day refers to the recording's last day, or to the day before if it would be past the end.
    #[test]
    fn times_are_parsed() {
        let last: Timestamp = "2026-03-14T03:40:00Z".parse().unwrap();
        let at = |text| parse_time(text, last, &TimeZone::UTC).unwrap().to_string();
        assert_eq!(at("03:12:07"), "2026-03-14T03:12:07Z");
        assert_eq!(at("23:50"), "2026-03-13T23:50:00Z");
        assert_eq!(at("2026-03-14T01:00:00Z"), "2026-03-14T01:00:00Z");
        assert!(parse_time("noon", last, &TimeZone::UTC).is_err());
    }
}
