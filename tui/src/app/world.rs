//! The state that all screens share: the latest snapshot, its findings, the history and the display settings.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use quorate_cluster::findings::{Report, evaluate};
use quorate_cluster::timeline::Timeline;
use quorate_host::examination::BackupService;
use quorate_observe::{ClusterSnapshot, HostMember, MemberId, MemberSnapshot, Role};
use ratatui::layout::Position;
use unicode_width::UnicodeWidthStr;

use super::{Effect, Request, Settings};
use crate::actions::{Draft, Interrupted, Jobs, Replaced};
use crate::keymap::Keymap;
use crate::past::{Agent, Origin, PastQuery, PastState};
use crate::query::Query;
use crate::style::{Appearance, printable_path, short_age};

/// Write mode ends after this long without a key press.
const WRITE_IDLE_MAX: Duration = Duration::from_mins(30);

const COMMAND_HISTORY_MAX: usize = 200;

/// The state of a replay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Playing {
    /// The first and last timestamps of the recording.
    pub span: (Timestamp, Timestamp),
    /// False while paused.
    pub is_running: bool,
    /// Recorded seconds per real second.
    pub speed: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Changes to the cluster are rejected.
    ReadOnly,
    /// Confirmed plans are executed.
    Write,
}

/// The state that all screens and overlays share.
#[derive(Debug)]
pub struct World {
    pub settings: Settings,
    pub look: Appearance,
    pub keymap: Keymap,
    /// The current time, set by the main loop.
    pub now: Timestamp,
    /// The terminal size as (columns, rows).
    pub size: (u16, u16),
    /// Where the last frame has the cursor of a text field. An input method opens its candidates there.
    pub cursor: Cell<Option<Position>>,
    /// The displayed snapshot.
    pub cluster: Arc<ClusterSnapshot>,
    /// When the snapshot was received.
    pub received_at: Timestamp,
    /// The findings for the snapshot.
    pub report: Report,
    /// Events and time series. These keep updating while the display is paused.
    pub timeline: Timeline,
    /// The selected member, shared by all screens.
    pub member: Option<MemberId>,
    /// The polling interval.
    pub interval: Duration,
    /// While the display is paused: since when, and the latest snapshot received.
    pub frozen: Option<(Timestamp, Arc<ClusterSnapshot>)>,
    /// Set during a replay.
    pub playing: Option<Playing>,
    /// Runs commands on the backup store.
    pub agent: Agent,
    /// The "earlier state": the backup, point in time or file that is open for browsing.
    pub past: Option<PastState>,
    pub mode: Mode,
    /// When the last key was pressed.
    pub last_key: Timestamp,
    /// Whether mouse capture is on.
    pub has_mouse: bool,
    /// Running and finished actions.
    pub jobs: Jobs,
    /// The previous state of the key whose plan is open, for undo.
    pub replaced: Option<Replaced>,
    /// Edited values that may not have been stored yet, by key.
    pub drafts: BTreeMap<Vec<u8>, Draft>,
    /// Actions that an earlier dashboard process started and never finished.
    pub interrupted: Vec<Interrupted>,
    /// The time of the last backup, or why it is unknown. `None` before the first lookup, and `Ok(None)` if there is no
    /// backup.
    pub last_backup: Option<Result<Option<Timestamp>, String>>,
    /// When another cluster took the place of the one shown, as after a recovery.
    replaced_at: Option<Timestamp>,
    /// When `:compare` was entered, until its result has been announced.
    pub compare_requested_at: Option<Timestamp>,
    /// Whether to quit when the running action ends.
    pub quit_after_action: bool,
    /// The current line from `--notes`, or a doubt about the choice of the cluster.
    pub note: Option<String>,
    /// The palette history, newest last.
    pub command_history: Vec<String>,
    n_queries: u64,
}

impl World {
    /// The state before anything is known.
    pub fn new(settings: Settings, look: Appearance, now: Timestamp) -> Self {
        let timeline = Timeline::new(settings.thresholds.clone());
        Self {
            look,
            keymap: Keymap::default(),
            now,
            size: (80, 24),
            cursor: Cell::new(None),
            cluster: Arc::new(ClusterSnapshot::empty()),
            received_at: now,
            report: timeline.report().clone(),
            timeline,
            member: None,
            interval: settings.interval,
            frozen: None,
            playing: None,
            agent: Agent::of_profile(&settings.backup)
                .run_by(&settings.own_path)
                .reached_from(&settings.place),
            past: None,
            mode: Mode::ReadOnly,
            last_key: now,
            has_mouse: false,
            jobs: Jobs::default(),
            replaced: None,
            drafts: BTreeMap::new(),
            interrupted: Vec::new(),
            last_backup: None,
            replaced_at: None,
            compare_requested_at: None,
            quit_after_action: false,
            note: None,
            command_history: Vec::new(),
            n_queries: 0,
            settings,
        }
    }

    /// If the next snapshot is of another cluster, forgets the previous one's backup, and has the checks repeated.
    pub fn note_cluster_change(&mut self, next: &ClusterSnapshot) -> Option<Request> {
        let (old, new) = self.newest().cluster_id.last().zip(next.cluster_id.last())?;
        if old == new || self.playing.is_some() {
            return None;
        }
        (self.last_backup, self.replaced_at) = (None, Some(next.at));
        Some(Request::Do(Effect::Refresh))
    }

