//! Two rows with the selected member's values that do not fit in the table. Omitted on wide terminals.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use quorate_cluster::model::{Contact, MemberSnapshot, MemberState};
use unicode_width::UnicodeWidthStr;

use super::cells::figure;
use super::columns::{Column, location};
use crate::app::World;
use crate::style::{Appearance, Area, bytes, milliseconds};

/// Draws the strip unless every column fits, and returns the area below it.
pub fn draw(world: &World, buffer: &mut Buffer, rect: Rect) -> Rect {
    let look = &world.look;
    let Some(member) = world.selected() else { return rect };
    let columns = location(&world.cluster.members, usize::from(rect.width));
    let is_complete = columns.iter().any(|placed| placed.column == Column::Read);
    if is_complete || rect.height < 8 {
        return rect;
    }
    let mut area = Area::new(buffer, rect, &look.symbols);
    let theme = &look.theme;
    let dot = || Span::styled(format!(" {} ", look.symbols.dot), theme.quiet);
    let pair = |label: &str, value: String| {
        [Span::styled(format!("{label} "), theme.quiet), Span::styled(value, theme.text)]
    };
    let mut first = vec![Span::styled(format!("   {}", member.label()), theme.strong), dot()];
    first.extend(pair("id", member.id.to_string()));
    first.push(dot());
    let reason = reason(member);
    match &reason {
        Some(reason) => first.push(Span::styled(reason.clone(), theme.warning)),
        None => {
            let endpoint = member.endpoint.clone();
            first.push(Span::styled(endpoint.unwrap_or_else(|| "no endpoint".into()), theme.text));
        }
    }
    area.line(&Line::from(first));
    area.line(&second(member, look, area.width()));
    super::page::below(rect, 3)
}

/// Why a member is unhealthy.
pub fn reason(member: &MemberSnapshot) -> Option<String> {
    match &member.state {
        MemberState::Well | MemberState::NotAsked => None,
        MemberState::NeverStarted => Some("added but never started".into()),
        MemberState::Impaired { fault } => Some(fault.word().to_owned()),
        MemberState::RefusesUs { refusal, reason } => Some(format!("{}: {reason}", refusal.word())),
        state => {
            let failed = member.addresses.iter().find_map(|address| match &address.contact {
                Contact::Fails { reason, .. } => Some(format!("{}: {reason}", address.url)),
                Contact::Answers | Contact::NotAsked => None,
            });
            failed.or_else(|| Some(state.word().to_owned()))
        }
    }
}

/// Space usage and latencies. Items that do not fit are dropped whole.
fn second(member: &MemberSnapshot, look: &Appearance, width: usize) -> Line<'static> {
    let theme = &look.theme;
    let space = format!(
        "{} in use of {}, quota {}",
        figure(&member.db_in_use, look, |n| bytes(*n)),
        figure(&member.db_size, look, |n| bytes(*n)),
        figure(&member.db_quota, look, |n| bytes(*n)),
    );
    let items = [
        ("", space),
        ("term ", figure(&member.term, look, u64::to_string)),
        ("commit p99 ", figure(&member.commit_p99, look, |took| milliseconds(*took))),
        ("read ", figure(&member.linearizable_read, look, |took| milliseconds(*took))),
    ];
    let mut spans = vec![Span::raw("   ")];
    let mut used = 3;
    for (at, (label, value)) in items.into_iter().enumerate() {
        let dot = if at == 0 { String::new() } else { format!(" {} ", look.symbols.dot) };
        used += dot.width() + label.width() + value.width();
        if used >= width {
            break;
        }
        spans.push(Span::styled(dot, theme.quiet));
        spans.push(Span::styled(label, theme.quiet));
        spans.push(Span::styled(value, theme.text));
    }
    Line::from(spans)
}
