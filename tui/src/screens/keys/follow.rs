//! Keeps the visible rows of the live tree current. A pass lists their ranges again, one after another and without
//! values. A watch would instead receive every value that is written under a collapsed folder.
//!
//! The members' revisions are polled anyway, so a cluster that does not change gets no request.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use jiff::Timestamp;

use super::layout::n_visible_rows;
use super::screen::Keys;
use super::update::Siblings;
use crate::app::{Request, World};
use crate::query::{Query, Reply, Response};

/// Without a key press for this long, nobody is assumed to be looking.
const IDLE_AFTER: Duration = Duration::from_mins(5);

/// etcd counts every key under a folder, so the pause after a pass is this many times as long as the pass.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// Writes wait while etcd counts, for about 0.2 µs per key. This pause keeps that well below 1% of the time.
const PAUSE_PER_KEY: Duration = Duration::from_micros(100);
/// One count of more keys delays writes too long, so only the operator repeats it.
const KEYS_MAX: u32 = 200_000;

/// The revision of each member. Any of them may serve a read, and one that lags changes later than the others.
type Revisions = Vec<Option<i64>>;

#[derive(Debug, Default)]
pub(super) struct Follow {
    /// No loaded row is older than these revisions.
    first: Option<Revisions>,
    /// What the last complete pass has read.
    last: Option<(Revisions, Vec<Siblings>)>,
    pass: Option<Pass>,
    /// When the last pass ended, and the pause that it needs.
    pause: Option<(Timestamp, Duration)>,
}

#[derive(Debug)]
struct Pass {
    begun: Timestamp,
    target: (Revisions, Vec<Siblings>),
    /// The first is being read.
    unread: VecDeque<Siblings>,
    query_id: u64,
}

impl Follow {
    /// Must be called before the first rows are requested.
    pub fn note_first_read(&mut self, world: &World) {
        self.first.get_or_insert_with(|| revisions(world));
    }

    /// Returns the query to cancel.
    pub fn stop(&mut self) -> Option<u64> {
        self.pass.take().map(|pass| pass.query_id)
    }

    /// Asks for the next range of the pass, or ends it.
    fn advance(&mut self, mut pass: Pass, world: &mut World) -> Option<Request> {
        let Some(Siblings { prefix, from, to }) = pass.unread.front().cloned() else {
            self.pause_after(&pass, world);
            self.last = Some(pass.target);
            return None;
        };
        let (query_id, request) = world.ask(Query::Folder { prefix, from, to, is_from_end: false });
        pass.query_id = query_id;
        self.pass = Some(pass);
        Some(request)
    }

    fn pause_after(&mut self, pass: &Pass, world: &World) {
        self.pause = Some((world.now, PAUSE_MIN.max(world.age(Some(pass.begun)) * PAUSE_FACTOR)));
    }
}

fn revisions(world: &World) -> Revisions {
    world.cluster.members.iter().map(|member| member.revision.known().copied()).collect()
}

impl Keys {
    /// Starts a pass if a visible row may have changed, and one is due.
    pub(super) fn follow_cluster(&mut self, world: &mut World) -> Option<Request> {
        let revisions = revisions(world);
        let is_watched = world.playing.is_none()
            && world.frozen.is_none()
            && world.age(Some(world.last_key)) < IDLE_AFTER;
        let is_busy = self.follow.pass.is_some() || self.root.is_loading();
        if !is_watched || is_busy || revisions.iter().all(Option::is_none) {
            return None;
        }
        if self.follow.first.as_ref() == Some(&revisions) {
            self.read_at = Some(world.now);
            return None;
        }
        let target = (revisions, self.root.siblings_of(&self.visible_ids(world)));
        if self.follow.last.as_ref() == Some(&target) {
            self.read_at = Some(world.now);
            return None;
        }
        let n_keys = u32::try_from(self.root.count().unwrap_or(0)).unwrap_or(u32::MAX);
        let is_pausing = |(at, pause): (Timestamp, Duration)| {
            world.age(Some(at)) < pause.max(PAUSE_PER_KEY * n_keys)
        };
        if n_keys > KEYS_MAX || self.follow.pause.is_some_and(is_pausing) {
            return None;
        }
        let unread = target.1.iter().cloned().collect();
        self.follow.advance(Pass { begun: world.now, target, unread, query_id: 0 }, world)
    }

    fn visible_ids(&self, world: &World) -> BTreeSet<String> {
        let rows = self.rows(world);
        let shown = self.list.shown(&rows);
        let window =
            self.list.scroll.window_at(self.list.at(&shown), shown.len(), n_visible_rows(world));
        shown[window].iter().map(|row| row.id.clone()).collect()
    }

    pub(super) fn on_follow_reply(
        &mut self,
        query_id: u64,
        reply: &Response,
        world: &mut World,
    ) -> Option<Request> {
        let mut pass = self.follow.pass.take_if(|pass| pass.query_id == query_id)?;
        let (Ok(Reply::Folder(entries)), Some(range), None) =
            (reply, pass.unread.pop_front(), &world.frozen)
        else {
            // The rows stay, and the summary shows their age.
            self.follow.pause_after(&pass, world);
            return None;
        };
        let rows = self.rows(world);
        let shown = self.list.shown(&rows);
        let old_index = self.list.at(&shown);
        let selected_id = shown.get(old_index).map(|row| row.id.clone());
        if let Some(rest) = self.root.update(&range, entries.clone()) {
            pass.unread.push_front(rest);
        }
        self.reselect(selected_id.as_ref(), old_index, world);
        self.evict_distant_rows(world);
        if pass.unread.is_empty() {
            self.read_at = Some(world.now);
        }
        self.follow.advance(pass, world)
    }

    /// Keeps the selection on its row or, if that is gone, in its place.
    fn reselect(&mut self, id: Option<&String>, old_index: usize, world: &World) {
        let rows = self.rows(world);
        let shown = self.list.shown(&rows);
        let found = shown.iter().position(|row| Some(&row.id) == id);
        let index = found.unwrap_or(old_index.min(shown.len().saturating_sub(1)));
        self.list.scroll.follow(old_index, index);
        self.list.selected = shown.get(index).map(|row| row.id.clone());
    }
}
