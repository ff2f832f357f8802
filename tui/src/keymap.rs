//! Keys as data: one table for all screens, in which a key has one meaning or none. Help, hints and menus are made from
//! it, so they cannot lie; a configuration file may bind other keys.

use std::collections::BTreeMap;

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

/// What a key asks for. The meaning is the same on every screen; a screen that has no use for it leaves it out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// One line up.
    Up,
    /// One line down.
    Down,
    /// A page up.
    PageUp,
    /// A page down.
    PageDown,
    /// The first line.
    First,
    /// The last line.
    Last,
    /// Sideways: close a branch, columns to the left.
    Left,
    /// Sideways: open a branch, columns to the right.
    Right,
    /// Open what is selected.
    Open,
    /// Take back one thing.
    Back,
    /// The next part of the screen.
    NextPart,
    /// The part before.
    PreviousPart,
    /// Type a filter.
    Filter,
    /// Order by the next column.
    Sort,
    /// Turn the order round.
    TurnSort,
    /// Mark the row.
    Mark,
    /// Mark all rows shown.
    MarkAll,
    /// What can be done with the row.
    Menu,
    /// Copy the name or command.
    Copy,
    /// Copy the row in full.
    CopyRow,
    /// Write what is listed to a file.
    Export,
    /// This part on the full screen.
    Full,
    /// Earlier: a chart's cursor, a replay's moment, a value's revision.
    Earlier,
    /// Later.
    Later,
    /// The next point of interest.
    NextPoint,
    /// The point of interest before.
    PreviousPoint,
    /// A longer span of time.
    Wider,
    /// A shorter span of time.
    Narrower,
    /// Ask less often; replay slower.
    Slower,
    /// Ask more often; replay faster.
    Faster,
    /// Freeze the picture, or go on.
    Freeze,
    /// Ask now and draw anew.
    Refresh,
    /// Another view of the same thing.
    View,
    /// Show what is hidden.
    Reveal,
    /// Mouse on or off.
    Mouse,
    /// One of the screens, by its number.
    Screen(u8),
    /// Type a command.
    Palette,
    /// The keys that work here.
    Help,
    /// Leave the program.
    Quit,
    /// Leave it to the shell's job control.
    Suspend,
    /// A key that deletes or kills elsewhere. It does nothing here and says so.
    Nothing,
}

/// A key with or without Ctrl. Shift is part of the letter.
pub type Key = (KeyCode, bool);

/// One row of the table.
#[derive(Debug, Clone)]
pub struct Binding {
    /// The name in the configuration file.
    pub name: &'static str,
    /// What the keys ask for.
    pub action: Action,
    /// The keys, any of which will do.
    pub keys: Vec<Key>,
    /// What they do, as shown in help.
    pub help: &'static str,
}

use KeyCode::{
    BackTab, Backspace, Char, Delete, Down, End, Enter, Esc, Home, Left, PageDown, PageUp, Right,
    Tab, Up,
};

const fn plain(code: KeyCode) -> Key {
    (code, false)
}

const fn control(letter: char) -> Key {
    (Char(letter), true)
}

