//! The commands and flags of the v2 etcdctl, in the same order.

use super::definition::{Action, Command, Flag, FlagType};

/// Flags that precede the command.
pub const GLOBAL: &[Flag] = &[
    switch(&["debug"], "print each request as a curl command"),
    switch(&["no-sync"], "use the given endpoints instead of the members' advertised URLs"),
    text(&["output", "o"], "simple", "output format: simple, extended or json"),
    text(&["discovery-srv", "D"], "", "domain to query for SRV records"),
    switch(&["insecure-discovery"], "accept SRV records that point to non-TLS endpoints"),
    text(&["peers", "C"], "", "alias for --endpoints"),
    text(&["endpoint"], "", "alias for --endpoints"),
    text(
        &["endpoints"],
        "",
        "URLs of members, comma-separated (default: http://127.0.0.1:2379,http://127.0.0.1:4001)",
    ),
    text(&["cert-file"], "", "client certificate (PEM)"),
    text(&["key-file"], "", "key of the client certificate (PEM)"),
    text(&["ca-file"], "", "CA bundle for verifying server certificates (PEM)"),
    text(&["username", "u"], "", "name[:password]; prompts for the password if omitted"),
    duration(&["timeout"], "2s", "timeout for each member to respond"),
    duration(&["total-timeout"], "5s", "timeout for the whole command, except watches"),
    HELP,
    switch(&["version", "v"], "show the version"),
];

/// Accepted by every command, but listed only in the help of groups.
pub const HELP: Flag = switch(&["help", "h"], "show help");

pub const COMMANDS: &[Command] = &[
    Command {
        name: "backup",
        about: "copies the data directory of an etcd member",
        arguments: "",
        flags: &[
            text(&["data-dir"], "", "data directory of the member"),
            text(&["wal-dir"], "", "write-ahead log directory, if separate"),
            text(&["backup-dir"], "", "directory to create for the backup"),
            text(&["backup-wal-dir"], "", "write-ahead log directory of the backup, if separate"),
            switch(&["with-v3"], "also copy v3 keys"),
        ],
        action: Action::Backup,
    },
    Command {
        name: "cluster-health",
        about: "checks the health of every member",
        arguments: "",
        flags: &[switch(&["forever", "f"], "repeat every 10 seconds until interrupted")],
        action: Action::ClusterHealth,
    },
    Command {
        name: "mk",
        about: "creates a key; fails if it exists",
        arguments: "<key> <value>",
        flags: &[switch(&["in-order"], "create a numbered key in the directory <key>"), TTL],
        action: Action::Make,
    },
    directory("mkdir", "creates a directory; fails if it exists", Action::MakeDirectory),
    Command {
        name: "rm",
        about: "removes a key or a directory",
        arguments: "<key>",
        flags: &[
            switch(&["dir"], "also remove an empty directory"),
            switch(&["recursive", "r"], "remove a directory and its contents"),
            text(&["with-value"], "", "only if the current value matches"),
            number(&["with-index"], "only if the modified index matches"),
        ],
        action: Action::Remove,
    },
    Command {
        name: "rmdir",
        about: "removes an empty directory, or a key",
        arguments: "<key>",
        flags: &[],
        action: Action::RemoveDirectory,
    },
    Command {
        name: "get",
        about: "shows the value of a key",
        arguments: "<key>",
        flags: &[SORT, QUORUM],
        action: Action::Get,
    },
    Command {
        name: "ls",
        about: "lists a directory",
        arguments: "[key]",
        flags: &[
            SORT,
            switch(&["recursive", "r"], "also list subdirectories"),
            switch(&["p"], "append a slash to directory names"),
            QUORUM,
        ],
        action: Action::Ls,
    },
    Command {
        name: "set",
        about: "sets the value of a key; reads stdin if <value> is omitted",
        arguments: "<key> <value>",
        flags: &[
            TTL,
            text(&["swap-with-value"], "", "only if the current value matches"),
            number(&["swap-with-index"], "only if the modified index matches"),
        ],
        action: Action::Set,
    },
    directory("setdir", "creates a directory, replacing any key there", Action::SetDirectory),
    Command {
        name: "update",
        about: "sets the value of an existing key",
        arguments: "<key> <value>",
        flags: &[TTL],
        action: Action::Update,
    },
    directory("updatedir", "sets the TTL of a directory", Action::UpdateDirectory),
    Command {
        name: "watch",
        about: "waits for a change of a key and shows it",
        arguments: "<key>",
        flags: &[
            switch(&["forever", "f"], "keep watching until interrupted"),
            AFTER_INDEX,
            switch(&["recursive", "r"], "also watch all keys under <key>"),
        ],
        action: Action::Watch,
    },
    Command {
        name: "exec-watch",
        about: "runs a command for every change of a key",
        arguments: "<key> -- <command> [args...]",
        flags: &[AFTER_INDEX, switch(&["recursive", "r"], "also watch all keys under <key>")],
        action: Action::ExecWatch,
    },
    group("member", "lists, adds, removes and changes members", MEMBER),
    group("user", "manages v2 users", USER),
    group("role", "manages v2 roles", ROLE),
    group("auth", "enables and disables v2 authentication", AUTH),
];

