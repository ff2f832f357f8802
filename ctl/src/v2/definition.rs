//! What a command line may hold, as plain data: the forms that [`super::command_table`] fills, [`super::arguments`] reads by and
//! [`super::help`] shows.

/// A command, or a group of commands.
pub struct Command {
    pub name: &'static str,
    /// One line for lists.
    pub about: &'static str,
    /// Its arguments, as the usage shows them.
    pub arguments: &'static str,
    pub flags: &'static [Flag],
    pub does: Does,
}

/// A flag and its other names.
pub struct Flag {
    pub names: &'static [&'static str],
    pub takes: Takes,
    pub about: &'static str,
}

/// What may follow a flag, with its default.
#[derive(Clone, Copy, PartialEq)]
pub enum Takes {
    Nothing,
    Text(&'static str),
    Number,
    Duration(&'static str),
    /// A text, each time that the flag is given.
    Texts,
}

impl Flag {
    /// Whether it has this name.
    pub fn is(&self, name: &str) -> bool {
        self.names.contains(&name)
    }
}

/// What a command does; the word says which, the command's own file how.
pub enum Does {
    /// Nothing itself: it holds others.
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
