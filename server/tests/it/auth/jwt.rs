//! JWTs are interchangeable between etcd and Quorate, and both detect an outdated one.

use super::pair::{ANONYMOUS, Pair, accounts, add_user, auth, grant};
use crate::support::requests::{create, watch_of};
use crate::support::servers::ours;
use crate::wire::{AuthCall, Call, Caller};
use AuthCall::{Enable, GrantRole, Login, RoleAdd, UserGet};
use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der, PublicKeyX509Der};
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{
    ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaKeyPair,
};
use base64::Engine as _;
use quorate_proto::authpb::permission::Type::Readwrite;
use quorate_proto::etcdserverpb as pb;
use std::path::Path;
use std::time::Duration;

/// A key pair as PEM files.
struct Keys {
    dir: tempfile::TempDir,
    method: &'static str,
}

fn pem(label: &str, der: &[u8]) -> String {
    let body = base64::engine::general_purpose::STANDARD.encode(der);
    let lines: Vec<&str> =
        body.as_bytes().chunks(64).map(|line| std::str::from_utf8(line).unwrap()).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}

impl Keys {
    fn new(method: &'static str) -> Keys {
        let (private, public) = match method {
            "ES512" => {
                let key = EcdsaKeyPair::generate(&ECDSA_P521_SHA512_FIXED_SIGNING).unwrap();
                let public: PublicKeyX509Der<'_> = key.public_key().as_der().unwrap();
                (key.to_pkcs8v1().unwrap().as_ref().to_vec(), public.as_ref().to_vec())
            }
            "EdDSA" => {
                let key = Ed25519KeyPair::generate().unwrap();
                let private: Pkcs8V1Der<'_> = key.as_der().unwrap();
                let public: PublicKeyX509Der<'_> = key.public_key().as_der().unwrap();
                (private.as_ref().to_vec(), public.as_ref().to_vec())
            }
            _ => {
                let key = RsaKeyPair::generate(KeySize::Rsa2048).unwrap();
                let private: Pkcs8V1Der<'_> = key.as_der().unwrap();
                let public: PublicKeyX509Der<'_> = key.public_key().as_der().unwrap();
                (private.as_ref().to_vec(), public.as_ref().to_vec())
            }
        };
        let keys = Keys { dir: tempfile::tempdir().unwrap(), method };
        std::fs::write(keys.path("priv"), pem("PRIVATE KEY", &private)).unwrap();
        std::fs::write(keys.path("pub"), pem("PUBLIC KEY", &public)).unwrap();
        keys
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.dir.path().join(name)
    }

    fn flag(&self, with_private: bool) -> String {
        let show = |path: &Path| path.display().to_string();
        let mut flag = format!(
            "--auth-token=jwt,sign-method={},pub-key={},ttl=10m",
            self.method,
            show(&self.path("pub"))
        );
        if with_private {
            flag += &format!(",priv-key={}", show(&self.path("priv")));
        }
        flag
    }
}

async fn set_up(pair: &mut Pair) {
    let calls = [add_user("root", "rootpw"), add_user("u", "pw")];
    pair.send_as(ANONYMOUS, calls).await;
    let calls = vec![RoleAdd("r"), GrantRole("root", "root"), GrantRole("u", "r")];
    pair.send_all(auth(ANONYMOUS, calls)).await;
    pair.ask((ANONYMOUS, grant("r", Readwrite, "k", ""))).await;
    pair.send_all(auth(ANONYMOUS, vec![Enable])).await;
}

