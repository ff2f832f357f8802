//! Moves a thread into an isolated network namespace. This needs root.

use testbed::NetworkNamespace;

/// Moves this thread, and the threads and processes that it starts later, into a new network namespace. That has `lo`, and
/// an `eth0` that leads nowhere. The shell commands in `setup` assign the addresses.
pub fn enter_new_network(setup: &str) {
    let script = format!(
        "ip link add eth0 type veth peer name wire
         for link in wire eth0; do ip link set $link up; done
         {setup}"
    );
    let network = NetworkNamespace::create().unwrap();
    network.run(&script).expect("cannot set up the network; this needs IPv6");
    network.enter().unwrap();
}
