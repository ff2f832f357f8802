//! The names of this host's accounts, whose numbers differ from host to host.

use crate::installation::host::Host;
use crate::installation::installed::Owner;

pub struct Accounts(Host);

impl Accounts {
    pub fn read() -> Self {
        Self(Host::current())
    }

    /// The user and the group. One without a name is given as its number.
    pub fn names(&self, Owner { uid, gid }: Owner) -> (String, String) {
        (self.0.user_name(uid), self.0.group_name(gid).unwrap_or_else(|| gid.to_string()))
    }

    /// `None` if the user or the group does not exist here.
    pub fn owner(&self, user: &str, group: &str) -> Option<Owner> {
        Some(Owner { uid: self.0.account(user)?.uid, gid: self.0.group(group)? })
    }
}