    /// Applies a new snapshot. While paused, the display keeps the old one.
    pub fn apply_snapshot(&mut self, cluster: Arc<ClusterSnapshot>) {
        if self.playing.is_some() {
            // The timeline already covers the whole recording.
            self.report = evaluate(&cluster, &self.settings.thresholds);
            (self.cluster, self.received_at) = (cluster, self.now);
            return;
        }
        // There is nothing to evaluate before the first poll.
        if cluster.round > 0 {
            self.timeline.note(&cluster);
            if self.frozen.is_none() {
                self.update_findings(&cluster);
            }
        }
        match &mut self.frozen {
            Some((_, newest)) => *newest = cluster,
            None => (self.cluster, self.received_at) = (cluster, self.now),
        }
    }

    /// The latest snapshot, even while the display is paused. Plans must use this one.
    pub fn newest(&self) -> &ClusterSnapshot {
        self.frozen.as_ref().map_or(&self.cluster, |(_, newest)| newest)
    }

    /// Pauses the display, or resumes it with the latest snapshot.
    pub fn toggle_pause(&mut self) {
        match self.frozen.take() {
            Some((_, newest)) => {
                self.update_findings(&newest);
                (self.cluster, self.received_at) = (newest, self.now);
            }
            None => self.frozen = Some((self.now, Arc::clone(&self.cluster))),
        }
    }

    /// Copies the latest findings, and adds this cluster's interrupted actions. Only the dashboard knows about those
    /// actions.
    pub fn update_findings(&mut self, cluster: &ClusterSnapshot) {
        self.report = self.timeline.report().clone();
        if let Some(backup) = &cluster.audit.backup
            && self.replaced_at.is_none_or(|at| backup.at > at)
        {
            let status = backup.result.as_ref().map_err(|gap| gap.reason.clone());
            self.note_backup(status.map(|status| status.last_success));
        }
        let Some(cluster_id) = cluster.cluster_id.last().map(ToString::to_string) else { return };
        let interrupted = self.interrupted.iter().filter(|act| act.head.cluster == cluster_id);
        self.report.findings.extend(interrupted.map(Interrupted::finding));
        self.report.sort();
    }

    /// Updates the time of the last backup. The time never moves back, and an error never replaces a known time.
    pub fn note_backup(&mut self, backup_time: Result<Option<Timestamp>, String>) {
        let seen = self.last_backup.take().and_then(Result::ok).flatten();
        self.last_backup = Some(match (backup_time, seen) {
            (Ok(backup_time), seen) => Ok(backup_time.max(seen)),
            (Err(_), Some(seen)) => Ok(Some(seen)),
            (Err(reason), None) => Err(reason),
        });
    }

    /// Leaves write mode after a long time without a key press.
    pub fn expire_write_mode(&mut self) {
        let idle = self.now.duration_since(self.last_key).unsigned_abs();
        if self.mode == Mode::Write && idle > WRITE_IDLE_MAX && self.jobs.running().is_none() {
            self.mode = Mode::ReadOnly;
        }
    }

    /// The cluster's display name: the profile name, otherwise the start of its ID, otherwise the first endpoint.
    /// With `--open`, it is the file's name.
    pub fn name(&self) -> String {
        if let Some(file) = &self.settings.file {
            return printable_path(file.file_name().map_or(file.as_path(), Path::new));
        }
        if let Some(name) = &self.settings.name {
            return name.clone();
        }
        match self.cluster.cluster_id.last() {
            Some(id) => quorate_advice::text::short_id(id),
            None => self.settings.endpoints.first().cloned().unwrap_or_default(),
        }
    }

    /// The selected member, else the first.
    pub fn selected(&self) -> Option<&MemberSnapshot> {
        let by_id = self.member.and_then(|id| self.cluster.member(id));
        by_id.or_else(|| self.cluster.members.first())
    }

    /// Finds a member by name or by a unique ID prefix. The error is a message for the operator.
    pub fn find_member(&self, text: &str) -> Result<MemberId, String> {
        let members = &self.cluster.members;
        if let Some(member) = members.iter().find(|member| member.name == text) {
            return Ok(member.id);
        }
        let lower = text.to_lowercase();
        let mut found = members.iter().filter(|member| member.id.to_string().starts_with(&lower));
        match (found.next(), found.next()) {
            (Some(member), None) if !text.is_empty() => Ok(member.id),
            (Some(_), Some(_)) => Err(format!("{text} matches several member IDs")),
            _ => {
                let names: Vec<String> = members.iter().map(MemberSnapshot::label).collect();
                Err(format!("unknown member {text}; the members are {}", names.join(", ")))
            }
        }
    }

    /// The columns that the longest member name takes on the screen.
    pub fn name_width(&self) -> usize {
        let names = self.cluster.members.iter().map(|member| member.label());
        names.map(|name| self.look.symbols.displayed(&name).width()).max().unwrap_or(0)
    }

