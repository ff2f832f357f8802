//! The banner that says whether a screen shows the live cluster or the past, which is an earlier state (an opened
//! backup, point in time or file). It is drawn over the horizontal line below the header.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthStr;

use crate::app::{Location, World};
use crate::past::{Origin, PastState, Source};
use crate::style::{Align, Area, count, printable_path};

/// The warnings about the earlier state take at most a third of the screen.
const WARNINGS_DIVISOR: u16 = 3;

/// Draws the banner on the current line of `area`.
pub fn draw(location: &Location, world: &World, area: &mut Area<'_>) {
    let (symbols, theme) = (&world.look.symbols, &world.look.theme);
    if location.origin() == Origin::Live {
        if world.past.is_some() && *location != Location::Backups {
            area.cell(0, 6, Align::Left, " LIVE ", theme.good.patch(theme.badge));
        }
        return;
    }
    let heading = match location {
        _ if !world.has_cluster() => "READ-ONLY FILE, no cluster",
        Location::Changes(_) | Location::ChangedKey(_) => "PAST vs LIVE",
        _ => "PAST, not live",
    };
    let facts = world.past.iter().flat_map(|past| facts(past, world));
    let text = Vec::from_iter([heading.to_owned()].into_iter().chain(facts));
    let text = format!(" {}", text.join(&format!(" {} ", symbols.dot)));
    let padding = " ".repeat(area.width().saturating_sub(text.width()));
    area.cell(0, area.width(), Align::Left, &(text + &padding), theme.warning.patch(theme.badge));
}

/// What identifies an earlier state, the most important first: its time and revision, or its revision and path.
pub fn facts(past: &PastState, world: &World) -> [String; 2] {
    let revision = format!("revision {}", count(past.revision.unsigned_abs()));
    match &past.source {
        Source::Store { as_of, .. } => {
            let age = world.short_age(*as_of);
            [format!("{} ({age} ago)", world.date_and_time(*as_of)), revision]
        }
        Source::File(path) | Source::Directory(path, _) | Source::KeyFile(path, _) => {
            [revision, printable_path(path)]
        }
    }
}

/// Draws the warnings about the earlier state, and returns the rest of `rect`.
pub fn draw_warnings(world: &World, buffer: &mut Buffer, rect: Rect) -> Rect {
    let Some(past) = &world.past else { return rect };
    let (symbols, theme) = (&world.look.symbols, &world.look.theme);
    let ids = past.cluster().zip(world.cluster.cluster_id.last().copied());
    let foreign = ids.filter(|(past_id, live_id)| past_id != live_id);
    let foreign = foreign.map(|(id, _)| format!("this state is of another cluster, {id}"));
    let mut area =
        Area::new(buffer, Rect { height: rect.height / WARNINGS_DIVISOR, ..rect }, symbols);
    for warning in foreign.iter().chain(&past.warnings) {
        area.cell(1, 1, Align::Left, symbols.warning, theme.warning);
        area.message(3, &Line::from(Span::styled(warning.as_str(), theme.warning)));
    }
    let top = area.rest().y;
    Rect { y: top, height: rect.bottom() - top, ..rect }
}
