//! The key bindings: one table for all screens, in which each key has at most one meaning. Help, hints and menus are
//! generated from it, so they are always accurate. The config file can rebind keys.

use std::collections::BTreeMap;

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

/// What a key does. The meaning is the same on every screen, and screens ignore the ones they do not use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Up,
    Down,
    PageUp,
    PageDown,
    First,
    Last,
    /// Collapse a branch, or move left.
    Left,
    /// Expand a branch, or move right.
    Right,
    Open,
    Back,
    /// Focus the next pane.
    NextPart,
    PreviousPart,
    Filter,
    Sort,
    /// Reverse the sort order.
    ReverseSort,
    Mark,
    MarkAll,
    Menu,
    /// Copy the name or command.
    Copy,
    CopyRow,
    Export,
    /// Toggle full screen.
    Full,
    /// Move the chart cursor, replay position or value revision back.
    Earlier,
    Later,
    /// Jump to the next match, event or member.
    NextPoint,
    /// Jump to the previous match, event or member.
    PreviousPoint,
    Wider,
    Narrower,
    /// Poll less often, or slow down a replay.
    Slower,
    /// Poll more often, or speed up a replay.
    Faster,
    /// Pause or resume the display.
    Freeze,
    Refresh,
    /// Switch the value's format, or between the member table and panels.
    View,
    Reveal,
    Mouse,
    /// List the checks that could not run.
    NotChecked,
    /// Go to a screen by its number.
    Screen(u8),
    Backups,
    /// Ask for a point in time to open.
    OpenTime,
    /// Compare the earlier state with the live cluster.
    Compare,
    /// Start the recovery wizard, if a finding advises it.
    Recover,
    /// Show the log of this host's member.
    Log,
    /// Open the lease of a key.
    Lease,
    /// Include values in the search of the keys, or exclude them again.
    SearchValues,
    Palette,
    Help,
    Quit,
    /// Suspend to the shell.
    Suspend,
    /// A key that deletes or kills in other tools. Here it only shows a message.
    Nothing,
}

impl Action {
    /// Whether the action needs a cluster, and so is unavailable while browsing a file.
    pub fn needs_cluster(self) -> bool {
        use Action::{Backups, Compare, Faster, Freeze, NotChecked, OpenTime, Screen, Slower};
        matches!(
            self,
            Screen(_) | NotChecked | Freeze | Slower | Faster | Backups | OpenTime | Compare
        )
    }
}

/// A key code and whether Ctrl is held. Shift is part of the character.
pub type Key = (KeyCode, bool);

