//! Free ports of the loopback interface.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result};

/// Below the ephemeral range. Otherwise a client that keeps retrying a stopped server could be assigned that server's port.
const PORTS: Range<u16> = 12_000..32_000;
/// The distance between the first ports of processes with consecutive PIDs.
const STRIDE: u32 = 997;

/// Ports are tried in sequence, because random picks would collide among the thousand ports of a run.
static N_TRIED: AtomicU32 = AtomicU32::new(0);

/// `n` ports that were free when checked. No port is returned twice until the whole range has been used.
pub fn free_ports(n: usize) -> Result<Vec<u16>> {
    (0..n).map(|_| next_free_port()).collect()
}

/// Like [`free_ports`], for one port. Panics if none is free.
pub fn free_port() -> u16 {
    next_free_port().expect("a free port")
}

/// An HTTP URL on loopback, on which nothing listens yet. Panics if no port is free.
pub fn free_url() -> String {
    format!("http://127.0.0.1:{}", free_port())
}

fn next_free_port() -> Result<u16> {
    let first = std::process::id().wrapping_mul(STRIDE);
    let mut candidates = PORTS.map(|_| {
        let offset = first.wrapping_add(N_TRIED.fetch_add(1, Ordering::Relaxed));
        PORTS.start + (offset % u32::from(PORTS.end - PORTS.start)) as u16
    });
    let is_free = |port: &u16| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    candidates.find(is_free).context("no free port on 127.0.0.1")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_differ_and_are_free() {
        let mut ports = free_ports(1000).unwrap();
        let _listener = TcpListener::bind((Ipv4Addr::LOCALHOST, ports[0])).unwrap();
        let all = free_ports(PORTS.len()).unwrap();
        assert!(!all.contains(&ports[0]));
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 1000);
    }
}
