//! The findings screen: a list by severity, and the selected finding's evidence, remedies and links.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

use quorate_cluster::findings::{Finding, Remedy, Rule};
use quorate_cluster::plan::script;
use quorate_observe::Measure;

use super::charts::{MeasureChart, filled_span};
use crate::app::{Hint, Location, Request, Screen, World, with_unlabelled};
use crate::commands::recover;
use crate::keymap::Action;
use crate::overlays::{PlanDialog, paragraph};
use crate::style::{
    Appearance, Area, highlighted, measure_title, printable, short_age, wrap, wrap_line,
};
use crate::widgets::{
    Cell, Column, List, Listing, Panel, Plot, Row, Scroll, draw_table, split_left, split_top,
};

/// From this width on, the list and the details are side by side.
const SIDE_BY_SIDE_WIDTH: u16 = 100;

const COLUMNS: [Column; 2] = [Column::growing("FINDING", 30), Column::numeric("SINCE", 5, 1)];

#[derive(Debug, Default)]
pub struct Findings {
    list: List,
    /// Whether the details pane has the focus.
    is_in_detail: bool,
    /// The selected remedy or link.
    item: Scroll,
    /// How many lines the operator has scrolled the details up from the selected item, to read the text above it.
    /// `usize::MAX` means "to the top": only `draw_detail` knows that distance, and stores it here.
    lines_up: std::cell::Cell<usize>,
    /// The finding in the details pane. Once resolved (`over_since` is set), it stays until another is selected.
    displayed: Option<Finding>,
}

/// An ID that is stable while a finding's text changes.
fn identity(finding: &Finding) -> String {
    format!("{} {}", finding.rule, finding.subject)
}

fn sign(finding: &Finding, look: &Appearance) -> (&'static str, Style) {
    match finding.over_since {
        Some(_) => (look.symbols.good, look.theme.good),
        None => look.severity_sign(finding.severity),
    }
}

/// A selectable row in the details pane.
enum Item<'a> {
    Remedy(&'a Remedy),
    Location(Location),
}

impl Findings {
    fn rows(&self, world: &World) -> Vec<Row> {
        let (look, theme) = (&world.look, &world.look.theme);
        let row = |finding: &Finding| {
            let since = finding.over_since.or(finding.since);
            let since = since.map(|since| world.now.duration_since(since).unsigned_abs());
            let prefix = match (finding.over_since, &finding.explained_by) {
                (Some(_), _) => "resolved: ",
                (None, Some(_)) => "  ",
                (None, None) => "",
            };
            let title = format!("{prefix}{}", finding.title);
            Row {
                id: identity(finding),
                sign: Some(sign(finding, look)),
                cells: vec![
                    Cell::text(title, theme.text),
                    since.map_or_else(
                        || Cell::text(look.symbols.unknown, theme.quiet),
                        |since| Cell::number(since.as_secs_f64(), short_age(since), theme.quiet),
                    ),
                ],
            }
        };
        let resolved = self.displayed.iter().filter(|finding| finding.over_since.is_some());
        world.report.findings.iter().chain(resolved).map(row).collect()
    }

    /// Copies the selected finding into `displayed`. If the displayed finding is no longer active and the operator has
    /// not selected another, it stays there and is marked as resolved.
    fn track_selection(&mut self, world: &World) {
        let find_active =
            |id: &str| world.report.findings.iter().find(|finding| identity(finding) == id);
        let selected = self.list.row(&self.rows(world)).map(|row| row.id.clone());
        if let Some(id) = self.displayed.as_ref().map(identity)
            && find_active(&id).is_none()
            && self.list.selected.as_ref().is_none_or(|selected| *selected == id)
        {
            let resolved = world.timeline.resolved().find(|finding| identity(finding) == id);
            if let Some(finding) = &mut self.displayed {
                let since = resolved.and_then(|resolved| resolved.over_since).unwrap_or(world.now);
                finding.over_since.get_or_insert(since);
            }
            self.list.select(id);
            return;
        }
        self.displayed = selected.as_deref().and_then(find_active).cloned();
        if let Some(finding) = &self.displayed {
            self.list.select(identity(finding));
        }
    }

