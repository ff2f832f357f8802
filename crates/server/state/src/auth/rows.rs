//! Loads an auth view from etcd's rows, at startup and after a snapshot replaces the state.

use super::view::AuthView;
use bytes::Bytes;
use prost::Message;
use quorate_proto::authpb;
use std::sync::Arc;

/// Row of `auth`: one byte.
pub(super) const ENABLED_ROW: &[u8] = b"authEnabled";
/// Row of `auth`: eight bytes, big-endian.
pub(super) const REVISION_ROW: &[u8] = b"authRevision";
/// Value of the `authEnabled` row while authentication is enabled.
pub(super) const ENABLED: &[u8] = &[1];
/// Value of the `authEnabled` row while authentication is disabled.
pub(super) const DISABLED: &[u8] = &[0];

/// Collects rows in any order.
#[derive(Debug, Default)]
pub struct Loader {
    is_enabled: bool,
    revision: Option<u64>,
    users: Vec<authpb::User>,
    roles: Vec<authpb::Role>,
}

impl Loader {
    /// Loads a row of `auth`.
    ///
    /// # Errors
    /// The revision is not eight bytes long.
    pub fn setting(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        if key == ENABLED_ROW {
            self.is_enabled = value == ENABLED;
        } else if key == REVISION_ROW {
            let bytes =
                value.try_into().map_err(|_| "the auth revision is not 8 bytes long".to_owned())?;
            self.revision = Some(u64::from_be_bytes(bytes));
        }
        Ok(())
    }

    /// Loads a row of `authUsers`.
    ///
    /// # Errors
    /// The row is not a valid user.
    pub fn user(&mut self, value: &[u8]) -> Result<(), prost::DecodeError> {
        self.users.push(authpb::User::decode(Bytes::copy_from_slice(value))?);
        Ok(())
    }

    /// Loads a row of `authRoles`.
    ///
    /// # Errors
    /// The row is not a valid role.
    pub fn role(&mut self, value: &[u8]) -> Result<(), prost::DecodeError> {
        self.roles.push(authpb::Role::decode(Bytes::copy_from_slice(value))?);
        Ok(())
    }

    /// True if the rows included a revision. A state without one is at revision 1.
    pub fn has_revision(&self) -> bool {
        self.revision.is_some_and(|revision| revision > 0)
    }

    pub(super) fn into_view(self) -> AuthView {
        let mut view = AuthView { is_enabled: self.is_enabled, ..AuthView::default() };
        if let Some(revision) = self.revision.filter(|revision| *revision > 0) {
            view.revision = revision;
        }
        for role in self.roles {
            view.roles.insert(role.name.clone(), Arc::new(role));
        }
        self.users.into_iter().for_each(|user| view.put_user(user));
        view
    }
}
