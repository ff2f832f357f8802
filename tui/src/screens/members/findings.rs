//! The findings panel of the overview. The worst finding always shows its fix and its next step. The others
//! collapse to one line when space is short. A finding that another explains is only named there.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

use quorate_cluster::findings::{Finding, Rule, Severity};

use crate::app::World;
use crate::commands::recover;
use crate::keymap::Action;
use crate::style::{Area, Symbols, clip, joined, several, wrap};
use crate::widgets::{Panel, split_top};

/// The columns before a finding's text: the border, the selection marker and the symbol.
const INDENT: usize = 5;
const BORDER_ROWS: usize = 2;
/// If one cause affects more rules than this, they are counted instead of named.
const RULES_NAMED_MAX: usize = 5;
/// The rules whose passed checks are listed when there are no findings.
const NOTABLE_RULES: [Rule; 5] =
    [Rule::Consistency, Rule::Quota, Rule::Compaction, Rule::Certificate, Rule::Backup];

/// The heights that the panel needs, including its borders.
pub struct Heights {
    /// For the worst finding's title and fix.
    pub worst_fix: u16,
    /// For every finding in full.
    pub all: u16,
}

pub fn heights(world: &World, width: u16) -> Heights {
    let entries = entries(world, width, None);
    let height = |n_lines: usize| u16::try_from(n_lines.max(1) + BORDER_ROWS).unwrap_or(u16::MAX);
    let n_lines = entries.iter().map(Entry::height).sum::<usize>() + remarks(world, width).len();
    Heights {
        worst_fix: height(entries.first().map_or(0, |entry| entry.title.len() + entry.fix.len())),
        all: height(n_lines),
    }
}

/// Draws the panel. `selected` is the highlighted finding.
pub fn draw(world: &World, buffer: &mut Buffer, rect: Rect, selected: Option<usize>) {
    let (look, theme) = (&world.look, &world.look.theme);
    let n_hidden = draw_list(world, buffer, Panel::rows(rect), selected, true);
    let mut panel = Panel::new("FINDINGS", look).focused(selected.is_some(), look);
    panel.note = summary(world, Panel::text_width(rect.width).saturating_sub(11));
    if n_hidden > 0 {
        let key = world.keymap.label(Action::Screen(2));
        panel.footer = Span::styled(format!("{n_hidden} more: press {key}"), theme.strong).into();
    }
    panel.draw(look, buffer, rect);
}

/// Draws the findings under a heading, without a border.
pub fn draw_plain(world: &World, buffer: &mut Buffer, rect: Rect) {
    let (heading, rest) = split_top(rect, 1);
    let mut area = Area::new(buffer, heading, &world.look.symbols);
    area.spans(1, &Line::styled("FINDINGS", world.look.theme.quiet));
    area.spans(12, &summary(world, area.width()));
    draw_list(world, buffer, rest, None, false);
}

/// The number of findings of each severity, and of the checks that passed.
fn summary(world: &World, width: usize) -> Line<'static> {
    let (report, look) = (&world.report, &world.look);
    let counted = |severity| {
        let found = listed(world).filter(|(_, finding)| finding.severity == severity).count();
        let plural = if found > 1 && severity == Severity::Warning { "s" } else { "" };
        let text = format!("{found} {}{plural}", severity.label());
        (found > 0).then(|| Span::styled(text, look.severity_sign(severity).1))
    };
    let counts = [Severity::Critical, Severity::Warning, Severity::Info].map(counted);
    let checks = format!("{} passed", several(report.passed.len() as u64, "check"));
    let checks = (world.cluster.round > 0).then(|| Span::styled(checks, look.theme.quiet));
    joined(counts.into_iter().flatten().chain(checks), width, look)
}

