//! The load screen: shows the requests to the cluster, or to one member, in several tables. If the members report no
//! statistics by prefix, it samples their writes with a short watch.

use std::time::Duration;

use jiff::Timestamp;
use quorate_observe::MemberId;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use strum::VariantArray;

use super::pane::{Pane, Table};
use super::scope::Scope;
use super::{layout, metrics_tables, top_tables};
use crate::app::{Hint, Location, Request, Screen, World, with_unlabelled};
use crate::keymap::Action;
use crate::query::{Query, Reply, Response, WriteSample};
use crate::widgets::{List, Listing};

/// The time from the start of one sample of writes to the start of the next.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub struct LoadScreen {
    focus: Pane,
    lists: [List; Pane::VARIANTS.len()],
    /// `None` shows the whole cluster.
    only: Option<MemberId>,
    sample: Option<Result<WriteSample, String>>,
    sampled_at: Option<Timestamp>,
    /// The query in flight. Replies with any other ID are ignored.
    query_id: Option<u64>,
}

impl LoadScreen {
    pub(super) fn scope<'a>(&self, world: &'a World) -> Scope<'a> {
        Scope { world, only: self.only.filter(|id| world.cluster.member(*id).is_some()) }
    }

    /// The panes that this kind of server can fill.
    pub(super) fn panes(&self, world: &World) -> Vec<Pane> {
        let runs_quorate = self.scope(world).loads().any(|load| load.top.is_some());
        Pane::VARIANTS.iter().copied().filter(|pane| runs_quorate || !pane.needs_top()).collect()
    }

    pub(super) fn focus(&self, world: &World) -> Pane {
        Some(self.focus).filter(|pane| self.panes(world).contains(pane)).unwrap_or_default()
    }

    pub(super) fn list_of(&self, pane: Pane) -> &List {
        &self.lists[pane as usize]
    }

    pub(super) fn table(&self, pane: Pane, world: &World) -> Table {
        let scope = self.scope(world);
        match pane {
            Pane::Members => metrics_tables::members(world),
            Pane::Methods => metrics_tables::methods(scope),
            Pane::Prefixes if self.has_top(world) => top_tables::prefixes(scope),
            Pane::Prefixes => top_tables::sampled_prefixes(self.sample.as_ref(), world),
            Pane::Clients => top_tables::clients(scope),
            Pane::Slowest => top_tables::slowest(scope),
        }
    }

    /// Whether every member whose load is shown reports `Top`, Quorate's statistics of the heaviest clients and
    /// prefixes.
    fn has_top(&self, world: &World) -> bool {
        let scope = self.scope(world);
        scope.load_error().is_none() && scope.loads().all(|load| load.known_top().is_some())
    }

    fn sample_if_due(&mut self, world: &mut World) -> Vec<Request> {
        // In a replay, the sample comes from the recording and the time can jump, so a new sample is always due.
        let is_due = world.playing.is_some()
            || self.sampled_at.is_none_or(|at| world.age(Some(at)) >= SAMPLE_INTERVAL);
        // Before the first load metrics, it is unknown whether the members run Quorate and so need no sample.
        let may_be_quorate = self.scope(world).members().all(|member| member.load.is_warming_up());
        let is_needed = !self.has_top(world) && !may_be_quorate && world.frozen.is_none();
        if !is_due || !is_needed || self.query_id.is_some() {
            return Vec::new();
        }
        let (query_id, request) = world.ask(Query::WriteSample);
        (self.query_id, self.sampled_at) = (Some(query_id), Some(world.now));
        vec![request]
    }

    fn move_focus(&mut self, is_forward: bool, world: &World) {
        let panes = self.panes(world);
        let at = panes.iter().position(|pane| *pane == self.focus).unwrap_or(0);
        self.focus = panes[(at + if is_forward { 1 } else { panes.len() - 1 }) % panes.len()];
    }

    fn open_row(&mut self, world: &World) -> Option<Request> {
        let rows = self.table(self.focus, world).rows;
        let id = &self.list_of(self.focus).row(&rows)?.id;
        match self.focus {
            Pane::Members => {
                let member = world.cluster.members.iter().find(|m| m.id.to_string() == *id)?.id;
                self.only = Some(member).filter(|_| self.only != Some(member));
                None
            }
            Pane::Prefixes => {
                let reported = self.scope(world).tops().flat_map(|(_, top)| &top.prefixes);
                let sampled = self.sample.iter().flatten().flat_map(|sample| &sample.prefixes);
                let mut all = reported
                    .map(|row| row.prefix.as_bytes())
                    .chain(sampled.map(|row| &row.prefix[..]));
                let prefix = all.find(|prefix| top_tables::prefix_label(prefix) == *id)?;
                // A single zero byte stands for all keys.
                let prefix = if prefix == [0] { Vec::new() } else { prefix.to_vec() };
                Some(Request::Go(Location::Keys(prefix)))
            }
            Pane::Methods | Pane::Clients | Pane::Slowest => None,
        }
    }
}

