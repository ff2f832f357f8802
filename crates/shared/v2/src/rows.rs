//! The v2 store's rows: one per key, one per event in the history, and one for the index. The index row exists only if
//! the v2 API has been used.

use crate::{Event, Node, Path};
use bytes::Bytes;
use prost::Message;
use quorate_proto::quoratepb::V2Event;

/// The row key of the index.
const INDEX: &[u8] = b"index";
/// Prefix of the rows for keys.
const KEY: u8 = b'k';
/// Prefix of the rows for events.
const EVENT: u8 = b'e';

/// A row to write, or to remove if it has no value.
pub type Row = (Bytes, Option<Bytes>);

/// A row that cannot be decoded.
#[derive(Debug, thiserror::Error)]
#[error("row {} of the v2 keys is damaged", .0.escape_ascii())]
pub struct DamagedRow(pub Bytes);

pub(crate) enum Content {
    Index(u64),
    Key(Path, Node),
    Event(Event),
}

/// The row of the store's index.
pub fn index(index: u64) -> Row {
    (Bytes::from_static(INDEX), Some(Bytes::copy_from_slice(&index.to_be_bytes())))
}

/// The row of a key or directory.
pub fn key(path: &Path, node: Option<&Node>) -> Row {
    ([&[KEY][..], path.bytes()].concat().into(), node.map(|node| node.encode_to_vec().into()))
}

pub(crate) fn event(index: u64, event: Option<&Event>) -> Row {
    let key = [&[EVENT][..], &index.to_be_bytes()].concat();
    let encoded = |event: &Event| {
        let row = V2Event {
            action: event.action as i32,
            node: Some(event.node.clone()),
            prev_node: event.prev.clone(),
            is_refresh: event.is_refresh,
        };
        row.encode_to_vec().into()
    };
    (key.into(), event.map(encoded))
}

fn decode_event(row: Bytes) -> Option<Event> {
    let V2Event { action, node, prev_node: prev, is_refresh } = V2Event::decode(row).ok()?;
    Some(Event { action: action.try_into().ok()?, node: node?, prev, is_refresh })
}

pub(crate) fn decode(key: &[u8], value: &[u8]) -> Result<Content, DamagedRow> {
    // Copy, so that a short value does not retain the page that it was read from.
    let copy = || Bytes::copy_from_slice(value);
    let content = match key {
        INDEX => value.try_into().ok().map(|index| Content::Index(u64::from_be_bytes(index))),
        [KEY, path @ ..] => {
            Node::decode(copy()).ok().map(|node| Content::Key(Path::of_row(path), node))
        }
        [EVENT, ..] => decode_event(copy()).map(Content::Event),
        _ => None,
    };
    content.ok_or_else(|| DamagedRow(Bytes::copy_from_slice(key)))
}