#[derive(Debug, Clone)]
pub struct Binding {
    /// The name in the configuration file.
    pub name: &'static str,
    pub action: Action,
    /// Any of these keys triggers the action.
    pub keys: Vec<Key>,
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

/// The fields of a `Binding`: name, action, keys and help.
type DefaultBinding = (&'static str, Action, &'static [Key], &'static str);

const TABLE: &[DefaultBinding] = &[
    ("open", Action::Open, &[plain(Enter)], "open the selection"),
    ("back", Action::Back, &[plain(Esc)], "go back"),
    ("up", Action::Up, &[plain(Up), plain(Char('k'))], "move up"),
    ("down", Action::Down, &[plain(Down), plain(Char('j'))], "move down"),
    ("page-up", Action::PageUp, &[plain(PageUp)], "page up"),
    ("page-down", Action::PageDown, &[plain(PageDown)], "page down"),
    ("first", Action::First, &[plain(Char('g')), plain(Home)], "go to the top"),
    ("last", Action::Last, &[plain(Char('G')), plain(End)], "go to the bottom"),
    ("left", Action::Left, &[plain(Left), plain(Char('h'))], "collapse, or move left"),
    ("right", Action::Right, &[plain(Right)], "expand, or move right"),
    ("next-part", Action::NextPart, &[plain(Tab)], "next pane"),
    ("previous-part", Action::PreviousPart, &[plain(BackTab)], "previous pane"),
    (
        "filter",
        Action::Filter,
        &[plain(Char('/'))],
        "search. In a list: words, !exclude, ~fuzzy, //regex",
    ),
    ("sort", Action::Sort, &[plain(Char('s'))], "sort by the next column"),
    ("turn-sort", Action::ReverseSort, &[plain(Char('S'))], "reverse the sort order"),
    ("mark", Action::Mark, &[plain(Char(' '))], "mark the row"),
    ("mark-all", Action::MarkAll, &[plain(Char('*'))], "mark all visible rows"),
    ("menu", Action::Menu, &[plain(Char('a'))], "list actions for the selection"),
    ("copy", Action::Copy, &[plain(Char('c'))], "copy the name or command"),
    ("copy-row", Action::CopyRow, &[plain(Char('C'))], "copy the whole row"),
    ("export", Action::Export, &[plain(Char('e'))], "export to a file"),
    ("full", Action::Full, &[plain(Char('f'))], "toggle full screen"),
    ("earlier", Action::Earlier, &[plain(Char('['))], "earlier time or revision"),
    ("later", Action::Later, &[plain(Char(']'))], "later time or revision"),
    ("next-point", Action::NextPoint, &[plain(Char('n'))], "next match, event or member"),
    (
        "previous-point",
        Action::PreviousPoint,
        &[plain(Char('N'))],
        "previous match, event or member",
    ),
    ("wider", Action::Wider, &[plain(Char('-'))], "zoom out"),
    ("narrower", Action::Narrower, &[plain(Char('+')), plain(Char('='))], "zoom in"),
    ("slower", Action::Slower, &[plain(Char('<'))], "poll less often, or slow down a replay"),
    ("faster", Action::Faster, &[plain(Char('>'))], "poll more often, or speed up a replay"),
    ("freeze", Action::Freeze, &[plain(Char('p'))], "pause or resume the display"),
    ("refresh", Action::Refresh, &[plain(Char('r')), control('l')], "refresh now"),
    (
        "view",
        Action::View,
        &[plain(Char('v'))],
        "switch the view: table, panels, or a value's format",
    ),
    (
        "reveal",
        Action::Reveal,
        &[plain(Char('x'))],
        "reveal a hidden value until you leave the screen",
    ),
    ("mouse", Action::Mouse, &[plain(Char('m'))], "toggle mouse support"),
    ("not-checked", Action::NotChecked, &[plain(Char('u'))], "list the checks that could not run"),
    ("members", Action::Screen(1), &[plain(Char('1'))], "members"),
    ("findings", Action::Screen(2), &[plain(Char('2'))], "findings"),
    ("charts", Action::Screen(3), &[plain(Char('3'))], "charts"),
    ("keys", Action::Screen(4), &[plain(Char('4'))], "keys"),
    ("watch", Action::Screen(5), &[plain(Char('5'))], "watch"),
    ("leases", Action::Screen(6), &[plain(Char('6'))], "leases"),
    ("auth", Action::Screen(7), &[plain(Char('7'))], "users and roles"),
    ("alarms", Action::Screen(8), &[plain(Char('8'))], "alarms"),
    ("events", Action::Screen(9), &[plain(Char('9'))], "events"),
    ("load", Action::Screen(0), &[plain(Char('0'))], "load: requests, traffic, top clients"),
    ("backups", Action::Backups, &[plain(Char('b'))], "backups: timelines, windows, drills"),
    ("open-time", Action::OpenTime, &[plain(Char('t'))], "open the keys as of an earlier time"),
    ("changes", Action::Compare, &[plain(Char('w'))], "show what has changed since that time"),
    ("recover", Action::Recover, &[plain(Char('R'))], "start the recovery wizard"),
    ("log", Action::Log, &[plain(Char('l'))], "show the log of this host's member"),
    ("lease", Action::Lease, &[plain(Char('L'))], "open the key's lease"),
    (
        "search-values",
        Action::SearchValues,
        &[plain(Char('V'))],
        "search the values too, or only names",
    ),
    ("palette", Action::Palette, &[plain(Char(':'))], "open the command palette"),
    ("help", Action::Help, &[plain(Char('?')), plain(KeyCode::F(1))], "show this help"),
    ("quit", Action::Quit, &[plain(Char('q')), control('c')], "quit"),
    ("suspend", Action::Suspend, &[control('z')], "suspend to the shell (resume with fg)"),
];

/// Keys that delete or kill in other tools. They can never be bound.
const RESERVED: [Key; 8] = [
    plain(Char('d')),
    plain(Char('D')),
    plain(Char('X')),
    plain(Delete),
    plain(Backspace),
    control('d'),
    control('k'),
    control('x'),
];

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum KeymapError {
    /// No action has this name.
    #[error("keys: unknown action {0}. The actions are {all}.", all = Vec::from_iter(TABLE.iter().map(|binding| binding.0)).join(", "))]
    UnknownAction(String),
    /// The key name cannot be parsed.
    #[error(
        "keys: unknown key {0:?}. Use a letter, ctrl-l, f5, enter, tab, space, up, down, left or right."
    )]
    UnknownKey(String),
    #[error("keys: {0:?} cannot be bound, because it deletes in other tools.")]
    Reserved(String),
    /// Two actions share a key.
    #[error("keys: {0} and {1} are bound to the same key.")]
    BoundTwice(&'static str, &'static str),
}

#[derive(Debug, Clone)]
pub struct Keymap {
    bindings: Vec<Binding>,
}

impl Default for Keymap {
    fn default() -> Self {
        let binding = |&(name, action, keys, help): &DefaultBinding| Binding {
            name,
            action,
            keys: keys.to_vec(),
            help,
        };
        Self { bindings: TABLE.iter().map(binding).collect() }
    }
}

