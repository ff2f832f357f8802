//! The alarms screen: active alarms and how to fix each.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Line;

use quorate_cluster::findings::Finding;
use quorate_cluster::findings::Rule;
use quorate_observe::{Alarm, Value};

use super::members::member_menu;
use crate::app::{Hint, Location, Request, Screen, World, with_unlabelled};
use crate::keymap::Action;
use crate::overlays::{Menu, PlanDialog, paragraph};
use crate::style::{Align, short_age};
use crate::widgets::{Cell, Column, List, Listing, Panel, Row, draw_table};

const COLUMNS: [Column; 3] =
    [Column::text("ALARM", 10, 0), Column::growing("MEMBER", 16), Column::text("ID", 16, 1)];

#[derive(Debug, Default)]
pub struct Alarms {
    list: List,
}

impl Alarms {
    fn selected<'a>(&self, world: &'a World) -> Option<&'a Alarm> {
        world.cluster.alarms.last()?.get(self.list.position(&rows(world))?)
    }
}

fn rows(world: &World) -> Vec<Row> {
    let (look, theme) = (&world.look, &world.look.theme);
    let row = |alarm: &Alarm| Row {
        id: format!("{} {}", alarm.kind.label(), alarm.member),
        sign: Some((look.symbols.critical, theme.critical)),
        cells: vec![
            Cell::text(alarm.kind.label(), theme.critical),
            Cell::text(world.cluster.label_of(alarm.member), theme.text),
            Cell::text(alarm.member.to_string(), theme.quiet),
        ],
    };
    world.cluster.alarms.last().map_or_else(Vec::new, |alarms| alarms.iter().map(row).collect())
}

impl Screen for Alarms {
    fn location(&self) -> Location {
        Location::Alarms
    }

    fn hints(&self, world: &World) -> Vec<Hint> {
        let mut hints = vec![(Action::Back, "back")];
        if world.cluster.alarms.last().is_some_and(|alarms| !alarms.is_empty()) {
            hints.splice(0..0, [(Action::Open, "fix"), (Action::Menu, "actions")]);
        }
        with_unlabelled(hints, &[Action::Copy])
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        let rows = rows(world);
        if action == Action::Open {
            let Some(member) = self.selected(world).map(|alarm| alarm.member) else {
                return Vec::new();
            };
            let findings = &world.report.findings;
            let is_about = |f: &Finding| f.rule == Rule::Alarm && f.members.contains(&member);
            let Some(at) = findings.iter().position(is_about) else {
                return vec![Request::Go(Location::Member(member))];
            };
            // If the first remedy is manual, show the finding so that the operator can choose.
            return match findings[at].remedies.first().and_then(|remedy| remedy.act.clone()) {
                Some(act) => vec![PlanDialog::open(act, world)],
                None => vec![Request::Go(Location::Findings(Some(at + 1)))],
            };
        }
        self.list.handle_action(action, &rows);
        Vec::new()
    }

    fn menu(&self, world: &World) -> Option<Menu> {
        let member = self.selected(world)?.member;
        member_menu(Some(member), world)
    }

    fn list(&mut self) -> Option<&mut List> {
        Some(&mut self.list)
    }

    fn listing(&self, world: &World) -> Listing {
        Listing::of("alarms", &COLUMNS, &rows(world), &self.list)
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let (look, theme) = (&world.look, &world.look.theme);
        let mut area = Panel::new("ALARMS", look).around(look, buffer, rect);
        let rows = rows(world);
        let alarms = &world.cluster.alarms;
        if rows.is_empty() {
            area.skip();
            let (sign, style, text) = match alarms {
                Value::Unknown(reason) => {
                    (look.symbols.unknown, theme.quiet, format!("unknown: {reason}"))
                }
                Value::Stale { age, .. } => {
                    let age = short_age(*age);
                    let text = format!("no member is responding; there were no alarms {age} ago");
                    (look.symbols.unknown, theme.warning, text)
                }
                Value::Known(_) => (look.symbols.good, theme.good, "no active alarms".into()),
            };
            area.cell(3, 1, Align::Left, sign, style);
            area.message(5, &Line::styled(text, theme.text));
            return;
        }
        draw_table(&COLUMNS, &rows, &self.list, true, look, &mut area, 8);
        area.skip();
        if let Value::Stale { age, .. } = alarms {
            let text = format!("   Last known state, from {} ago.", short_age(*age));
            area.line(&Line::styled(text, theme.warning));
        }
        let width = area.width().saturating_sub(6);
        for finding in world.report.findings.iter().filter(|finding| finding.rule == Rule::Alarm) {
            for line in paragraph(&finding.title, width, theme.strong, &world.look.symbols)
                .into_iter()
                .chain(paragraph(&finding.evidence, width, theme.quiet, &world.look.symbols))
                .chain(paragraph(&finding.advice, width, theme.text, &world.look.symbols))
            {
                area.spans(3, &line);
                area.skip();
            }
            area.skip();
        }
    }
}