    fn items(&self) -> Vec<Item<'_>> {
        let Some(finding) = &self.displayed else { return Vec::new() };
        let remedies = finding.remedies.iter().map(Item::Remedy);
        remedies
            .chain(finding.places.iter().map(|location| Item::Location(location.into())))
            .collect()
    }

    /// The lines of the details pane, and the index at which each item starts.
    fn detail(&self, world: &World, width: usize) -> (Vec<Line<'static>>, Vec<usize>) {
        let theme = &world.look.theme;
        let mut starts = Vec::new();
        let mut lines = match &self.displayed {
            Some(finding) => detail_lines(finding, world, width),
            None if world.report.findings.is_empty() => {
                vec![Line::styled("no problems found", theme.strong)]
            }
            None => vec![Line::styled("no finding matches the filter", theme.text)],
        };
        let mut last_heading = "";
        for (at, item) in self.items().iter().enumerate() {
            let heading = match item {
                Item::Remedy(_) => "REMEDIES",
                Item::Location(_) => "RELATED",
            };
            if heading != last_heading {
                lines.extend([Line::default(), Line::styled(heading, theme.quiet)]);
                last_heading = heading;
            }
            starts.push(lines.len());
            lines.extend(item.lines(self.is_in_detail && at == self.item.at, world, width));
        }
        lines.push(Line::default());
        let check_lines = |sign: &str, style, text: &str| {
            let line = Line::from(vec![
                Span::styled(format!("{sign} "), style),
                Span::styled(text.to_owned(), theme.quiet),
            ]);
            wrap_line(&line, width, &world.look.symbols)
        };
        // The rules that could not be checked, grouped by cause.
        for (rules, cause) in world.report.unexplained_gaps() {
            let cause =
                format!("not checked: {}: {}. {}", rules.join(", "), cause.reason, cause.remedy);
            lines.extend(check_lines(world.look.symbols.unsure, theme.info, &cause));
        }
        // Always list these two slow checks, because their text says when they last ran. List the other passed checks
        // only if no finding is displayed.
        let is_listed = |rule| {
            self.displayed.is_none() || [Rule::Consistency, Rule::Certificate].contains(&rule)
        };
        for passed in world.report.passed.iter().filter(|passed| is_listed(passed.rule)) {
            lines.extend(check_lines(world.look.symbols.done, theme.good, &passed.statement));
        }
        (lines, starts)
    }

    /// Moves through the items. Above the first one, it scrolls the text instead.
    fn move_in_detail(&mut self, action: Action) {
        let lines_up = self.lines_up.get();
        match action {
            Action::Up if self.item.at == 0 => self.lines_up.set(lines_up.saturating_add(1)),
            Action::Down if (1..usize::MAX).contains(&lines_up) => self.lines_up.set(lines_up - 1),
            action => {
                let n_items = self.items().len();
                if self.item.handle_action(action, n_items) {
                    self.lines_up.set(0);
                }
            }
        }
    }

    /// Scrolls the details to the top, and selects the first item.
    fn rewind(&mut self) {
        self.item = Scroll::default();
        self.lines_up.set(usize::MAX);
    }

    fn draw_list(&self, rows: &[Row], world: &World, buffer: &mut Buffer, rect: Rect) {
        let look = &world.look;
        let panel = Panel::new("FINDINGS", look).focused(!self.is_in_detail, look);
        let mut area = panel.around(look, buffer, rect);
        draw_table(&COLUMNS, rows, &self.list, !self.is_in_detail, look, &mut area, 0);
    }

    fn draw_detail(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let look = &world.look;
        let inner = Panel::inner(rect);
        let (lines, starts) = self.detail(world, usize::from(inner.width));
        let room = usize::from(inner.height);
        // `first_at_item` is the first line to draw for the selected item to be visible, with its continuation lines.
        let item_end = starts.get(self.item.at + 1).copied().unwrap_or(lines.len());
        let item_start = starts.get(self.item.at).copied().unwrap_or(item_end);
        let first_at_item = item_end.saturating_sub(room).min(item_start);
        self.lines_up.set(self.lines_up.get().min(first_at_item));
        let first = if self.is_in_detail || self.displayed.is_none() {
            first_at_item - self.lines_up.get()
        } else {
            0
        };
        let title = if self.displayed.is_some() { "DETAILS" } else { "CHECKS" };
        let mut panel = Panel::new(title, look).focused(self.is_in_detail, look);
        if lines.len() > room {
            let text = format!("{} to {} of {}", first + 1, first + room, lines.len());
            panel.footer = Span::styled(text, look.theme.quiet).into();
        }
        panel.draw(look, buffer, rect);
        let mut area = Area::new(buffer, inner, &look.symbols);
        lines.iter().skip(first).for_each(|line| area.line(line));
    }

    /// The first chart that the displayed finding links to.
    fn related_chart(&self) -> Option<Measure> {
        self.items().into_iter().find_map(|item| match item {
            Item::Location(Location::Charts(measure)) => measure,
            _ => None,
        })
    }

    /// Handles Enter on a remedy or link.
    fn open_item(&self, world: &World) -> Vec<Request> {
        match self.items().get(self.item.at) {
            Some(Item::Remedy(remedy)) => match &remedy.act {
                Some(act) => {
                    vec![PlanDialog::open(act.clone(), world)]
                }
                None if recover::key_for(remedy, world).is_some() => {
                    vec![Request::Press(Action::Recover)]
                }
                None if remedy.commands.is_empty() => {
                    vec![Request::ShowMessage("this is a manual step".into())]
                }
                None => crate::export::copy_text(script(&remedy.commands)),
            },
            Some(Item::Location(location)) => vec![Request::Go(location.clone())],
            None => Vec::new(),
        }
    }
}

