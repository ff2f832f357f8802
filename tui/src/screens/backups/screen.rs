//! The backups screen: lists the backup store's timelines, and the restore points of the selected timeline. Enter opens
//! a restore point for browsing.
//!
//! A timeline is one unbroken history of a cluster. A restore point is a full backup, or a window within which any time
//! can be restored.

use std::sync::Arc;

use jiff::Timestamp;
use quorate_observe::agent_json::{Timeline, cluster_of};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use super::rows::{
    POINT_COLUMNS, Point, TIMELINE_COLUMNS, origin, points, timeline_row, timelines,
};
use crate::app::{Effect, Hint, Location, Request, Screen, World, with_unlabelled};
use crate::commands::{backup, quoted};
use crate::keymap::Action;
use crate::overlays::{Menu, MenuEntry, TimePicker, activity_line};
use crate::past::{Activity, Backups, PastQuery, PastReply, alerts};
use crate::query::{Reply, Response};
use crate::screens::past_banner::facts;
use crate::style::Area;
use crate::widgets::{List, Listing, Panel, Row, draw_table, place_columns, split_top};

/// The most rows that the timelines table shows at once.
const TIMELINES_SHOWN: usize = 4;

const OTHER_STORES: &str = "\
If this host takes backups already, start the dashboard with sudo.

If another host does, name its store here, or as `backup` in a profile:
    :backups s3://bucket/prefix        or  :backups file:///mnt/backups

A snapshot file needs no agent:  :open --from-file snapshot.db";

#[derive(Debug, Default)]
pub struct BackupsScreen {
    state: State,
    timelines: List,
    points: List,
    /// Whether the timelines table has the focus, instead of the restore points.
    is_in_timelines: bool,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Closed,
    Listing {
        query_id: u64,
        began: Timestamp,
    },
    /// No store is configured. The text is the reason.
    NoStore(String),
    Failed(String),
    Listed {
        backups: Arc<Backups>,
        at: Timestamp,
    },
}

impl BackupsScreen {
    fn list_store(&mut self, world: &mut World) -> Vec<Request> {
        let mut requests = self.leave();
        let (query_id, request) = world.ask_past(PastQuery::ListBackups(world.agent.clone()));
        self.state = State::Listing { query_id, began: world.now };
        requests.push(request);
        requests
    }

    fn backups(&self) -> Option<&Backups> {
        match &self.state {
            State::Listed { backups, .. } => Some(backups),
            _ => None,
        }
    }

    fn timeline_rows(&self, world: &World) -> Vec<Row> {
        let all = self.backups().into_iter().flat_map(|backups| timelines(backups, world));
        all.map(|timeline| timeline_row(timeline, world)).collect()
    }

    fn selected_timeline(&self, world: &World) -> Option<&Timeline> {
        let id = self.timelines.row(&self.timeline_rows(world))?.id.clone();
        self.backups()?.timelines.iter().find(|timeline| timeline.id == id)
    }

    fn point_rows(&self, world: &World) -> Vec<Row> {
        let Some((backups, timeline)) = self.backups().zip(self.selected_timeline(world)) else {
            return Vec::new();
        };
        points(backups, timeline).iter().map(|point| point.row(backups, timeline, world)).collect()
    }

    fn open_point(&self, world: &World) -> Option<Request> {
        let (backups, timeline) = self.backups().zip(self.selected_timeline(world))?;
        let at = self.points.position(&self.point_rows(world))?;
        Some(match points(backups, timeline)[at] {
            Point::Window(window) => {
                Request::open(TimePicker::new(timeline.id.clone(), window.clone()))
            }
            Point::Backup(backup) => {
                Request::Run(format!("open --from-backup {}", quoted(&backup.id)))
            }
        })
    }

    fn draw_store(
        &self,
        backups: &Backups,
        at: Timestamp,
        world: &World,
        buffer: &mut Buffer,
        rect: Rect,
    ) {
        let (look, theme) = (&world.look, &world.look.theme);
        let mut area = Area::new(buffer, rect, &look.symbols);
        let live_id = world.cluster.cluster_id.last();
        let mut clusters = backups.timelines.iter().filter_map(|timeline| cluster_of(&timeline.id));
        let missing_id = live_id.filter(|id| clusters.all(|cluster| cluster != **id));
        let no_backups =
            missing_id.map(|id| format!("the store has no backups of this cluster, {id}"));
        for alert in no_backups.into_iter().chain(alerts(backups)) {
            let text = format!("{} {alert}", look.symbols.warning);
            area.message(1, &Line::styled(text, theme.warning));
        }
        let rows = self.timeline_rows(world);
        let (top, bottom) = split_top(area.rest(), rows.len().min(TIMELINES_SHOWN) as u16 + 3);
        let mut panel = Panel::new("TIMELINES", look).focused(self.is_in_timelines, look);
        panel.note =
            Span::styled(format!("listed {} ago", world.short_age(at)), theme.quiet).into();
        // If the ORIGIN column is cut off or dropped, show the selected timeline's origin in the footer.
        let shown = place_columns(&TIMELINE_COLUMNS, top.width.saturating_sub(2).into());
        let origin = self.selected_timeline(world).map(origin).unwrap_or_default();
        if shown.get(TIMELINE_COLUMNS.len() - 1).is_none_or(|(_, _, width)| *width < origin.len()) {
            panel.footer = Span::styled(origin, theme.quiet).into();
        }
        let mut area = panel.around(look, buffer, top);
        draw_table(&TIMELINE_COLUMNS, &rows, &self.timelines, true, look, &mut area, 0);

        let mut panel = Panel::new("RESTORE POINTS", look).focused(!self.is_in_timelines, look);
        panel.note = Span::styled(world.format_time(world.now, "times in %Z"), theme.quiet).into();
        let windows = self.selected_timeline(world).map_or(&[][..], |timeline| &timeline.windows);
        if windows.iter().all(|window| window.from == window.to) {
            let text = "no deltas: the agent's --delta-every makes any time restorable";
            panel.footer = Span::styled(text, theme.quiet).into();
        }
        let mut area = panel.around(look, buffer, bottom);
        let rows = self.point_rows(world);
        draw_table(&POINT_COLUMNS, &rows, &self.points, !self.is_in_timelines, look, &mut area, 0);
    }