type Default4 = (&'static str, Action, &'static [Key], &'static str);

const TABLE: &[Default4] = &[
    ("open", Action::Open, &[plain(Enter)], "open the selection"),
    ("back", Action::Back, &[plain(Esc)], "go back"),
    ("up", Action::Up, &[plain(Up), plain(Char('k'))], "move up"),
    ("down", Action::Down, &[plain(Down), plain(Char('j'))], "move down"),
    ("page-up", Action::PageUp, &[plain(PageUp)], "page up"),
    ("page-down", Action::PageDown, &[plain(PageDown)], "page down"),
    ("first", Action::First, &[plain(Char('g')), plain(Home)], "go to the top"),
    ("last", Action::Last, &[plain(Char('G')), plain(End)], "go to the bottom"),
    ("left", Action::Left, &[plain(Left), plain(Char('h'))], "collapse, or move left"),
    ("right", Action::Right, &[plain(Right), plain(Char('l'))], "expand, or move right"),
    ("next-part", Action::NextPart, &[plain(Tab)], "next pane"),
    ("previous-part", Action::PreviousPart, &[plain(BackTab)], "previous pane"),
    ("filter", Action::Filter, &[plain(Char('/'))], "filter: words, !exclude, ~fuzzy, //regex"),
    ("sort", Action::Sort, &[plain(Char('s'))], "sort by the next column"),
    ("turn-sort", Action::TurnSort, &[plain(Char('S'))], "reverse the sort order"),
    ("mark", Action::Mark, &[plain(Char(' '))], "mark the row"),
    ("mark-all", Action::MarkAll, &[plain(Char('*'))], "mark all visible rows"),
    ("menu", Action::Menu, &[plain(Char('a'))], "list actions for the selection"),
    ("copy", Action::Copy, &[plain(Char('c'))], "copy the name or command"),
    ("copy-row", Action::CopyRow, &[plain(Char('C'))], "copy the whole row"),
    ("export", Action::Export, &[plain(Char('e'))], "export to a file"),
    ("full", Action::Full, &[plain(Char('f'))], "toggle full screen"),
    ("earlier", Action::Earlier, &[plain(Char('['))], "earlier time or revision"),
    ("later", Action::Later, &[plain(Char(']'))], "later time or revision"),
    ("next-point", Action::NextPoint, &[plain(Char('n'))], "next event or member"),
    ("previous-point", Action::PreviousPoint, &[plain(Char('N'))], "previous event or member"),
    ("wider", Action::Wider, &[plain(Char('-'))], "zoom out"),
    ("narrower", Action::Narrower, &[plain(Char('+')), plain(Char('='))], "zoom in"),
    ("slower", Action::Slower, &[plain(Char('<'))], "poll less often, or slow down a replay"),
    ("faster", Action::Faster, &[plain(Char('>'))], "poll more often, or speed up a replay"),
    ("freeze", Action::Freeze, &[plain(Char('p'))], "pause or resume the display"),
    ("refresh", Action::Refresh, &[plain(Char('r')), control('l')], "refresh now"),
    ("view", Action::View, &[plain(Char('v'))], "switch the value's format"),
    (
        "reveal",
        Action::Reveal,
        &[plain(Char('x'))],
        "reveal a hidden value until you leave the screen",
    ),
    ("mouse", Action::Mouse, &[plain(Char('m'))], "toggle mouse support"),
    ("members", Action::Screen(1), &[plain(Char('1'))], "members"),
    ("findings", Action::Screen(2), &[plain(Char('2'))], "findings"),
    ("charts", Action::Screen(3), &[plain(Char('3'))], "charts"),
    ("keys", Action::Screen(4), &[plain(Char('4'))], "keys"),
    ("watch", Action::Screen(5), &[plain(Char('5'))], "watch"),
    ("leases", Action::Screen(6), &[plain(Char('6'))], "leases"),
    ("auth", Action::Screen(7), &[plain(Char('7'))], "users and roles"),
    ("alarms", Action::Screen(8), &[plain(Char('8'))], "alarms"),
    ("events", Action::Screen(9), &[plain(Char('9'))], "events"),
    ("palette", Action::Palette, &[plain(Char(':'))], "open the command palette"),
    ("help", Action::Help, &[plain(Char('?')), plain(KeyCode::F(1))], "show this help"),
    ("quit", Action::Quit, &[plain(Char('q')), control('c')], "quit"),
    ("suspend", Action::Suspend, &[control('z')], "suspend to the shell (resume with fg)"),
];

/// Keys that delete or kill in other programs: bound to nothing, for good.
const UNBOUND: [Key; 8] = [
    plain(Char('d')),
    plain(Char('D')),
    plain(Char('X')),
    plain(Delete),
    plain(Backspace),
    control('d'),
    control('k'),
    control('x'),
];

/// Why a file's bindings cannot be used.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum KeymapError {
    /// No row has this name.
    #[error("keys: unknown action {0}. See docs/dashboard.md for the action names.")]
    UnknownAction(String),
    /// The key cannot be read.
    #[error(
        "keys: unknown key {0:?}. Use a letter, ctrl-l, f5, enter, tab, space, up, down, left or right."
    )]
    UnknownKey(String),
    /// The key is kept free.
    #[error("keys: {0:?} cannot be bound, because it deletes in other tools.")]
    Unbound(String),
    /// Two actions want one key.
    #[error("keys: {0} and {1} are bound to the same key.")]
    Twice(&'static str, &'static str),
}

/// The table in use.
#[derive(Debug, Clone)]
pub struct Keymap {
    bindings: Vec<Binding>,
}

impl Default for Keymap {
    fn default() -> Self {
        let binding = |&(name, action, keys, help): &Default4| Binding {
            name,
            action,
            keys: keys.to_vec(),
            help,
        };
        Self { bindings: TABLE.iter().map(binding).collect() }
    }
}

impl Keymap {
    /// The table with other keys for some actions. Ctrl-C always quits.
    ///
    /// # Errors
    /// A name or key that does not exist, or a key with two meanings.
    pub fn with(changes: &BTreeMap<String, String>) -> Result<Self, KeymapError> {
        let mut keymap = Self::default();
        for (name, keys) in changes {
            let found = keymap.bindings.iter_mut().find(|binding| binding.name == name);
            let binding = found.ok_or_else(|| KeymapError::UnknownAction(name.clone()))?;
            binding.keys = keys.split_whitespace().map(read_key).collect::<Result<_, _>>()?;
            if binding.action == Action::Quit && !binding.keys.contains(&control('c')) {
                binding.keys.push(control('c'));
            }
        }
        for (at, one) in keymap.bindings.iter().enumerate() {
            let is_shared = |other: &&Binding| other.keys.iter().any(|key| one.keys.contains(key));
            if let Some(other) = keymap.bindings[at + 1..].iter().find(is_shared) {
                return Err(KeymapError::Twice(one.name, other.name));
            }
        }
        Ok(keymap)
    }

