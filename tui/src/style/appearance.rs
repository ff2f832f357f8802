//! The appearance for one terminal: a theme and a symbol set.

use quorate_cluster::findings::Severity;
use quorate_cluster::timeline::EventSeverity;
use ratatui::style::Style;

use super::{Colours, Symbols, Theme, ThemeName};

/// Everything that drawing needs besides the data.
#[derive(Debug, Clone)]
pub struct Appearance {
    pub name: ThemeName,
    pub colours: Colours,
    pub theme: Theme,
    pub symbols: Symbols,
    /// Whether the theme is a guess, which the terminal's background overrides.
    pub is_automatic: bool,
}

impl Appearance {
    pub fn new(name: ThemeName, colours: Colours, is_utf8: bool) -> Self {
        let symbols = if is_utf8 { Symbols::UTF8 } else { Symbols::ASCII };
        Self { name, colours, theme: Theme::new(name, colours), symbols, is_automatic: false }
    }

    /// The symbol of an event, and its style.
    pub fn event_sign(&self, weight: EventSeverity) -> (&'static str, Style) {
        match weight {
            EventSeverity::Good => (self.symbols.good, self.theme.good),
            EventSeverity::Info => (self.symbols.info, self.theme.info),
            EventSeverity::Warning => (self.symbols.warning, self.theme.warning),
            EventSeverity::Critical => (self.symbols.critical, self.theme.critical),
        }
    }

    /// The symbol of a finding, and its style.
    pub fn severity_sign(&self, severity: Severity) -> (&'static str, Style) {
        match severity {
            Severity::Critical => (self.symbols.critical, self.theme.critical),
            Severity::Warning => (self.symbols.warning, self.theme.warning),
            Severity::Info => (self.symbols.info, self.theme.info),
        }
    }

    /// Switches the theme and keeps the symbols.
    pub fn change(&mut self, name: ThemeName) {
        self.name = name;
        self.is_automatic = false;
        self.theme = Theme::new(name, self.colours);
    }
}