/// Draws as many findings as fit, and returns the number of those that are missing or cut off.
fn draw_list(
    world: &World,
    buffer: &mut Buffer,
    rect: Rect,
    selected: Option<usize>,
    shows_passed: bool,
) -> usize {
    let mut area = Area::new(buffer, rect, &world.look.symbols);
    let room = area.lines_left();
    let entries = entries(world, rect.width, selected);
    let blocks = fitted(entries, selected.unwrap_or(0), room);
    // Scroll as little as is needed to show the selected finding.
    let through_selected = &blocks[..blocks.len().min(selected.unwrap_or(0) + 1)];
    let first = (0..through_selected.len())
        .find(|first| through_selected[*first..].iter().map(Vec::len).sum::<usize>() <= room)
        .unwrap_or(through_selected.len().saturating_sub(1));
    let mut n_hidden = first;
    for (at, block) in blocks.iter().enumerate().skip(first) {
        n_hidden += usize::from(area.lines_left() < block.len());
        for (row, line) in block.iter().enumerate() {
            area.spans(0, line);
            if row == 0 && selected == Some(at) {
                area.highlight(&world.look.theme);
            }
            area.skip();
        }
    }
    remarks(world, rect.width).iter().for_each(|line| area.line(line));
    if blocks.is_empty() && shows_passed {
        passed(world, rect.width).for_each(|line| area.line(&line));
    }
    n_hidden
}

/// The lines of each finding. The finding at `focus` is always expanded. The others are expanded from the top down, as
/// long as every title still fits.
fn fitted(entries: Vec<Entry>, focus: usize, room: usize) -> Vec<Vec<Line<'static>>> {
    let focus_height = entries.get(focus).map_or(0, Entry::height);
    let mut spare = room.saturating_sub(focus_height + entries.len().saturating_sub(1));
    let mut is_tight = false;
    let lines = |(at, entry): (usize, Entry)| {
        if at == focus {
            let fits = focus_height - entry.symptoms.len() <= room;
            let mut lines =
                [entry.title, if fits { entry.evidence } else { Vec::new() }, entry.fix].concat();
            lines.extend(entry.symptoms.into_iter().take(room.saturating_sub(lines.len())));
            return lines;
        }
        // Once one does not fit, collapse all later ones, so the expanded findings stay at the top.
        is_tight |= entry.height() - 1 > spare;
        if is_tight {
            return vec![entry.collapsed];
        }
        spare -= entry.height() - 1;
        [entry.title, entry.evidence, entry.fix, entry.symptoms].concat()
    };
    entries.into_iter().enumerate().map(lines).collect()
}

/// One finding, wrapped to the panel's width.
struct Entry {
    collapsed: Line<'static>,
    title: Vec<Line<'static>>,
    evidence: Vec<Line<'static>>,
    fix: Vec<Line<'static>>,
    symptoms: Vec<Line<'static>>,
}

impl Entry {
    fn new(
        finding: &Finding,
        is_first: bool,
        is_selected: bool,
        width: usize,
        world: &World,
    ) -> Self {
        let look = &world.look;
        let (symbols, theme) = (&look.symbols, &look.theme);
        let (sign, style) = look.severity_sign(finding.severity);
        let sign = Span::styled(sign, style);
        let marker = Span::styled(if is_selected { symbols.selected } else { " " }, theme.title);
        let start = [Span::raw(" "), marker, Span::raw(" "), sign, Span::raw(" ")];
        let indent = || Span::raw(" ".repeat(INDENT));
        let arrow = Span::styled(format!("{} ", symbols.advice), theme.key);
        let short_title = clip(&symbols.displayed(&finding.title), width, symbols.cut);
        let fix_width = width.saturating_sub(arrow.width());
        let mut fix =
            hanging(&[indent(), arrow.clone()], &finding.advice, fix_width, theme.text, symbols);
        if let Some(step) =
            finding.next_step().filter(|_| is_first && finding.severity < Severity::Info)
        {
            // The dashboard runs a plan itself, so its command is of no use here.
            let suffix = match recover::key_for(step, world) {
                Some(key) => format!(" (press {key}):"),
                None if step.act.is_some() => " (plan)".to_owned(),
                None => ":".to_owned(),
            };
            fix.extend(hanging(
                &[indent(), arrow],
                &format!("{}{suffix}", step.title),
                fix_width,
                theme.text,
                symbols,
            ));
            if step.act.is_none() {
                let start = [Span::raw(" ".repeat(INDENT + width - fix_width))];
                fix.extend(hanging(
                    &start,
                    &step.commands.join(" && "),
                    fix_width,
                    theme.key,
                    symbols,
                ));
            }
        }
        Self {
            collapsed: hanging(&start, &short_title, width, theme.strong, symbols).remove(0),
            title: hanging(&start, &finding.title, width, theme.strong, symbols),
            evidence: hanging(&[indent()], &finding.evidence, width, theme.quiet, symbols),
            fix,
            symptoms: symptoms(finding, width, world),
        }
    }

