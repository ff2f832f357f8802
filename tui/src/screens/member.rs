//! The member details screen: every value, or the reason why it is unknown.

use std::time::Duration;

use jiff::Timestamp;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use quorate_cluster::model::{
    Contact, Measure, MemberId, MemberSnapshot, MemberState, Origin, PeerContact, Value,
};

use super::charts::{MeasureChart, filled_span};
use super::members::{
    mark, member_menu, percentile_window, severity, severity_style, severity_symbol,
};
use crate::app::{Hint, Location, Request, Screen, World};
use crate::keymap::Action;
use crate::overlays::{Menu, field, paragraph};
use crate::style::{Area, bytes, count, milliseconds, rate, short_age, wrap, wrap_line};
use crate::widgets::{Cell, Listing, Plot, Row, Scroll, grid, split_top};

/// From this width on, the values are shown in two columns.
const TWO_COLUMNS_WIDTH: u16 = 116;
const LABEL_WIDTH: usize = 19;

/// The labels of the values that a rule judges.
const RATED: [(&str, Measure); 5] = [
    ("lag", Measure::Lag),
    ("WAL fsync p99", Measure::Fsync),
    ("commit p99", Measure::Commit),
    ("open files", Measure::OpenFiles),
    ("linearizable read", Measure::Read),
];

/// The member's charts, which fill the rows left over after its values are drawn.
const CHARTS: [Measure; 4] = [Measure::Fsync, Measure::Read, Measure::DbSize, Measure::Memory];
const CHART_WIDTH_MIN: u16 = 50;

#[derive(Debug)]
pub struct MemberScreen {
    id: MemberId,
    scroll: Scroll,
}

