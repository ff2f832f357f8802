//! The key cluster metrics at the top of the overview, in fixed positions. The header also shows the voter count.

use std::time::Duration;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use unicode_width::UnicodeWidthStr;

use quorate_cluster::model::{ClusterSnapshot, MemberId, Value};

use super::cells::figure;
use crate::app::World;
use crate::style::{Align, Appearance, Area, ago, count, rate};

/// On shorter terminals, labels and values share one row.
const HEIGHT_FOR_TWO_LINES: u16 = 26;

/// The default maximum age of the backup agent's `check` command.
const BACKUP_AGE_MAX: Duration = Duration::from_hours(26);

/// Draws the metrics and returns the area below them.
pub fn draw(world: &World, buffer: &mut Buffer, rect: Rect) -> Rect {
    let look = &world.look;
    let mut area = Area::new(buffer, rect, &look.symbols);
    let mut tiles = tiles(world);
    if rect.height < HEIGHT_FOR_TWO_LINES {
        let mut x = 1;
        // The revision is dropped first. The quorum is omitted, because the header shows it.
        let by_weight = ["LEADER", "WRITES", "ALARMS", "BACKUP", "TERM", "REVISION"];
        let tiles = by_weight.iter().filter_map(|label| tiles.iter().find(|t| t.label == *label));
        for tile in tiles {
            let label = tile.label.width() + 1;
            // Show a label and its value together or not at all.
            if x + label + tile.width > area.width() {
                break;
            }
            area.cell(x, label, Align::Left, tile.label, look.theme.quiet);
            area.cell(x + label, tile.width, Align::Left, &tile.value, tile.style);
            x += label + tile.width + 1;
        }
        return super::page::below(rect, 2);
    }
    let width_of = |tiles: &[Tile]| tiles.iter().map(|tile| tile.width).sum::<usize>();
    // On narrow terminals, drop whole tiles whose values are also in the table or the details.
    for label in ["TERM", "REVISION"] {
        if width_of(&tiles) >= area.width() {
            tiles.retain(|tile| tile.label != label);
        }
    }
    // Spare width goes into the gaps. It depends only on the terminal, so nothing moves when values change.
    let spare = area.width().saturating_sub(width_of(&tiles) + 1) / tiles.len();
    let gap = spare.min(6);
    for is_value in [false, true] {
        let mut x = 1;
        for tile in &tiles {
            let (text, style) =
                if is_value { (&*tile.value, tile.style) } else { (tile.label, look.theme.quiet) };
            area.cell(x, tile.width + gap - 1, Align::Left, text, style);
            x += tile.width + gap;
        }
        area.skip();
    }
    super::page::below(rect, 3)
}

struct Tile {
    label: &'static str,
    width: usize,
    value: String,
    style: Style,
}

fn tiles(world: &World) -> Vec<Tile> {
    let (cluster, look) = (&*world.cluster, &world.look);
    let theme = &look.theme;
    let (quorum, quorum_style) = quorum(cluster, look);
    let (leader, leader_style) = leader(cluster, look);
    let (alarms, alarms_style) = alarms(cluster, look);
    let tile = |label, width, value, style| Tile { label, width, value, style };
    let mut tiles = vec![
        tile("QUORUM", 26, quorum, quorum_style),
        tile("LEADER", 11, leader, leader_style),
        tile("TERM", 6, figure(&cluster.term, look, |n| count(*n)), theme.text),
        tile(
            "REVISION",
            13,
            figure(&cluster.revision, look, |n| count(n.unsigned_abs())),
            theme.text,
        ),
        tile("WRITES", 15, writes(cluster, look), theme.text),
        tile("ALARMS", 9, alarms, alarms_style),
    ];
    if world.settings.backup_source.is_some() {
        let (text, style) = backup(world);
        tiles.push(tile("BACKUP", 9, text, style));
    }
    tiles
}

/// The age of the last backup, highlighted after about a day.
fn backup(world: &World) -> (String, Style) {
    let (symbols, theme) = (&world.look.symbols, &world.look.theme);
    match &world.last_backup {
        None | Some(Err(_)) => (symbols.unknown.into(), theme.text),
        Some(Ok(None)) => ("none".into(), theme.warning),
        Some(Ok(Some(at))) => {
            let age = world.now.duration_since(*at).unsigned_abs();
            let style = if age > BACKUP_AGE_MAX { theme.warning } else { theme.text };
            (format!("{} old", ago(age)), style)
        }
    }
}

fn quorum(cluster: &ClusterSnapshot, look: &Appearance) -> (String, Style) {
    let Some(quorum) = cluster.quorum.last() else {
        return (look.symbols.unknown.into(), look.theme.text);
    };
    let up = format!("{} of {} {}", quorum.up, quorum.voters, cluster.votes_word());
    match quorum.margin() {
        None => (format!("{up}, {} needed", quorum.needed()), look.theme.critical),
        Some(0) if quorum.voters > 1 => (format!("{up}, can lose 0"), look.theme.warning),
        Some(margin) => (format!("{up}, can lose {margin}"), look.theme.strong),
    }
}

fn leader(cluster: &ClusterSnapshot, look: &Appearance) -> (String, Style) {
    match &cluster.leader {
        Value::Known(None) => ("none".into(), look.theme.critical),
        Value::Stale { value: None, .. } | Value::Unknown(_) => {
            (look.symbols.unknown.into(), look.theme.text)
        }
        Value::Known(Some(id)) => (name(cluster, *id), look.theme.strong),
        Value::Stale { value: Some(id), age } => (
            format!("{}{} {}", look.symbols.stale, name(cluster, *id), ago(*age)),
            look.theme.quiet,
        ),
    }
}

fn name(cluster: &ClusterSnapshot, id: MemberId) -> String {
    cluster.member(id).map_or_else(|| id.to_string(), |member| member.label())
}

/// Puts per second, or revisions per second if metrics are unavailable. The unit says which.
fn writes(cluster: &ClusterSnapshot, look: &Appearance) -> String {
    match (cluster.puts_per_second.known(), cluster.revisions_per_second.known()) {
        (Some(puts), _) => format!("{} puts/s", rate(*puts)),
        (None, Some(revisions)) => format!("{} rev/s", rate(*revisions)),
        (None, None) => look.symbols.unknown.into(),
    }
}

fn alarms(cluster: &ClusterSnapshot, look: &Appearance) -> (String, Style) {
    match cluster.alarms.last() {
        None => (look.symbols.unknown.into(), look.theme.text),
        Some(alarms) if alarms.is_empty() => {
            (figure(&cluster.alarms, look, |_| "none".into()), look.theme.text)
        }
        Some(alarms) => {
            let first = alarms[0].kind.word();
            let more =
                if alarms.len() > 1 { format!(" +{}", alarms.len() - 1) } else { String::new() };
            (format!("{first}{more}"), look.theme.critical)
        }
    }
}
