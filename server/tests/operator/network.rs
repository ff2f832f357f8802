//! Moves a thread into an isolated network namespace. This needs root.

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::fd::AsFd;
use std::process::{Command, Stdio};

/// Moves this thread, and the threads and processes that it starts later, into a new network namespace. That has `lo`, and
/// an `eth0` that leads nowhere. The shell commands in `setup` assign the addresses.
pub fn enter_new_network(setup: &str) {
    let script = format!(
        "ip link add eth0 type veth peer name wire
         for link in lo wire eth0; do ip link set $link up; done
         {setup}
         echo ready; exec cat"
    );
    let mut unshare = Command::new("unshare");
    unshare.args(["--net", "sh", "-ec", &script]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut holder = unshare.spawn().unwrap();
    let mut line = String::new();
    BufReader::new(holder.stdout.take().unwrap()).read_line(&mut line).unwrap();
    assert_eq!(line, "ready\n", "cannot set up the network; this needs root and IPv6");
    let network = File::open(format!("/proc/{}/ns/net", holder.id())).unwrap();
    move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
    // This closes its input, which ends it.
    holder.wait().unwrap();
}
