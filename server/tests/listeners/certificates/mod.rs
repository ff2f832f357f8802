//! Compares which certificates Quorate and etcd 3.7.4 accept: from a client, from a server or a store, and between peers.

mod cases;
mod comparison;
