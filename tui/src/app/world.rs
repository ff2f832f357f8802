//! The facts that all screens share: the newest picture, its verdict, what it was before, and how we look at it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use quorate_cluster::findings::{Report, evaluate};
use quorate_cluster::model::{ClusterSnapshot, MemberId, MemberSnapshot, Role};
use quorate_cluster::timeline::Chronicle;

use super::{Effect, Request, Settings};
use crate::actions::{BrokenOff, Draft, Jobs, Replaced};
use crate::query::Question;
use crate::keymap::Keymap;
use crate::style::{Look, ago};

/// Without a key for so long, `WRITE` ends.
const WRITE_LIMIT: Duration = Duration::from_mins(30);

/// Lines kept for the palette.
const COMMANDS_MAX: usize = 200;

/// A record that is played instead of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Playing {
    /// Its first and its last moment.
    pub span: (Timestamp, Timestamp),
    /// Whether time goes on by itself.
    pub is_running: bool,
    /// Seconds of the record in one of ours.
    pub speed: i64,
}

/// What the operator may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Nothing changes a cluster.
    ReadOnly,
    /// Confirmed plans are made.
    Write,
}

/// The facts.
#[derive(Debug)]
pub struct World {
    /// What does not change.
    pub settings: Settings,
    /// Colours and symbols.
    pub look: Look,
    /// Which key does what.
    pub keymap: Keymap,
    /// The time, as the loop says.
    pub now: Timestamp,
    /// Columns and lines of the terminal.
    pub size: (u16, u16),
    /// The picture shown.
    pub cluster: Arc<ClusterSnapshot>,
    /// When it was taken.
    pub taken: Timestamp,
    /// The verdict on it.
    pub report: Report,
    /// What changed and when, and what the figures were; it goes on while the picture is frozen.
    pub chronicle: Chronicle,
    /// The member selected, the same on all screens.
    pub member: Option<MemberId>,
    /// The time between rounds.
    pub interval: Duration,
    /// Since when the picture stands still, and the newest one behind it.
    pub frozen: Option<(Timestamp, Arc<ClusterSnapshot>)>,
    /// The record, if one is played.
    pub playing: Option<Playing>,
    /// What may be done.
    pub mode: Mode,
    /// When the last key was pressed.
    pub last_key: Timestamp,
    /// Whether the mouse is ours.
    pub has_mouse: bool,
    /// Acts that run or have run.
    pub jobs: Jobs,
    /// What was read for the change of a key whose plan is open.
    pub replaced: Option<Replaced>,
    /// What was typed into an editor and may not be stored yet, by key.
    pub drafts: BTreeMap<Vec<u8>, Draft>,
    /// Acts of earlier sessions that never ended.
    pub broken_off: Vec<BrokenOff>,
    /// When the last backup was taken, or why it is not known; `None` before anybody was asked.
    pub last_backup: Option<Result<Option<Timestamp>, String>>,
    /// Whether the program ends with the running act.
    pub is_leaving: bool,
    /// A line that somebody wants to be read: a demo's, an exercise's.
    pub note: Option<String>,
    /// Lines typed into the palette, the newest last.
    pub commands: Vec<String>,
    n_tickets: u64,
}

impl World {
    /// The state before anything is known.
    pub fn new(settings: Settings, look: Look, now: Timestamp) -> Self {
        let chronicle = Chronicle::new(settings.thresholds.clone());
        Self {
            look,
            keymap: Keymap::default(),
            now,
            size: (80, 24),
            cluster: Arc::new(ClusterSnapshot::empty()),
            taken: now,
            report: chronicle.report().clone(),
            chronicle,
            member: None,
            interval: settings.interval,
            frozen: None,
            playing: None,
            mode: Mode::ReadOnly,
            last_key: now,
            has_mouse: false,
            jobs: Jobs::default(),
            replaced: None,
            drafts: BTreeMap::new(),
            broken_off: Vec::new(),
            last_backup: None,
            is_leaving: false,
            note: None,
            commands: Vec::new(),
            n_tickets: 0,
            settings,
        }
    }

    /// Takes in a new picture; a frozen screen keeps the one it has.
    pub fn take(&mut self, cluster: Arc<ClusterSnapshot>) {
        if self.playing.is_some() {
            // The chronicle knows the whole record already.
            self.report = evaluate(&cluster, &self.settings.thresholds);
            (self.cluster, self.taken) = (cluster, self.now);
            return;
        }
        // Before the first answer there is nothing to judge.
        if cluster.round > 0 {
            self.chronicle.note(&cluster);
            if self.frozen.is_none() {
                self.judge(&cluster);
            }
        }
        match &mut self.frozen {
            Some((_, newest)) => *newest = cluster,
            None => (self.cluster, self.taken) = (cluster, self.now),
        }
    }

    /// The cluster as it is now, also behind a picture that stands still: what is done is judged by it.
    pub fn newest(&self) -> &ClusterSnapshot {
        self.frozen.as_ref().map_or(&self.cluster, |(_, newest)| newest)
    }