type Fields = Vec<(&'static str, String)>;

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
        let column = |fields: &[(&str, String)], width: usize| -> Vec<Line<'static>> {
            let wrapped = |(label, value): &(&str, String)| {
                let (value, style) = rated_value(label, value, member, world);
                let parts = wrap(&value, width.saturating_sub(LABEL_WIDTH), &world.look.symbols)
                    .into_iter()
                    .enumerate();
                let label = |at| if at == 0 { *label } else { "" };
                parts
                    .map(|(at, part)| field(label(at), Span::styled(part, style), look))
                    .collect::<Vec<_>>()
            };
            fields.iter().flat_map(wrapped).collect()
        };
        let (first, second) = (identity(world, member), figures(world, member));
        let mut lines = Vec::new();
        if width >= usize::from(TWO_COLUMNS_WIDTH) {
            let half = width / 2;
            let (left, right) = (column(&first, half - 4), column(&second, half));
            for at in 0..left.len().max(right.len()) {
                let mut line = left.get(at).cloned().unwrap_or_default();
                line.push_span(" ".repeat(half.saturating_sub(line.width())));
                line.extend(right.get(at).cloned().unwrap_or_default());
                lines.push(line);
            }
        } else {
            lines = column(&[first, second].concat(), width);
        }
        for finding in world.report.findings.iter().filter(|f| f.members.contains(&self.id)) {
            let sign = severity_symbol(finding.severity, look);
            lines.push(Line::default());
            let title = Line::from(vec![
                Span::styled(format!("{sign} "), severity_style(finding.severity, look)),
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

/// The value with the symbol and colour that the overview gives it.
fn rated_value(
    label: &str,
    value: &str,
    member: &MemberSnapshot,
    world: &World,
) -> (String, Style) {
    let look = &world.look;
    let measure = RATED.into_iter().find(|(known, _)| *known == label);
    let rating = match measure.and_then(|(_, measure)| severity(measure, member, world)) {
        Some(severity) => Some((severity_symbol(severity, look), severity_style(severity, look))),
        None => {
            (label == "state" && member.state != MemberState::Healthy).then(|| mark(member, world))
        }
    };
    rating.map_or((value.to_owned(), look.theme.text), |(sign, style)| {
        (format!("{sign} {value}"), style)
    })
}

/// Describes the member's liveness state.
fn state(member: &MemberSnapshot) -> String {
    let state = &member.state;
    let word = match state {
        MemberState::Healthy => "healthy".to_owned(),
        MemberState::Impaired { fault } => format!("degraded: {}", fault.word()),
        MemberState::AccessDenied { refusal, reason } => {
            format!("no access: {} ({reason}). {}", refusal.word(), refusal.advice())
        }
        state => state.word().to_owned(),
    };
    match state.silence() {
        Some(since) => format!("{word} for {}", short_age(since)),
        None => word,
    }
}

/// Every address that was tried, and the result.
fn addresses(member: &MemberSnapshot) -> Fields {
    let address = |address: &quorate_cluster::model::Address| {
        let origin = match address.origin {
            Origin::Given => "configured",
            Origin::Advertised => "advertised",
            Origin::PeerHost => "derived from peer URL",
        };
        let contact = match &address.contact {
            Contact::Answers => "responding".to_owned(),
            Contact::NotPolled => "not polled".to_owned(),
            Contact::Fails { reason, .. } => reason.clone(),
        };
        ("address", format!("{} ({origin}): {contact}", address.url))
    };
    member.addresses.iter().map(address).collect()
}

/// The peers' reports, which exist only while the member does not respond.
fn peers(world: &World, member: &MemberSnapshot) -> Fields {
    let says = |report: &quorate_cluster::model::PeerReport| {
        let peer = world.cluster.member(report.peer);
        let name = peer.map_or_else(|| report.peer.to_string(), |member| member.label());
        let says = match report.says {
            PeerContact::Hears => "in contact with this member".to_owned(),
            PeerContact::HasLost { since } => format!("lost contact {} ago", short_age(since)),
            PeerContact::CannotTell => "unknown".to_owned(),
        };
        ("peer", format!("{name}: {says}"))
    };
    member.peer_reports.iter().map(says).collect()
}

fn identity(world: &World, member: &MemberSnapshot) -> Fields {
    let joined = |urls: &[String]| if urls.is_empty() { "none".into() } else { urls.join(", ") };
    let mut fields = vec![("state", state(member))];
    fields.extend(peers(world, member));
    fields.extend(addresses(member));
    fields.extend([
        ("role", shown(&member.role, |role| role.word().into())),
        ("id", member.id.to_string()),
        ("voter", if member.is_learner { "no (learner)" } else { "yes" }.into()),
        ("client URLs", joined(&member.client_urls)),
        ("peer URLs", joined(&member.peer_urls)),
        ("version", shown(&member.version, String::clone)),
        ("storage version", shown(&member.storage_version, String::clone)),
        ("started", shown(&member.started, |at| format!("{} ago", since(world, *at)))),
        ("certificate", shown(&member.certificate_ends, |at| ends(world, *at))),
    ]);
    fields
}

fn since(world: &World, at: Timestamp) -> String {
    short_age(world.now.duration_since(at).unsigned_abs())
}

fn ends(world: &World, at: Timestamp) -> String {
    let left = short_age(at.duration_since(world.now).unsigned_abs());
    if at > world.now { format!("expires in {left}") } else { format!("expired {left} ago") }
}

fn figures(world: &World, member: &MemberSnapshot) -> Fields {
    let time = |value: &Value<Duration>| shown(value, |took| exact(*took));
    let size = |value: &Value<u64>| shown(value, |n| bytes(*n));
    let number = |value: &Value<u64>| shown(value, |n| count(*n));
    let follows = shown(&member.leader, |leader| match leader {
        None => "none".into(),
        Some(id) if *id == member.id => "this member".into(),
        Some(id) => world.cluster.member(*id).map_or_else(|| id.to_string(), |m| m.label()),
    });
    let alarms = shown(&member.alarms, |alarms| {
        let words: Vec<_> = alarms.iter().map(|alarm| alarm.word()).collect();
        if words.is_empty() { "none".into() } else { words.join(", ") }
    });
    vec![
        ("term", number(&member.term)),
        ("leader", follows),
        ("commit index", number(&member.commit_index)),
        ("applied index", number(&member.applied_index)),
        ("lag", shown(&member.lag, |n| behind(*n))),
        ("revision", shown(&member.revision, |n| count(n.unsigned_abs()))),
        ("in use", size(&member.db_in_use)),
        ("database file", size(&member.db_size)),
        ("quota", size(&member.db_quota)),
        ("alarms", alarms),
        ("WAL fsync p99", time(&member.fsync_p99)),
        ("commit p99", time(&member.commit_p99)),
        ("p99 window", percentile_window(std::iter::once(member)).unwrap_or_else(|| "none".into())),
        ("writes", shown(&member.puts_per_second, |n| format!("{} puts/s", rate(*n)))),
        ("memory", size(&member.memory)),
        (
            "open files",
            format!("{} of {}", number(&member.open_files), number(&member.files_limit)),
        ),
        ("slow applies", number(&member.slow_applies)),
        ("round trip", time(&member.round_trip)),
        ("linearizable read", time(&member.linearizable_read)),
    ]
}

/// The lag is approximate, because members are not sampled at the same instant.
fn behind(n_entries: u64) -> String {
    match n_entries {
        0 => "none".into(),
        1 => "about 1 entry".into(),
        n => format!("about {} entries", count(n)),
    }
}

/// Formats a value, with its age if it is stale.
fn shown<T>(value: &Value<T>, text: impl Fn(&T) -> String) -> String {
    match value {
        Value::Known(known) => text(known),
        Value::Stale { value, age } => format!("{}  ({} ago)", text(value), short_age(*age)),
        Value::Unknown(reason) => format!("unknown: {reason}"),
    }
}

/// Shows tenths of a millisecond, which would flicker too much in the table.
fn exact(took: Duration) -> String {
    let ms = took.as_secs_f64() * 1e3;
    if ms < 9.95 { format!("{ms:.1} ms") } else { milliseconds(took) }
}

impl Screen for MemberScreen {
    fn location(&self) -> Location {
        Location::Member(self.id)
    }

    fn breadcrumb(&self, world: &World) -> String {
        world.cluster.member(self.id).map_or_else(|| self.id.to_string(), |member| member.label())
    }

    fn hints(&self, _world: &World) -> Vec<Hint> {
        let quiet = [Action::Up, Action::Down, Action::PageUp, Action::PageDown, Action::Copy];
        let mut hints = vec![
            (Action::Menu, "actions"),
            (Action::NextPoint, "next member"),
            (Action::PreviousPoint, ""),
            (Action::Screen(3), "charts"),
            (Action::Back, "back"),
        ];
        hints.extend(quiet.map(|action| (action, "")));
        hints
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
        Some(member_menu(world.cluster.member(self.id)?, world))
    }

    fn listing(&self, world: &World) -> Listing {
        let Some(member) = world.cluster.member(self.id) else { return Listing::default() };
        let text = world.look.theme.text;
        let mut fields = vec![("member", member.label())];
        fields.extend(identity(world, member));
        fields.extend(figures(world, member));
        let row = |(label, value): (&str, String)| Row {
            id: label.into(),
            sign: None,
            cells: vec![Cell::text(value, text), Cell::text(label, text)],
        };
        Listing {
            title: "member".into(),
            headings: vec!["VALUE".into(), "FIGURE".into()],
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