    fn height(&self) -> usize {
        self.title.len() + self.evidence.len() + self.fix.len() + self.symptoms.len()
    }
}

/// The findings that no other explains, each with its index in the report.
pub fn listed(world: &World) -> impl Iterator<Item = (usize, &Finding)> {
    world.report.findings.iter().enumerate().filter(|(_, finding)| finding.explained_by.is_none())
}

/// The titles of the findings that `cause` explains, with as many on each line as fit.
fn symptoms(cause: &Finding, width: usize, world: &World) -> Vec<Line<'static>> {
    let (symbols, mut rows) = (&world.look.symbols, Vec::<String>::new());
    for finding in world.report.folded_under(cause) {
        let title = symbols.displayed(&finding.title);
        match rows.last_mut() {
            Some(row) if row.width() + 2 + title.width() <= width => *row += &format!("; {title}"),
            Some(_) => rows.push(format!("      {title}")),
            None => rows.push(format!("also: {title}")),
        }
    }
    let line = |row: &String| {
        Line::styled(" ".repeat(INDENT) + &clip(row, width, symbols.cut), world.look.theme.quiet)
    };
    rows.iter().map(line).collect()
}

fn entries(world: &World, width: u16, selected: Option<usize>) -> Vec<Entry> {
    let findings = listed(world).filter(|_| world.cluster.round > 0).enumerate();
    let entry = |(at, (_, finding))| {
        Entry::new(finding, at == 0, selected == Some(at), text_width(width), world)
    };
    findings.map(entry).collect()
}

/// The lines after the findings: that there are none, and what could not be checked.
fn remarks(world: &World, width: u16) -> Vec<Line<'static>> {
    let (symbols, theme) = (&world.look.symbols, &world.look.theme);
    if world.cluster.cluster_id.last().is_none() {
        return Vec::new();
    }
    let remark = |sign: &str, style, text: &str| {
        let start = [Span::raw("   "), Span::styled(format!("{sign} "), style)];
        hanging(&start, text, text_width(width), theme.text, symbols)
    };
    let not_checked = world.report.unexplained_gaps();
    let mut lines = match (world.report.findings.is_empty(), not_checked.is_empty()) {
        (false, _) => Vec::new(),
        (true, true) => remark(symbols.good, theme.good, "no problems found"),
        (true, false) => {
            remark(symbols.good, theme.good, "no problems found by the checks that ran")
        }
    };
    for (rules, cause) in not_checked {
        let what = match rules.len() {
            ..=RULES_NAMED_MAX => rules.join(", "),
            n_rules => several(n_rules as u64, "rule"),
        };
        let text = format!("not checked: {what} ({})", cause.reason);
        lines.extend(remark(symbols.unsure, theme.info, &text));
    }
    lines
}

/// The checks that a reader of "no problems found" is most likely to wonder about, one line each.
fn passed(world: &World, width: u16) -> impl Iterator<Item = Line<'static>> {
    let (symbols, theme) = (&world.look.symbols, &world.look.theme);
    let shown = world.report.passed.iter().filter(|check| NOTABLE_RULES.contains(&check.rule));
    shown.map(move |check| {
        let text = clip(&check.statement, text_width(width), symbols.cut);
        Line::styled(format!("{}{text}", " ".repeat(INDENT)), theme.quiet)
    })
}

fn text_width(panel_width: u16) -> usize {
    usize::from(panel_width).saturating_sub(INDENT + 2).max(1)
}

/// Wraps text after `start`, and indents the following lines by the width of `start`.
fn hanging(
    start: &[Span<'static>],
    text: &str,
    width: usize,
    style: Style,
    symbols: &Symbols,
) -> Vec<Line<'static>> {
    let indent = [Span::raw(" ".repeat(start.iter().map(|span| span.content.width()).sum()))];
    let line = |(at, part): (usize, String)| {
        let start = if at == 0 { start } else { &indent };
        start.iter().cloned().chain([Span::styled(part, style)]).collect()
    };
    wrap(text, width, symbols).into_iter().enumerate().map(line).collect()
}
