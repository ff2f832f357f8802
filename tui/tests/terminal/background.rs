//! The theme follows the terminal's background. The test plays the terminal, so that it can reply late, in parts or never.

use std::io::{Read, Write};
use std::process::Child;
use std::time::Duration;

use pty_process::blocking::{Command, Pty};
use testbed::programs;
use testbed::wait::block_until;

const QUERY: &str = "\x1b]11;?";
/// The colour of titles in each theme.
const NEUTRAL: u8 = 31;
const DARK: u8 = 80;
const LIGHT: u8 = 24;

struct Dashboard {
    process: Child,
    terminal: Pty,
    emulator: vt100::Parser,
    output: Vec<u8>,
    _home: tempfile::TempDir,
}

impl Dashboard {
    /// Types `:ab` before the dashboard has asked. It needs no cluster.
    fn open(flags: &[&str]) -> Self {
        let home = tempfile::tempdir().expect("a directory");
        let (terminal, other_end) = pty_process::blocking::open().expect("a terminal");
        terminal.resize(pty_process::Size::new(24, 80)).expect("a size");
        rustix::io::ioctl_fionbio(&terminal, true).expect("no blocking");
        let command = Command::new(programs::quorate())
            .arg(format!("--endpoints=unix://{}/none", home.path().display()))
            .args(flags)
            .env_clear()
            .envs([("TERM", "xterm-256color"), ("QUORATE_HOST_ROOT", "/nonexistent")])
            .env("HOME", home.path());
        (&terminal).write_all(b":ab").expect("typing");
        let process = command.spawn(other_end).expect("the dashboard");
        let [rows, columns] = [24_u16, 80].map(|size| size.try_into().expect("not zero"));
        let emulator = vt100::Parser::new(rows, columns, 0);
        Self { process, terminal, emulator, output: Vec::new(), _home: home }
    }

    fn send(&mut self, text: &str) {
        self.terminal.write_all(text.as_bytes()).expect("typing");
    }

    /// Waits for exactly this command line, in this colour, with the terminal's cursor at its end.
    fn wait_for(&mut self, line: &str, colour: u8) {
        block_until(line, Duration::from_secs(30), || {
            let start = self.output.len();
            // This always ends in an error: there is no more output yet.
            self.terminal.read_to_end(&mut self.output).ok();
            self.emulator.process(&self.output[start..]);
            let screen = self.emulator.screen();
            let (row, column) = screen.cursor_position();
            let fits = screen.contents().contains(&format!(" {line}▏"))
                && screen.cell(22, 1).map(vt100::Cell::fgcolor) == Some(vt100::Color::Idx(colour))
                && !screen.hide_cursor()
                && (row, usize::from(column)) == (22, line.len() + 1);
            if fits { Ok(()) } else { Err(screen.contents()) }
        });
    }

    fn n_queries(&self) -> usize {
        String::from_utf8_lossy(&self.output).matches(QUERY).count()
    }
}

impl Drop for Dashboard {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn a_late_reply_sets_the_theme_and_is_no_input() {
    for (parts, colour) in [
        (&["c\x1b]11;rgb:ffff/ffff/dddd\x07d"][..], LIGHT),
        (&["c\x1b]1", "1;rgb:1e1e/1e", "1e/2E2E\x1b", "\\d"], DARK),
        (&["cd", "\x1b]11;rgb:00/00/00\x1b\\"], DARK),
        (&["c\x1b]11;nonsense\x07d"], NEUTRAL),
    ] {
        let mut dashboard = Dashboard::open(&[]);
        dashboard.wait_for(":ab", NEUTRAL);
        for part in parts {
            dashboard.send(part);
            std::thread::sleep(Duration::from_millis(50));
        }
        dashboard.wait_for(":abcd", colour);
        assert_eq!(dashboard.n_queries(), 1);
    }
}

#[test]
fn keys_that_resemble_a_reply_are_delivered() {
    let mut dashboard = Dashboard::open(&[]);
    dashboard.wait_for(":ab", NEUTRAL);
    // Alt-] counts as Esc and `]`, and so closes the palette.
    dashboard.send("\x1b]:x");
    dashboard.wait_for(":x", NEUTRAL);
}

#[test]
fn a_chosen_theme_stays() {
    let mut dashboard = Dashboard::open(&["--theme=light"]);
    dashboard.wait_for(":ab", LIGHT);
    assert_eq!(dashboard.n_queries(), 0);
    let mut dashboard = Dashboard::open(&[]);
    dashboard.wait_for(":ab", NEUTRAL);
    dashboard.send("\x15theme light\r\x1b]11;rgb:00/00/00\x07:x");
    dashboard.wait_for(":x", LIGHT);
}