impl Keymap {
    /// The default table with some actions rebound. A rebound key is taken from its default action, unless that is
    /// `quit`. Ctrl-C always quits.
    ///
    /// # Errors
    /// An unknown action or key, or a key that is bound twice.
    pub fn with(changes: &BTreeMap<String, String>) -> Result<Self, KeymapError> {
        let mut keymap = Self::default();
        for (name, keys) in changes {
            let found = keymap.bindings.iter_mut().find(|binding| binding.name == name);
            let binding = found.ok_or_else(|| KeymapError::UnknownAction(name.clone()))?;
            binding.keys = keys.split_whitespace().map(parse_key).collect::<Result<_, _>>()?;
            if binding.action == Action::Quit && !binding.keys.contains(&control('c')) {
                binding.keys.push(control('c'));
            }
        }
        let rebound = keymap.bindings.iter().filter(|binding| changes.contains_key(binding.name));
        let taken: Vec<Key> = rebound.flat_map(|binding| binding.keys.clone()).collect();
        for binding in &mut keymap.bindings {
            if binding.action != Action::Quit && !changes.contains_key(binding.name) {
                binding.keys.retain(|key| !taken.contains(key));
            }
        }
        for (at, one) in keymap.bindings.iter().enumerate() {
            let is_shared = |other: &&Binding| other.keys.iter().any(|key| one.keys.contains(key));
            if let Some(other) = keymap.bindings[at + 1..].iter().find(is_shared) {
                return Err(KeymapError::BoundTwice(one.name, other.name));
            }
        }
        Ok(keymap)
    }

    pub fn action(&self, key: KeyEvent) -> Option<Action> {
        let key = (key.code, key.modifiers.contains(KeyModifiers::CONTROL));
        let found = self.bindings.iter().find(|binding| binding.keys.contains(&key));
        let nothing = || RESERVED.contains(&key).then_some(Action::Nothing);
        found.map(|binding| binding.action).or_else(nothing)
    }

    /// All bindings, in help order.
    pub fn bindings(&self) -> &[Binding] {
        &self.bindings
    }

    /// The display name of an action's first key.
    pub fn label(&self, action: Action) -> String {
        self.keys(action).first().map(key_name).unwrap_or_default()
    }

    /// The display names of all its keys.
    pub fn labels(&self, action: Action) -> String {
        Vec::from_iter(self.keys(action).iter().map(key_name)).join(" ")
    }

    fn keys(&self, action: Action) -> &[Key] {
        let found = self.bindings.iter().find(|binding| binding.action == action);
        found.map_or(&[], |binding| &binding.keys)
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

fn parse_key(text: &str) -> Result<Key, KeymapError> {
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
    if RESERVED.contains(&(code, is_control)) {
        return Err(KeymapError::Reserved(text.to_owned()));
    }
    Ok((code, is_control))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn press(letter: char) -> KeyEvent {
        KeyEvent::new(Char(letter), KeyModifiers::NONE)
    }

    /// Each key has one meaning, and keys that delete in other tools have none.
    #[test]
    fn each_key_has_one_meaning() {
        let keymap = Keymap::default();
        let mut seen: Vec<Key> = RESERVED.to_vec();
        for key in keymap.bindings().iter().flat_map(|binding| &binding.keys) {
            assert!(!seen.contains(key), "{key:?} is bound twice");
            seen.push(*key);
        }
        for (code, is_control) in RESERVED {
            let modifiers = if is_control { KeyModifiers::CONTROL } else { KeyModifiers::NONE };
            assert_eq!(keymap.action(KeyEvent::new(code, modifiers)), Some(Action::Nothing));
        }
    }

    /// The config file can rebind keys, but not to a key that quits or is reserved.
    #[test]
    fn a_file_binds_other_keys() {
        let with = |name: &str, keys: &str| Keymap::with(&[(name.into(), keys.into())].into());
        let keymap = with("menu", "o ctrl-o").unwrap();
        assert_eq!(keymap.action(press('o')), Some(Action::Menu));
        assert_eq!(keymap.action(press('a')), None);
        assert_eq!(keymap.labels(Action::Menu), "o Ctrl-O");
        assert_eq!(with("menu", "q").unwrap_err(), KeymapError::BoundTwice("menu", "quit"));
        assert_eq!(with("menu", "d").unwrap_err(), KeymapError::Reserved("d".into()));
        assert_eq!(with("fly", "f").unwrap_err(), KeymapError::UnknownAction("fly".into()));
        assert_eq!(with("menu", "u").unwrap().action(press('u')), Some(Action::Menu));
        let taken = with("menu", "?").unwrap();
        assert_eq!(taken.action(press('?')), Some(Action::Menu));
        assert_eq!(taken.labels(Action::Help), "F1");
        let twice = [("menu".into(), "o".into()), ("help".into(), "o".into())].into();
        assert_eq!(Keymap::with(&twice).unwrap_err(), KeymapError::BoundTwice("menu", "help"));
        let quit = with("quit", "Q").unwrap();
        assert_eq!(quit.labels(Action::Quit), "Q Ctrl-C", "Ctrl-C always quits");
    }
}
