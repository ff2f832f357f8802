//! The table of palette commands, in the order in which they are offered.

/// The kind of a command's argument, for completion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Argument {
    Member,
    /// A key or prefix of the state that the screen shows.
    Key,
    LiveKey,
    /// A key or prefix of the earlier state.
    PastKey,
    Measure,
    Theme,
    CommandName,
    /// No argument, or one without completions.
    Other,
}

pub(super) struct Command {
    pub(super) name: &'static str,
    /// The arguments, such as `FILE [MEMBER]`.
    pub(super) synopsis: &'static str,
    pub(super) help: &'static str,
    /// The confirmation that the command needs: `y`, `typed` (the cluster's name), or empty for none.
    pub(super) confirmation: &'static str,
    pub(super) argument: Argument,
}

const fn command(
    name: &'static str,
    synopsis: &'static str,
    help: &'static str,
    confirmation: &'static str,
    argument: Argument,
) -> Command {
    Command { name, synopsis, help, confirmation, argument }
}

pub(super) fn find(name: &str) -> Option<&'static Command> {
    COMMANDS.iter().find(|command| command.name == name)
}

/// The commands that work while only a file is browsed.
pub(super) const FILE_COMMANDS: [&str; 7] = ["keys", "key", "export", "theme", "help", "quit", "q"];

pub(super) const COMMANDS: &[Command] = &[
    command("members", "[MEMBER]", "member list, or one member", "", Argument::Member),
    command("log", "[MEMBER]", "the log of this host's member", "", Argument::Member),
    command("findings", "[NUMBER]", "problems, causes and fixes", "", Argument::Other),
    command("charts", "[METRIC]", "metrics over time", "", Argument::Measure),
    command("load", "[MEMBER]", "requests, traffic, top clients", "", Argument::Member),
    command("keys", "[PREFIX]", "browse keys and space usage", "", Argument::Key),
    command("key", "KEY", "value, history and diff", "", Argument::Key),
    command("watch", "[PREFIX]", "live key changes", "", Argument::LiveKey),
    command("leases", "", "leases by remaining TTL", "", Argument::Other),
    command("auth", "", "users, roles, permissions", "", Argument::Other),
    command("alarms", "", "active alarms", "", Argument::Other),
    command("events", "", "event timeline", "", Argument::Other),
    command("backups", "[STORE]", "timelines, windows, drills", "", Argument::Other),
    command("open", "TIME", "browse an earlier state", "", Argument::Other),
    command("past", "[PREFIX]", "return to the earlier state", "", Argument::PastKey),
    command("diff", "[PREFIX]", "what has changed since then", "", Argument::PastKey),
    command("close", "", "close the earlier state", "", Argument::Other),
    command("compare", "", "compare hashes; pauses etcd", "", Argument::Other),
    command("defrag", "[MEMBER...]", "defragment, one at a time", "y", Argument::Member),
    command("compact", "[REVISION]", "discard old revisions", "y", Argument::Other),
    command("disarm", "[MEMBER]", "clear alarms, freeing space", "y", Argument::Member),
    command("move-leader", "MEMBER", "transfer leadership", "y", Argument::Member),
    command("member-add", "NAME PEER_URL...", "add a learner and promote it", "y", Argument::Other),
    command("member-promote", "MEMBER", "promote a learner", "y", Argument::Member),
    command("member-remove", "MEMBER", "remove a member permanently", "typed", Argument::Member),
    command(
        "member-replace",
        "MEMBER [NAME URL]",
        "replace a dead member",
        "typed",
        Argument::Member,
    ),
    command("member-repair", "MEMBER", "replace a divergent member", "typed", Argument::Member),
    command(
        "member-update",
        "MEMBER PEER_URL...",
        "change a member's peer URLs",
        "y",
        Argument::Member,
    ),
    command("snapshot", "FILE [MEMBER]", "save a verified snapshot", "y", Argument::Other),
    command("backup", "", "take a backup now", "y", Argument::Other),
    command("recover", "[FLAG...]", "recover from quorum loss", "typed", Argument::Other),
    command("put", "KEY VALUE", "write a key", "y", Argument::LiveKey),
    command("edit", "KEY", "edit or create in $EDITOR", "y", Argument::LiveKey),
    command("revoke", "LEASE", "revoke a lease and its keys", "typed", Argument::Other),
    command("del", "KEY [--prefix]", "delete a key or a prefix", "typed", Argument::LiveKey),
    command("copy", "[KEY] NEW [--prefix]", "copy keys or a prefix", "y", Argument::LiveKey),
    command(
        "rename",
        "[KEY] NEW [--prefix]",
        "rename keys or a prefix",
        "typed",
        Argument::LiveKey,
    ),
    command("export", "[PREFIX] [--file F]", "save keys and values as JSON", "", Argument::Key),
    command("import", "FILE", "write the keys of an export", "typed", Argument::Other),
    command("put-back", "[KEY REVISION]", "undo, or restore a revision", "y", Argument::LiveKey),
    command(
        "restore-keys",
        "[PREFIX...]",
        "restore from the earlier state",
        "y",
        Argument::PastKey,
    ),
    command("act", "[forget]", "last action; dismiss old ones", "", Argument::Other),
    command("report", "[FILE]", "save an incident report", "", Argument::Other),
    command("login", "USER", "log in with a password", "", Argument::Other),
    command("theme", "NAME", "change the colour theme", "", Argument::Theme),
    command("write", "", "toggle write mode", "", Argument::Other),
    command("help", "[COMMAND]", "key bindings, or one command", "", Argument::CommandName),
    command("quit", "", "exit the dashboard", "", Argument::Other),
];
