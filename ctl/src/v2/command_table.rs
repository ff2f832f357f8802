//! The commands and flags of the v2 etcdctl, in its order. No logic.

use super::definition::{Command, Does, Flag, Takes};

/// Flags that stand before the command.
pub const GLOBAL: &[Flag] = &[
    switch(&["debug"], "show every request as a line for curl"),
    switch(&["no-sync"], "ask the endpoints as given, not those that the members advertise"),
    text(&["output", "o"], "simple", "format of answers: simple, extended or json"),
    text(&["discovery-srv", "D"], "", "domain whose SRV records name the endpoints"),
    switch(&["insecure-discovery"], "take members without TLS from SRV records too"),
    text(&["peers", "C"], "", "another name of --endpoints"),
    text(&["endpoint"], "", "another name of --endpoints"),
    text(
        &["endpoints"],
        "",
        "URLs of members, comma-separated (default: http://127.0.0.1:2379,http://127.0.0.1:4001)",
    ),
    text(&["cert-file"], "", "client certificate (PEM)"),
    text(&["key-file"], "", "key of the client certificate (PEM)"),
    text(&["ca-file"], "", "authorities that may sign the servers' certificates (PEM)"),
    text(&["username", "u"], "", "user name, or name:password; a missing password is asked for"),
    duration(&["timeout"], "2s", "limit for one member to answer"),
    duration(&["total-timeout"], "5s", "limit for the command, watches excepted"),
    HELP,
    switch(&["version", "v"], "show the version"),
];

/// Every command has it, and shows it only for groups.
pub const HELP: Flag = switch(&["help", "h"], "show help");

/// The commands.
pub const COMMANDS: &[Command] = &[
    Command {
        name: "backup",
        about: "copies the data directory of an etcd member",
        arguments: "",
        flags: &[
            text(&["data-dir"], "", "data directory of the member"),
            text(&["wal-dir"], "", "its log, where that lies elsewhere"),
            text(&["backup-dir"], "", "directory to make"),
            text(&["backup-wal-dir"], "", "where the copy of the log goes, if elsewhere"),
            switch(&["with-v3"], "copy the keys of API 3 too"),
        ],
        does: Does::Backup,
    },
    Command {
        name: "cluster-health",
        about: "asks every member whether it is healthy",
        arguments: "",
        flags: &[switch(&["forever", "f"], "ask again every ten seconds until interrupted")],
        does: Does::ClusterHealth,
    },
    Command {
        name: "mk",
        about: "makes a key that is not there yet",
        arguments: "<key> <value>",
        flags: &[switch(&["in-order"], "make a numbered key in the directory <key>"), TTL],
        does: Does::Make,
    },
    directory("mkdir", "makes a directory that is not there yet", Does::MakeDirectory),
    Command {
        name: "rm",
        about: "removes a key or a directory",
        arguments: "<key>",
        flags: &[
            switch(&["dir"], "remove an empty directory too"),
            switch(&["recursive", "r"], "remove a directory with all that is in it"),
            text(&["with-value"], "", "only if this is the value"),
            number(&["with-index"], "only if this is the modified index"),
        ],
        does: Does::Remove,
    },
    Command {
        name: "rmdir",
        about: "removes an empty directory, or a key",
        arguments: "<key>",
        flags: &[],
        does: Does::RemoveDirectory,
    },
    Command {
        name: "get",
        about: "shows the value of a key",
        arguments: "<key>",
        flags: &[SORT, QUORUM],
        does: Does::Get,
    },
    Command {
        name: "ls",
        about: "lists a directory",
        arguments: "[key]",
        flags: &[
            SORT,
            switch(&["recursive", "r"], "list what is in its directories too"),
            switch(&["p"], "end the names of directories with a slash"),
            QUORUM,
        ],
        does: Does::Ls,
    },
    Command {
        name: "set",
        about: "sets the value of a key; without <value> it is read from standard input",
        arguments: "<key> <value>",
        flags: &[
            TTL,
            text(&["swap-with-value"], "", "only if this was the value"),
            number(&["swap-with-index"], "only if this was the modified index"),
        ],
        does: Does::Set,
    },
    directory("setdir", "makes a directory, also in the place of a key", Does::SetDirectory),
    Command {
        name: "update",
        about: "sets the value of a key that is there",
        arguments: "<key> <value>",
        flags: &[TTL],
        does: Does::Update,
    },
    directory("updatedir", "sets the lifetime of a directory", Does::UpdateDirectory),
    Command {
        name: "watch",
        about: "waits for a change of a key and shows it",
        arguments: "<key>",
        flags: &[
            switch(&["forever", "f"], "go on until interrupted"),
            AFTER_INDEX,
            switch(&["recursive", "r"], "watch all that is in the directory <key> too"),
        ],
        does: Does::Watch,
    },
    Command {
        name: "exec-watch",
        about: "runs a command for every change of a key",
        arguments: "<key> -- <command> [args...]",
        flags: &[
            AFTER_INDEX,
            switch(&["recursive", "r"], "watch all that is in the directory <key> too"),
        ],
        does: Does::ExecWatch,
    },
    group("member", "lists, adds, removes and changes members", MEMBER),
    group("user", "users of the v2 API", USER),
    group("role", "roles of the v2 API", ROLE),
    group("auth", "switches authentication of the v2 API on and off", AUTH),
];