const MEMBER: &[Command] = &[
    plain("list", "lists the members", "", Action::MemberList),
    plain("add", "adds a member", "<name> <peerURL>", Action::MemberAdd),
    plain("remove", "removes a member", "<memberID>", Action::MemberRemove),
    plain("update", "changes a member's peer URLs", "<memberID> <peerURLs>", Action::MemberUpdate),
];

const USER: &[Command] = &[
    plain("add", "adds a user", "<user>", Action::UserAdd),
    plain("get", "shows a user's roles", "<user>", Action::UserGet),
    plain("list", "lists the users", "", Action::UserList),
    plain("remove", "removes a user", "<user>", Action::UserRemove),
    Command {
        name: "grant",
        about: "grants roles to a user",
        arguments: "<user>",
        flags: &[ROLES],
        action: Action::UserGrant,
    },
    Command {
        name: "revoke",
        about: "revokes roles from a user",
        arguments: "<user>",
        flags: &[ROLES],
        action: Action::UserRevoke,
    },
    plain("passwd", "changes a user's password", "<user>", Action::UserPassword),
];

const ROLE: &[Command] = &[
    plain("add", "adds a role", "<role>", Action::RoleAdd),
    plain("get", "shows a role's permissions", "<role>", Action::RoleGet),
    plain("list", "lists the roles", "", Action::RoleList),
    plain("remove", "removes a role", "<role>", Action::RoleRemove),
    Command {
        name: "grant",
        about: "grants a role access to a path",
        arguments: "<role>",
        flags: PERMISSION_FLAGS,
        action: Action::RoleGrant,
    },
    Command {
        name: "revoke",
        about: "revokes a role's access to a path",
        arguments: "<role>",
        flags: PERMISSION_FLAGS,
        action: Action::RoleRevoke,
    },
];

const AUTH: &[Command] = &[
    plain("enable", "enables authentication", "", Action::AuthEnable),
    plain("disable", "disables authentication", "", Action::AuthDisable),
];

const TTL: Flag = number(&["ttl"], "time to live in seconds; 0 never expires");
const SORT: Flag = switch(&["sort"], "sort the keys");
const QUORUM: Flag = switch(&["quorum", "q"], "require a quorum for the read");
const AFTER_INDEX: Flag = number(&["after-index"], "start watching after this index");
const ROLES: Flag =
    Flag { names: &["roles"], kind: FlagType::Texts, about: "roles, comma-separated" };
const PERMISSION_FLAGS: &[Flag] = &[
    text(&["path"], "", "key path; a trailing * matches any suffix"),
    switch(&["read"], "read access"),
    switch(&["write"], "write access"),
    switch(&["readwrite", "rw"], "read and write access"),
];

const fn switch(names: &'static [&'static str], about: &'static str) -> Flag {
    Flag { names, kind: FlagType::Bool, about }
}

const fn text(names: &'static [&'static str], default: &'static str, about: &'static str) -> Flag {
    Flag { names, kind: FlagType::Text(default), about }
}

const fn number(names: &'static [&'static str], about: &'static str) -> Flag {
    Flag { names, kind: FlagType::Number, about }
}

const fn duration(
    names: &'static [&'static str],
    default: &'static str,
    about: &'static str,
) -> Flag {
    Flag { names, kind: FlagType::Duration(default), about }
}

const fn plain(
    name: &'static str,
    about: &'static str,
    arguments: &'static str,
    action: Action,
) -> Command {
    Command { name, about, arguments, flags: &[], action }
}

const fn directory(name: &'static str, about: &'static str, action: Action) -> Command {
    Command { name, about, arguments: "<key>", flags: &[TTL], action }
}

const fn group(name: &'static str, about: &'static str, members: &'static [Command]) -> Command {
    Command { name, about, arguments: "[arguments...]", flags: &[], action: Action::Group(members) }
}
