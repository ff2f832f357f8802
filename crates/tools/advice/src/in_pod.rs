//! The agent's commands that `kubectl quorate` runs in the agent's pod.

/// By their released names. The others read or write the operator's files, or change a host.
pub const POD_COMMANDS: [&str; 15] = [
    "backup",
    "status",
    "list",
    "drill",
    "check",
    "verify",
    "pin",
    "unpin",
    "prune",
    "keys",
    "get",
    "diff",
    "export",
    "history",
    "restore-keys",
];

/// Starts the name of a directory in the pod's memory. It has copies of the operator's files, under their full paths.
pub const SESSION_DIR_PREFIX: &str = "/dev/shm/quorate-";

/// Whether `kubectl quorate` has the agent's command with these arguments.
pub(crate) fn is_in_plugin(arguments: &[&str]) -> bool {
    arguments.first().is_some_and(|name| *name == "setup" || POD_COMMANDS.contains(name))
}

/// The operator's own path, if `word` names its copy in the pod.
pub(crate) fn as_typed(word: &str) -> &str {
    let copy = word.strip_prefix(SESSION_DIR_PREFIX);
    copy.and_then(|rest| Some(&rest[rest.find('/')?..])).unwrap_or(word)
}
