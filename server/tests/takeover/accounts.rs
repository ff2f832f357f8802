//! Checks that logins and permissions are the same before and after a migration. The users and roles come from `content::fill`.

use std::slice::from_ref;
use std::time::Duration;

use quorate_client::{Client, Config, Credentials, EtcdError, Patience};
use quorate_etcd_files::bbolt::Database;
use quorate_proto::authpb::Permission;
use testbed::wait::until;

use super::content::rows;
use super::fixture::READY_MAX;
use crate::support::requests;

const PASSWORD: &str = "secret";

/// The users with their roles, and the roles with their permissions, as a member reports them.
#[derive(Debug, PartialEq)]
pub struct Accounts {
    users: Vec<(String, Vec<String>)>,
    roles: Vec<(String, Vec<Permission>)>,
}

async fn connect(urls: &[String], who: Option<(&str, &str)>, limit: Duration) -> Client {
    let mut config = Config::new(urls);
    config.request_timeout = Some(limit);
    // A client with a long timeout keeps retrying, because a connection may drop on a loaded host. The writers have a short
    // timeout and must notice a dead member immediately.
    if limit >= READY_MAX {
        config.patience = Patience::UntilTimeout;
    }
    config.credentials = who.map(|(user, password)| Credentials::Password {
        user: user.to_owned(),
        password: password.to_owned(),
    });
    Client::connect(config).await.unwrap()
}

/// A client that logs in on demand and whenever its token is rejected. It is anonymous if `user` is `None`.
pub async fn client(urls: &[String], user: Option<&str>, limit: Duration) -> Client {
    connect(urls, user.map(|user| (user, PASSWORD)), limit).await
}

impl Accounts {
    /// Reads the accounts as root.
    pub async fn of(root: &Client) -> Accounts {
        let auth = root.auth();
        let (mut users, mut roles) = (Vec::new(), Vec::new());
        for user in auth.user_list().await.unwrap().users {
            let has = auth.user_get(&user).await.unwrap().roles;
            users.push((user, has));
        }
        for role in auth.role_list().await.unwrap().roles {
            let mut may = auth.role_get(&role).await.unwrap().perm;
            // Since 3.5, etcd reports a permission for the root role that is not stored anywhere.
            may.retain(|_| role != "root");
            roles.push((role, may));
        }
        assert!(users.len() == 2 && roles.len() == 2, "{users:?} {roles:?}");
        Accounts { users, roles }
    }

    /// Asserts on one member that the accounts are unchanged and that their permissions are enforced.
    pub async fn assert_unchanged_at(&self, url: &str, revision: u64) {
        let url = [url.to_owned()];
        let as_user = async |user| client(&url, user, READY_MAX).await;
        let root = as_user(Some("root")).await;
        assert_eq!(Accounts::of(&root).await, *self);
        let status = root.auth().status().await.unwrap();
        assert!(status.enabled);
        assert_eq!(status.auth_revision, revision, "{url:?}");

        let part = as_user(Some("part")).await;
        part.kv().get("k0").await.unwrap();
        let refused = part.kv().put(requests::put("x", "not part's")).await.unwrap_err();
        assert_eq!(refused.etcd(), Some(EtcdError::PermissionDenied), "{refused}");
        let refused = as_user(None).await.kv().put(requests::put("k0", "nobody's")).await;
        assert_eq!(refused.unwrap_err().etcd(), Some(EtcdError::UserNameIsEmpty));
        let wrong = connect(&url, Some(("part", "wrong")), READY_MAX).await;
        assert_eq!(wrong.kv().get("k0").await.unwrap_err().etcd(), Some(EtcdError::AuthFailed));
    }
}

/// The auth revision in an etcd database.
pub fn revision_in(database: &Database) -> u64 {
    let rows = rows(database, "auth");
    let (_, value) = rows.iter().find(|(key, _)| key == "authRevision").unwrap();
    u64::from_be_bytes(value[..].try_into().unwrap())
}

/// The member that claims leadership in the highest term.
pub async fn leader(root: &Client, urls: &[String]) -> usize {
    until("a leader", READY_MAX, async || {
        let mut found = None;
        for (n, url) in urls.iter().enumerate() {
            let asked = root.at(url).unwrap().with_timeout(Some(Duration::from_secs(2)));
            let Ok(status) = asked.maintenance().status().await else { continue };
            let itself = status.header.as_ref().map_or(0, |header| header.member_id);
            if status.leader == itself && found.is_none_or(|(_, term)| term < status.raft_term) {
                found = Some((n, status.raft_term));
            }
        }
        found.map(|(n, _)| n)
    })
    .await
}

/// Disables authentication if it is enabled.
pub async fn disable_auth(url: &String) {
    let root = client(from_ref(url), Some("root"), READY_MAX).await;
    root.auth().disable().await.unwrap();
}
