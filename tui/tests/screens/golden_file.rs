//! Renders a screen as text with style annotations, and compares it with its file in `golden/`, with the other themes,
//! and with ASCII mode. It also saves each screen as a colour image.

use std::path::Path;

use quorate_tui::app::App;
use quorate_tui::screens;
use quorate_tui::style::{Appearance, Colours, Theme, ThemeName};
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::buffer::{Buffer, Cell};
use ratatui::layout::Rect;
use ratatui::style::{Color, Modifier, Style};
use sha2::{Digest, Sha256};
use unicode_width::UnicodeWidthStr;

use super::picture;

pub use quorate_tui::once::rows;

/// The first line of every file.
const LEGEND: &str = "After ┃, the column at which each style starts: . text, q quiet, T title, S strong, g good, w warning, \
    C critical, H selected row, i info, k key, B badge, s chart line, + added, - removed, b behind a dialog";

/// Draws the whole screen into an in-memory terminal.
pub fn draw(app: &App, width: u16, height: u16) -> Buffer {
    let mut terminal =
        Terminal::new(TestBackend::new(width, height)).expect("the test backend cannot fail");
    terminal
        .draw(|frame| screens::draw(app, frame.buffer_mut()))
        .expect("the test backend cannot fail");
    terminal.backend().buffer().clone()
}

/// Draws a view that needs no `App`.
pub fn draw_alone(width: u16, height: u16, draw: impl FnOnce(&mut Buffer)) -> Buffer {
    let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
    draw(&mut buffer);
    buffer
}

fn lines(buffer: &Buffer) -> impl Iterator<Item = Vec<&Cell>> {
    let area = buffer.area;
    (area.top()..area.bottom())
        .map(move |y| (area.left()..area.right()).map(|x| &buffer[(x, y)]).collect())
}

/// Each semantic style with its letter in the golden files.
fn meanings(theme: &Theme) -> Vec<(char, Style)> {
    let named = [
        ('.', theme.text),
        ('q', theme.quiet),
        ('T', theme.title),
        ('S', theme.strong),
        ('g', theme.good),
        ('w', theme.warning),
        ('C', theme.critical),
        ('i', theme.info),
        ('k', theme.key),
        ('B', theme.badge),
        ('+', theme.added),
        ('-', theme.removed),
        ('i', theme.field),
        ('g', theme.string),
        ('s', theme.literal),
    ];
    let badges = named.map(|(_, style)| ('B', style.patch(theme.badge)));
    let series = (0..9)
        .flat_map(|index| [false, true].map(|is_selected| ('s', theme.series(index, is_selected))));
    named.into_iter().chain(badges).chain(series).collect()
}

/// A cell's colours and modifiers.
type Drawn = (Color, Color, Modifier);

fn drawn(cell: &Cell) -> Drawn {
    (cell.fg, cell.bg, cell.modifier)
}

/// How each style is rendered, with its letter: on its own, in a selected row, and behind a dialog (`b`).
fn renderings(theme: &Theme) -> Vec<(char, Drawn)> {
    let rendering = |styles: &[Style]| {
        let mut cell = Cell::default();
        for style in styles {
            cell.set_style(*style);
        }
        drawn(&cell)
    };
    let own = meanings(theme).into_iter();
    let selected = own.clone().map(|(_, style)| ('H', theme.highlighted(style)));
    let front: Vec<_> = own.chain(selected).collect();
    let behind = front.iter().map(|(_, style)| ('b', rendering(&[*style, theme.behind])));
    front.iter().map(|(letter, style)| (*letter, rendering(&[*style]))).chain(behind).collect()
}

/// Where each style starts in a line. `3T 15q` means title from column 3 and quiet from column 15.
fn styles(row: &[&Cell], renderings: &[(char, Drawn)]) -> String {
    let mut last = None;
    let mut line = Vec::new();
    for (x, cell) in row.iter().enumerate().filter(|(_, cell)| cell.symbol() != " ") {
        let found = renderings
            .iter()
            .find(|(_, rendering)| *rendering == drawn(cell))
            .map_or('?', |(letter, _)| *letter);
        if last != Some(found) {
            line.push(format!("{x}{found}"));
            last = Some(found);
        }
    }
    line.join(" ")
}

/// Screens up to this width are stored in full, and wider ones as a digest.
const WIDTH_KEPT: u16 = 80;

/// One screen at several sizes, which makes one file in `golden/`.
#[derive(Default)]
pub struct GoldenFile {
    /// The expected file content.
    kept: String,
    /// The full text at every size.
    whole: String,
    buffers: Vec<Buffer>,
}

impl GoldenFile {
    pub fn add(&mut self, app: &App) {
        let (width, height) = app.world.size;
        self.add_drawn(&draw(app, width, height), &app.world.look.theme);
    }

