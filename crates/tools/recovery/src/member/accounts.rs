//! Checks the operator's credentials against the users in the data, because a cluster without quorum cannot authenticate anyone.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use prost::Message;
use quorate_advice::Tip;
use quorate_backup::snapshot::file_error;
use quorate_client::Credentials;
use quorate_etcd_files::bbolt::Database;
use quorate_etcd_files::rows::bucket;
use quorate_etcd_files::snapfile::SnapshotFile;
use quorate_net::CertificateInfo;
use quorate_proto::authpb;
use serde::{Deserialize, Serialize};

use super::certificates::client_chain;
use crate::access::Access;
use crate::error::{RecoveryError, Result};

const ROOT_ROLE: &str = "root";

/// The password hashes of the users with the root role. `None` if authentication is disabled. Never journaled.
#[derive(Clone, Serialize, Deserialize)]
pub struct Administrators(Option<BTreeMap<String, String>>);

impl fmt::Debug for Administrators {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().flat_map(BTreeMap::keys)).finish()
    }
}

impl Administrators {
    pub fn read(database: &Database) -> quorate_etcd_files::Result<Self> {
        let flag =
            database.bucket(bucket::AUTH)?.map(|auth| auth.get(b"authEnabled")).transpose()?;
        let is_enabled = flag.flatten().is_some_and(|flag| flag[..] == [1]);
        let Some(users) = database.bucket(bucket::AUTH_USERS)?.filter(|_| is_enabled) else {
            return Ok(Self(None));
        };
        let mut found = BTreeMap::new();
        for row in users.rows()? {
            let user = authpb::User::decode(&row?.1[..]).unwrap_or_default();
            if user.roles.iter().any(|role| role == ROOT_ROLE) {
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                found.insert(text(&user.name), text(&user.password));
            }
        }
        Ok(Self(Some(found)))
    }

    pub fn of_snapshot(path: &Path) -> Result<Self> {
        Ok(SnapshotFile::open(path)
            .and_then(|file| Self::read(&file.database()?))
            .map_err(file_error)?)
    }

    pub fn is_auth_enabled(&self) -> bool {
        self.0.is_some()
    }

    pub fn check(&self, access: &Access) -> Result<()> {
        let Some(users) = &self.0 else { return Ok(()) };
        let reason = match &access.credentials {
            Some(Credentials::Password { user, password }) => match users.get(user) {
                Some(hash) if matches_hash(password, hash) => return Ok(()),
                Some(_) => format!("the password of {user:?} is wrong"),
                None => format!("{user:?} is not a user with the root role"),
            },
            Some(Credentials::Token(_)) => return Ok(()),
            None => {
                let chain = client_chain(access)?;
                match chain.first().and_then(|leaf| CertificateInfo::read(leaf).ok()) {
                    Some(info) if users.contains_key(&info.common_name) => return Ok(()),
                    Some(info) => format!(
                        "the client certificate is for {:?}, which is not a user with the root role",
                        info.common_name
                    ),
                    None => "no credentials were given".to_owned(),
                }
            }
        };
        Err(RecoveryError::refused(
            format!("the cluster has authentication enabled, and {reason}"),
            Tip::PassCredentials,
        ))
    }
}

/// Whether a login with `password` would succeed.
fn matches_hash(password: &str, hash: &str) -> bool {
    let candidates = quorate_input::password_candidates(password);
    candidates.into_iter().any(|candidate| bcrypt::verify(candidate, hash).unwrap_or(false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_ending_may_or_may_not_be_part_of_the_password() {
        for (password, is_accepted) in [("word", true), ("word\n", true), ("word ", false)] {
            let hash = bcrypt::hash(password, 4).expect("a hash");
            assert_eq!(matches_hash("word\n", &hash), is_accepted, "{password:?}");
        }
    }
}
