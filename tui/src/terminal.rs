//! Takes the terminal and always gives it back: at the end, on errors, on a panic of any thread, on signals.
//!
//! The mouse is taken only while the operator wants it, because that takes text selection away. Pastes are bracketed, so
//! that no pasted letter counts as a key.

use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

use crossterm::clipboard::CopyToClipboard;
use crossterm::event::{
    DisableBracketedPaste, DisableMouseCapture, EnableBracketedPaste, EnableMouseCapture,
};
use crossterm::terminal::{EnterAlternateScreen, LeaveAlternateScreen};
use crossterm::{cursor, execute, terminal};
use ratatui::Terminal;
use ratatui::backend::CrosstermBackend;

use crate::system;

/// Whether the terminal is ours now. The one global: a panic hook has nobody to ask.
static IS_TAKEN: AtomicBool = AtomicBool::new(false);

/// Whether another program has the terminal, and with it the keys that send signals.
static IS_LENT: AtomicBool = AtomicBool::new(false);

/// The exit code of a Rust program that panicked.
const PANIC_EXIT_CODE: i32 = 101;

/// What a shell ends with where there is no such program.
const NOT_FOUND: i32 = 127;

/// The terminal while it is ours. Dropping it gives it back.
pub struct Screen {
    terminal: Terminal<CrosstermBackend<io::Stdout>>,
    has_mouse: bool,
}

impl Screen {
    /// Takes the terminal: raw mode, alternate screen, no cursor.
    ///
    /// # Errors
    /// Standard input or output is no terminal, or it cannot be set up.
    pub fn take() -> io::Result<Self> {
        if !io::stdin().is_terminal() || !io::stdout().is_terminal() {
            return Err(io::Error::other(
                "the dashboard needs a terminal. Use --once or --output json without one.",
            ));
        }
        restore_on_panic();
        enter()?;
        let terminal = Terminal::new(CrosstermBackend::new(io::stdout()));
        terminal.map(|terminal| Self { terminal, has_mouse: false }).inspect_err(|_| give_back())
    }

    /// Draws a frame.
    ///
    /// # Errors
    /// The terminal is gone.
    pub fn draw(&mut self, draw: impl FnOnce(&mut ratatui::buffer::Buffer)) -> io::Result<()> {
        self.terminal.draw(|frame| draw(frame.buffer_mut()))?;
        Ok(())
    }

    /// Draws everything anew with the next frame, also what another program has written over.
    ///
    /// # Errors
    /// The terminal is gone.
    pub fn redraw(&mut self) -> io::Result<()> {
        // `Terminal::clear` would ask the terminal where the cursor is.
        execute!(io::stdout(), terminal::Clear(terminal::ClearType::All))?;
        self.terminal = Terminal::new(CrosstermBackend::new(io::stdout()))?;
        Ok(())
    }

    /// Takes the mouse, or leaves it to the terminal.
    ///
    /// # Errors
    /// The terminal is gone.
    pub fn set_mouse(&mut self, is_ours: bool) -> io::Result<()> {
        self.has_mouse = is_ours;
        if is_ours {
            execute!(io::stdout(), EnableMouseCapture)
        } else {
            execute!(io::stdout(), DisableMouseCapture)
        }
    }

    /// Puts a text into the clipboard of the machine that the terminal runs on (OSC 52), also through ssh. tmux takes that from no
    /// program unless told to, but from itself.
    ///
    /// # Errors
    /// The terminal is gone.
    pub fn copy(&mut self, text: &str) -> io::Result<()> {
        if std::env::var_os("TMUX").is_some() && tmux_copies(text).is_ok_and(|is_done| is_done) {
            return Ok(());
        }
        execute!(io::stdout(), CopyToClipboard::to_clipboard_from(text))
    }

    /// Gives the terminal to another program and takes it again when that has ended and its last words were read. Gives
    /// whether it did what it was to do. It finds the password of our login in its environment, where no other user sees it.
    ///
    /// # Errors
    /// The terminal is gone.
    pub fn hand_over(&mut self, program: &[String], password: Option<&str>) -> io::Result<bool> {
        let Some((name, arguments)) = program.split_first() else { return Ok(false) };
        let mut command = Command::new(name);
        command
            .args(arguments)
            .envs(password.map(|password| ("QUORATE_BACKUP_PASSWORD", password)));
        let ended = lend(&mut command);
        let is_well = ended.as_ref().is_ok_and(std::process::ExitStatus::success);
        let ended = match ended {
            Ok(status) => format!("{name} finished ({status})."),
            Err(error) => format!("Cannot start {name}: {error}."),
        };
        println!("\n{ended} Press Enter to return to the dashboard.");
        io::stdin().read_line(&mut String::new())?;
        self.take_again()?;
        Ok(is_well)
    }

