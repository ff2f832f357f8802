//! A value being edited in the operator's editor. The draft is kept until it has been stored in the cluster.

use quorate_cluster::plan::Operation;

use super::{Intent, Replaced};
use crate::app::{Effect, Request, World};
use crate::commands::quoted_key;
use crate::export;
use crate::overlays::{Menu, MenuEntry, PlanDialog};
use crate::query::KeyValue;
use crate::style::printable;
use crate::value::{Token, as_edited, as_stored, edit_diff};

#[derive(Debug, Clone, PartialEq)]
pub struct Draft {
    /// The key as it was read. If it does not exist, its `mod_revision` is 0.
    pub was: KeyValue,
    /// The editor's input, and afterwards its output.
    pub text: Vec<u8>,
}

/// What an edit does with an earlier draft of the same value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OldDraft {
    Ask,
    Continue,
    Discard,
}

impl Draft {
    /// An editor would corrupt a binary value. Kubernetes's protobuf can be valid UTF-8, but always has a zero byte.
    pub fn can_edit(pair: &KeyValue) -> bool {
        std::str::from_utf8(&pair.value).is_ok_and(|text| !text.contains('\0'))
    }

    /// Opens the editor on the value, or on an earlier unsaved draft of it.
    pub fn open_editor(
        was: KeyValue,
        choice: OldDraft,
        world: &mut World,
    ) -> Result<Vec<Request>, String> {
        if !Self::can_edit(&was) {
            let ctl = world.settings.place.ctl();
            return Err(format!(
                "cannot edit a binary value. Export it with e on the key screen, and store it with {ctl} put KEY <FILE"
            ));
        }
        let mut requests = Vec::new();
        let mut text = as_edited(&was.value);
        let is_unsaved = |draft: &Draft| choice != OldDraft::Discard && draft.value() != was.value;
        if let Some(old) = world.drafts.remove(&was.key).filter(is_unsaved) {
            if old.was.mod_revision == was.mod_revision {
                text.clone_from(&old.text);
                // Keep the draft, in case the editor exits without saving.
                world.drafts.insert(was.key.clone(), old);
                if choice == OldDraft::Ask {
                    return Ok(vec![Request::open(draft_menu(&was.key))]);
                }
            } else {
                // The key has changed since. Edit the new value, and save the old draft to a file.
                let path = format!("quorate-edit-{}.txt", export::stamp(world.now)).into();
                let remark = Some("your draft of the older value".into());
                requests.push(Request::Do(Effect::Write { path, content: old.text, remark }));
            }
        }
        requests.push(Request::Do(Effect::Edit(Box::new(Self { was, text }))));
        Ok(requests)
    }

    /// The value to store.
    fn value(&self) -> Vec<u8> {
        as_stored(&self.was.value, &self.text).unwrap_or_else(|| self.text.clone())
    }

    /// Opens the plan that shows the changes and stores the edited value.
    pub fn plan_put(mut self, world: &mut World) -> Vec<Request> {
        // Editors append a final newline even if the value had none.
        if !self.was.value.ends_with(b"\n") && self.text.ends_with(b"\n") {
            self.text.pop();
            if self.text.ends_with(b"\r") && !self.was.value.ends_with(b"\r") {
                self.text.pop();
            }
        }
        let value = self.value();
        let exists = self.was.mod_revision != 0;
        if value == self.was.value {
            world.drafts.remove(&self.was.key);
            let text = if exists { "no changes" } else { "key not created: the value is empty" };
            return vec![Request::ShowMessage(text.into())];
        }
        let key = self.was.key.clone();
        let is_hidden = |value| world.settings.is_value_hidden(&key, value);
        let is_hidden = is_hidden(&self.was.value) || is_hidden(&value);
        // Broken JSON cannot be formatted, so both sides are compared as the editor had them.
        let mut diff = edit_diff(&as_edited(&self.was.value), &self.text, is_hidden);
        diff.retain(|(_, line)| exists || line != "- ");
        let is_same = |old: &Self| old.text == self.text && old.was == self.was;
        if world.drafts.get(&key).is_some_and(is_same) {
            let note =
                "This is your earlier draft, unchanged. To discard it, cancel and repeat :edit.";
            diff.insert(0, (Token::Quiet, note.into()));
        }
        world.replaced = Some(Replaced { key: key.clone(), was: exists.then(|| self.was.clone()) });
        let operation = Operation::Put { key, value, read_at: self.was.mod_revision, lease: 0 };
        world.drafts.insert(self.was.key.clone(), self);
        vec![Request::open(PlanDialog::of(Intent::Operation(operation), world).with_diff(diff))]
    }
}

fn draft_menu(key: &[u8]) -> Menu {
    let entry = |text, flag| MenuEntry::new(text, "", format!("edit {} {flag}", quoted_key(key)));
    let entries = vec![
        entry("continue with the draft", "--draft"),
        entry("discard the draft, and edit the stored value", "--discard"),
    ];
    Menu::new(format!("Unsaved draft of {}", printable(key)), entries)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::Settings;
    use crate::style::{Appearance, Colours, ThemeName};

    fn value(text: &str, mod_revision: i64) -> KeyValue {
        KeyValue { key: b"/a".to_vec(), value: text.into(), mod_revision, ..KeyValue::default() }
    }

    fn text_of(requests: &[Request]) -> &[u8] {
        match requests.last() {
            Some(Request::Do(Effect::Edit(draft))) => &draft.text,
            other => panic!("no editor: {other:?}"),
        }
    }

    /// A draft is reopened until it is stored, and is saved to a file if the key has changed.
    #[test]
    fn draft_is_kept_until_stored() {
        let look = Appearance::new(ThemeName::Plain, Colours::Sixteen, true);
        let mut world = World::new(Settings::new(Vec::new()), look, jiff::Timestamp::UNIX_EPOCH);
        let world = &mut world;
        let edit = |was: &str, text: &str, world: &mut World| {
            let draft = Draft { was: value(was, 7), text: text.into() };
            draft.plan_put(world)
        };
        for (was, text) in [("one", "one\n"), ("one", "one\r\n"), ("one\n", "one\n"), ("", "\n")] {
            let requests = edit(was, text, world);
            assert!(matches!(requests[..], [Request::ShowMessage(_)]), "{was:?} {text:?}");
        }
        assert!(matches!(edit("one", "two\n", world)[..], [Request::OpenOverlay(_)]));
        // The draft survives editing another key, and exiting the editor without saving.
        let other = KeyValue { key: b"/b".to_vec(), ..value("", 3) };
        Draft { was: other, text: b"b".to_vec() }.plan_put(world);
        for _ in 0..2 {
            assert_eq!(
                text_of(&Draft::open_editor(value("one", 7), OldDraft::Continue, world).unwrap()),
                b"two"
            );
        }
        edit("one", "two\n", world);
        let requests = Draft::open_editor(value("newer", 8), OldDraft::Continue, world).unwrap();
        assert_eq!(text_of(&requests), b"newer");
        let kept = Effect::Write {
            path: "quorate-edit-19700101T000000Z.txt".into(),
            content: b"two".to_vec(),
            remark: Some("your draft of the older value".into()),
        };
        assert!(matches!(&requests[0], Request::Do(effect) if *effect == kept), "{requests:?}");
        edit("one", "two\n", world);
        assert_eq!(
            text_of(&Draft::open_editor(value("two", 9), OldDraft::Continue, world).unwrap()),
            b"two",
            "it is stored"
        );
        assert!(
            Draft::open_editor(
                KeyValue { value: vec![0xff], ..value("", 9) },
                OldDraft::Continue,
                world
            )
            .is_err()
        );
    }
}
