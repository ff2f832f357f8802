//! The pane beside or below the tree: the selected key's value, or the selected prefix's space.
//!
//! It holds one value, and has one read in flight, which is cancelled when the selection moves on.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use quorate_keyspace::usage::Usage;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use super::layout::pane_area;
use super::space_view::{draw_prefix_size, measured_size};
use super::tree::Node;
use crate::app::{Request, World};
use crate::keymap::Action;
use crate::past::Origin;
use crate::query::{Found, KeyValue, PrefixSize, Query, Reply, Response};
use crate::screens::value_pane::{Content, ValuePane};
use crate::style::{Area, bytes, clip_start, count, printable, several};
use crate::widgets::Panel;

/// A prefix whose keys come and go is measured at most this often.
const MEASURE_EVERY: Duration = Duration::from_secs(10);

/// The selected row, with the number that shows when it has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Subject {
    Key { key: Vec<u8>, mod_revision: i64 },
    Prefix { prefix: Vec<u8>, n_keys: u64 },
}

impl Subject {
    pub fn of(node: &Node) -> Option<Self> {
        match node {
            Node::Key(row) => {
                Some(Self::Key { key: row.key.clone(), mod_revision: row.mod_revision })
            }
            Node::Folder(folder) => {
                Some(Self::Prefix { prefix: folder.prefix.clone(), n_keys: folder.n_keys })
            }
            Node::Gap(_) => None,
        }
    }

    fn is_same_row(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Key { key: a, .. }, Self::Key { key: b, .. })
            | (Self::Prefix { prefix: a, .. }, Self::Prefix { prefix: b, .. }) => a == b,
            _ => false,
        }
    }

    /// `None` if it is too costly to read unasked, or if a recording cannot have it.
    fn query(&self, origin: Origin, world: &World) -> Option<Query> {
        match self {
            _ if world.playing.is_some() => None,
            Self::Key { key, .. } => Some(Query::Preview { key: key.clone() }),
            Self::Prefix { prefix, n_keys } => (origin == Origin::Past
                || *n_keys <= PrefixSize::KEYS_MAX)
                .then(|| Query::PrefixSize { prefix: prefix.clone() }),
        }
    }
}

#[derive(Debug)]
enum Loaded {
    Value(Arc<KeyValue>),
    Deleted,
    Size(PrefixSize),
    Failed(String),
}

#[derive(Debug, Default)]
pub(super) struct Preview {
    subject: Option<Subject>,
    /// The subject as it was when it was last requested, and that time.
    requested: Option<(Subject, Timestamp)>,
    query_id: Option<u64>,
    loaded: Option<Loaded>,
    pane: ValuePane,
}

impl Preview {
    /// Reads and renders the subject, unless that has been done.
    pub fn show(
        &mut self,
        subject: Option<Subject>,
        origin: Origin,
        world: &mut World,
    ) -> Vec<Request> {
        let area = pane_area(world);
        let subject = subject.filter(|_| !area.is_empty());
        let mut requests = Vec::new();
        if !subject.as_ref().zip(self.subject.as_ref()).is_some_and(|(a, b)| a.is_same_row(b)) {
            requests = Request::forget(self.clear());
        }
        self.subject = subject;
        requests.extend(self.read_if_outdated(origin, world));
        let content = match &self.loaded {
            Some(Loaded::Value(value)) => Some(Content::Value(value)),
            _ => None,
        };
        requests.extend(self.pane.show(content, Panel::inner(area).width, world));
        requests
    }

    fn read_if_outdated(&mut self, origin: Origin, world: &mut World) -> Option<Request> {
        // A read of an older version may finish, or a key that changes often would never be shown.
        let subject = self.subject.as_ref().filter(|_| self.query_id.is_none())?;
        if let Some((requested, at)) = &self.requested {
            let is_prefix = matches!(subject, Subject::Prefix { .. });
            if requested == subject || (is_prefix && world.age(Some(*at)) < MEASURE_EVERY) {
                return None;
            }
        }
        self.requested = Some((subject.clone(), world.now));
        let Some(query) = subject.query(origin, world) else {
            self.loaded = None;
            return None;
        };
        let (query_id, request) = world.read(origin, query);
        self.query_id = Some(query_id);
        Some(request)
    }

    /// Drops the value, and hides the next secret again. Returns the query to cancel.
    pub fn clear(&mut self) -> Option<u64> {
        self.pane.reset();
        self.subject = None;
        self.requested = None;
        self.loaded = None;
        self.query_id.take()
    }