impl Item<'_> {
    /// The item's name, with "plan", "wizard" or "manual" on the right and its first command below.
    fn lines(&self, is_selected: bool, world: &World, width: usize) -> Vec<Line<'static>> {
        let (look, theme) = (&world.look, &world.look.theme);
        let (text, how) = match self {
            Item::Remedy(remedy) if remedy.act.is_some() => (remedy.title.to_string(), "plan"),
            Item::Remedy(remedy) if recover::key_for(remedy, world).is_some() => {
                (remedy.title.to_string(), "wizard")
            }
            Item::Remedy(remedy) => (remedy.title.to_string(), "manual"),
            Item::Location(location) => (link_text(location, world), ""),
        };
        let room = width.saturating_sub(how.len() + 4);
        let mut lines = Vec::new();
        for (at, part) in wrap(&text, room, &world.look.symbols).into_iter().enumerate() {
            let is_first = at == 0;
            let sign = if is_selected && is_first { look.symbols.selected } else { " " };
            let gap = " ".repeat(room + 1 - part.width().min(room));
            let how = if is_first { how } else { "" };
            let line = Line::from(vec![
                Span::styled(format!("{sign} "), theme.title),
                Span::styled(part, theme.text),
                Span::styled(format!("{gap}{how}"), theme.quiet),
            ]);
            lines.push(if is_selected { highlighted(line, width, look) } else { line });
        }
        if let Item::Remedy(remedy) = self {
            let quiet = |text: String| Line::styled(format!("    {text}"), theme.quiet);
            let commands = script(&remedy.commands);
            let parts = commands
                .lines()
                .flat_map(|line| wrap(line, width.saturating_sub(4), &look.symbols));
            lines.extend(parts.map(quiet));
        }
        lines
    }
}

/// The finding's title, start time, evidence and advice.
fn detail_lines(finding: &Finding, world: &World, width: usize) -> Vec<Line<'static>> {
    let theme = &world.look.theme;
    let (sign, style) = sign(finding, &world.look);
    let title = |(at, part): (usize, String)| {
        let sign = if at == 0 { sign } else { " " };
        let sign = Span::styled(format!("{sign} "), style);
        Line::from(vec![sign, Span::styled(part, theme.strong)])
    };
    let parts = wrap(&finding.title, width.saturating_sub(2), &world.look.symbols);
    let mut lines: Vec<Line<'static>> = parts.into_iter().enumerate().map(title).collect();
    let times = match (finding.over_since, finding.since) {
        (Some(over), _) => Some((format!("resolved at {}", world.clock(over)), theme.good)),
        (None, Some(since)) => Some((format!("since {}", world.clock(since)), theme.quiet)),
        (None, None) => None,
    };
    lines.extend(times.map(|(text, style)| Line::styled(text, style)));
    lines.push(Line::default());
    lines.extend(paragraph(&finding.evidence, width, theme.text, &world.look.symbols));
    lines.push(Line::default());
    lines.extend(paragraph(&finding.advice, width, theme.text, &world.look.symbols));
    lines
}

fn link_text(location: &Location, world: &World) -> String {
    match location {
        Location::Member(id) => world.cluster.label_of(*id),
        Location::Charts(Some(measure)) => {
            format!("chart: {}", measure_title(*measure).to_lowercase())
        }
        Location::Keys(prefix) if prefix.is_empty() => "space usage by prefix".into(),
        Location::Keys(prefix) => format!("keys {}", printable(prefix)),
        Location::Load(_) => "load".into(),
        Location::Alarms => "alarms".into(),
        Location::Auth => "users and roles".into(),
        _ => "events".into(),
    }
}