/// Each server accepts the other's tokens, and both reject them as outdated after a role change.
async fn check_token_exchange(method: &'static str) {
    let keys = Keys::new(method);
    let mut pair = Pair::start(&[&keys.flag(true)]).await;
    set_up(&mut pair).await;
    pair.login("root", "rootpw").await;
    pair.login("u", "pw").await;
    let watch = Call::Watch(vec![create(watch_of("k", ""))], 1);
    let asked = [
        Call::get("k"),
        Call::put("k", ""),
        Call::put("z", ""),
        watch,
        Call::Auth(UserGet("u")),
        Call::Auth(UserGet("root")),
    ];
    for round in ["fresh", "old"] {
        for call in &asked {
            pair.ask(("u", call.clone())).await;
        }
        // Use each server's tokens on the other.
        pair.swap_tokens();
        for call in &asked {
            let output = pair.ask(("u", call.clone())).await;
            assert_eq!(round == "old", output.contains("is old"), "{method} {call:?}: {output}");
            if round == "old" {
                break;
            }
        }
        pair.swap_tokens();
        pair.send_all(auth("root", vec![RoleAdd("q")])).await;
    }
    // Root-only queries do not check the auth revision.
    pair.send_all(auth("root", vec![UserGet("u")])).await;
    pair.login("u", "pw").await;
    pair.ask(("u", Call::put("k", ""))).await;
    pair.finish(25);
}

#[tokio::test]
async fn rsa_tokens_are_compatible_with_etcd() {
    check_token_exchange("PS256").await;
}

/// Uses the largest curve.
#[tokio::test]
async fn ecdsa_tokens_are_compatible_with_etcd() {
    check_token_exchange("ES512").await;
}

/// A member with only a public key verifies tokens but cannot issue them.
#[tokio::test]
async fn a_public_key_only_verifies() {
    let keys = Keys::new("EdDSA");
    let mut pair = Pair::start(&[&keys.flag(false)]).await;
    set_up(&mut pair).await;
    pair.ask((ANONYMOUS, Call::Auth(Login("u", "pw")))).await;
    pair.ask((ANONYMOUS, Call::Auth(Login("u", "wrong")))).await;
    pair.ask((ANONYMOUS, Call::put("k", ""))).await;
    pair.finish(10);
}

/// Sends renewals on one stream. Returns the leases of the responses, and the error that ended the stream.
async fn renew(wire: &Caller, ids: Vec<i64>) -> (Vec<i64>, Option<String>) {
    let requests = tokio_stream::iter(ids.into_iter().map(|id| pb::LeaseKeepAliveRequest { id }));
    let responses = wire.lease().lease_keep_alive(wire.request(requests)).await;
    let (mut responses, mut renewed) = (responses.unwrap().into_inner(), Vec::new());
    loop {
        match responses.message().await {
            Ok(Some(response)) => renewed.push(response.id),
            end => return (renewed, end.err().map(|status| status.message().to_owned())),
        }
    }
}

/// One verification of the token serves the renewals that wait together, but each lease's keys are still checked.
#[tokio::test]
async fn renewals_share_the_verification_of_their_token() {
    let (keys, dir) = (Keys::new("ES512"), tempfile::tempdir().unwrap());
    let cluster = ours(dir.path(), 1, &[&keys.flag(true), "--bcrypt-cost=4"]);
    let wire = Caller::to(&cluster.client_urls()[0]).await;
    let mut calls = accounts("rootpw", "pw", vec![grant("r", Readwrite, "k", "")]);
    for (id, key) in [(1, "k"), (2, "z")] {
        calls.push(Call::Grant(pb::LeaseGrantRequest { id, ttl: 600 }));
        calls.push(Call::Put(pb::PutRequest { key: key.into(), lease: id, ..Default::default() }));
    }
    for call in calls {
        assert!(wire.call(call).await.contains("header"));
    }
    let cpu_time = async |wire: &Caller| {
        let before = cluster.usage().unwrap();
        assert_eq!(renew(wire, vec![1; 5000]).await, (vec![1; 5000], None));
        cluster.usage().unwrap() - before
    };
    let without_token = cpu_time(&wire).await;
    assert!(wire.call(Call::Auth(Enable)).await.contains("header"));
    let user = wire.as_user("u", "pw").await;
    let with_token = cpu_time(&user).await;
    // Verifying the token 5,000 times takes over a second. The kernel counts CPU time in steps of 10 ms.
    let limit = 2 * without_token + Duration::from_millis(200);
    assert!(
        with_token < limit,
        "{with_token:?} of CPU time, and {without_token:?} without a token"
    );

    let denied = Some("etcdserver: permission denied".to_owned());
    assert_eq!(renew(&user, vec![1, 9, 1, 2, 1]).await, (vec![1, 9, 1], denied));
}
