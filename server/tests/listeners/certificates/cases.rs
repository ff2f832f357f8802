//! The certificates, as recipes for `make.sh`. Each names the roles in which etcd accepts it: client, server and peer.
//!
//! openssl, cfssl and kubeadm are the real programs. cert-manager needs a cluster, so openssl imitates it.

use super::comparison::{Case, Difference, compare};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

const V1_NAMED_LIKE_ITS_CA: &str = "ca; SUBJECT=/CN=ca-$id cert leaf ca ''";
const V1_BELOW_A_V1_INTERMEDIATE: &str = "ca; cert middle ca ''; cert leaf middle ''; trust middle";
const NEGATIVE_SERIAL: &str = "ca; leaf '' -set_serial -5";

/// `docs/adr/0017-certificate-validation.md` lists these.
pub const INTENDED: &[(&str, Difference)] = &[
    (V1_NAMED_LIKE_ITS_CA, Difference::Rejected("has the same subject as its CA")),
    (V1_BELOW_A_V1_INTERMEDIATE, Difference::Rejected("intermediate CA is X.509 version 1")),
    (NEGATIVE_SERIAL, Difference::Accepted),
];

const KEYS: &[(&str, &str)] = &[
    ("csp", "key ca rsa:1024; ca; key leaf rsa:1024; leaf"),
    ("csp", "key ca rsa:2048; ca; key leaf rsa:3072; leaf '' -sha512"),
    ("csp", "key ca secp224r1; ca; key leaf secp384r1; leaf"),
    ("csp", "key ca ed25519; ca; key leaf secp521r1; leaf"),
    ("csp", "ca; key leaf ed25519; leaf"),
    ("c", "ca; key leaf rsa:2048; cert leaf ca ''"),
    ("", "ca; key leaf rsa:768; leaf"),
    ("", "ca; key leaf secp256k1; leaf"),
];

