//! Changes to users and roles, with etcd's rules, order of checks and rows (`etcd:server/auth/store.go`). Every change
//! except enabling authentication increments the auth revision.

use super::view::{AuthView, ROOT};
use bytes::Bytes;
use prost::Message;
use quorate_proto::authpb::{self, UserAddOptions};
use quorate_proto::errors::EtcdError;
use quorate_proto::etcdserverpb::{
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest,
};
use quorate_storage::{Batch, Keyspace};
use std::sync::Arc;

use super::rows::{DISABLED, ENABLED, ENABLED_ROW, REVISION_ROW};

/// Why a change was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// An error from etcd's error table.
    Etcd(EtcdError),
    /// The password hash in the request is not valid base64. etcd's error table has no entry for this.
    BadHash,
}

impl From<EtcdError> for Refusal {
    fn from(error: EtcdError) -> Refusal {
        Refusal::Etcd(error)
    }
}

type Result<T = ()> = std::result::Result<T, Refusal>;

/// A change in progress: the next view, the entry's batch, and the user whose tokens it invalidates.
pub struct Change<'a> {
    pub(super) view: AuthView,
    pub(super) batch: &'a mut Batch,
    pub(super) invalidated_user: Option<String>,
}

impl Change<'_> {
    /// Enables authentication.
    ///
    /// # Errors
    /// There is no root user, or it lacks the root role.
    pub fn enable(&mut self) -> Result {
        if self.view.is_enabled {
            return Ok(());
        }
        if self.view.user(ROOT).is_none() {
            return Err(EtcdError::RootUserDoesNotExist.into());
        }
        if !self.view.has_role(ROOT, ROOT) {
            return Err(EtcdError::RootUserDoesNotHaveRootRole.into());
        }
        self.view.is_enabled = true;
        self.batch.put(Keyspace::Auth, ENABLED_ROW, ENABLED);
        Ok(())
    }

    /// Disables authentication.
    ///
    /// # Errors
    /// Never fails.
    pub fn disable(&mut self) -> Result {
        if self.view.is_enabled {
            self.view.is_enabled = false;
            self.batch.put(Keyspace::Auth, ENABLED_ROW, DISABLED);
            self.bump_revision();
        }
        Ok(())
    }

    /// Adds a user. The proposer has already hashed the password.
    ///
    /// # Errors
    /// The name is empty or in use, or the hash is not valid base64.
    pub fn add_user(&mut self, request: &AuthUserAddRequest) -> Result {
        if request.name.is_empty() {
            return Err(EtcdError::UserNameIsEmpty.into());
        }
        if self.view.user(&request.name).is_some() {
            return Err(EtcdError::UserNameAlreadyExists.into());
        }
        let no_password = request.options.as_ref().is_some_and(|options| options.no_password);
        let password =
            if no_password { Bytes::new() } else { decoded_hash(&request.hashed_password)? };
        self.put_user(authpb::User {
            name: Bytes::copy_from_slice(request.name.as_bytes()),
            password,
            roles: Vec::new(),
            options: Some(UserAddOptions { no_password }),
        });
        self.bump_revision();
        Ok(())
    }

    /// Deletes a user and invalidates its tokens.
    ///
    /// # Errors
    /// The user does not exist, or is root while authentication is enabled.
    pub fn delete_user(&mut self, name: &str) -> Result {
        if self.view.is_enabled && name == ROOT {
            return Err(EtcdError::InvalidAuthManagement.into());
        }
        if self.view.users.remove(name.as_bytes()).is_none() {
            return Err(EtcdError::UserNameNotFound.into());
        }
        self.batch.delete(Keyspace::AuthUsers, Bytes::copy_from_slice(name.as_bytes()));
        self.invalidated_user = Some(name.to_owned());
        self.bump_revision();
        Ok(())
    }

    /// Changes a user's password and invalidates its tokens.
    ///
    /// # Errors
    /// The user does not exist, or the hash is not valid base64.
    pub fn change_password(&mut self, request: &AuthUserChangePasswordRequest) -> Result {
        let mut user = self.user(&request.name)?;
        let no_password = user.options.as_ref().is_some_and(|options| options.no_password);
        user.password =
            if no_password { Bytes::new() } else { decoded_hash(&request.hashed_password)? };
        self.put_user(user);
        self.invalidated_user = Some(request.name.clone());
        self.bump_revision();
        Ok(())
    }

    /// Grants a role to a user. The root role need not exist. Granting a role twice has no effect.
    ///
    /// # Errors
    /// No such user or role.
    pub fn grant_role(&mut self, request: &AuthUserGrantRoleRequest) -> Result {
        let mut user = self.user(&request.user)?;
        if request.role != ROOT && !self.view.roles.contains_key(request.role.as_bytes()) {
            return Err(EtcdError::RoleNameNotFound.into());
        }
        if user.roles.contains(&request.role) {
            return Ok(());
        }
        user.roles.push(request.role.clone());
        user.roles.sort_unstable();
        self.put_user(user);
        self.bump_revision();
        Ok(())
    }

    /// Revokes a role from a user.
    ///
    /// # Errors
    /// The user does not exist or lacks the role, or the request revokes root's root role while authentication is
    /// enabled.
    pub fn revoke_role(&mut self, request: &AuthUserRevokeRoleRequest) -> Result {
        if self.view.is_enabled && request.name == ROOT && request.role == ROOT {
            return Err(EtcdError::InvalidAuthManagement.into());
        }
        let mut user = self.user(&request.name)?;
        let before = user.roles.len();
        user.roles.retain(|role| *role != request.role);
        if user.roles.len() == before {
            return Err(EtcdError::RoleIsNotGrantedToTheUser.into());
        }
        self.put_user(user);
        self.bump_revision();
        Ok(())
    }

    /// Adds a role.
    ///
    /// # Errors
    /// The name is empty or in use.
    pub fn add_role(&mut self, name: &str) -> Result {
        if name.is_empty() {
            return Err(EtcdError::RoleNameIsEmpty.into());
        }
        if self.view.roles.contains_key(name.as_bytes()) {
            return Err(EtcdError::RoleNameAlreadyExists.into());
        }
        let name = Bytes::copy_from_slice(name.as_bytes());
        self.put_role(authpb::Role { name, key_permission: Vec::new() });
        self.bump_revision();
        Ok(())
    }

    /// Deletes a role and revokes it from all users.
    ///
    /// # Errors
    /// The role does not exist, or is root while authentication is enabled.
    pub fn delete_role(&mut self, name: &str) -> Result {
        if self.view.is_enabled && name == ROOT {
            return Err(EtcdError::InvalidAuthManagement.into());
        }
        if self.view.roles.remove(name.as_bytes()).is_none() {
            return Err(EtcdError::RoleNameNotFound.into());
        }
        self.batch.delete(Keyspace::AuthRoles, Bytes::copy_from_slice(name.as_bytes()));
        let holders: Vec<authpb::User> = self
            .view
            .users
            .values()
            .filter(|user| user.roles().iter().any(|role| role == name))
            .map(|user| user.row.clone())
            .collect();
        for mut user in holders {
            user.roles.retain(|role| role != name);
            self.put_user(user);
        }
        self.bump_revision();
        Ok(())
    }

    /// Grants a role a permission on a key range, or changes the type of an existing one.
    ///
    /// # Errors
    /// The permission is missing, its range is invalid, or the role does not exist.
    pub fn grant_permission(&mut self, request: &AuthRoleGrantPermissionRequest) -> Result {
        let Some(granted) = &request.perm else {
            return Err(EtcdError::PermissionNotGiven.into());
        };
        if !is_valid_range(&granted.key, &granted.range_end) {
            return Err(EtcdError::InvalidAuthManagement.into());
        }
        let mut role = self.role(&request.name)?;
        let is_same = |known: &&mut authpb::Permission| {
            known.key == granted.key && known.range_end == granted.range_end
        };
        // Search all permissions for the same range. etcd compares only the first permission with this key, and adds a
        // duplicate if that one has a different range end. In etcd, a grant of less access can therefore leave the old
        // access in place.
        match role.key_permission.iter_mut().find(is_same) {
            Some(known) => known.perm_type = granted.perm_type,
            None => {
                role.key_permission.push(granted.clone());
                role.key_permission.sort_by(|a, b| a.key.cmp(&b.key));
            }
        }
        self.put_role(role);
        self.view.refresh_holders(&request.name);
        self.bump_revision();
        Ok(())
    }

    /// Revokes a role's permission. The range must match the grant exactly.
    ///
    /// # Errors
    /// No such role, or no such permission.
    pub fn revoke_permission(&mut self, request: &AuthRoleRevokePermissionRequest) -> Result {
        let mut role = self.role(&request.role)?;
        let before = role.key_permission.len();
        role.key_permission
            .retain(|known| known.key != request.key || known.range_end != request.range_end);
        if role.key_permission.len() == before {
            return Err(EtcdError::PermissionIsNotGrantedToTheRole.into());
        }
        self.put_role(role);
        self.view.refresh_holders(&request.role);
        self.bump_revision();
        Ok(())
    }

    fn user(&self, name: &str) -> Result<authpb::User> {
        let user = self.view.user(name).ok_or(EtcdError::UserNameNotFound)?;
        Ok(user.row.clone())
    }

    fn role(&self, name: &str) -> Result<authpb::Role> {
        let role = self.view.roles.get(name.as_bytes()).ok_or(EtcdError::RoleNameNotFound)?;
        Ok(authpb::Role::clone(role))
    }

    fn put_user(&mut self, user: authpb::User) {
        self.batch.put(Keyspace::AuthUsers, user.name.clone(), user.encode_to_vec());
        self.view.put_user(user);
    }

    fn put_role(&mut self, role: authpb::Role) {
        self.batch.put(Keyspace::AuthRoles, role.name.clone(), role.encode_to_vec());
        self.view.roles.insert(role.name.clone(), Arc::new(role));
    }

    fn bump_revision(&mut self) {
        self.view.revision += 1;
        let revision = self.view.revision.to_be_bytes().to_vec();
        self.batch.put(Keyspace::Auth, REVISION_ROW, revision);
    }
}

/// An empty `range_end` means the single key, and one zero byte means no end.
fn is_valid_range(key: &[u8], range_end: &[u8]) -> bool {
    let has_keys = range_end.is_empty() || range_end == [0] || key < range_end;
    !key.is_empty() && has_keys
}

fn decoded_hash(base64: &str) -> Result<Bytes> {
    use base64::Engine as _;
    let decoded = base64::engine::general_purpose::STANDARD.decode(base64);
    decoded.map(Bytes::from).map_err(|_| Refusal::BadHash)
}
