//! Compares which certificates Quorate and etcd 3.7.4 accept: from a client, from a server, and between peers.

mod cases;
mod comparison;
