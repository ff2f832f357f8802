//! The top of the overview: the cluster's status and key metrics as tiles. A tile is a label with its value.

use std::cmp::Ordering;

use jiff::Timestamp;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

use quorate_cluster::findings::Rule;
use quorate_cluster::findings::Severity;
use quorate_host::examination::BackupService;
use quorate_observe::{ClusterSnapshot, MemberId, MemberSnapshot, Value};

use super::cells::value_text;
use super::rating::mark;
use super::trends::request_rate;
use crate::app::{World, verdict, votes};
use crate::commands::backup::may_have_local_agent;
use crate::keymap::Action;
use crate::style::{Align, Appearance, Area, count, distinct, rate, short_age};
use crate::widgets::Panel;

/// On shorter screens, labels and values share one row.
const HEIGHT_FOR_PANEL: u16 = 28;

const LEADER_WIDTH_MIN: usize = 12;
/// The leader's tile has the stale marker before the name, and a space after it.
const LEADER_MARGIN: usize = 2;
/// A long leader name may displace the tiles above this rank.
const ESSENTIAL_RANK_MAX: u8 = 3;

/// The rows that the headline takes on a screen of this height.
pub fn height(screen_height: u16) -> u16 {
    match screen_height {
        HEIGHT_FOR_PANEL.. => 4,
        12.. => 1,
        _ => 0,
    }
}

pub fn draw(world: &World, buffer: &mut Buffer, rect: Rect) {
    let look = &world.look;
    if rect.height <= 1 {
        return draw_row(world, &mut Area::new(buffer, rect, &look.symbols));
    }
    let mut panel = Panel::new("CLUSTER", look);
    if let Some(id) = world.cluster.cluster_id.last() {
        panel.note = Span::styled(format!("id {id}"), look.theme.quiet).into();
    }
    panel.draw(look, buffer, rect);
    draw_tiles(world, true, buffer, Rect { x: rect.x + 1, ..Panel::inner(rect) });
}

/// Draws labels and values on one row. The header already shows the status and the quorum.
fn draw_row(world: &World, area: &mut Area<'_>) {
    let mut tiles = metric_tiles(world);
    let taken: usize = essential(&tiles).map(|tile| tile.label.len() + 1 + tile.width).sum();
    tiles.push(leader_tile(world, area.width().saturating_sub(taken + "LEADER ".len())));
    tiles.sort_by_key(|tile| tile.rank);
    let mut x = 1;
    for tile in tiles {
        let label_width = tile.label.len() + 1;
        if x + label_width + tile.width > area.width() + 1 {
            break;
        }
        area.cell(x, label_width, Align::Left, tile.label, world.look.theme.quiet);
        tile.draw_value(x + label_width, tile.width - 1, area);
        x += label_width + tile.width;
    }
}

/// Draws a row of labels and a row of values. On narrow terminals, the least important tiles are dropped.
pub fn draw_tiles(world: &World, has_status: bool, buffer: &mut Buffer, rect: Rect) {
    let mut area = Area::new(buffer, rect, &world.look.symbols);
    let mut tiles = vec![quorum(world)];
    tiles.extend(metric_tiles(world));
    if has_status {
        tiles.insert(0, status(world));
    }
    let taken: usize = essential(&tiles).map(|tile| tile.width).sum();
    let after_quorum = usize::from(has_status) + 1;
    tiles.insert(after_quorum, leader_tile(world, area.width().saturating_sub(taken)));
    let width_of = |tiles: &[Tile]| tiles.iter().map(|tile| tile.width).sum::<usize>();
    while width_of(&tiles) > area.width() {
        let rank_max = tiles.iter().map(|tile| tile.rank).max();
        tiles.retain(|tile| Some(tile.rank) != rank_max);
    }
    // Spare width goes into the gaps. It depends only on the terminal, so nothing moves when values change.
    let gap = (area.width() - width_of(&tiles)) / tiles.len().max(1);
    for is_value in [false, true] {
        let mut x = 1;
        for tile in &tiles {
            match is_value {
                true => tile.draw_value(x, tile.width + gap - 1, &mut area),
                false => area.cell(x, tile.width, Align::Left, tile.label, world.look.theme.quiet),
            }
            x += tile.width + gap;
        }
        area.skip();
    }
}

struct Tile {
    label: &'static str,
    /// Includes the space before the next tile.
    width: usize,
    /// Tiles with a higher rank are dropped first.
    rank: u8,
    value: Line<'static>,
}

impl Tile {
    fn new(label: &'static str, width: usize, rank: u8, (text, style): (String, Style)) -> Self {
        Self { label, width, rank, value: Span::styled(text, style).into() }
    }

    fn draw_value(&self, x: usize, width: usize, area: &mut Area<'_>) {
        let mut used = 0;
        for span in &self.value.spans {
            area.cell(x + used, width.saturating_sub(used), Align::Left, &span.content, span.style);
            used += span.width();
        }
    }
}

fn essential(tiles: &[Tile]) -> impl Iterator<Item = &Tile> {
    tiles.iter().filter(|tile| tile.rank <= ESSENTIAL_RANK_MAX)
}

/// The tile is sized for the longest name, so that nothing moves after an election.
fn leader_tile(world: &World, room: usize) -> Tile {
    let width = (world.name_width() + LEADER_MARGIN).min(room).max(LEADER_WIDTH_MIN);
    Tile::new("LEADER", width, 1, leader(&world.cluster, width, &world.look))
}

