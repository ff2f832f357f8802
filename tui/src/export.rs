//! Exports a listing to the clipboard or a file, as a table or CSV.

use jiff::Timestamp;
use quorate_cluster::plan::shell_word;

use crate::app::{Effect, Request, Screen, World};
use crate::style::{clip, is_printable};
use crate::widgets::{Cell, List, Listing, Row};

/// How much of the copied text is shown in the confirmation message.
const ECHO_WIDTH: usize = 70;

/// Copies the marked rows, or else the selected one: their names, or the whole rows if `whole_rows`.
pub fn copy(listing: &Listing, list: Option<&List>, whole_rows: bool) -> Vec<Request> {
    let chosen = match list.filter(|list| list.has_marks()) {
        Some(list) => list.chosen(&listing.rows),
        None => listing.at.and_then(|at| listing.rows.get(at)).into_iter().collect(),
    };
    if chosen.is_empty() {
        return vec![Request::ShowMessage("nothing is selected".into())];
    }
    let text = |row: &&Row| match row.cells.first() {
        Some(name) if !whole_rows => name.text.clone(),
        _ => row.text(),
    };
    copy_text(chosen.iter().map(text).collect::<Vec<_>>().join("\n"))
}

/// Copies keys, one per line. Unprintable keys are shell-quoted.
pub fn copy_keys<'a>(keys: impl Iterator<Item = &'a [u8]>) -> Vec<Request> {
    let line = |key: &'a [u8]| match std::str::from_utf8(key) {
        Ok(text) if text.chars().all(is_printable) => text.to_owned(),
        _ => shell_word(key),
    };
    copy_text(keys.map(line).collect::<Vec<_>>().join("\n"))
}

pub fn copy_key(key: &[u8]) -> Vec<Request> {
    copy_keys(std::iter::once(key))
}

/// Copies text and shows a confirmation.
pub fn copy_text(text: String) -> Vec<Request> {
    if text.trim().is_empty() {
        return vec![Request::ShowMessage("nothing to copy; the clipboard is unchanged".into())];
    }
    let status_message =
        format!("copied: {}", clip(text.lines().next().unwrap_or_default(), ECHO_WIDTH, "..."));
    vec![Request::Do(Effect::Copy(text)), Request::ShowMessage(status_message)]
}

/// Runs the screen's own export, or else writes its listing to a new file in the working directory.
pub fn of_screen(screen: &mut dyn Screen, world: &World) -> Vec<Request> {
    if let Some(requests) = screen.export(world) {
        return requests;
    }
    let is_filtered = screen.list().is_some_and(|list| !list.filter.is_empty());
    let reasons =
        screen.why_partial(world).into_iter().chain(is_filtered.then(|| "filtered".to_owned()));
    file(screen.listing(world), &Vec::from_iter(reasons), world)
}

/// Writes the listing to a new file in the working directory. `why_partial` has the reasons for missing rows.
pub fn file(listing: Listing, why_partial: &[String], world: &World) -> Vec<Request> {
    if listing.rows.is_empty() {
        return vec![Request::ShowMessage("nothing to export".into())];
    }
    let path = format!("quorate-{}-{}.csv", listing.title, stamp(world.now)).into();
    let content = csv(&listing).into_bytes();
    let remark = (!why_partial.is_empty()).then(|| format!("partial ({})", why_partial.join(", ")));
    vec![Request::Do(Effect::Write { path, content, remark })]
}

/// Puts an apostrophe before text that a spreadsheet would run as a formula. A lone `-` stands for an unknown value.
fn as_text(cell: &Cell) -> String {
    let start = cell.text.trim_start();
    let is_formula =
        cell.number.is_none() && start.len() > 1 && start.starts_with(['=', '+', '-', '@']);
    if is_formula { format!("'{}", cell.text) } else { cell.text.clone() }
}

/// A UTC timestamp for file names.
pub fn stamp(at: Timestamp) -> String {
    at.strftime("%Y%m%dT%H%M%SZ").to_string()
}

/// CSV according to RFC 4180.
pub fn csv(listing: &Listing) -> String {
    const IN_MEMORY: &str = "writing to memory cannot fail";
    let mut writer = csv::WriterBuilder::new()
        .terminator(csv::Terminator::CRLF)
        .flexible(true)
        .from_writer(Vec::new());
    writer.write_record(&listing.headings).expect(IN_MEMORY);
    for row in &listing.rows {
        writer.write_record(row.cells.iter().map(as_text)).expect(IN_MEMORY);
    }
    String::from_utf8(writer.into_inner().expect(IN_MEMORY)).expect("all cells are text")
}

/// A table of aligned columns.
pub fn table(listing: &Listing) -> String {
    let texts = |cells: &[Cell]| Vec::from_iter(cells.iter().map(|cell| cell.text.clone()));
    let rows = Vec::from_iter(listing.rows.iter().map(|row| texts(&row.cells)));
    quorate_context::ui::table(&listing.headings, &rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    use ratatui::style::Style;

    /// Quotes, commas and newlines stay inside their cell.
    #[test]
    fn csv_keeps_cells_apart() {
        let cells = ["a,b", "say \"x\"", "plain"].map(|text| Cell::text(text, Style::new()));
        let listing = Listing {
            title: "keys".into(),
            headings: ["ONE", "TWO", "THREE"].map(str::to_owned).into(),
            rows: vec![Row { id: "1".into(), sign: None, cells: cells.into() }],
            at: Some(0),
        };
        assert_eq!(csv(&listing), "ONE,TWO,THREE\r\n\"a,b\",\"say \"\"x\"\"\",plain\r\n");
        assert_eq!(table(&listing), "ONE  TWO      THREE\na,b  say \"x\"  plain\n");
    }
}
