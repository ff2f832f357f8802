//! Builds and encodes one leaf or branch page.

use super::page::{ELEMENT, FLAG_BRANCH, FLAG_LEAF, PAGE_HEADER, PAGE_SIZE, push_page_header};

#[derive(Debug)]
pub(super) struct PageBuilder {
    is_leaf: bool,
    elements: Vec<Item>,
    data: Vec<u8>,
}

/// One element. Its key and value are in `PageBuilder::data`.
#[derive(Clone, Copy, Debug)]
struct Item {
    /// The flags of a leaf element, or the child page ID of a branch element.
    flags_or_child: u64,
    data_offset: usize,
    key_len: usize,
    value_len: usize,
}

impl PageBuilder {
    pub(super) fn leaf() -> PageBuilder {
        PageBuilder { is_leaf: true, elements: Vec::new(), data: Vec::new() }
    }

    pub(super) fn branch() -> PageBuilder {
        PageBuilder { is_leaf: false, elements: Vec::new(), data: Vec::new() }
    }

    pub(super) fn count(&self) -> usize {
        self.elements.len()
    }

    /// Size of the page in bytes, without padding.
    pub(super) fn size(&self) -> usize {
        PAGE_HEADER + self.elements.len() * ELEMENT + self.data.len()
    }

    /// Bytes that one more element would add.
    pub(super) fn cost(key: &[u8], value: &[u8]) -> usize {
        ELEMENT + key.len() + value.len()
    }

    pub(super) fn push(&mut self, flags_or_child: u64, key: &[u8], value: &[u8]) {
        let data_offset = self.data.len();
        self.elements.push(Item {
            flags_or_child,
            data_offset,
            key_len: key.len(),
            value_len: value.len(),
        });
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
    }

    /// Removes the last element of a branch, and returns its child page ID and key.
    pub(super) fn pop(&mut self) -> Option<(u64, Vec<u8>)> {
        let item = self.elements.pop()?;
        let key = self.data[item.data_offset..item.data_offset + item.key_len].to_vec();
        self.data.truncate(item.data_offset);
        Some((item.flags_or_child, key))
    }

    pub(super) fn first_key(&self) -> &[u8] {
        self.elements
            .first()
            .map_or(&[], |item| &self.data[item.data_offset..item.data_offset + item.key_len])
    }

    /// A branch's child page IDs and keys, in order.
    pub(super) fn entries(&self) -> impl Iterator<Item = (u64, &[u8])> {
        self.elements.iter().map(|item| {
            (item.flags_or_child, &self.data[item.data_offset..item.data_offset + item.key_len])
        })
    }

    pub(super) fn clear(&mut self) {
        self.elements.clear();
        self.data.clear();
    }

    /// Number of physical pages, including overflow.
    pub(super) fn pages(&self) -> usize {
        self.size().div_ceil(PAGE_SIZE)
    }

    /// Appends the page's bytes without padding; for an inline bucket `id` is 0.
    pub(super) fn encode(&self, id: u64, into: &mut Vec<u8>) {
        let flags = if self.is_leaf { FLAG_LEAF } else { FLAG_BRANCH };
        let overflow = if id == 0 { 0 } else { self.pages() as u32 - 1 };
        push_page_header(into, id, flags, self.elements.len() as u16, overflow);
        for (index, item) in self.elements.iter().enumerate() {
            let pos = ((self.elements.len() - index) * ELEMENT + item.data_offset) as u32;
            let key_len = item.key_len as u32;
            if self.is_leaf {
                for field in [item.flags_or_child as u32, pos, key_len, item.value_len as u32] {
                    into.extend_from_slice(&field.to_le_bytes());
                }
            } else {
                into.extend_from_slice(&pos.to_le_bytes());
                into.extend_from_slice(&key_len.to_le_bytes());
                into.extend_from_slice(&item.flags_or_child.to_le_bytes());
            }
        }
        into.extend_from_slice(&self.data);
    }
}
