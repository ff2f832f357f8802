//! Quorate and etcd 3.7.4 side by side, with the same users logged in to both.

use crate::support::requests::b;
use crate::support::servers::launch_both;
use crate::wire::{AuthCall, Call, Caller, mask};
use quorate_proto::authpb::{Permission, UserAddOptions, permission::Type};
use quorate_proto::etcdserverpb as pb;
use std::collections::HashMap;
use testbed::Cluster;

/// Sends no token. This constant and the next two can be used in place of a user name.
pub const ANONYMOUS: &str = "";
/// Sends a well-formed but unknown token.
pub const FOREIGN_TOKEN: &str = "(foreign)";
/// Sends a malformed token.
pub const MALFORMED_TOKEN: &str = "(nonsense)";

/// A user and a request.
pub type Step = (&'static str, Call);

/// The two servers.
pub struct Pair {
    pub ours: Caller,
    pub theirs: Caller,
    _clusters: [Cluster; 2],
    _dir: tempfile::TempDir,
    tokens: HashMap<&'static str, (String, String)>,
    n_requests: usize,
    differences: Vec<String>,
}

impl Pair {
    /// Starts one member of each server with these flags and a low bcrypt cost.
    pub async fn start(extra: &[&str]) -> Pair {
        let dir = tempfile::tempdir().unwrap();
        let extra = [&["--bcrypt-cost=4"], extra].concat();
        let clusters = launch_both(dir.path(), 1, &extra);
        Pair {
            ours: Caller::to(&clusters[0].client_urls()[0]).await,
            theirs: Caller::to(&clusters[1].client_urls()[0]).await,
            _clusters: clusters,
            _dir: dir,
            tokens: HashMap::new(),
            n_requests: 0,
            differences: Vec::new(),
        }
    }

    /// Logs a user in to both.
    pub async fn login(&mut self, user: &'static str, password: &str) {
        let (ours, theirs) =
            tokio::join!(self.ours.login(user, password), self.theirs.login(user, password));
        self.tokens.insert(user, (ours.unwrap(), theirs.unwrap()));
    }

    /// From now on, sends etcd's tokens to Quorate and Quorate's to etcd.
    pub fn swap_tokens(&mut self) {
        self.tokens.values_mut().for_each(|(ours, theirs)| std::mem::swap(ours, theirs));
    }

    /// Both connections, logged in as `who`.
    pub fn caller(&self, who: &str) -> (Caller, Caller) {
        let both = |token: &str| (self.ours.with_token(token), self.theirs.with_token(token));
        match who {
            ANONYMOUS => (self.ours.clone(), self.theirs.clone()),
            FOREIGN_TOKEN => both("abcdefghijklmnop.1"),
            MALFORMED_TOKEN => both("nonsense"),
            user => {
                let (ours, theirs) = &self.tokens[user];
                (self.ours.with_token(ours), self.theirs.with_token(theirs))
            }
        }
    }

    /// Sends a request to both servers and records any difference.
    pub async fn ask(&mut self, (who, call): Step) -> String {
        let (ours, theirs) = self.caller(who);
        let (our, their) = tokio::join!(ours.call(call.clone()), theirs.call(call.clone()));
        let (our, their) = (mask_ttl(&mask(&our)), mask_ttl(&mask(&their)));
        self.n_requests += 1;
        if our != their {
            let mut request = format!("{call:?}");
            request.truncate(300);
            self.differences
                .push(format!("{who:?}: {request}\n  etcd:    {their}\n  quorate: {our}"));
        }
        our
    }

    pub async fn send_all(&mut self, steps: Vec<Step>) {
        for step in steps {
            self.ask(step).await;
        }
    }

    /// Sends requests as one user.
    pub async fn send_as(&mut self, who: &'static str, calls: impl IntoIterator<Item = Call>) {
        for call in calls {
            self.ask((who, call)).await;
        }
    }

    /// Asserts that at least `least` requests were sent and that no responses differed.
    pub fn finish(&self, least: usize) {
        let (n, found) = (self.n_requests, &self.differences);
        assert!(n >= least, "only {n} requests");
        assert!(found.is_empty(), "{} of {n} responses differ:\n{}", found.len(), found.join("\n"));
    }
}

/// Masks the remaining TTL of a 1000-second lease, which can tick between the two requests.
fn mask_ttl(text: &str) -> String {
    let passing = (940..1000).map(|seconds| format!(" ttl: {seconds},"));
    passing.fold(text.to_owned(), |text, passing| text.replace(&passing, " ttl: 1000,"))
}

pub fn add_user(name: &str, password: &str) -> Call {
    Call::Auth(AuthCall::UserAdd(pb::AuthUserAddRequest {
        name: name.to_owned(),
        password: password.to_owned(),
        ..Default::default()
    }))
}

pub fn add_user_without_password(name: &str) -> Call {
    Call::Auth(AuthCall::UserAdd(pb::AuthUserAddRequest {
        name: name.to_owned(),
        options: Some(UserAddOptions { no_password: true }),
        ..Default::default()
    }))
}

pub fn change_password(name: &str, password: &str) -> Call {
    Call::Auth(AuthCall::ChangePassword(pb::AuthUserChangePasswordRequest {
        name: name.to_owned(),
        password: password.to_owned(),
        ..Default::default()
    }))
}

pub fn grant(role: &str, kind: Type, key: &str, range_end: &str) -> Call {
    let perm = Permission { perm_type: kind as i32, key: b(key), range_end: b(range_end) };
    Call::Auth(AuthCall::Grant(pb::AuthRoleGrantPermissionRequest {
        name: role.to_owned(),
        perm: Some(perm),
    }))
}

pub fn revoke(role: &str, key: &str, range_end: &str) -> Call {
    Call::Auth(AuthCall::Revoke(pb::AuthRoleRevokePermissionRequest {
        role: role.to_owned(),
        key: b(key),
        range_end: b(range_end),
    }))
}

/// Auth requests by one user.
pub fn auth(who: &'static str, calls: Vec<AuthCall>) -> Vec<Step> {
    calls.into_iter().map(|call| (who, Call::Auth(call))).collect()
}

/// Creates `root` and `u` with these passwords. `u` has the role `r`, which receives `grants`.
pub fn accounts(root_password: &str, password: &str, grants: Vec<Call>) -> Vec<Call> {
    let mut calls = vec![add_user("root", root_password), add_user("u", password)];
    calls.push(Call::Auth(AuthCall::RoleAdd("r")));
    calls.extend(grants);
    calls.extend(
        [("root", "root"), ("u", "r")]
            .map(|(user, role)| Call::Auth(AuthCall::GrantRole(user, role))),
    );
    calls
}