impl Screen for LoadScreen {
    fn location(&self) -> Location {
        Location::Load(self.only)
    }

    fn breadcrumb(&self, world: &World) -> String {
        match self.only.and_then(|id| world.cluster.member(id)) {
            Some(member) => format!("load on {}", member.label()),
            None => "load".into(),
        }
    }

    fn hints(&self, world: &World) -> Vec<Hint> {
        let open = match self.focus(world) {
            Pane::Members => Some((Action::Open, "only this member")),
            Pane::Prefixes => Some((Action::Open, "keys")),
            Pane::Methods | Pane::Clients | Pane::Slowest => None,
        };
        let mut hints = vec![(Action::NextPart, "next table")];
        hints.extend(open);
        hints.extend([(Action::Sort, "sort"), (Action::Filter, "filter")]);
        hints.push((Action::Back, "back"));
        let others = [Action::PreviousPart, Action::ReverseSort, Action::Copy, Action::CopyRow];
        with_unlabelled(hints, &others)
    }

    fn open(&mut self, location: &Location, world: &mut World) -> Vec<Request> {
        if let Location::Load(only) = location {
            self.only = *only;
        }
        self.sample_if_due(world)
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        self.focus = self.focus(world);
        match action {
            Action::NextPart => self.move_focus(true, world),
            Action::PreviousPart => self.move_focus(false, world),
            Action::Open => return self.open_row(world).into_iter().collect(),
            action => {
                let rows = self.table(self.focus, world).rows;
                self.lists[self.focus as usize].handle_action(action, &rows);
            }
        }
        Vec::new()
    }

    fn on_reply(&mut self, query_id: u64, reply: &Response, world: &mut World) -> Vec<Request> {
        if self.query_id.take_if(|ours| *ours == query_id).is_some() {
            self.sample = match reply {
                Ok(Reply::WriteSample(sample))
                    if world.playing.is_some() && sample.at > world.now =>
                {
                    Some(Err("the load screen was not open yet at this time".into()))
                }
                Ok(Reply::WriteSample(sample)) => Some(Ok(sample.clone())),
                Ok(_) => None,
                Err(reason) => Some(Err(reason.clone())),
            };
        }
        Vec::new()
    }

    fn on_snapshot_in_front(&mut self, world: &mut World) -> Vec<Request> {
        self.sample_if_due(world)
    }

    fn go_back(&mut self) -> bool {
        self.lists[self.focus as usize].go_back() || self.only.take().is_some()
    }

    fn leave(&mut self) -> Vec<Request> {
        Request::forget(self.query_id.take())
    }

    fn list(&mut self) -> Option<&mut List> {
        Some(&mut self.lists[self.focus as usize])
    }

    fn why_partial(&self, world: &World) -> Option<String> {
        let pane = self.focus(world);
        (pane.needs_top() || pane == Pane::Prefixes).then(|| "only the top rows".into())
    }

    fn listing(&self, world: &World) -> Listing {
        let pane = self.focus(world);
        let title = format!("load-{pane}").to_lowercase();
        let table = self.table(pane, world);
        Listing::of(&title, table.columns, &table.rows, self.list_of(pane))
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        layout::draw(self, world, buffer, rect);
    }
}