    /// What the screen shows instead of the store's contents.
    fn explanation(&self, world: &World) -> Vec<Line<'static>> {
        let theme = &world.look.theme;
        let setup = backup::setup_command(world);
        let here = if world.agent.is_in_pod() { "" } else { " on this host" };
        let (problem, advice) = match &self.state {
            State::Closed => return Vec::new(),
            State::Listing { began, .. } => {
                return vec![activity_line(&Activity::new("listing the store"), *began, world)];
            }
            State::NoStore(reason) => (
                reason.clone(),
                &*format!("To start taking backups{here}, run:\n    {setup}\n\n{OTHER_STORES}"),
            ),
            State::Failed(error) => {
                (format!("cannot list the backups: {error}"), ":backups STORE names another store.")
            }
            State::Listed { .. } => (
                "the store has no backups".to_owned(),
                &*format!("To schedule backups, run: {setup}"),
            ),
        };
        let problem = problem.lines().map(|line| Line::styled(line.to_owned(), theme.warning));
        let advice = advice.lines().map(|line| Line::styled(line.to_owned(), theme.text));
        problem.chain([Line::default()]).chain(advice).collect()
    }
}

impl Screen for BackupsScreen {
    fn location(&self) -> Location {
        Location::Backups
    }

    fn hints(&self, _world: &World) -> Vec<Hint> {
        match self.state {
            State::Listing { .. } => return vec![(Action::Back, "cancel")],
            State::Listed { .. } => {}
            _ => return vec![(Action::Refresh, "try again"), (Action::Back, "back")],
        }
        let hints = vec![
            (Action::Open, "open"),
            (Action::Menu, "back up now"),
            (Action::OpenTime, "type a time"),
            (Action::NextPart, if self.is_in_timelines { "points" } else { "timelines" }),
            (Action::Refresh, "refresh"),
            (Action::Back, "back"),
        ];
        with_unlabelled(hints, &[Action::Filter, Action::Sort, Action::Copy])
    }

    fn open(&mut self, _location: &Location, world: &mut World) -> Vec<Request> {
        self.list_store(world)
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        match action {
            Action::Refresh => return self.list_store(world),
            Action::NextPart | Action::PreviousPart => self.is_in_timelines = !self.is_in_timelines,
            Action::Open if self.is_in_timelines => self.is_in_timelines = false,
            Action::Open => return Vec::from_iter(self.open_point(world)),
            Action::Mark | Action::MarkAll => {}
            action if self.is_in_timelines => {
                self.timelines.handle_action(action, &self.timeline_rows(world));
                self.points = List::default();
            }
            action => {
                self.points.handle_action(action, &self.point_rows(world));
            }
        }
        Vec::new()
    }

    fn on_reply(&mut self, query_id: u64, reply: &Response, world: &mut World) -> Vec<Request> {
        if matches!(self.state, State::Listing { query_id: own, .. } if own == query_id) {
            match reply {
                Ok(Reply::Past(PastReply::Backups(backups))) => {
                    self.state = State::Listed { backups: Arc::clone(backups), at: world.now };
                }
                Ok(Reply::Past(PastReply::NoStore(reason))) => {
                    self.state = State::NoStore(reason.clone())
                }
                Ok(_) => {}
                Err(error) => self.state = State::Failed(error.clone()),
            }
        }
        Vec::new()
    }

    fn leave(&mut self) -> Vec<Request> {
        match std::mem::take(&mut self.state) {
            State::Listing { query_id, .. } => vec![Request::Do(Effect::Forget(query_id))],
            _ => Vec::new(),
        }
    }

    fn list(&mut self) -> Option<&mut List> {
        Some(if self.is_in_timelines { &mut self.timelines } else { &mut self.points })
    }

    fn menu(&self, world: &World) -> Option<Menu> {
        let entry =
            MenuEntry::new("take a backup now", "y", "backup").unless(backup::program(world).err());
        Some(Menu::new("backups", vec![entry]))
    }

    fn listing(&self, world: &World) -> Listing {
        if self.is_in_timelines {
            let rows = self.timeline_rows(world);
            return Listing::of("timelines", &TIMELINE_COLUMNS, &rows, &self.timelines);
        }
        Listing::of("backups", &POINT_COLUMNS, &self.point_rows(world), &self.points)
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let mut area = Area::new(buffer, rect, &look.symbols);
        if let Some(past) = &world.past {
            let facts = facts(past, world).join(", ");
            let text = format!("Open: {facts}. :past browses it, :close closes it.");
            area.message(1, &Line::styled(text, theme.text));
        }
        let rect = area.rest();
        match &self.state {
            State::Listed { backups, at } if !backups.timelines.is_empty() => {
                self.draw_store(backups, *at, world, buffer, rect);
            }
            _ => {
                let mut area = Panel::new("BACKUPS", look).around(look, buffer, rect);
                self.explanation(world).iter().for_each(|line| area.message(1, line));
            }
        }
    }
}
