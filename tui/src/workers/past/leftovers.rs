//! What a finished restore has left out: the keys that its plan skipped, and those that a rename has not moved.

use quorate_client::Client;
use quorate_keyspace::restore::OldNames;

use super::restore::Steps;
use crate::past::{Impact, KeySample, Restore};

const FEW_KEYS: usize = 3;
const AFTER_RENAME: &str = "Stop the clients that write them, and repeat the rename. Where the new name is taken, delete one of the two keys first.";
const AFTER_UNDO: &str =
    "Check their values, then move them with :rename or remove them with :del.";

pub(super) struct Leftovers {
    skipped: Left,
    old_names: Option<OldNames>,
    is_undo: bool,
}

/// Lines for the result.
pub(super) struct Left {
    pub lines: Vec<String>,
    /// Whether the operator's request is not fulfilled.
    pub is_failure: bool,
}

impl Leftovers {
    pub fn of(restore: &Restore, steps: &Steps, impact: &Impact) -> Self {
        let skipped = impact.skipped.iter();
        let lines = Vec::from_iter(
            skipped
                .map(|(why, keys)| keys.describe("the plan skipped", &why.to_string(), FEW_KEYS)),
        );
        // A restore skips keys because of the options that the operator chose.
        let is_failure = !lines.is_empty() && !matches!(restore, Restore::Keys(_));
        let old_names = match steps {
            Steps::New { plan, .. } => plan.old_names(),
            Steps::Saved(_) => None,
        };
        let is_undo = matches!(restore, Restore::Undo(_));
        Self { skipped: Left { lines, is_failure }, old_names, is_undo }
    }

    /// Reads the cluster again, because other clients may have created keys under the old name since the plan.
    pub async fn describe(self, client: &Client) -> Left {
        let mut left = self.skipped;
        let Some(old_names) = self.old_names else { return left };
        let (detail, advice) = if self.is_undo {
            ("under the name from the rename", AFTER_UNDO)
        } else {
            ("under the old name", AFTER_RENAME)
        };
        match old_names.remaining(client).await.map(|keys| KeySample::of(&keys)) {
            Ok(None) => return left,
            Ok(Some(keys)) => {
                left.lines.extend([keys.describe("left", detail, FEW_KEYS), advice.to_owned()]);
            }
            Err(error) => left.lines.push(format!("cannot check for keys {detail}: {error}")),
        }
        Left { is_failure: true, ..left }
    }
}
