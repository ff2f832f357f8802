//! Tests the listeners of real processes: client and peer TLS, certificate rotation and malicious input. The clients are etcdctl,
//! curl, openssl and raw sockets. Where possible, the results are compared with etcd 3.7.4.
// Test helpers fail by panicking, like the tests themselves.
#![allow(clippy::unwrap_used)]

mod abuse;
mod calls;
mod certificate_names;
mod certificates;
mod clients;
mod compressed;
mod conformance;
mod crowd;
mod early_rejection;
mod fixture;
mod floods;
mod gateway_http2;
mod grpc_headers;
mod http2;
mod http2_settings;
mod passwords;
mod rejected_certificates;
mod rotation;
mod start;
#[path = "../support/mod.rs"]
#[allow(dead_code, reason = "each suite uses a part of it")]
mod support;
mod tools;
mod wire;