    /// This cluster's members on this host, as of the last examination. A replay has none.
    pub fn local_members(&self) -> impl Iterator<Item = &HostMember> {
        let host = self.newest().audit.host.iter().filter(|_| self.playing.is_none());
        host.flat_map(|host| &host.members).filter(|local| local.is_meant)
    }

    pub fn backup_service(&self) -> BackupService {
        self.newest().audit.host.as_ref().map(|host| host.backup_service).unwrap_or_default()
    }

    /// The row of the selected member.
    pub fn selected_row(&self) -> usize {
        let members = &self.cluster.members;
        members.iter().position(|member| Some(member.id) == self.member).unwrap_or(0)
    }

    /// Adds a command to the palette history. The value of a `put` is omitted.
    pub fn add_to_history(&mut self, line: &str) {
        let kept = match line.split_whitespace().next() {
            Some("put") => line.split_whitespace().take(2).collect::<Vec<_>>().join(" "),
            _ => line.to_owned(),
        };
        self.command_history.retain(|other| *other != kept);
        self.command_history.push(kept);
        if self.command_history.len() > COMMAND_HISTORY_MAX {
            self.command_history.remove(0);
        }
    }

    /// Allocates the unique ID that matches a query with its replies.
    pub fn next_query_id(&mut self) -> u64 {
        self.n_queries += 1;
        self.n_queries
    }

    /// The time since `read`, or zero if nothing was read.
    pub fn age(&self, read: Option<Timestamp>) -> Duration {
        read.map_or(Duration::ZERO, |read| self.now.duration_since(read).unsigned_abs())
    }

    /// The time since `at`, such as `5m`.
    pub fn short_age(&self, at: Timestamp) -> String {
        short_age(self.age(Some(at)))
    }

    /// The message for a failed read, including the age of the data still shown.
    pub fn not_read(&self, error: &str, read: Option<Timestamp>) -> String {
        match read {
            Some(at) => {
                format!("read failed: {error}. Showing data from {} ago", self.short_age(at))
            }
            None => format!("read failed: {error}"),
        }
    }

    /// Builds a query request and returns the query ID that its reply will carry.
    pub fn ask(&mut self, question: Query) -> (u64, Request) {
        self.read(Origin::Live, question)
    }

    /// Like [`World::ask`], for the cluster or the earlier state.
    pub fn read(&mut self, origin: Origin, query: Query) -> (u64, Request) {
        let query_id = self.next_query_id();
        (query_id, self.request(origin, query_id, query))
    }

    /// Like [`World::read`], with a query ID that the caller already has.
    pub fn request(&self, origin: Origin, query_id: u64, query: Query) -> Request {
        let endpoints = self.readers();
        Request::Do(match origin {
            Origin::Live => Effect::Ask { query_id, question: query, endpoints },
            Origin::Past => {
                let query = PastQuery::Read { state: self.past_state_id(), query };
                Effect::AskPast { query_id, query, endpoints }
            }
        })
    }

    pub fn ask_past(&mut self, query: PastQuery) -> (u64, Request) {
        let (query_id, endpoints) = (self.next_query_id(), self.readers());
        (query_id, Request::Do(Effect::AskPast { query_id, query, endpoints }))
    }

    /// Identifies the earlier state in a query. If none is open, this is 0, which makes the query fail.
    pub fn past_state_id(&self) -> u64 {
        self.past.as_ref().map_or(0, |past| past.query_id)
    }

    /// False while only a file is browsed.
    pub fn has_cluster(&self) -> bool {
        self.settings.file.is_none()
    }

    /// The endpoints to read from: healthy followers, then the leader, then all others. Learners come last, because
    /// they serve only some reads.
    pub fn readers(&self) -> Vec<String> {
        let rank = |member: &&MemberSnapshot| match (member.state.is_reached(), member.role.last())
        {
            _ if member.is_learner => 3,
            (true, Some(Role::Follower)) => 0,
            (true, _) => 1,
            (false, _) => 2,
        };
        let mut members: Vec<&MemberSnapshot> = self.cluster.members.iter().collect();
        members.sort_by_key(rank);
        let known = members.into_iter().filter_map(|member| member.endpoint.clone());
        let mut endpoints: Vec<String> = Vec::new();
        for endpoint in known.chain(self.settings.endpoints.iter().cloned()) {
            let host = |url: &str| url.trim_end_matches('/').rsplit("//").next().map(str::to_owned);
            if !endpoints.iter().any(|other| host(other) == host(&endpoint)) {
                endpoints.push(endpoint);
            }
        }
        endpoints
    }

    /// Formats a time of day, with seconds.
    pub fn clock(&self, at: Timestamp) -> String {
        self.format_time(at, "%H:%M:%S")
    }

    /// Formats a time with its date and zone.
    pub fn date_and_time(&self, at: Timestamp) -> String {
        self.format_time(at, "%Y-%m-%d %H:%M:%S %Z")
    }

    /// Formats a time in the operator's zone, with a `strftime` pattern.
    pub fn format_time(&self, at: Timestamp, pattern: &str) -> String {
        at.to_zoned(self.settings.zone.clone()).strftime(pattern).to_string()
    }
}
