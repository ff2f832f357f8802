//! The choice of the endpoint, the CA and the client certificate.

use testbed::Leaf;

use crate::fixture::{Fixture, Running, assert_contains};

const COMMAND: &str = "etcd --listen-client-urls=https://0.0.0.0:2379 --advertise-client-urls=https://kv.example:2379 \
    --trusted-ca-file=/tls/clients.crt --cert-file=/tls/server.crt --key-file=/tls/server.key \
    --peer-cert-file=/tls/peer.crt --peer-key-file=/tls/peer.key";

#[test]
fn only_a_certificate_that_the_server_accepts_is_chosen() {
    let host = Fixture::running(Running { command: COMMAND, ..Running::default() });
    let (pki, other) = (host.ca("/tls/clients.crt"), host.ca("/other/ca.crt"));
    host.issue(&pki, "/tls/server.crt", Leaf { calls: false, ..Leaf::default() });
    assert_eq!(host.tls(), ["/tls/clients.crt", "", ""]);
    assert_contains(&host.problems(), "/tls/server.crt lacks the clientAuth usage");

    host.issue(&pki, "/tls/client.crt", Leaf { is_expired: true, ..Leaf::default() });
    host.issue(&other, "/tls/root.crt", Leaf::default());
    host.issue(&pki, "/tls/peer.crt", Leaf::default());
    assert_eq!(host.tls(), ["/tls/clients.crt", "/tls/peer.crt", "/tls/peer.key"]);
}

#[test]
fn the_endpoint_and_the_ca_match_the_servers_certificate() {
    let host = Fixture::running(Running { command: COMMAND, ..Running::default() });
    host.ca("/tls/clients.crt");
    let servers = host.ca("/tls/ca.crt");
    for name in ["127.0.0.1", "localhost", "0.0.0.0", "kv.example"] {
        host.issue(&servers, "/tls/server.crt", Leaf { names: &[name], ..Leaf::default() });
        assert_eq!(host.single().endpoints, [format!("https://{name}:2379")]);
    }
    assert_eq!(host.tls()[0], "/tls/ca.crt");
}