impl Screen for Findings {
    fn location(&self) -> Location {
        Location::Findings(None)
    }

    fn hints(&self, world: &World) -> Vec<Hint> {
        let mut hints = Vec::new();
        if !self.items().is_empty() {
            hints.push((Action::Open, if self.is_in_detail { "open" } else { "remedies" }));
        }
        if !world.report.findings.is_empty() {
            hints.push((Action::NextPart, if self.is_in_detail { "list" } else { "details" }));
            hints.push((Action::Copy, if self.is_in_detail { "copy commands" } else { "copy" }));
        }
        hints.extend([(Action::Filter, "filter"), (Action::Back, "back")]);
        with_unlabelled(hints, &[Action::CopyRow])
    }

    fn open(&mut self, location: &Location, world: &mut World) -> Vec<Request> {
        if let Location::Findings(Some(number)) = location
            && let Some(finding) = world.report.findings.get(number.saturating_sub(1))
        {
            self.list.select(identity(finding));
            self.is_in_detail = true;
        }
        self.displayed = None;
        self.rewind();
        self.track_selection(world);
        Vec::new()
    }

    fn handle_action(&mut self, action: Action, world: &mut World) -> Vec<Request> {
        match action {
            Action::NextPart | Action::PreviousPart => self.is_in_detail = !self.is_in_detail,
            Action::Open if self.is_in_detail => return self.open_item(world),
            Action::Open => self.is_in_detail = !self.items().is_empty(),
            Action::Copy if self.is_in_detail => {
                if let Some(Item::Remedy(remedy)) = self.items().get(self.item.at) {
                    return crate::export::copy_text(script(&remedy.commands));
                }
            }
            action if self.is_in_detail || self.rows(world).is_empty() => {
                self.move_in_detail(action)
            }
            action => {
                let rows = self.rows(world);
                if self.list.handle_action(action, &rows) {
                    self.rewind();
                    self.track_selection(world);
                }
            }
        }
        Vec::new()
    }

    fn on_snapshot(&mut self, world: &mut World) -> Vec<Request> {
        self.track_selection(world);
        Vec::new()
    }

    fn go_back(&mut self) -> bool {
        std::mem::take(&mut self.is_in_detail)
    }

    fn list(&mut self) -> Option<&mut List> {
        Some(&mut self.list)
    }

    fn listing(&self, world: &World) -> Listing {
        let findings = &world.report.findings;
        let text = world.look.theme.text;
        let row = |finding: &Finding| {
            let Finding { title, severity, rule, evidence, advice, .. } = finding;
            let texts = [title, severity.label(), rule.name(), evidence, advice];
            Row::new(identity(finding), texts.map(|cell| Cell::text(cell, text)).into())
        };
        let rows = self.rows(world);
        let selected = self.list.row(&rows).map(|row| &row.id);
        Listing {
            title: "findings".into(),
            headings: ["TITLE", "SEVERITY", "RULE", "EVIDENCE", "ADVICE"].map(str::to_owned).into(),
            at: findings.iter().position(|finding| Some(&identity(finding)) == selected),
            rows: findings.iter().map(row).collect(),
        }
    }

    fn draw(&self, world: &World, buffer: &mut Buffer, rect: Rect) {
        let rows = self.rows(world);
        let list_height = u16::try_from(rows.len() + 3).unwrap_or(u16::MAX).min(rect.height / 2);
        if rows.is_empty() {
            self.draw_detail(world, buffer, rect);
        } else if rect.width >= SIDE_BY_SIDE_WIDTH {
            let (mut list, detail) = split_left(rect, rect.width / 20 * 9);
            if let Some(measure) =
                self.related_chart().filter(|_| rect.height / 2 >= Plot::HEIGHT_MIN)
            {
                let chart;
                (list, chart) = split_top(list, rect.height / 2);
                MeasureChart::new(measure, filled_span(world)).draw(world, buffer, chart);
            }
            self.draw_list(&rows, world, buffer, list);
            self.draw_detail(world, buffer, detail);
        } else if self.is_in_detail {
            self.draw_detail(world, buffer, rect);
        } else {
            let (list, detail) = split_top(rect, list_height);
            self.draw_list(&rows, world, buffer, list);
            self.draw_detail(world, buffer, detail);
        }
    }
}
