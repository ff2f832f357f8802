//! An inspectable terminal: a private tmux server with one pane that runs a plain shell.

use std::process::Command;

use testbed::wait::{Polling, block_until};

/// How long to wait for text to appear. Generous, because the host may be busy.
const POLLING: Polling = Polling::secs(30).every_ms(30);

const PROMPT: &str = "shell-is-ready:";

/// The tmux server is killed on drop.
pub struct Terminal {
    socket: String,
}

impl Terminal {
    /// Opens a terminal of this size and waits for its shell.
    pub fn open(width: u16, height: u16) -> Self {
        let terminal = Self { socket: format!("quorate-{:016x}", rand::random::<u64>()) };
        let (width, height) = (width.to_string(), height.to_string());
        // A shell without user configuration, with a known prompt.
        let shell = format!(
            "env -u NO_COLOR RUST_BACKTRACE=0 PS1='{PROMPT} ' LC_ALL=C.UTF-8 bash --norc --noprofile -i"
        );
        terminal.tmux(&["new-session", "-d", "-s", "t", "-x", &width, "-y", &height, &shell]);
        terminal.wait_for(PROMPT);
        // Text copied with OSC 52 goes into tmux's buffer.
        terminal.tmux(&["set-option", "-s", "set-clipboard", "on"]);
        terminal
    }

    /// Waits until the clipboard contains `text`, and returns its content.
    pub fn copied(&self, text: &str) -> String {
        block_until(&format!("{text:?} to be copied"), POLLING, || {
            let mut command = Command::new("tmux");
            let output = command.args(["-L", &self.socket, "show-buffer"]).output();
            let copied = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
            let copied = copied.unwrap_or_default();
            if copied.contains(text) { Ok(copied) } else { Err(copied) }
        })
    }

    fn tmux(&self, arguments: &[&str]) -> String {
        let mut command = Command::new("tmux");
        command.args(["-L", &self.socket, "-f", "/dev/null", "-u"]).args(arguments);
        let output = command.output().unwrap_or_else(|error| {
            panic!(
                "tmux cannot be started: {error}. Install it, for example by `apt install tmux`."
            )
        });
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "tmux {arguments:?}: {errors}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    pub fn screen(&self) -> String {
        self.tmux(&["capture-pane", "-p", "-t", "t"])
    }

    /// What the screen shows, with the escape sequences of its styles.
    pub fn styled_screen(&self) -> String {
        self.tmux(&["capture-pane", "-p", "-e", "-t", "t"])
    }

    pub fn type_line(&self, line: &str) {
        self.type_text(line);
        self.press("Enter");
    }

    /// Types a line, and waits for a text.
    pub fn enter(&self, line: &str, expected: &str) -> String {
        self.type_line(line);
        self.wait_for(expected)
    }

    /// Presses the keys whose names `keys` lists, and waits for a text.
    pub fn press_for(&self, keys: &str, expected: &str) -> String {
        keys.split(' ').for_each(|key| self.press(key));
        self.wait_for(expected)
    }

    pub fn type_text(&self, text: &str) {
        self.tmux(&["send-keys", "-t", "t", "-l", text]);
    }

    /// Whether the running program has enabled mouse capture.
    pub fn has_mouse(&self) -> bool {
        self.tmux(&["display-message", "-p", "-t", "t", "#{mouse_any_flag}"]).trim() == "1"
    }

    /// Sends a left click on a zero-based cell, as SGR mouse sequences.
    pub fn click(&self, column: usize, line: usize) {
        let (x, y) = (column + 1, line + 1);
        self.type_text(&format!("\x1b[<0;{x};{y}M\x1b[<0;{x};{y}m"));
    }

    /// Presses a key by tmux's name for it.
    pub fn press(&self, key: &str) {
        self.tmux(&["send-keys", "-t", "t", key]);
    }

    pub fn resize(&self, width: u16, height: u16) {
        let [width, height] = [width, height].map(|size| size.to_string());
        self.tmux(&["resize-window", "-t", "t", "-x", &width, "-y", &height]);
    }

    /// Waits until the screen shows a text.
    pub fn wait_for(&self, text: &str) -> String {
        self.wait_until(&format!("{text:?}"), |screen| screen.contains(text))
    }

    /// Waits until the screen shows all of these texts at once. A frame arrives in several writes, so one text does not
    /// prove that the rows below it have been drawn.
    pub fn wait_for_all(&self, texts: &[&str]) -> String {
        self.wait_until(&format!("{texts:?}"), |screen| {
            texts.iter().all(|text| screen.contains(text))
        })
    }

    /// Waits until the screen satisfies `fits`.
    pub fn wait_until(&self, what: &str, fits: impl Fn(&str) -> bool) -> String {
        block_until(what, POLLING, || {
            let screen = self.screen();
            if fits(&screen) { Ok(screen) } else { Err(screen) }
        })
    }

    /// The PID of the shell's current child.
    pub fn child(&self) -> i32 {
        let shell = self.tmux(&["display-message", "-p", "-t", "t", "#{pane_pid}"]);
        let shell = shell.trim();
        let children = std::fs::read_to_string(format!("/proc/{shell}/task/{shell}/children"));
        let children = children.expect("the shell runs");
        children.split_whitespace().next().and_then(|pid| pid.parse().ok()).expect("a child runs")
    }

    /// The peak resident memory of that child.
    pub fn peak_kib(&self) -> u64 {
        let pid = self.child().cast_unsigned();
        testbed::Usage::of(pid).expect("the child runs").peak_rss_bytes >> 10
    }

    /// The terminal's `stty` settings.
    pub fn line_settings(&self) -> String {
        // The marker is unique, because the screen can still show the output of the previous call.
        let marker = format!("settings-{:08x}", rand::random::<u32>());
        self.type_line(&format!("clear; echo {marker} $(stty -g) so"));
        self.wait_until("the line settings", |screen| {
            screen.starts_with(marker.as_str()) && screen.trim_end().ends_with(PROMPT)
        });
        // Long lines are shown wrapped; `-J` joins them.
        let screen = self.tmux(&["capture-pane", "-p", "-J", "-t", "t"]);
        let words: Vec<_> = screen.split_whitespace().collect();
        let at =
            words.iter().position(|word| *word == marker.as_str()).expect("the line was shown");
        words[at + 1].to_owned()
    }

    /// Asserts that the program restored the terminal when it exited.
    pub fn assert_clean(&self, settings_before: &str) {
        self.wait_until("the shell's prompt", |screen| screen.trim_end().ends_with(PROMPT));
        let state = "alternate #{alternate_on}, cursor #{cursor_flag}, mouse #{mouse_any_flag}";
        let state = self.tmux(&["display-message", "-p", "-t", "t", state]);
        assert_eq!(state.trim(), "alternate 0, cursor 1, mouse 0");
        assert_eq!(self.line_settings(), settings_before, "raw mode was left on");
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = Command::new("tmux").args(["-L", &self.socket, "kill-server"]).output();
    }
}