    /// Freezes the picture, or goes on with the newest.
    pub fn freeze(&mut self) {
        match self.frozen.take() {
            Some((_, newest)) => {
                self.judge(&newest);
                (self.cluster, self.taken) = (newest, self.now);
            }
            None => self.frozen = Some((self.now, Arc::clone(&self.cluster))),
        }
    }

    /// Takes the newest verdict, and adds what only this program knows: acts on this cluster that were broken off.
    pub fn judge(&mut self, cluster: &ClusterSnapshot) {
        self.report = self.chronicle.report().clone();
        let Some(cluster) = cluster.cluster_id.last().map(ToString::to_string) else { return };
        let broken_off = self.broken_off.iter().filter(|act| act.head.cluster == cluster);
        self.report.findings.extend(broken_off.map(BrokenOff::finding));
        self.report.findings.sort_by_key(|finding| finding.severity);
    }

    /// Takes in when the last backup was taken. One that we have seen is not older because somebody else does not know it.
    pub fn note_backup(&mut self, told: Result<Option<Timestamp>, String>) {
        let seen = self.last_backup.take().and_then(Result::ok).flatten();
        self.last_backup = Some(match (told, seen) {
            (Ok(told), seen) => Ok(told.max(seen)),
            (Err(_), Some(seen)) => Ok(Some(seen)),
            (Err(reason), None) => Err(reason),
        });
    }

    /// Ends `WRITE` when nobody has pressed a key for long.
    pub fn mind_the_time(&mut self) {
        let idle = self.now.duration_since(self.last_key).unsigned_abs();
        if self.mode == Mode::Write && idle > WRITE_LIMIT && self.jobs.running().is_none() {
            self.mode = Mode::ReadOnly;
        }
    }

    /// The cluster's name: the profile's, else the first digits of its id, else where we look for it.
    pub fn name(&self) -> String {
        if let Some(name) = &self.settings.name {
            return name.clone();
        }
        match self.cluster.cluster_id.last() {
            Some(id) => format!("{:016x}", id.0).chars().take(8).collect(),
            None => self.settings.endpoints.first().cloned().unwrap_or_default(),
        }
    }

    /// The selected member, else the first.
    pub fn selected(&self) -> Option<&MemberSnapshot> {
        let by_id = self.member.and_then(|id| self.cluster.member(id));
        by_id.or_else(|| self.cluster.members.first())
    }

    /// A member by its name, or by the beginning of its id if no other begins so.
    ///
    /// # Errors
    /// There is none, or more than one, as a line to show.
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

    /// The row of the selected member.
    pub fn selected_row(&self) -> usize {
        let members = &self.cluster.members;
        members.iter().position(|member| Some(member.id) == self.member).unwrap_or(0)
    }

    /// Keeps a line for the palette's history. A value that was put is left out.
    pub fn remember(&mut self, line: &str) {
        let kept = match line.split_whitespace().next() {
            Some("put") => line.split_whitespace().take(2).collect::<Vec<_>>().join(" "),
            _ => line.to_owned(),
        };
        self.commands.retain(|other| *other != kept);
        self.commands.push(kept);
        if self.commands.len() > COMMANDS_MAX {
            self.commands.remove(0);
        }
    }

    /// A ticket that nobody has.
    pub fn ticket(&mut self) -> u64 {
        self.n_tickets += 1;
        self.n_tickets
    }

    /// How long ago something was read; no time for what never was.
    pub fn age(&self, read: Option<Timestamp>) -> Duration {
        read.map_or(Duration::ZERO, |read| self.now.duration_since(read).unsigned_abs())
    }

    /// Why a screen reads nothing more, and how old what it still shows is.
    pub fn not_read(&self, error: &str, read: Option<Timestamp>) -> String {
        match read {
            Some(_) => format!("read failed: {error}. Showing data from {} ago", ago(self.age(read))),
            None => format!("read failed: {error}"),
        }
    }

    /// Asks the cluster; gives the ticket that the answer will carry.
    pub fn ask(&mut self, question: Question) -> (u64, Request) {
        let ticket = self.ticket();
        let endpoints = self.readers();
        (ticket, Request::Do(Effect::Ask { ticket, question, endpoints }))
    }

    /// Where to read: healthy followers, then the leader, then everybody else who has an address. Learners serve only
    /// some reads and come last.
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
            let bare = |url: &str| url.trim_end_matches('/').rsplit("//").next().map(str::to_owned);
            if !endpoints.iter().any(|other| bare(other) == bare(&endpoint)) {
                endpoints.push(endpoint);
            }
        }
        endpoints
    }

    /// A time of day, with seconds.
    pub fn clock(&self, at: Timestamp) -> String {
        at.to_zoned(self.settings.zone.clone()).strftime("%H:%M:%S").to_string()
    }
}
