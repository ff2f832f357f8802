//! Passwords and tokens appear neither in the debug log nor in plaintext on disk.

use super::pair::{add_user, change_password};
use crate::support::files::tree;
use crate::support::servers::ours;
use crate::wire::{AuthCall, Call, Caller};
use AuthCall::{Enable, GrantRole};
use quorate_proto::etcdserverpb as pb;

/// Runs a scenario with correct and wrong passwords. Returns all passwords and tokens that were used.
async fn run_scenario(wire: &Caller) -> (Vec<&'static str>, Vec<String>) {
    let passwords =
        ["Secret-root-1", "Secret-user-2", "Secret-wrong-3", "Secret-new-4", "Secret-none-5"];
    let [root, user, wrong, new, none] = passwords;
    for call in [
        add_user("root", root),
        add_user("u", user),
        Call::Auth(AuthCall::UserAdd(pb::AuthUserAddRequest {
            name: "nopw".to_owned(),
            password: none.to_owned(),
            options: Some(quorate_proto::authpb::UserAddOptions { no_password: true }),
            ..Default::default()
        })),
        Call::Auth(GrantRole("root", "root")),
        Call::Auth(Enable),
    ] {
        let answer = wire.call(call).await;
        assert!(answer.contains("header"), "{answer}");
    }
    let mut tokens =
        vec![wire.login("root", root).await.unwrap(), wire.login("u", user).await.unwrap()];
    assert!(wire.login("u", wrong).await.is_err());
    assert!(wire.login("nopw", none).await.is_err());
    let as_root = wire.with_token(&tokens[0]);
    assert!(as_root.call(change_password("u", new)).await.contains("header"));
    tokens.push(wire.login("u", new).await.unwrap());
    tokens.push("Forged-token-6.77".to_owned());
    for token in &tokens {
        wire.with_token(token).call(Call::get("k")).await;
    }
    (passwords.into(), tokens)
}

async fn check(extra: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    // Log everything, and treat every request as slow.
    let verbose_flags =
        ["--bcrypt-cost=4", "--log-level=debug", "--warning-unary-request-duration=1ns"];
    let mut cluster = ours(dir.path(), 1, &[&verbose_flags, extra].concat());
    let wire = Caller::to(&cluster.client_urls()[0]).await;
    let (passwords, tokens) = run_scenario(&wire).await;
    cluster.stop().unwrap();
    let log = cluster.members[0].process.log.clone();
    let text = std::fs::read_to_string(&log).unwrap();
    assert!(
        text.contains("/etcdserverpb.Auth/Authenticate"),
        "the log does not list requests:\n{text}"
    );
    for secret in passwords.iter().copied().chain(tokens.iter().map(String::as_str)) {
        assert!(!text.contains(secret), "{secret} in the log:\n{text}");
    }
    assert!(!text.contains("$2a$"), "a hash in the log:\n{text}");
    for (path, contents) in tree(dir.path()) {
        let contents = contents.unwrap_or_default();
        for secret in &passwords {
            let found = memchr::memmem::find(&contents, secret.as_bytes());
            assert!(found.is_none(), "{secret} in {}", path.display());
        }
    }
}

#[tokio::test]
#[ignore = "long"]
async fn simple_tokens_leave_no_trace() {
    check(&[]).await;
}

/// Also checks the signing key.
#[tokio::test]
async fn signed_tokens_leave_no_trace() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(secret.path(), "Secret-user-2").unwrap();
    let flag = format!("--auth-token=jwt,sign-method=HS384,priv-key={}", secret.path().display());
    check(&[&flag]).await;
}
