//! Non-interactive output of one snapshot, as text or JSON.

use std::sync::Arc;

use quorate_cluster::findings::{ClusterState, Report, Severity};
use quorate_observe::ClusterSnapshot;
use ratatui::buffer::{Buffer, CellWidth};
use ratatui::layout::Rect;
use serde::Serialize;

use crate::app::{App, Location, Message, World, update, verdict, votes};
use crate::screens;
use crate::widgets::Listing;

/// Tall enough for the largest cluster with every finding expanded. Trailing blank lines are trimmed.
const HEIGHT: u16 = 400;

/// The length limit of the `--check` line: 160 bytes with its newline. Only the "not checked" field is shortened to
/// fit.
const CHECK_BYTES_MAX: usize = 159;

/// The most rule names that the "not checked" field lists for one cause. With more rules, it shows the cause instead.
const RULE_NAMES_MAX: usize = 2;

pub fn app_with_snapshot(world: World, snapshot: Arc<ClusterSnapshot>) -> App {
    let mut app = App::new(world);
    update(&mut app, Message::Snapshot(snapshot));
    app
}

/// Renders the overview as text.
pub fn text(app: &App, width: u16) -> String {
    let mut buffer = Buffer::empty(Rect::new(0, 0, width.max(screens::MIN_WIDTH), HEIGHT));
    screens::draw_once(app, &mut buffer);
    let mut lines: Vec<String> = rows(&buffer).collect();
    while lines.last().is_some_and(String::is_empty) {
        lines.pop();
    }
    lines.join("\n")
}

/// The buffer's lines without trailing spaces.
pub fn rows(buffer: &Buffer) -> impl Iterator<Item = String> {
    buffer.content.chunks(usize::from(buffer.area.width.max(1))).map(|cells| {
        let (mut row, mut x) = (String::new(), 0);
        while let Some(cell) = cells.get(x) {
            row.push_str(cell.symbol());
            // A wide character also covers the next cell.
            x += usize::from(cell.symbol().cell_width().max(1));
        }
        row.trim_end().to_owned()
    })
}

#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    cluster: &'a ClusterSnapshot,
    #[serde(flatten)]
    report: &'a Report,
}

/// The snapshot and the findings as one JSON object.
pub fn json(world: &World) -> serde_json::Result<String> {
    serde_json::to_string_pretty(&Document { cluster: &world.cluster, report: &world.report })
}

/// The member table, as it is exported.
pub fn members(world: &World) -> Listing {
    screens::create(&Location::Members).listing(world)
}

/// One status line for monitoring, and its exit code: 0 healthy, 1 warning, 2 critical, 3 unknown.
pub fn check(world: &World) -> (String, u8) {
    let titles = world.report.findings.iter().filter(|finding| finding.severity != Severity::Info);
    let titles: Vec<&str> = titles.map(|finding| finding.title.as_str()).collect();
    let exit_code = world.report.exit_code(&world.cluster);
    // A monitor may match the word, and a warning about the future leaves the cluster healthy.
    let has_forecast = exit_code == 1 && world.report.state == ClusterState::Healthy;
    let label = if has_forecast { "warning" } else { verdict(world).label };
    let mut line = format!("{}: {label}", world.name());
    for part in votes(&world.cluster).into_iter().chain(titles.into_iter().map(str::to_owned)) {
        line = line + "; " + &part;
    }
    if world.cluster.members.is_empty() {
        // Nothing was checked, and the finding says why.
        let first = world.report.findings.first();
        line.extend(first.map(|finding| format!(". {}", finding.advice)));
        line.extend(
            first
                .and_then(|it| it.next_step())
                .map(|step| format!(" Next, {}: {}", step.title, step.commands.join(" && "))),
        );
    } else {
        line += &not_checked(&world.report, CHECK_BYTES_MAX.saturating_sub(line.len()));
    }
    (line.replace(char::is_control, " "), exit_code)
}

/// The "not checked" field that ends the `--check` line, or an empty string. It lists as many causes as fit into `room`
/// bytes.
fn not_checked(report: &Report, room: usize) -> String {
    let mut causes: Vec<String> = Vec::new();
    // An unexplained gap is a group of unchecked rules that could change the verdict and that no warning explains.
    for (rules, cause) in report.unexplained_gaps() {
        let text =
            if rules.len() > RULE_NAMES_MAX { cause.reason.clone() } else { rules.join(", ") };
        if !causes.contains(&text) {
            causes.push(text);
        }
    }
    let mut fields = (1..=causes.len()).rev().map(|n_named| {
        let rest = if n_named < causes.len() { " and more" } else { "" };
        format!("; not checked: {}{rest}", causes[..n_named].join(" / "))
    });
    let shortest = (!causes.is_empty()).then(|| "; not checked: see doctor".to_owned());
    fields.find(|field| field.len() <= room).or(shortest).unwrap_or_default()
}
