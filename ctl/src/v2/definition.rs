//! Types that describe v2 commands and flags. [`super::command_table`] defines them,
//! [`super::arguments`] parses by them, and [`super::help`] renders them.

/// A command, or a group of commands.
pub struct Command {
    pub name: &'static str,
    /// One-line description.
    pub about: &'static str,
    /// The arguments shown in the usage line.
    pub arguments: &'static str,
    pub flags: &'static [Flag],
    pub action: Action,
}

/// A flag and its aliases.
pub struct Flag {
    pub names: &'static [&'static str],
    pub kind: FlagType,
    pub about: &'static str,
}

/// A flag's value type and default.
#[derive(Clone, Copy, PartialEq)]
pub enum FlagType {
    Bool,
    Text(&'static str),
    Number,
    Duration(&'static str),
    /// A repeatable string flag.
    Texts,
}

impl Flag {
    pub fn is(&self, name: &str) -> bool {
        self.names.contains(&name)
    }
}

/// Identifies the handler of a command.
pub enum Action {
    /// A group of subcommands.
    Group(&'static [Command]),
    Backup,
    ClusterHealth,
    Get,
    Ls,
    Set,
    Make,
    Update,
    MakeDirectory,
    SetDirectory,
    UpdateDirectory,
    Remove,
    RemoveDirectory,
    Watch,
    ExecWatch,
    MemberList,
    MemberAdd,
    MemberRemove,
    MemberUpdate,
    UserAdd,
    UserGet,
    UserList,
    UserRemove,
    UserGrant,
    UserRevoke,
    UserPassword,
    RoleAdd,
    RoleGet,
    RoleList,
    RoleRemove,
    RoleGrant,
    RoleRevoke,
    AuthEnable,
    AuthDisable,
}
