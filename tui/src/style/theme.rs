//! Styles by meaning. A screen never names a colour, and no meaning rests on colour alone: a word or symbol
//! always says the same.

use ratatui::style::{Color, Modifier, Style};

/// The themes by name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ThemeName {
    /// For terminals with a dark ground.
    Dark,
    /// For terminals with a light ground.
    Light,
    /// No colour, only bold and dim.
    Plain,
}

impl ThemeName {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Dark, Self::Light, Self::Plain];

    /// The word for `:theme`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Dark => "dark",
            Self::Light => "light",
            Self::Plain => "plain",
        }
    }

    /// The theme of this name.
    pub fn of(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|name| name.word() == word)
    }
}

/// How many colours the terminal has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Colours {
    /// The sixteen that every terminal has.
    Sixteen,
    /// 256, whose shades do not depend on the terminal's settings.
    Many,
}

/// A style per meaning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Theme {
    /// Running text and figures.
    pub text: Style,
    /// Labels, units, rules: there when looked for.
    pub quiet: Style,
    /// The path in the first line, and titles.
    pub title: Style,
    /// Figures that matter most.
    pub strong: Style,
    /// Well.
    pub good: Style,
    /// One step from trouble.
    pub warning: Style,
    /// Trouble.
    pub critical: Style,
    /// Worth knowing, or not sure.
    pub info: Style,
    /// The selected row.
    pub selected: Style,
    /// Keys in hints.
    pub key: Style,
    /// The badges `WRITE` and `REPLAY`, and nothing else.
    pub badge: Style,
    /// Added lines of a difference.
    pub added: Style,
    /// Removed lines of a difference.
    pub removed: Style,
    /// What lies behind a dialog.
    pub behind: Style,
}

/// Title, good, warning, critical, info.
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

// Contrast of at least 4.5 to black, and to white.
const DARK: Shades = shades([80, 114, 221, 203, 111]);
const LIGHT: Shades = shades([24, 28, 130, 160, 25]);
const DARK_SIXTEEN: Shades =
    [Color::Cyan, Color::Green, Color::Yellow, Color::LightRed, Color::LightBlue];
const LIGHT_SIXTEEN: Shades = [Color::Blue, Color::Green, Color::Magenta, Color::Red, Color::Blue];

impl Theme {
    /// The theme of a name, in the colours the terminal has.
    pub fn new(name: ThemeName, colours: Colours) -> Self {
        match (name, colours) {
            (ThemeName::Dark, Colours::Many) => Self::coloured(DARK),
            (ThemeName::Dark, Colours::Sixteen) => Self::coloured(DARK_SIXTEEN),
            (ThemeName::Light, Colours::Many) => Self::coloured(LIGHT),
            (ThemeName::Light, Colours::Sixteen) => Self::coloured(LIGHT_SIXTEEN),
            (ThemeName::Plain, _) => Self::plain(),
        }
    }

    fn coloured([title, good, warning, critical, info]: Shades) -> Self {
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
            ..Self::plain()
        }
    }

    /// Only modifiers: under `NO_COLOR` crossterm 0.29 turns every colour into a full reset, which would take the
    /// modifiers away again.
    fn plain() -> Self {
        let base = Style::new();
        let bold = base.add_modifier(Modifier::BOLD);
        // Not the colour "bright black", which some palettes make the same as the ground.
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
            selected: bold,
            key: bold,
            badge: bold.add_modifier(Modifier::REVERSED),
            added: bold,
            removed: dim,
            behind: dim.remove_modifier(Modifier::BOLD),
        }
    }
}
