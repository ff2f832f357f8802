//! Plans for users, roles and authentication.

use quorate_client::{Credentials, EtcdError};
use quorate_cluster::plan::{AccountChange as C, KeyScope, Permission};

use super::*;

/// Enables authentication and sets up a read-only user using only plans. No record contains a password.
#[tokio::test(flavor = "multi_thread")]
async fn users_and_roles() {
    for server in both() {
        let cluster = start(&server, 1, &[]);
        let client = client(&cluster).await;
        let permission = Permission {
            key: b"app/".to_vec(),
            reach: KeyScope::Prefix,
            may_read: true,
            may_write: false,
        };
        let name = |name: &str| name.to_owned();
        let changes = [
            C::AddUser { user: name("root"), password: Some(name("first-secret")) },
            C::AddRole { role: name("root") },
            C::GrantRole { user: name("root"), role: name("root") },
            C::AddUser { user: name("mara"), password: Some(name("second-secret")) },
            C::AddRole { role: name("reader") },
            C::Grant { role: name("reader"), permission: permission.clone() },
            C::GrantRole { user: name("mara"), role: name("reader") },
            C::EnableLogin,
        ];
        for change in changes {
            let act = Operation::Account { change };
            let record = done(&client, &act).await;
            let logged =
                format!("{record:?} {act:?} {}", serde_json::to_string(&act).expect("JSON"));
            assert!(!logged.contains("secret"), "{logged}");
        }
        let as_user = async |user: &str, password: &str| {
            let credentials = Credentials::Password { user: name(user), password: name(password) };
            let config =
                Config { credentials: Some(credentials), ..Config::new(cluster.endpoints()) };
            Client::connect(config).await.expect("endpoints")
        };
        let mara = as_user("mara", "second-secret").await;
        mara.kv().get("app/x").await.expect("the read is allowed");
        let denied = mara.kv().get("other").await.expect_err("the read is denied");
        assert_eq!(denied.etcd(), Some(EtcdError::PermissionDenied));
        let root = as_user("root", "first-secret").await;
        let change = C::Revoke { role: name("reader"), permission };
        done(&root, &Operation::Account { change }).await;
        assert!(mara.kv().get("app/x").await.is_err());
        done(&root, &Operation::Account { change: C::DisableLogin }).await;
        client.kv().get("app/x").await.expect("no auth is needed");
    }
}