    pub fn on_reply(&mut self, query_id: u64, reply: &Response) {
        self.pane.on_reply(query_id, reply);
        if self.query_id != Some(query_id) {
            return;
        }
        self.loaded = Some(match reply {
            Ok(Reply::Value(Found::Value(value))) => Loaded::Value(Arc::new(value.clone())),
            Ok(Reply::Value(Found::Nothing | Found::Compacted)) => Loaded::Deleted,
            Ok(Reply::PrefixSize(size)) => Loaded::Size(size.clone()),
            Ok(_) => return,
            Err(error) => Loaded::Failed(error.clone()),
        });
        self.query_id = None;
    }

    /// The lease of the value that is shown, or 0.
    pub fn lease(&self) -> i64 {
        if let Some(Loaded::Value(value)) = &self.loaded { value.lease } else { 0 }
    }

    pub fn handle_action(&mut self, action: Action) {
        self.pane.handle_action(action);
    }

    /// `usage` is what the space pane has measured.
    pub fn draw(&self, usage: Option<&Usage>, world: &World, buffer: &mut Buffer, rect: Rect) {
        let look = &world.look;
        let (title, path) = match &self.subject {
            Some(Subject::Key { key, .. }) => ("VALUE", &key[..]),
            Some(Subject::Prefix { prefix, .. }) => ("SPACE", &prefix[..]),
            None => ("VALUE", &[][..]),
        };
        let mut panel = Panel::new(title, look);
        if !path.is_empty() {
            let room = Panel::text_width(rect.width).saturating_sub(title.len() + 1);
            let name = printable(path);
            let name = clip_start(&look.symbols.displayed(&name), room, look.symbols.cut);
            panel.title.push_span(Span::styled(format!(" {name}"), look.theme.strong));
        }
        if let Some(Loaded::Value(value)) = &self.loaded {
            self.pane.draw(world, &mut Area::new(buffer, Panel::inner(rect), &look.symbols));
            panel.footer = Line::from(Span::styled(self.footer(value, world), look.theme.quiet));
            panel.draw(look, buffer, rect);
        } else {
            self.draw_without_value(usage, world, &mut panel.around(look, buffer, rect));
        }
    }

    fn footer(&self, value: &KeyValue, world: &World) -> String {
        let mut parts = vec![bytes(value.size)];
        if value.is_local {
            parts.push("may be stale".into());
        }
        if value.lease != 0 {
            parts.push(value.lease_text());
        }
        if let Ok(rendered) = self.pane.visible(world) {
            parts.push(rendered.view.to_string());
            if !self.pane.text.is_at_end() {
                parts.push(format!("{} shows the rest", world.keymap.label(Action::Open)));
            }
        }
        parts.join(&format!(" {} ", world.look.symbols.dot))
    }

    fn draw_without_value(&self, usage: Option<&Usage>, world: &World, area: &mut Area<'_>) {
        let theme = &world.look.theme;
        let (text, style) = match (&self.subject, &self.loaded) {
            (None, _) => return,
            (_, Some(Loaded::Failed(error))) => (format!("read failed: {error}"), theme.warning),
            (_, Some(Loaded::Deleted)) => ("this key has been deleted".into(), theme.text),
            (_, None) if self.query_id.is_some() => ("loading".into(), theme.quiet),
            (Some(Subject::Key { .. }), _) => ("a recording has no values".into(), theme.quiet),
            (Some(Subject::Prefix { prefix, n_keys }), _) => {
                return self.draw_space(prefix, *n_keys, usage, world, area);
            }
        };
        area.message(1, &Line::styled(text, style));
    }

    fn draw_space(
        &self,
        prefix: &[u8],
        n_keys: u64,
        usage: Option<&Usage>,
        world: &World,
        area: &mut Area<'_>,
    ) {
        let read = match &self.loaded {
            Some(Loaded::Size(size)) => Some(size),
            _ => None,
        };
        let measured = usage.and_then(|usage| measured_size(usage, prefix));
        let total =
            |size: &PrefixSize| format!("{} in {}", bytes(size.bytes), several(size.n_keys, "key"));
        let [tab, enter] = [Action::NextPart, Action::Open].map(|a| world.keymap.label(a));
        let advice = format!("{tab}, then {enter}, measures all keys");
        let (size, text) = match (read, &measured) {
            (Some(size), _) if size.n_unread == 0 => (read, total(size)),
            (_, Some(size)) => (Some(size), format!("{}, as last measured", total(size))),
            (Some(size), None) => {
                let n_all = count(size.n_keys + size.n_unread);
                let first = format!("the first {} of {n_all} keys", count(size.n_keys));
                (read, format!("{} in {first}. {advice}", bytes(size.bytes)))
            }
            (None, None) => (None, format!("{}. {advice}", several(n_keys, "key"))),
        };
        area.message(1, &Line::styled(text, world.look.theme.text));
        if let Some(size) = size {
            draw_prefix_size(prefix, size, world, area);
        }
    }
}
