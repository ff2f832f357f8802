//! The words, in the order in which they are offered.

/// What an argument is, for completion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Argument {
    Nothing,
    Member,
    Measure,
    Theme,
    Word,
    Free,
}

pub(super) struct Word {
    pub(super) name: &'static str,
    pub(super) arguments: &'static str,
    pub(super) help: &'static str,
    pub(super) asks: &'static str,
    pub(super) argument: Argument,
}

const fn word(
    name: &'static str,
    arguments: &'static str,
    help: &'static str,
    asks: &'static str,
    argument: Argument,
) -> Word {
    Word { name, arguments, help, asks, argument }
}

pub(super) const WORDS: &[Word] = &[
    word("members", "[MEMBER]", "members, or one in full", "", Argument::Member),
    word("findings", "[NUMBER]", "what is wrong, why, and what now", "", Argument::Free),
    word("charts", "[MEASURE]", "figures over time, or one full screen", "", Argument::Measure),
    word("keys", "[PREFIX]", "what is stored, and what fills the database", "", Argument::Free),
    word("key", "KEY", "one key: value, history, difference", "", Argument::Free),
    word("watch", "[PREFIX]", "changes as they come", "", Argument::Free),
    word("leases", "", "leases by the time they have left", "", Argument::Nothing),
    word("auth", "", "users, roles, and who may what", "", Argument::Nothing),
    word("alarms", "", "alarms of the servers", "", Argument::Nothing),
    word("events", "", "what changed, and when", "", Argument::Nothing),
    word(
        "defrag",
        "[MEMBER...]",
        "give free space back, one after the other",
        "y",
        Argument::Member,
    ),
    word("compact", "[REVISION]", "drop the history up to a revision", "y", Argument::Free),
    word(
        "disarm",
        "[MEMBER]",
        "end alarms: makes room first where it has to",
        "y",
        Argument::Member,
    ),
    word("move-leader", "MEMBER", "hand the leadership to a voter", "y", Argument::Member),
    word(
        "member-add",
        "NAME PEER_URL...",
        "add a learner, then give it a vote",
        "y",
        Argument::Free,
    ),
    word("member-promote", "MEMBER", "give a learner its vote", "y", Argument::Member),
    word("member-remove", "MEMBER", "remove a member for good", "typed", Argument::Member),
    word(
        "member-replace",
        "MEMBER [NAME URL]",
        "remove a dead member, add a new one",
        "typed",
        Argument::Member,
    ),
    word(
        "member-update",
        "MEMBER PEER_URL...",
        "tell where its peers find a member",
        "y",
        Argument::Member,
    ),
    word("snapshot", "FILE [MEMBER]", "save a member's database, checked", "y", Argument::Free),
    word("backup", "", "have the backup agent take one now", "y", Argument::Nothing),
    word("recover", "[FLAG...]", "the agent's wizard for a lost quorum", "typed", Argument::Free),
    word("put", "KEY VALUE", "write a key, if it still is as it was read", "y", Argument::Free),
    word("edit", "KEY", "change a value in your $EDITOR", "y", Argument::Free),
    word("revoke", "LEASE", "end a lease, which deletes its keys", "typed", Argument::Free),
    word("del", "KEY [--prefix]", "delete a key, or all with a prefix", "typed", Argument::Free),
    word(
        "put-back",
        "[KEY REVISION]",
        "take back the last change of one key, or an older value",
        "y",
        Argument::Free,
    ),
    word("act", "[forget]", "the last act; forget those broken off", "", Argument::Free),
    word("report", "[FILE]", "write a report, and the last hour's record", "", Argument::Free),
    word("login", "USER", "log in; the password is asked for", "", Argument::Free),
    word("theme", "dark|light|plain", "colours", "", Argument::Theme),
    word("write", "", "allow acts, or end it", "", Argument::Nothing),
    word("help", "[WORD]", "the keys that work here, or one word", "", Argument::Word),
    word("quit", "", "leave the program", "", Argument::Nothing),
];
