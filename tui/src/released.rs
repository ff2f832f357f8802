//! The wording that earlier releases used in exports and in the `--check` status. Scripts match these texts, so they
//! stay as they are when a label on the screen is reworded.

use quorate_cluster::model::{MemberSnapshot, MemberState};

use crate::app::World;
use crate::style::short_age;
use crate::widgets::{Listing, Row};

/// Pairs of (text on the screen, released text).
type Wording = &'static [(&'static str, &'static str)];

const STATUS: Wording = &[
    ("connecting", "asking"),
    ("no access", "refuses us"),
    ("no contact", "out of sight"),
    ("no leader visible", "no leader in sight"),
];

const STATE: Wording =
    &[("not polled", "not asked"), ("no access", "refuses us"), ("no response", "silent")];

/// The widest member state that has room for its duration.
const STATE_WIDTH: usize = 13;

const PERMISSION: Wording = &[
    ("none", "nothing"),
    ("none (no role)", "nothing: no role"),
    ("none (empty role)", "nothing: an empty role"),
];

/// Whole cells, by the listing's title and the column's heading.
const CELLS: [(&str, &str, Wording); 5] = [
    ("permissions", "MAY", PERMISSION),
    ("roles", "MAY", PERMISSION),
    ("events", "FROM", &[("observed", "seen"), ("action", "here")]),
    ("watch", "KEY", &[("compacted before it could be read", "compacted before it was seen")]),
    (
        "member",
        "FIGURE",
        &[
            ("voter", "votes"),
            ("leader", "follows"),
            ("WAL fsync p99", "log fsync p99"),
            ("linearizable read", "majority read"),
        ],
    ),
];

/// Phrases within the values of a member's details, by their label.
const DETAILS: [(&str, Wording); 7] = [
    ("state", &[("healthy", "answers, reads get through"), ("degraded:", "answers, but:")]),
    ("state", STATE),
    (
        "address",
        &[
            ("(configured)", "(given)"),
            ("(derived from peer URL)", "(from the peers)"),
            ("): responding", "): answers"),
            ("): not polled", "): not asked"),
        ],
    ),
    (
        "peer",
        &[
            (": in contact with this member", ": hears it now"),
            (": lost contact ", ": lost it "),
            (": unknown", ": cannot tell"),
        ],
    ),
    ("voter", &[("no (learner)", "no, a learner")]),
    ("certificate", &[("expires in ", "ends in "), ("expired ", "ended ")]),
    ("leader", &[("none", "nobody"), ("this member", "nobody, it leads")]),
];

fn translated(text: &str, wording: Wording) -> &str {
    wording.iter().find(|(shown, _)| *shown == text).map_or(text, |(_, released)| released)
}

/// The cluster status as `--check` prints it.
pub fn status(word: &str) -> &str {
    translated(word, STATUS)
}

/// The listing as it is exported. Its title is part of the file name.
pub fn listing(mut listing: Listing, world: &World) -> Listing {
    let column = |heading: &str| listing.headings.iter().position(|other| other == heading);
    let state_column = column("STATE").filter(|_| listing.title == "members");
    let reworded: Vec<(usize, Wording)> = CELLS
        .into_iter()
        .filter(|(title, ..)| *title == listing.title)
        .filter_map(|(_, heading, wording)| Some((column(heading)?, wording)))
        .collect();
    for row in &mut listing.rows {
        if listing.title == "member" {
            member_detail(row);
        }
        let mut members = world.cluster.members.iter();
        if let Some(cell) = state_column.and_then(|at| row.cells.get_mut(at))
            && let Some(member) = members.find(|member| member.id.to_string() == row.id)
        {
            cell.text = member_state(member);
        }
        for (at, wording) in &reworded {
            if let Some(cell) = row.cells.get_mut(*at) {
                cell.text = translated(&cell.text, wording).to_owned();
            }
        }
    }
    listing.title = translated(&listing.title, &[("permissions", "who-may-what")]).to_owned();
    listing
}

fn member_state(member: &MemberSnapshot) -> String {
    let word = match &member.state {
        MemberState::Healthy => member.role.last().map_or("answers", |role| role.word()),
        MemberState::Unreachable { .. } | MemberState::NotReady { .. } => "unreachable",
        state => translated(state.word(), STATE),
    };
    let with_duration = member.state.silence().map(|since| format!("{word} {}", short_age(since)));
    with_duration.filter(|text| text.len() <= STATE_WIDTH).unwrap_or_else(|| word.to_owned())
}

/// Translates one row of a member's details. The row's ID is its label.
fn member_detail(row: &mut Row) {
    let Some(value) = row.cells.first_mut().map(|cell| &mut cell.text) else { return };
    if value.starts_with("unknown: ") {
        *value = value.replace("unknown: ", "not known: ");
        return;
    }
    let wordings = DETAILS.into_iter().filter(|(label, _)| *label == row.id);
    for (shown, released) in wordings.flat_map(|(_, wording)| wording) {
        // The other values start with the phrase, and may go on with a name or a reason.
        if matches!(&*row.id, "address" | "peer") || value.starts_with(shown) {
            *value = value.replacen(shown, released, 1);
        }
    }
}
