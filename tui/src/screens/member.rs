//! The member details screen: every value, or the reason why it is unknown.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use quorate_observe::{Measure, MemberId};

use super::charts::{MeasureChart, filled_span};
use super::member_details::{Details, Field};
use super::members::member_menu;
use super::open_log;
use crate::app::{Hint, Location, Request, Screen, World, with_unlabelled};
use crate::keymap::Action;
use crate::overlays::{Menu, field, paragraph};
use crate::style::{Area, wrap, wrap_line};
use crate::widgets::{Cell, Listing, Plot, Row, Scroll, grid, split_top};

/// From this width on, the values are shown in two columns.
const TWO_COLUMNS_WIDTH: u16 = 116;
const LABEL_WIDTH: usize = 19;

/// The member's charts, which fill the rows left over after its values are drawn.
const CHARTS: [Measure; 4] = [Measure::Fsync, Measure::Read, Measure::DbSize, Measure::Memory];
const CHART_WIDTH_MIN: u16 = 50;

#[derive(Debug)]
pub struct MemberScreen {
    id: MemberId,
    scroll: Scroll,
}

impl MemberScreen {
    pub fn new(id: MemberId) -> Self {
        Self { id, scroll: Scroll::default() }
    }

    fn lines(&self, world: &World, width: usize) -> Vec<Line<'static>> {
        let (look, theme) = (&world.look, &world.look.theme);
        let Some(member) = world.cluster.member(self.id) else {
            let text = "This member is no longer in the member list.";
            return vec![Line::styled(text, theme.text)];
        };
        let column = |fields: &[Field], width: usize| -> Vec<Line<'static>> {
            let mut lines = Vec::new();
            for Field { label, value, mark } in fields {
                let value =
                    mark.map_or_else(|| value.clone(), |(sign, _)| format!("{sign} {value}"));
                let style = mark.map_or(theme.text, |(_, style)| style);
                let parts = wrap(&value, width.saturating_sub(LABEL_WIDTH), &look.symbols);
                for (at, part) in parts.into_iter().enumerate() {
                    let label = if at == 0 { label } else { "" };
                    lines.push(field(label, Span::styled(part, style), look));
                }
            }
            lines
        };
        let details = Details { world, member };
        let (identity, metrics) = (details.identity(), details.metrics());
        let mut lines = Vec::new();
        if width >= usize::from(TWO_COLUMNS_WIDTH) {
            let half = width / 2;
            let (left, right) = (column(&identity, half - 4), column(&metrics, half));
            for at in 0..left.len().max(right.len()) {
                let mut line = left.get(at).cloned().unwrap_or_default();
                line.push_span(" ".repeat(half.saturating_sub(line.width())));
                line.extend(right.get(at).cloned().unwrap_or_default());
                lines.push(line);
            }
        } else {
            lines = column(&[identity, metrics].concat(), width);
        }
        for finding in world.report.findings.iter().filter(|f| f.members.contains(&self.id)) {
            let (sign, style) = look.severity_sign(finding.severity);
            lines.push(Line::default());
            let title = Line::from(vec![
                Span::styled(format!("{sign} "), style),
                Span::styled(finding.title.clone(), theme.strong),
            ]);
            lines.extend(wrap_line(&title, width, &world.look.symbols));
            lines.extend(paragraph(&finding.evidence, width, theme.quiet, &world.look.symbols));
            let advice = format!("{} {}", look.symbols.advice, finding.advice);
            lines.extend(paragraph(&advice, width, theme.text, &world.look.symbols));
        }
        lines
    }
}

impl Screen for MemberScreen {
    fn location(&self) -> Location {
        Location::Member(self.id)
    }

    fn breadcrumb(&self, world: &World) -> String {
        world.cluster.label_of(self.id)
    }

    fn hints(&self, world: &World) -> Vec<Hint> {
        let is_local = world.local_members().any(|local| local.id == Some(self.id));
        let hints = vec![
            (Action::Menu, "actions"),
            (Action::Log, if is_local { "log" } else { "" }),
            (Action::NextPoint, "next member"),
            (Action::PreviousPoint, ""),
            (Action::Screen(3), "charts"),
            (Action::Back, "back"),
        ];
        with_unlabelled(hints, &[Action::PageUp, Action::PageDown, Action::Copy])
    }

    fn open(&mut self, location: &Location, world: &mut World) -> Vec<Request> {
        if let Location::Member(id) = location {
            self.id = *id;
        }
        world.member = Some(self.id);
        self.scroll = Scroll::default();
        Vec::new()
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        let members = &world.cluster.members;
        let at = members.iter().position(|member| member.id == self.id).unwrap_or(0);
        let n_members = members.len().max(1);
        let next = match action {
            Action::Log => return open_log(Some(self.id), world),
            Action::NextPoint => (at + 1) % n_members,
            Action::PreviousPoint => (at + n_members - 1) % n_members,
            action => {
                let n_lines = self.lines(world, usize::from(world.size.0.saturating_sub(4))).len();
                self.scroll.scroll_text(action, n_lines);
                return Vec::new();
            }
        };
        if let Some(member) = members.get(next) {
            self.id = member.id;
            world.member = Some(member.id);
        }
        Vec::new()
    }

    fn menu(&self, world: &World) -> Option<Menu> {
        member_menu(Some(self.id), world)
    }

    fn listing(&self, world: &World) -> Listing {
        let Some(member) = world.cluster.member(self.id) else { return Listing::default() };
        let text = world.look.theme.text;
        let details = Details { world, member };
        let name = vec![Field::new("member", member.label())];
        let fields = [name, details.identity(), details.metrics()].concat();
        let row = |field: Field| {
            let cells = vec![Cell::text(field.value, text), Cell::text(field.label, text)];
            Row::new(field.label.into(), cells)
        };
        Listing {
            title: "member".into(),
            headings: vec!["VALUE".into(), "FIELD".into()],
            rows: fields.into_iter().map(row).collect(),
            at: Some(0),
        }
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let text = Rect { x: rect.x + 1, width: rect.width.saturating_sub(2), ..rect };
        let lines = self.lines(world, usize::from(text.width));
        let mut area = Area::new(buffer, text, &world.look.symbols);
        for line in &lines[self.scroll.text_window(lines.len(), area.lines_left())] {
            area.line(line);
        }
        let (_, charts) = split_top(rect, u16::try_from(lines.len() + 1).unwrap_or(u16::MAX));
        if charts.height < Plot::HEIGHT_MIN || world.cluster.member(self.id).is_none() {
            return;
        }
        let n_rows = (charts.height / (Plot::HEIGHT_MIN + 2)).clamp(1, 2);
        let n_columns = (charts.width / CHART_WIDTH_MIN).clamp(1, CHARTS.len() as u16 / n_rows);
        for (measure, cell) in CHARTS.into_iter().zip(grid(charts, n_columns, n_rows)) {
            let chart = MeasureChart::new(measure, filled_span(world));
            MeasureChart { only: Some(self.id), ..chart }.draw(world, buffer, cell);
        }
    }
}
