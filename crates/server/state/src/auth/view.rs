//! An immutable snapshot of users and roles, with all permission checks. Each change creates a new one.

use super::KeySet;
use bytes::Bytes;
use quorate_proto::authpb::{self, permission::Type};
use quorate_proto::errors::EtcdError;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The name of the superuser, and of its role.
pub const ROOT: &str = "root";

/// The caller's identity, as the proposer records it in an entry. The default is an unauthenticated caller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    pub name: Arc<str>,
    /// The auth revision at which the caller authenticated; 0 if unauthenticated.
    pub revision: u64,
}

impl Caller {
    /// True if the caller presented no credentials.
    pub fn is_anonymous(&self) -> bool {
        self.revision == 0
    }
}

/// The kind of access that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
}

/// A user, with the keys that its roles grant access to.
#[derive(Clone, PartialEq)]
pub struct User {
    pub(super) row: authpb::User,
    read: KeySet,
    write: KeySet,
}

impl User {
    /// The bcrypt hash; empty for a user without a password.
    pub fn password_hash(&self) -> &Bytes {
        &self.row.password
    }

    /// True for a user that logs in by certificate only.
    pub fn has_no_password(&self) -> bool {
        self.row.options.as_ref().is_some_and(|options| options.no_password)
    }

    /// Names of the granted roles, sorted.
    pub fn roles(&self) -> &[String] {
        &self.row.roles
    }

    fn has_role(&self, role: &str) -> bool {
        self.row.roles.iter().any(|granted| granted == role)
    }
}

// Omits the row, because it holds the password hash.
impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "user {} with roles {:?}", self.row.name.escape_ascii(), self.row.roles)
    }
}

/// Users, roles and the enabled flag at one auth revision.
#[derive(Clone, Debug, PartialEq)]
pub struct AuthView {
    pub(super) is_enabled: bool,
    pub(super) revision: u64,
    pub(super) users: BTreeMap<Bytes, Arc<User>>,
    pub(super) roles: BTreeMap<Bytes, Arc<authpb::Role>>,
}

impl Default for AuthView {
    /// The view of a new store, at revision 1.
    fn default() -> AuthView {
        AuthView { is_enabled: false, revision: 1, users: BTreeMap::new(), roles: BTreeMap::new() }
    }
}

impl AuthView {
    /// True if authentication is enabled.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// The auth revision, which starts at 1 and increases with every change.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub fn user(&self, name: &str) -> Option<&Arc<User>> {
        self.users.get(name.as_bytes())
    }

    /// All user names, sorted.
    pub fn user_names(&self) -> Vec<String> {
        self.users.keys().map(|name| String::from_utf8_lossy(name).into_owned()).collect()
    }

    /// All role names, sorted.
    pub fn role_names(&self) -> Vec<String> {
        self.roles.keys().map(|name| String::from_utf8_lossy(name).into_owned()).collect()
    }

    /// A role's permissions; `None` for an unknown role. The root role grants everything, regardless of its row.
    pub fn role_permissions(&self, role: &str) -> Option<Vec<authpb::Permission>> {
        let known = self.roles.get(role.as_bytes())?;
        if role == ROOT {
            return Some(vec![authpb::Permission {
                perm_type: Type::Readwrite as i32,
                key: Bytes::new(),
                range_end: Bytes::from_static(&[0]),
            }]);
        }
        Some(known.key_permission.clone())
    }

    /// Checks that the caller has `access` to every key in the range given by a request's `key` and `range_end`.
    ///
    /// # Errors
    /// The caller is unauthenticated, authenticated before the last auth change, or lacks the permission.
    pub fn check(
        &self,
        caller: &Caller,
        access: Access,
        key: &[u8],
        range_end: &[u8],
    ) -> Result<(), EtcdError> {
        if !self.is_enabled {
            return Ok(());
        }
        if caller.is_anonymous() {
            return Err(EtcdError::UserNameIsEmpty);
        }
        if caller.revision < self.revision {
            return Err(EtcdError::RevisionOfAuthStoreIsOld);
        }
        let Some(user) = self.user(&caller.name) else { return Err(EtcdError::PermissionDenied) };
        let keys = match access {
            Access::Read => &user.read,
            Access::Write => &user.write,
        };
        if user.has_role(ROOT) || keys.contains(key, range_end) {
            Ok(())
        } else {
            Err(EtcdError::PermissionDenied)
        }
    }

    /// Checks that the caller has the root role.
    ///
    /// # Errors
    /// The caller is unauthenticated, no longer exists, or lacks the root role.
    pub fn check_root(&self, caller: &Caller) -> Result<(), EtcdError> {
        if !self.is_enabled {
            return Ok(());
        }
        if caller.name.is_empty() {
            return Err(EtcdError::UserNameIsEmpty);
        }
        match self.user(&caller.name) {
            None => Err(EtcdError::UserNameNotFound),
            Some(user) if user.has_role(ROOT) => Ok(()),
            Some(_) => Err(EtcdError::PermissionDenied),
        }
    }

    /// Checks only that the caller is authenticated, for requests that any user may make.
    ///
    /// # Errors
    /// The caller is unauthenticated.
    pub fn check_authenticated(&self, caller: &Caller) -> Result<(), EtcdError> {
        if self.is_enabled && caller.is_anonymous() {
            return Err(EtcdError::UserNameIsEmpty);
        }
        Ok(())
    }

    pub fn has_role(&self, user: &str, role: &str) -> bool {
        self.user(user).is_some_and(|user| user.has_role(role))
    }

    /// Inserts a user, and computes its key sets from its current roles.
    pub(super) fn put_user(&mut self, row: authpb::User) {
        let roles = row.roles.iter().filter_map(|role| self.roles.get(role.as_bytes()));
        let granted: Vec<&authpb::Permission> =
            roles.flat_map(|role| &role.key_permission).collect();
        let keys_of = |kind: Type| {
            let matching = granted.iter().filter(move |permission| {
                // An unknown permission type grants nothing.
                Type::try_from(permission.perm_type)
                    .is_ok_and(|given| given == kind || given == Type::Readwrite)
            });
            KeySet::new(matching.map(|permission| (&permission.key, &permission.range_end)))
        };
        let user = User { read: keys_of(Type::Read), write: keys_of(Type::Write), row };
        self.users.insert(user.row.name.clone(), Arc::new(user));
    }

    /// Recomputes the key sets of all users that have `role`.
    pub(super) fn refresh_holders(&mut self, role: &str) {
        let holders: Vec<Arc<User>> =
            self.users.values().filter(|user| user.has_role(role)).cloned().collect();
        for user in holders {
            self.put_user(user.row.clone());
        }
    }
}