fn metric_tiles(world: &World) -> Vec<Tile> {
    let (cluster, look) = (&*world.cluster, &world.look);
    let text = |text| (text, look.theme.text);
    let revision = value_text(&cluster.revision, look, |n| count(n.unsigned_abs()));
    let requests = request_rate(cluster);
    // Without metrics, the writes are the only sign of load.
    let (requests_rank, writes_rank) = if requests.is_some() { (4, 6) } else { (6, 4) };
    let requests = requests.unwrap_or_else(|| look.symbols.unknown.into());
    let backup = backup(world);
    vec![
        Tile::new("TERM", 7, 7, text(value_text(&cluster.term, look, |n| count(*n)))),
        Tile::new("REVISION", 15, 8, text(revision)),
        Tile::new("REQUESTS", 11, requests_rank, text(requests)),
        Tile::new("WRITES", 15, writes_rank, text(writes(cluster, look))),
        Tile::new("ALARMS", 11, 2, alarms(cluster, look)),
        Tile::new("BACKUP", backup.0.width().max(9) + 1, 3, backup),
    ]
}

fn status(world: &World) -> Tile {
    let verdict = verdict(world);
    let text = format!(" {} {} ", verdict.sign, verdict.label.to_uppercase());
    Tile::new("STATUS", 22, 0, (text, verdict.style.patch(world.look.theme.badge)))
}

/// One symbol per voter, green if it counts towards quorum, and then how many more voters can fail.
fn quorum(world: &World) -> Tile {
    let (cluster, look) = (&*world.cluster, &world.look);
    let reachability = cluster.reachability();
    // Critical without a quorum. A warning if there are several voters and none can fail.
    let can_lose = reachability.can_lose.map(|tolerance| tolerance.at_most);
    let style = match (can_lose, reachability.votes().voters) {
        (None, 1..) => look.theme.critical,
        (Some(0), 2..) => look.theme.warning,
        _ => look.theme.text,
    };
    let voters = cluster.members.iter().filter(|member| !member.is_learner);
    let sign = |member: &MemberSnapshot| match member.state.is_alive()
        && !cluster.is_left_behind(member)
    {
        true => (look.symbols.good, look.theme.good),
        false => mark(member, world),
    };
    let mut value: Line<'static> =
        voters.map(sign).map(|(sign, style)| Span::styled(format!("{sign} "), style)).collect();
    let text = votes(cluster).unwrap_or_else(|| look.symbols.unknown.into());
    let width = value.width() + (text.len() + 3).max(27);
    value.push_span(Span::styled(text, style));
    Tile { label: "QUORUM", width, rank: 5, value }
}

/// What would be lost now. `None` unless the cluster's revision and a store without problems show it.
fn loss(world: &World, last_backup_at: Timestamp) -> Option<String> {
    let status = world.cluster.audit.backup.as_ref()?.result.as_ref().ok()?;
    let stored = status.stored.filter(|_| status.is_agent_healthy != Some(false))?;
    match world.cluster.revision.known()?.cmp(&stored.revision) {
        // Members that are cut off from this host may be ahead of those that respond.
        Ordering::Equal => {
            (world.cluster.is_serving.known() == Some(&true)).then(|| "no loss".into())
        }
        Ordering::Greater => {
            Some(format!("loses {}", world.short_age(stored.complete_at.max(last_backup_at))))
        }
        Ordering::Less => None,
    }
}

/// What would be lost, or else the age of the last backup, highlighted if the `backup` rule warns.
/// Another host may take backups that this one does not know of.
fn backup(world: &World) -> (String, Style) {
    let (symbols, theme) = (&world.look.symbols, &world.look.theme);
    let text = match (&world.last_backup, world.backup_service()) {
        (Some(Ok(Some(at))), _) => {
            loss(world, *at).unwrap_or_else(|| format!("{} old", world.short_age(*at)))
        }
        (Some(Ok(None)), _) => "none".into(),
        (_, BackupService::Down) => "stopped".into(),
        _ if !may_have_local_agent(world) && world.local_members().next().is_some() => {
            "none here: run setup".into()
        }
        (Some(Err(_)), _) => format!("press {}", world.keymap.label(Action::Backups)),
        (None, _) => symbols.unknown.into(),
    };
    let mut findings = world.report.findings.iter();
    match findings.any(|finding| finding.rule == Rule::Backup && finding.severity < Severity::Info)
    {
        true => (format!("{} {text}", symbols.warning), theme.warning),
        false => (text, theme.text),
    }
}

fn leader(cluster: &ClusterSnapshot, width: usize, look: &Appearance) -> (String, Style) {
    let name_of = |id: MemberId| name(cluster, id, width - LEADER_MARGIN, look);
    match &cluster.leader {
        Value::Known(None) => ("none".into(), look.theme.critical),
        Value::Stale { value: None, .. } | Value::Unknown(_) => {
            (look.symbols.unknown.into(), look.theme.text)
        }
        Value::Known(Some(id)) => (name_of(*id), look.theme.strong),
        Value::Stale { value: Some(id), age } => {
            let marked = format!("{}{}", look.symbols.stale, name_of(*id));
            let with_age = format!("{marked} {}", short_age(*age));
            (if with_age.width() < width { with_age } else { marked }, look.theme.quiet)
        }
    }
}

/// The member's name, shortened so that it stays distinct from the others.
fn name(cluster: &ClusterSnapshot, id: MemberId, width: usize, look: &Appearance) -> String {
    let names: Vec<_> = cluster.members.iter().map(|m| (m.label(), m.id.to_string())).collect();
    let mut named = cluster.members.iter().zip(distinct(&names, width, &look.symbols));
    named.find(|(member, _)| member.id == id).map_or_else(|| id.to_string(), |(_, name)| name)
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
            (value_text(&cluster.alarms, look, |_| "none".into()), look.theme.text)
        }
        Some(alarms) => {
            let first = alarms[0].kind.label();
            let more =
                if alarms.len() > 1 { format!(" +{}", alarms.len() - 1) } else { String::new() };
            (format!("{first}{more}"), look.theme.critical)
        }
    }
}
