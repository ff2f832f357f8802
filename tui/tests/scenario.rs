//! The dashboard's part of `cargo test`: the real binary on a pseudo-terminal, with a Quorate cluster. The `terminal` suite has
//! the details, and needs tmux.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "terminal/screen.rs"]
mod screen;

use std::io::{Read, Write};
use std::process::Child;
use std::time::Duration;

use pty_process::blocking::{Command, Pty};
use testbed::programs;
use testbed::temporary::{Cluster, Setup};
use testbed::wait::block_until;

use screen::leader;

const ROWS: u16 = 36;
const COLUMNS: u16 = 120;
const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn the_dashboard_follows_the_loss_and_return_of_the_leader() {
    let setup = Setup { server: programs::server().to_owned(), n_members: 3, flags: vec![] };
    let mut cluster = Cluster::start_as(setup);
    let mut dashboard = Dashboard::open(&cluster);
    let old = dashboard.wait_for("3 of 3 alive, can lose 1", |_| true);
    cluster.kill(old - 1);
    dashboard.wait_for("2 of 3 alive, can lose 0", |new| new != old);
    cluster.restart(old - 1);
    dashboard.wait_for("3 of 3 alive, can lose 1", |_| true);

    dashboard.terminal.write_all(b"q").unwrap();
    let status = block_until("the dashboard to exit", TIMEOUT, || {
        dashboard.screen();
        dashboard.process.try_wait().unwrap()
    });
    assert!(status.success(), "{}", dashboard.screen());
}

/// Dropping it hangs up the terminal, which ends the process.
struct Dashboard {
    process: Child,
    terminal: Pty,
    emulator: vt100::Parser,
}

impl Dashboard {
    fn open(cluster: &Cluster) -> Self {
        let (terminal, other_end) = pty_process::blocking::open().unwrap();
        terminal.resize(pty_process::Size::new(ROWS, COLUMNS)).unwrap();
        rustix::io::ioctl_fionbio(&terminal, true).unwrap();
        let command = Command::new(programs::quorate())
            .args(["--refresh=250ms", "--endpoints", &cluster.endpoints().join(",")])
            .env_clear()
            .envs([("TERM", "xterm"), ("LANG", "C.UTF-8"), ("QUORATE_HOST_ROOT", "/nonexistent")])
            .env("HOME", cluster.dir());
        let process = command.spawn(other_end).unwrap();
        Self {
            process,
            terminal,
            emulator: vt100::Parser::new(ROWS.try_into().unwrap(), COLUMNS.try_into().unwrap(), 0),
        }
    }

    fn screen(&mut self) -> String {
        let mut printed = Vec::new();
        // This always ends in an error: there is no more output yet, or the process has exited.
        self.terminal.read_to_end(&mut printed).ok();
        self.emulator.process(&printed);
        Vec::from_iter(self.emulator.screen().rows(0, COLUMNS)).join("\n")
    }

    /// Waits for this text and an expected leader, and returns the leader's number.
    fn wait_for(&mut self, text: &str, is_expected: impl Fn(usize) -> bool) -> usize {
        block_until(text, TIMEOUT, || {
            let screen = self.screen();
            leader(&screen).filter(|n| screen.contains(text) && is_expected(*n)).ok_or(screen)
        })
    }
}
