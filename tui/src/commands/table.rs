//! The table of palette commands, in the order in which they are offered.

/// The kind of a command's argument, for completion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Argument {
    Member,
    Measure,
    Theme,
    Word,
    /// No argument, or one without completions.
    Other,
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

/// The commands that work while only a file is browsed.
pub(super) const FILE_COMMANDS: [&str; 6] = ["keys", "key", "theme", "help", "quit", "q"];

pub(super) const WORDS: &[Word] = &[
    word("members", "[MEMBER]", "member list, or one member", "", Argument::Member),
    word("findings", "[NUMBER]", "problems, causes and fixes", "", Argument::Other),
    word("charts", "[METRIC]", "metrics over time", "", Argument::Measure),
    word("load", "[MEMBER]", "requests, traffic, top clients", "", Argument::Member),
    word("keys", "[PREFIX]", "browse keys and space usage", "", Argument::Other),
    word("key", "KEY", "value, history and diff", "", Argument::Other),
    word("watch", "[PREFIX]", "live key changes", "", Argument::Other),
    word("leases", "", "leases by remaining TTL", "", Argument::Other),
    word("auth", "", "users, roles, permissions", "", Argument::Other),
    word("alarms", "", "active alarms", "", Argument::Other),
    word("events", "", "event timeline", "", Argument::Other),
    word("backups", "[STORE]", "timelines, windows, drills", "", Argument::Other),
    word("open", "TIME", "browse an earlier state", "", Argument::Other),
    word("past", "[PREFIX]", "return to the earlier state", "", Argument::Other),
    word("diff", "[PREFIX]", "what has changed since then", "", Argument::Other),
    word("close", "", "close the earlier state", "", Argument::Other),
    word("compare", "", "compare hashes; pauses etcd", "", Argument::Other),
    word("defrag", "[MEMBER...]", "defragment, one at a time", "y", Argument::Member),
    word("compact", "[REVISION]", "discard old revisions", "y", Argument::Other),
    word("disarm", "[MEMBER]", "clear alarms, freeing space", "y", Argument::Member),
    word("move-leader", "MEMBER", "transfer leadership", "y", Argument::Member),
    word("member-add", "NAME PEER_URL...", "add a learner and promote it", "y", Argument::Other),
    word("member-promote", "MEMBER", "promote a learner", "y", Argument::Member),
    word("member-remove", "MEMBER", "remove a member permanently", "typed", Argument::Member),
    word("member-replace", "MEMBER [NAME URL]", "replace a dead member", "typed", Argument::Member),
    word("member-repair", "MEMBER", "replace a divergent member", "typed", Argument::Member),
    word(
        "member-update",
        "MEMBER PEER_URL...",
        "change a member's peer URLs",
        "y",
        Argument::Member,
    ),
    word("snapshot", "FILE [MEMBER]", "save a verified snapshot", "y", Argument::Other),
    word("backup", "", "take a backup now", "y", Argument::Other),
    word("recover", "[FLAG...]", "recover from quorum loss", "typed", Argument::Other),
    word("put", "KEY VALUE", "write a key", "y", Argument::Other),
    word("edit", "KEY", "edit a value in $EDITOR", "y", Argument::Other),
    word("revoke", "LEASE", "revoke a lease and its keys", "typed", Argument::Other),
    word("del", "KEY [--prefix]", "delete a key or a prefix", "typed", Argument::Other),
    word("put-back", "[KEY REVISION]", "undo, or restore a revision", "y", Argument::Other),
    word("restore-keys", "[PREFIX...]", "restore from the earlier state", "y", Argument::Other),
    word("act", "[forget]", "last action; dismiss old ones", "", Argument::Other),
    word("report", "[FILE]", "save an incident report", "", Argument::Other),
    word("login", "USER", "log in with a password", "", Argument::Other),
    word("theme", "NAME", "change the colour theme", "", Argument::Theme),
    word("write", "", "toggle write mode", "", Argument::Other),
    word("help", "[COMMAND]", "key bindings, or one command", "", Argument::Word),
    word("quit", "", "exit the dashboard", "", Argument::Other),
];
