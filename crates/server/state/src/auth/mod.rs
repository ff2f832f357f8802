//! Authentication and authorization state: users, roles, permissions, the enabled flag and tokens. `apply` and `api`
//! decide when to run the checks.
//!
//! Reading order: `KeySet`, [`AuthView`] (an immutable snapshot with all permission checks), [`Change`] (how an entry
//! modifies it), [`AuthStore`] (the current view), [`SimpleTokens`]. Password hashing and JWT signing are in the
//! request handlers, because they need randomness, keys and time, and are never replayed.
//!
//! Source of the rules: `etcd:server/auth/store.go`; rows are those of etcd's `auth`, `authUsers` and `authRoles`.

mod change;
mod key_set;
mod rows;
mod simple_tokens;
mod store;
#[cfg(test)]
mod tests;
mod view;

pub use change::{Change, Refusal};
pub use rows::Loader;
pub use simple_tokens::{SimpleTokens, token_index};
pub use store::AuthStore;
pub use view::{Access, AuthView, Caller, ROOT, User};

use key_set::KeySet;
