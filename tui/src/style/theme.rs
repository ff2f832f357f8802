//! Semantic styles. Screens never name a colour, and colour is never the only cue: a word or symbol always accompanies
//! it.

use ratatui::style::{Color, Modifier, Style};

#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display, strum::EnumIter, strum::EnumString)]
#[strum(serialize_all = "lowercase")]
pub enum ThemeName {
    /// For an unknown background, in a terminal that does not report it.
    Neutral,
    /// For a dark background.
    Dark,
    /// For a light background.
    Light,
    /// No colour, only bold and dim.
    Plain,
}

impl ThemeName {
    /// The error for an unknown name.
    pub const CHOICES: &str = "the themes are neutral, dark, light and plain";
}

/// How many colours the terminal has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Colours {
    /// The sixteen that every terminal has.
    Sixteen,
    /// 256 colours, which do not depend on the terminal's palette.
    Many,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Theme {
    /// Body text and values.
    pub text: Style,
    /// Labels, units and separator lines.
    pub quiet: Style,
    /// The breadcrumb and titles.
    pub title: Style,
    /// The most important values.
    pub strong: Style,
    pub good: Style,
    pub warning: Style,
    pub critical: Style,
    /// Informational or uncertain.
    pub info: Style,
    /// The button that Enter presses.
    pub button: Style,
    /// The accent colour, for the focused border, the cursor, marks and filters.
    pub key: Style,
    /// Reversed text, for the badges `WRITE` and `REPLAY` and for the cluster status.
    pub badge: Style,
    /// Added lines of a diff.
    pub added: Style,
    /// Removed lines of a diff.
    pub removed: Style,
    /// A field name in JSON or YAML.
    pub field: Style,
    pub string: Style,
    /// A number, a boolean or null.
    pub literal: Style,
    /// The screen behind a dialog.
    pub behind: Style,
    /// The lines of a chart, by the member's position in the list.
    series: [Style; 9],
}

/// The colours of titles, and of good, warning, critical and informational text.
type Shades = [Color; 5];

const fn shades(numbers: [u8; 5]) -> Shades {
    let [title, good, warning, critical, info] = numbers;
    [
        Color::Indexed(title),
        Color::Indexed(good),
        Color::Indexed(warning),
        Color::Indexed(critical),
        Color::Indexed(info),
    ]
}

// These have a contrast ratio of at least 4.5 against black and white respectively.
const DARK: Shades = shades([80, 114, 221, 203, 111]);
const LIGHT: Shades = shades([24, 28, 130, 160, 25]);
const DARK_SIXTEEN: Shades =
    [Color::Cyan, Color::Green, Color::Yellow, Color::LightRed, Color::LightBlue];
const LIGHT_SIXTEEN: Shades = [Color::Blue, Color::Green, Color::Magenta, Color::Red, Color::Blue];

// Mid-tones, with a contrast ratio of at least 3.5 against both black and white.
const NEUTRAL: Shades = shades([31, 28, 166, 197, 68]);
// The terminal's cyan and yellow vanish on white, and its blue on black.
const NEUTRAL_SIXTEEN: Shades =
    [Color::Reset, Color::Green, Color::Magenta, Color::Red, Color::Reset];

// The first colours of each list are the easiest to tell apart. Only `SIXTEEN_SERIES` includes a warning's colour
// (magenta), because 16-colour terminals have too few legible hues to avoid it.
const DARK_SERIES: [u8; 9] = [75, 213, 79, 216, 141, 150, 117, 218, 187];
const LIGHT_SERIES: [u8; 9] = [26, 127, 29, 94, 91, 64, 24, 161, 60];
const NEUTRAL_SERIES: [u8; 9] = [32, 164, 29, 130, 99, 64, 30, 132, 101];
const SIXTEEN_SERIES: [Color; 4] = [Color::Blue, Color::Magenta, Color::Cyan, Color::Green];

impl Theme {
    pub fn new(name: ThemeName, colours: Colours) -> Self {
        let sixteen = std::array::from_fn(|at| SIXTEEN_SERIES[at % SIXTEEN_SERIES.len()]);
        let (shades, series) = match (name, colours) {
            (ThemeName::Neutral, Colours::Many) => (NEUTRAL, NEUTRAL_SERIES.map(Color::Indexed)),
            (ThemeName::Neutral, Colours::Sixteen) => (NEUTRAL_SIXTEEN, sixteen),
            (ThemeName::Dark, Colours::Many) => (DARK, DARK_SERIES.map(Color::Indexed)),
            (ThemeName::Dark, Colours::Sixteen) => (DARK_SIXTEEN, sixteen),
            (ThemeName::Light, Colours::Many) => (LIGHT, LIGHT_SERIES.map(Color::Indexed)),
            (ThemeName::Light, Colours::Sixteen) => (LIGHT_SIXTEEN, sixteen),
            (ThemeName::Plain, _) => return Self::plain(),
        };
        Self::coloured(shades, series)
    }

    /// The style of a chart's line. Without colour, all but the selected one are dim.
    pub fn series(&self, index: usize, is_selected: bool) -> Style {
        let style = self.series[index % self.series.len()];
        if is_selected { style.remove_modifier(Modifier::DIM) } else { style }
    }

    /// What a style becomes in the selected row: reversed, which suits any background. A problem keeps its colour.
    pub fn highlighted(&self, style: Style) -> Style {
        let is_problem = [self.warning.fg, self.critical.fg].contains(&style.fg);
        let fg = if is_problem { style.fg } else { self.key.fg };
        Style {
            fg,
            ..Style::new().remove_modifier(Modifier::all()).add_modifier(Modifier::REVERSED)
        }
    }

    fn coloured([title, good, warning, critical, info]: Shades, series: [Color; 9]) -> Self {
        let base = Style::new();
        Self {
            title: base.fg(title).add_modifier(Modifier::BOLD),
            good: base.fg(good),
            warning: base.fg(warning).add_modifier(Modifier::BOLD),
            critical: base.fg(critical).add_modifier(Modifier::BOLD),
            info: base.fg(info),
            key: base.fg(title),
            added: base.fg(good),
            removed: base.fg(critical),
            field: base.fg(info),
            string: base.fg(good),
            literal: base.fg(series[1]),
            series: series.map(|colour| base.fg(colour)),
            ..Self::plain()
        }
    }

    /// Uses only modifiers. Under `NO_COLOR`, crossterm 0.29 turns every colour into a full reset, which would also
    /// clear the modifiers.
    fn plain() -> Self {
        let base = Style::new();
        let bold = base.add_modifier(Modifier::BOLD);
        // Not "bright black", which some palettes make identical to the background.
        let dim = base.add_modifier(Modifier::DIM);
        Self {
            text: base,
            quiet: dim,
            title: bold,
            strong: bold,
            good: base,
            warning: bold,
            critical: bold.add_modifier(Modifier::UNDERLINED),
            info: base,
            button: bold,
            key: bold,
            badge: bold.add_modifier(Modifier::REVERSED),
            added: bold,
            removed: dim,
            field: bold,
            string: base,
            literal: base,
            behind: dim.remove_modifier(Modifier::BOLD | Modifier::REVERSED),
            series: [dim; 9],
        }
    }
}