fn cases(table: &[(&'static str, &str)]) -> Vec<Case> {
    table.iter().map(|(roles, recipe)| Case::new(recipe, Some(roles))).collect()
}

#[test]
#[ignore = "long"]
fn keys() {
    compare(&cases(KEYS), "TLS1.3");
}

#[test]
#[ignore = "long"]
fn keys_with_tls_1_2() {
    compare(&cases(KEYS), "TLS1.2");
}

#[test]
#[ignore = "long"]
fn versions_and_signatures() {
    let table = [
        ("csp", "cert ca ca ''; leaf"),
        ("csp", "ca; cert middle ca ''; leaf; trust middle"),
        ("", "ca; cert middle ca ''; leaf"),
        ("c", V1_NAMED_LIKE_ITS_CA),
        ("c", V1_BELOW_A_V1_INTERMEDIATE),
        ("", NEGATIVE_SERIAL),
        ("csp", "ca '' -sha1; leaf"),
        ("", "ca; leaf '' -sha1"),
        ("", "ca; middle '' -sha224; leaf"),
        ("", "key ca rsa:1024; ca; leaf '' -md5"),
        ("", "key ca rsa:768; ca; leaf"),
        ("", "key ca ed448; ca; leaf"),
        (
            "csp",
            "key ca rsa:2048; ca; leaf '' -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest",
        ),
        (
            "",
            "key ca rsa:2048; ca; leaf '' -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max",
        ),
        ("csp", "ca; leaf; openssl pkey -in leaf.key | sed 's/PRIVATE/EC &/' > k; mv k leaf.key"),
    ];
    compare(&cases(&table), "TLS1.3");
}

#[test]
#[ignore = "long"]
fn usages_and_constraints() {
    let table = [
        ("c", "ca; leaf extendedKeyUsage=clientAuth"),
        ("s", "ca; leaf extendedKeyUsage=serverAuth"),
        ("csp", "ca; leaf extendedKeyUsage=anyExtendedKeyUsage"),
        ("", "ca; leaf extendedKeyUsage=codeSigning"),
        ("csp", "ca; leaf 'keyUsage=critical,dataEncipherment;nsCertType=email'"),
        ("csp", "ca; leaf $CA"),
        ("", "ca; leaf 1.2.3.4=critical,ASN1:NULL"),
        ("s", "ca extendedKeyUsage=serverAuth; leaf"),
        ("c", "ca; middle extendedKeyUsage=clientAuth; leaf"),
        ("", "ca keyUsage=digitalSignature; leaf"),
        ("", "cert ca ca keyUsage=keyCertSign; leaf"),
        ("", "ca; cert middle ca basicConstraints=CA:FALSE; leaf"),
        ("", "cert ca ca $CA,pathlen:0; middle; leaf"),
        ("csp", "ca 'nameConstraints=permitted%DNS:etcd.test'; SUBJECT=/CN=a.example leaf"),
        ("", "ca 'nameConstraints=excluded%IP:127.0.0.0/255.0.0.0'; leaf"),
    ];
    compare(&cases(&table), "TLS1.3");
}

#[test]
#[ignore = "long"]
fn chains_and_wrong_cas() {
    let table = [
        ("csp", "ca; middle; leaf; present leaf ca middle"),
        ("csp", "ca; middle; leaf; present leaf; trust middle"),
        ("", "ca; middle; leaf; present leaf"),
        ("csp", "ca; leaf; trust leaf"),
        ("csp", "cert leaf leaf subjectAltName=IP:127.0.0.1; trust leaf"),
        ("", "ca; cert leaf leaf subjectAltName=IP:127.0.0.1"),
        ("", "ca; rename ca other; ca; leaf $NO_IDS; present leaf ca; trust other"),
        ("csp", "ca; rename ca a; ca; rename ca b; ca; leaf $NO_IDS; trust a ca b"),
        ("csp", "ca; SUBJECT=/CN=ca-$id leaf $NO_IDS"),
        ("c", "ca; SUBJECT=/CN=CA-$id leaf \"$NO_IDS;extendedKeyUsage=clientAuth\""),
        ("", "ca; rename ca other; ca; SUBJECT=/CN=ca-$id leaf $NO_IDS; trust other"),
        ("", "cert ca ca basicConstraints=CA:FALSE; SUBJECT=/CN=ca-$id leaf $NO_IDS"),
        ("csp", "ca; leaf authorityKeyIdentifier=keyid,issuer:always; ca"),
        ("csp", "ca; middle; leaf; ca subjectKeyIdentifier=0102"),
        ("", "ca; middle; leaf; cert ca ca \"$CA,pathlen:0;subjectKeyIdentifier=0102\""),
        ("", "ca; leaf; SUBJECT=/CN=CA-$id ca"),
    ];
    compare(&cases(&table), "TLS1.3");
}

#[test]
#[ignore = "long"]
fn expiry_and_revocation() {
    let table = [
        ("", "ca; leaf '' -days -1"),
        ("", "ca; leaf; database -in leaf.csr -startdate 490101000000Z -days 9999 -out leaf.pem"),
        ("", "ca '' -days -1; leaf"),
        ("", "ca; middle '' -days -1; leaf"),
        ("csp", "ca '' -days -1; cp ca.pem old.pem; ca; leaf; present leaf old; trust old ca"),
        (
            "csp",
            "ca; middle '' -days -1; cp middle.pem old.pem; middle; leaf; present leaf old middle",
        ),
        ("csp", "ca '' -days -1; middle; leaf; trust ca middle"),
        ("s", "ca; leaf '' -set_serial 0x7E57"),
        ("s", "ca; middle '' -set_serial 0x7E57; leaf"),
    ];
    compare(&cases(&table), "TLS1.3");
}

/// A client's names do not matter. A peer's must also match its address, which `m1.etcd.test` resolves to.
#[test]
#[ignore = "long"]
fn names() {
    let table = [
        ("csp", "DNS:m1.etcd.test", "m1.etcd.test"),
        ("csp", "DNS:M1.Etcd.Test,IP:127.0.0.1", "m1.etcd.TEST"),
        ("csp", "DNS:*.etcd.test", "m1.etcd.test"),
        ("csp", "DNS:*.test", "etcd.test"),
        ("csp", "DNS:*.etcd.test", "m_1.etcd.test"),
        ("csp", "DNS:m1.etcd.test", "m1.etcd.test."),
        ("csp", "DNS:a b,DNS:*,DNS:m1.etcd.test,URI:spiffe://a/b,email:a@b.test", "m1.etcd.test"),
        ("csp", "IP:::ffff:127.0.0.1", "127.0.0.1"),
        ("c", "DNS:*.etcd.test", "etcd.test"),
        ("c", "DNS:*.test", "m1.etcd.test"),
        ("c", "DNS:m*.etcd.test,DNS:*1.etcd.test,DNS:m1.*.test,DNS:*.*.test", "m1.etcd.test"),
        ("c", "DNS:m1.etcd.test.,DNS:.etcd.test", "m1.etcd.test"),
        ("c", "DNS:*", "localhost"),
        ("c", "DNS:127.0.0.1,DNS:*.0.0.1", "127.0.0.1"),
        ("c", "IP:127.0.0.1", "m1.etcd.test"),
    ];
    let case = |(roles, names, host)| {
        let recipe = format!("ca; SUBJECT=/CN={host} SAN='{names}' leaf");
        Case { host, ..Case::new(&recipe, Some(roles)) }
    };
    compare(&table.map(case), "TLS1.3");
}

#[test]
#[ignore = "long"]
fn cfssl_and_cert_manager() {
    let table = [
        ("csp", r#"with_cfssl ecdsa 256 ca m1 '"127.0.0.1"' '"server auth", "client auth"'"#),
        (
            "csp",
            r#"with_cfssl rsa 2048 kubernetes kubernetes '"127.0.0.1"' '"server auth", "client auth"'"#,
        ),
        ("s", r#"with_cfssl ecdsa 384 ca m1 '"127.0.0.1", "*.etcd.test"' '"server auth"'"#),
        ("c", r#"with_cfssl rsa 2048 ca client '""' '"client auth"'"#),
        ("csp", "like_cert_manager rsa:2048"),
        ("csp", "like_cert_manager ed25519 extendedKeyUsage=serverAuth,clientAuth"),
        ("s", "like_cert_manager prime256v1 extendedKeyUsage=serverAuth"),
        // Its SelfSigned issuer, whose name is then empty too.
        (
            "csp",
            "SUBJECT=/ cert leaf leaf \"subjectAltName=critical,IP:127.0.0.1;basicConstraints=CA:FALSE;$NO_IDS\"; trust leaf",
        ),
    ];
    compare(&cases(&table), "TLS1.3");
}

#[test]
#[ignore = "long"]
fn kubeadm() {
    let program = testbed::kubernetes("kubeadm");
    let table = [
        ("csp", "RSA-2048 server"),
        ("csp", "ECDSA-P256 peer"),
        ("c", "RSA-2048 healthcheck-client"),
    ];
    let case = |(roles, arguments)| {
        Case::new(&format!("KUBEADM='{}' with_kubeadm {arguments}", program.display()), Some(roles))
    };
    compare(&table.map(case), "TLS1.3");
}

/// Combinations of the above. `QUORATE_TEST_SEED` is the first seed, and `QUORATE_TEST_SEEDS` their number.
#[test]
fn generated() {
    let variable = |name| std::env::var(name).ok().map(|value| value.parse::<u64>().unwrap());
    let first = variable("QUORATE_TEST_SEED").unwrap_or(0);
    let count = variable("QUORATE_TEST_SEEDS").unwrap_or_else(|| testbed::thorough(1, 10));
    let generated = (first..first + count).map(|seed| Case::new(&generate(seed), None));
    let version_1 = Case::new("ca; cert leaf ca ''", Some("c"));
    compare(&Vec::from_iter(generated.chain([version_1])), "TLS1.3");
}

fn generate(seed: u64) -> String {
    let rng = &mut StdRng::seed_from_u64(seed);
    let has_middle = rng.random_bool(0.5);
    // One fault hides all others, so each is rare.
    let mut pick = |harmless: &[&'static str], harmful: &[&'static str]| {
        let list = if rng.random_bool(0.06) { harmful } else { harmless };
        *list.choose(rng).unwrap()
    };
    let mut recipe = format!(": seed {seed}");
    for name in ["ca", "middle", "leaf"].into_iter().filter(|name| has_middle || *name != "middle")
    {
        let key =
            pick(&["prime256v1", "secp384r1", "secp521r1", "rsa:1024", "rsa:2048"], &["rsa:768"]);
        let usage = pick(
            &["", "extendedKeyUsage=serverAuth,clientAuth", "extendedKeyUsage=anyExtendedKeyUsage"],
            &["extendedKeyUsage=serverAuth", "extendedKeyUsage=clientAuth", "keyUsage=cRLSign"],
        );
        let ids =
            pick(&["", "$NO_IDS", "subjectKeyIdentifier=hash"], &["1.2.3.4=critical,ASN1:NULL"]);
        let option =
            pick(&["-sha256", "-sha384", "-sha512"], &["-sha1", "-days -1", "-set_serial 0x7E57"]);
        recipe += &format!("; key {name} {key}; {name} \"{usage};{ids}\" {option}");
    }
    let ending = match has_middle {
        true => pick(
            &[":", "trust middle", "trust ca middle", "present leaf middle ca"],
            &["present leaf"],
        ),
        false => pick(&[":", "present leaf ca", "trust leaf"], &["rm ca.key; ca"]),
    };
    format!("{recipe}; {ending}")
}
