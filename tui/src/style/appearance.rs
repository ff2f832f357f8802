//! The look for one terminal: a theme and a set of symbols.

use super::{Colours, Symbols, Theme, ThemeName};

/// Everything a drawing function needs besides the facts.
#[derive(Debug, Clone)]
pub struct Look {
    /// The theme's name.
    pub name: ThemeName,
    /// The colours the terminal has.
    pub colours: Colours,
    /// Styles by meaning.
    pub theme: Theme,
    /// Symbols the terminal can show.
    pub symbols: Symbols,
}

impl Look {
    /// The look of a theme.
    pub fn new(name: ThemeName, colours: Colours, is_utf8: bool) -> Self {
        let symbols = if is_utf8 { Symbols::UTF8 } else { Symbols::ASCII };
        Self { name, colours, theme: Theme::new(name, colours), symbols }
    }

    /// Takes another theme, with the same symbols.
    pub fn change(&mut self, name: ThemeName) {
        self.name = name;
        self.theme = Theme::new(name, self.colours);
    }
}