    /// Has the operator's editor change a file. Gives why it did not.
    ///
    /// # Errors
    /// The terminal is gone.
    pub fn edit(&mut self, path: &Path) -> io::Result<Result<(), String>> {
        let of = |name| std::env::var(name).ok().filter(|editor| !editor.trim().is_empty());
        let editor = of("VISUAL").or_else(|| of("EDITOR"));
        let editor = editor.as_deref().unwrap_or(system::EDITOR);
        let ended = lend(&mut system::editor(editor, path));
        self.take_again()?;
        Ok(match ended {
            Ok(status) if status.success() => Ok(()),
            Ok(status) if status.code() == Some(NOT_FOUND) => {
                Err(format!("editor {editor} not found: set $EDITOR"))
            }
            Ok(status) => Err(format!("edit discarded: {editor} failed ({status})")),
            Err(error) => Err(format!("cannot start {editor}: {error}")),
        })
    }

    fn take_again(&mut self) -> io::Result<()> {
        IS_LENT.store(false, Ordering::SeqCst);
        enter()?;
        if self.has_mouse {
            execute!(io::stdout(), EnableMouseCapture)?;
        }
        self.redraw()
    }

    /// Gives the terminal to the shell until it continues us, then takes it again.
    ///
    /// # Errors
    /// The terminal is gone.
    pub fn suspend(&mut self) -> io::Result<()> {
        give_back();
        system::stop_ourselves()?;
        // Here again after `fg`.
        self.take_again()
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        give_back();
    }
}

/// Has tmux keep a text for its own paste key, and pass it on to the terminal.
fn tmux_copies(text: &str) -> io::Result<bool> {
    let mut command = Command::new("tmux");
    command.args(["load-buffer", "-w", "-"]).stdin(Stdio::piped());
    let mut tmux = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    if let Some(mut input) = tmux.stdin.take() {
        input.write_all(text.as_bytes())?;
    }
    tmux.wait().map(|status| status.success())
}

/// Runs a program that has the terminal until it ends.
fn lend(command: &mut Command) -> io::Result<ExitStatus> {
    give_back();
    IS_LENT.store(true, Ordering::SeqCst);
    command.status()
}

fn enter() -> io::Result<()> {
    IS_TAKEN.store(true, Ordering::SeqCst);
    let taken = terminal::enable_raw_mode().and_then(|()| {
        // Where there is no other screen (the Linux console), old text would stand between the figures.
        let clear = terminal::Clear(terminal::ClearType::All);
        execute!(io::stdout(), EnterAlternateScreen, clear, EnableBracketedPaste, cursor::Hide)
    });
    taken.inspect_err(|_| give_back())
}

/// Whether another program has the terminal.
pub fn is_lent() -> bool {
    IS_LENT.load(Ordering::SeqCst)
}

/// Gives the terminal back if it is ours. Safe to call from anywhere, any number of times.
pub fn give_back() {
    if !IS_TAKEN.swap(false, Ordering::SeqCst) {
        return;
    }
    // The terminal may be gone already; there is nobody left to tell.
    let _ = terminal::disable_raw_mode();
    let _ = execute!(
        io::stdout(),
        DisableMouseCapture,
        DisableBracketedPaste,
        terminal::Clear(terminal::ClearType::All),
        cursor::MoveTo(0, 0),
        LeaveAlternateScreen,
        cursor::Show
    );
    let _ = io::stdout().flush();
}

/// Gives raw mode back without writing, for a terminal that takes no output any more.
pub fn give_back_without_output() {
    if IS_TAKEN.swap(false, Ordering::SeqCst) {
        let _ = terminal::disable_raw_mode();
    }
}

/// A panic anywhere ends the program with a usable terminal and a readable message: a dashboard whose worker is dead
/// would show old figures as if they were new.
fn restore_on_panic() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            give_back();
            print(panic);
            std::process::exit(PANIC_EXIT_CODE);
        }));
    });
}