    /// Adds a rendered buffer, annotating each line with its styles.
    pub fn add_drawn(&mut self, buffer: &Buffer, theme: &Theme) {
        let size = format!("=== {}x{}", buffer.area.width, buffer.area.height);
        self.buffers.push(buffer.clone());
        let renderings = renderings(theme);
        let line = |(cells, text): (Vec<&Cell>, String)| match styles(&cells, &renderings) {
            styles if styles.is_empty() => "\n".to_owned(),
            styles => {
                let padding = " ".repeat(cells.len().saturating_sub(text.width()));
                format!("{text}{padding}┃{styles}\n")
            }
        };
        let screenshot: String = lines(buffer).zip(rows(buffer)).map(line).collect();
        let screenshot = screenshot.trim_end();
        self.whole += &format!("{size}\n{screenshot}\n");
        self.kept += &if buffer.area.width <= WIDTH_KEPT {
            format!("{size}\n{screenshot}\n")
        } else {
            format!("{size} sha256 {}\n", hex::encode(&Sha256::digest(screenshot)[..8]))
        };
    }

    /// Writes `screens/NAME-WIDTHxHEIGHT.svg` for each size, under the target directory.
    fn save_images(&self, name: &str) {
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("screens");
        std::fs::create_dir_all(&directory).expect("the target directory is writable");
        for buffer in &self.buffers {
            let file = format!("{name}-{}x{}.svg", buffer.area.width, buffer.area.height);
            std::fs::write(directory.join(file), svg(buffer, name)).expect("a writable directory");
        }
    }

    /// Compares with the golden file. The last passing output is saved in full under the target directory, so that a
    /// later failure can show the difference.
    pub fn compare(self, name: &str) {
        self.save_images(name);
        let file = format!("{name}.txt");
        let golden = Path::new("tests/screens/golden").join(&file);
        let last = Path::new(env!("CARGO_TARGET_TMPDIR")).join("screens").join(&file);
        let kept = format!("{LEGEND}\n{}", self.kept);
        let is_update = std::env::var_os("QUORATE_UPDATE_SCREENS").is_some();
        if is_update {
            std::fs::write(&golden, &kept).expect("the golden directory is writable");
        }
        if is_update || std::fs::read_to_string(&golden).is_ok_and(|expected| expected == kept) {
            std::fs::write(&last, &self.whole).expect("the target directory is writable");
            return;
        }
        let before = std::fs::read_to_string(&last).unwrap_or_default();
        let mut lines = before.lines().zip(self.whole.lines());
        let (before, now) = lines.find(|(before, now)| before != now).unwrap_or_default();
        panic!(
            "{name} differs from its golden file. First changed line since the last passing run:\n{before}\n{now}\n\
             If this is intended, run with QUORATE_UPDATE_SCREENS=1 and review the diff.\n\n{}",
            self.whole
        );
    }
}

/// Compares one screen at these sizes with its golden file.
pub fn compare(name: &str, sizes: &[(u16, u16)], open: impl Fn(u16, u16) -> App) {
    let mut golden = GoldenFile::default();
    for &(width, height) in sizes {
        golden.add(&open(width, height));
    }
    golden.compare(name);
}

/// Like [`check_other_appearances`]. The app keeps the last of them.
pub fn faults_of(name: &str, app: &mut App) -> Vec<String> {
    check_other_appearances(name, &mut |look| {
        app.world.look = look.clone();
        draw(app, app.world.size.0, app.world.size.1)
    })
}

/// Checks the other appearances and returns at most one error for each. The other themes must show the same
/// text, with each cell in the equivalent style. ASCII mode must be pure ASCII, and only user data may be escaped.
pub fn check_other_appearances(
    name: &str,
    draw: &mut dyn FnMut(&Appearance) -> Buffer,
) -> Vec<String> {
    let mut faults = Vec::new();
    let appearance = |theme, is_utf8| Appearance::new(theme, Colours::Many, is_utf8);
    let (dark_appearance, ascii_appearance) =
        (appearance(ThemeName::Dark, true), appearance(ThemeName::Dark, false));
    let dark = draw(&dark_appearance);
    for theme in [ThemeName::Neutral, ThemeName::Light, ThemeName::Plain] {
        let look = appearance(theme, true);
        let other = draw(&look);
        let pairs: Vec<(Drawn, Drawn)> = renderings(&dark_appearance.theme)
            .into_iter()
            .zip(renderings(&look.theme))
            .map(|(a, b)| (a.1, b.1))
            .collect();
        let mut cells = dark.content().iter().zip(other.content()).enumerate();
        let fault = cells.find(|(_, (dark, cell))| {
            let fits = pairs.iter().any(|(a, b)| *a == drawn(dark) && *b == drawn(cell));
            cell.symbol() != dark.symbol() || (cell.symbol() != " " && !fits)
        });
        faults.extend(fault.map(|(at, (dark, cell))| {
            let (x, y) = other.pos_of(at);
            format!("{name} in {theme}, column {x}, line {y}: {cell:?} for {dark:?}")
        }));
    }
    let ascii = draw(&ascii_appearance);
    let letters = |buffer: &Buffer| -> String { rows(buffer).collect() };
    let (dark, ascii) = (letters(&dark), letters(&ascii));
    let of_users =
        dark.chars().filter(|letter| letter.is_alphabetic() && !letter.is_ascii()).count();
    let is_ascii = ascii.chars().all(|letter| (' '..='~').contains(&letter));
    if !is_ascii || ascii.matches("\\u").count() > of_users {
        faults.push(format!("{name}: a symbol has no ASCII form:\n{ascii}"));
    }
    faults
}

/// The image of one screen.
pub fn svg(buffer: &Buffer, title: &str) -> String {
    picture::document(buffer.area, title, &picture::lines(buffer).join("\n"))
}