const MEMBER: &[Command] = &[
    plain("list", "lists the members", "", Does::MemberList),
    plain("add", "adds a member", "<name> <peerURL>", Does::MemberAdd),
    plain("remove", "removes a member", "<memberID>", Does::MemberRemove),
    plain("update", "changes a member's peer URLs", "<memberID> <peerURLs>", Does::MemberUpdate),
];

const USER: &[Command] = &[
    plain("add", "adds a user", "<user>", Does::UserAdd),
    plain("get", "shows a user's roles", "<user>", Does::UserGet),
    plain("list", "lists the users", "", Does::UserList),
    plain("remove", "removes a user", "<user>", Does::UserRemove),
    Command {
        name: "grant",
        about: "gives a user roles",
        arguments: "<user>",
        flags: &[ROLES],
        does: Does::UserGrant,
    },
    Command {
        name: "revoke",
        about: "takes roles from a user",
        arguments: "<user>",
        flags: &[ROLES],
        does: Does::UserRevoke,
    },
    plain("passwd", "changes a user's password", "<user>", Does::UserPassword),
];

const ROLE: &[Command] = &[
    plain("add", "adds a role", "<role>", Does::RoleAdd),
    plain("get", "shows what a role may do", "<role>", Does::RoleGet),
    plain("list", "lists the roles", "", Does::RoleList),
    plain("remove", "removes a role", "<role>", Does::RoleRemove),
    Command {
        name: "grant",
        about: "lets a role use a path",
        arguments: "<role>",
        flags: RIGHTS,
        does: Does::RoleGrant,
    },
    Command {
        name: "revoke",
        about: "takes a path from a role",
        arguments: "<role>",
        flags: RIGHTS,
        does: Does::RoleRevoke,
    },
];

const AUTH: &[Command] = &[
    plain("enable", "switches authentication on", "", Does::AuthEnable),
    plain("disable", "switches authentication off", "", Does::AuthDisable),
];

const TTL: Flag = number(&["ttl"], "lifetime in seconds; 0 is for ever");
const SORT: Flag = switch(&["sort"], "sort the keys");
const QUORUM: Flag = switch(&["quorum", "q"], "ask the whole cluster, not only one member");
const AFTER_INDEX: Flag = number(&["after-index"], "begin behind this index");
const ROLES: Flag =
    Flag { names: &["roles"], takes: Takes::Texts, about: "roles, comma-separated" };
const RIGHTS: &[Flag] = &[
    text(&["path"], "", "path; a * at its end stands for all that begins so"),
    switch(&["read"], "for reading"),
    switch(&["write"], "for writing"),
    switch(&["readwrite", "rw"], "for both"),
];

const fn switch(names: &'static [&'static str], about: &'static str) -> Flag {
    Flag { names, takes: Takes::Nothing, about }
}

const fn text(names: &'static [&'static str], default: &'static str, about: &'static str) -> Flag {
    Flag { names, takes: Takes::Text(default), about }
}

const fn number(names: &'static [&'static str], about: &'static str) -> Flag {
    Flag { names, takes: Takes::Number, about }
}

const fn duration(
    names: &'static [&'static str],
    default: &'static str,
    about: &'static str,
) -> Flag {
    Flag { names, takes: Takes::Duration(default), about }
}

const fn plain(
    name: &'static str,
    about: &'static str,
    arguments: &'static str,
    does: Does,
) -> Command {
    Command { name, about, arguments, flags: &[], does }
}

const fn directory(name: &'static str, about: &'static str, does: Does) -> Command {
    Command { name, about, arguments: "<key>", flags: &[TTL], does }
}

const fn group(name: &'static str, about: &'static str, members: &'static [Command]) -> Command {
    Command { name, about, arguments: "[arguments...]", flags: &[], does: Does::Group(members) }
}
