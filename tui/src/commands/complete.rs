//! Completes the names and arguments of palette commands.

use quorate_client::prefix_end;
use quorate_observe::Measure;
use strum::IntoEnumIterator;

use super::shell::{quoted_key, split};
use super::table::{Argument, COMMANDS, FILE_COMMANDS, find};
use crate::app::World;
use crate::past::Origin;
use crate::query::{Entry, Query};
use crate::style::{ThemeName, measure_title, printable, several};

/// One completion candidate.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Completion {
    /// The whole line after accepting it.
    pub line: String,
    pub shown: String,
    /// The arguments, such as `FILE [MEMBER]`.
    pub synopsis: String,
    pub help: String,
    /// `y`, `typed` (the cluster's name), or empty for none.
    pub confirmation: &'static str,
}

/// The completions for a line, in table order.
pub fn complete(line: &str, world: &World) -> Vec<Completion> {
    let Some((name, rest)) = line.split_once(' ') else {
        let fitting = COMMANDS.iter().filter(|command| {
            command.name.starts_with(line)
                && (world.has_cluster() || FILE_COMMANDS.contains(&command.name))
        });
        return fitting
            .map(|command| Completion {
                line: command.name.to_owned() + if command.synopsis.is_empty() { "" } else { " " },
                shown: command.name.into(),
                synopsis: command.synopsis.into(),
                help: command.help.into(),
                confirmation: command.confirmation,
            })
            .collect();
    };
    let Some(command) = find(name) else { return Vec::new() };
    let (before, partial) = rest.rsplit_once(' ').unwrap_or(("", rest));
    let gap = if before.is_empty() { "" } else { " " };
    candidates(command.argument, world)
        .into_iter()
        .filter(|(candidate, _)| candidate.starts_with(partial))
        .map(|(candidate, help)| Completion {
            line: format!("{name} {before}{gap}{candidate}"),
            shown: candidate,
            help,
            ..Completion::default()
        })
        .collect()
}

fn candidates(argument: Argument, world: &World) -> Vec<(String, String)> {
    match argument {
        Argument::Member => {
            let members = world.cluster.members.iter();
            members.map(|member| (member.label(), member.id.to_string())).collect()
        }
        Argument::Measure => {
            let title = |measure| measure_title(measure).to_lowercase();
            Measure::ALL.map(|measure| (measure.label().to_owned(), title(measure))).into()
        }
        Argument::Theme => {
            ThemeName::iter().map(|name| (name.to_string(), String::new())).collect()
        }
        Argument::CommandName => COMMANDS
            .iter()
            .map(|command| (command.name.to_owned(), command.help.to_owned()))
            .collect(),
        Argument::Key | Argument::LiveKey | Argument::PastKey | Argument::Other => Vec::new(),
    }
}

/// The start of a key at the end of a line. Unlike other arguments, it takes a query to complete.
#[derive(Debug)]
pub struct PartialKey {
    pub origin: Origin,
    /// The words before it, quoted.
    before: String,
    start: Vec<u8>,
}

impl PartialKey {
    /// `shown` is the origin of the keys on the screen.
    pub fn at_end_of(line: &str, shown: Origin) -> Option<Self> {
        // An empty quote starts the last word if that is still missing. A single one closes it if it is open.
        let mut words =
            ["''", "'", "\""].iter().find_map(|end| split(&format!("{line}{end}")).ok())?;
        let start = words.pop()?;
        let (name, arguments) = words.split_first()?;
        let command = find(std::str::from_utf8(name).ok()?)?;
        let is_first = arguments.iter().all(|word| word.starts_with(b"--"));
        let origin = match command.argument {
            Argument::Key if is_first => shown,
            Argument::LiveKey if is_first => Origin::Live,
            Argument::PastKey => Origin::Past,
            _ => return None,
        };
        Some(Self {
            origin,
            before: words.iter().map(|word| quoted_key(word) + " ").collect(),
            start,
        })
    }

    /// The folder that the key is in.
    fn folder(&self) -> &[u8] {
        &self.start[..self.start.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1)]
    }

    pub fn query(&self) -> Query {
        let (from, to) = (self.start.clone(), prefix_end(&self.start).to_vec());
        Query::Folder { prefix: self.folder().to_vec(), from, to, is_from_end: false }
    }

    fn line(&self, key: &[u8]) -> String {
        self.before.clone() + &if key.is_empty() { String::new() } else { quoted_key(key) }
    }

    /// The line with as much of the key as is certain, and the choices from there. `entries` is the reply to the query.
    pub fn complete(&self, entries: &[Entry]) -> (String, Vec<Completion>) {
        let choice = |entry: &Entry| {
            let (key, help) = match entry {
                Entry::Folder { prefix, n_keys } => (prefix, several(*n_keys, "key")),
                Entry::Key(row) => (&row.key, String::new()),
                Entry::Gap { n_keys, .. } => {
                    (&self.start, format!("{} more", several(*n_keys, "key")))
                }
            };
            let shown = printable(key.strip_prefix(self.folder()).unwrap_or(key));
            (key.clone(), Completion { line: self.line(key), shown, help, ..Completion::default() })
        };
        let (keys, choices): (Vec<_>, Vec<_>) = entries.iter().map(choice).unzip();
        let (Some(first), Some(last)) = (keys.first(), keys.last()) else {
            return (self.line(&self.start), choices);
        };
        let n_common = first.iter().zip(last).take_while(|(one, other)| one == other).count();
        let n_common =
            std::str::from_utf8(first).map_or(n_common, |text| text.floor_char_boundary(n_common));
        (self.line(&first[..n_common]), choices)
    }
}