    /// What a key means.
    pub fn action(&self, key: KeyEvent) -> Option<Action> {
        let key = (key.code, key.modifiers.contains(KeyModifiers::CONTROL));
        let found = self.bindings.iter().find(|binding| binding.keys.contains(&key));
        let nothing = || UNBOUND.contains(&key).then_some(Action::Nothing);
        found.map(|binding| binding.action).or_else(nothing)
    }

    /// All rows, in the order of the help.
    pub fn bindings(&self) -> &[Binding] {
        &self.bindings
    }

    /// The keys of an action as shown: the first, or all.
    pub fn label(&self, action: Action, is_complete: bool) -> String {
        let found = self.bindings.iter().find(|binding| binding.action == action);
        let keys = found.map_or(&[][..], |binding| &binding.keys);
        let names: Vec<String> =
            keys.iter().take(if is_complete { keys.len() } else { 1 }).map(key_name).collect();
        names.join(" ")
    }
}

fn key_name((code, is_control): &Key) -> String {
    let name = match code {
        Char(' ') => "Space".into(),
        Char(letter) if *is_control => return format!("Ctrl-{}", letter.to_ascii_uppercase()),
        Char(letter) => letter.to_string(),
        KeyCode::F(number) => format!("F{number}"),
        PageUp => "PgUp".into(),
        PageDown => "PgDn".into(),
        BackTab => "Shift-Tab".into(),
        other => format!("{other:?}"),
    };
    if *is_control { format!("Ctrl-{name}") } else { name }
}

fn read_key(text: &str) -> Result<Key, KeymapError> {
    let lower = text.to_lowercase();
    let (is_control, name) = match lower.strip_prefix("ctrl-") {
        Some(name) => (true, name),
        None => (false, lower.as_str()),
    };
    let mut letters = text.chars();
    let code = match (name, letters.next(), letters.next()) {
        ("space", ..) => Char(' '),
        ("enter", ..) => Enter,
        ("esc", ..) => Esc,
        ("tab", ..) => Tab,
        ("shift-tab", ..) => BackTab,
        ("up", ..) => Up,
        ("down", ..) => Down,
        ("left", ..) => Left,
        ("right", ..) => Right,
        ("home", ..) => Home,
        ("end", ..) => End,
        ("pgup", ..) => PageUp,
        ("pgdn", ..) => PageDown,
        ("del" | "delete", ..) => Delete,
        ("backspace", ..) => Backspace,
        (_, Some(letter), None) => Char(letter),
        _ if is_control && name.chars().count() == 1 => Char(name.chars().next().unwrap_or(' ')),
        _ => match name.strip_prefix('f').and_then(|number| number.parse().ok()) {
            Some(number) => KeyCode::F(number),
            None => return Err(KeymapError::UnknownKey(text.to_owned())),
        },
    };
    if UNBOUND.contains(&(code, is_control)) {
        return Err(KeymapError::Unbound(text.to_owned()));
    }
    Ok((code, is_control))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn press(letter: char) -> KeyEvent {
        KeyEvent::new(Char(letter), KeyModifiers::NONE)
    }

    /// A key has one meaning, and the keys that delete elsewhere have none.
    #[test]
    fn one_meaning_or_none() {
        let keymap = Keymap::default();
        let mut seen: Vec<Key> = UNBOUND.to_vec();
        for key in keymap.bindings().iter().flat_map(|binding| &binding.keys) {
            assert!(!seen.contains(key), "{key:?} is bound twice");
            seen.push(*key);
        }
        for (code, is_control) in UNBOUND {
            let modifiers = if is_control { KeyModifiers::CONTROL } else { KeyModifiers::NONE };
            assert_eq!(keymap.action(KeyEvent::new(code, modifiers)), Some(Action::Nothing));
        }
    }

    /// A file binds other keys, but none twice, and never one that deletes elsewhere.
    #[test]
    fn a_file_binds_other_keys() {
        let with = |name: &str, keys: &str| Keymap::with(&[(name.into(), keys.into())].into());
        let keymap = with("menu", "o ctrl-o").unwrap();
        assert_eq!(keymap.action(press('o')), Some(Action::Menu));
        assert_eq!(keymap.action(press('a')), None);
        assert_eq!(keymap.label(Action::Menu, true), "o Ctrl-O");
        assert_eq!(with("menu", "q").unwrap_err(), KeymapError::Twice("menu", "quit"));
        assert_eq!(with("menu", "d").unwrap_err(), KeymapError::Unbound("d".into()));
        assert_eq!(with("fly", "f").unwrap_err(), KeymapError::UnknownAction("fly".into()));
        let quit = with("quit", "Q").unwrap();
        assert_eq!(quit.label(Action::Quit, true), "Q Ctrl-C", "there is always a way out");
    }
}
