//! Sets up the terminal and always restores it: on exit, on errors, on a panic in any thread, and on signals.
//!
//! Mouse capture is opt-in, because it disables text selection. Bracketed paste keeps pasted text from acting as keys.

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
use ratatui::buffer::Buffer;
use ratatui::layout::Position;

use crate::app::App;
use crate::style::Appearance;
use crate::terminal_input::TerminalInput;
use crate::{screens, system};

/// Whether the terminal is in raw mode on the alternate screen. Global, because the panic hook needs it.
static IS_DASHBOARD_MODE: AtomicBool = AtomicBool::new(false);

/// Whether an external program has the terminal. If so, signals from keys such as Ctrl-C are meant for that program.
static IS_RELEASED: AtomicBool = AtomicBool::new(false);

/// The exit code of a Rust program that panicked.
const PANIC_EXIT_CODE: i32 = 101;

/// The shell's exit code for "command not found".
const NOT_FOUND: i32 = 127;

/// The terminal in dashboard mode. Dropping it restores the terminal.
pub struct Screen {
    terminal: Terminal<CrosstermBackend<io::Stdout>>,
    has_mouse: bool,
    input: TerminalInput,
}

impl Screen {
    /// Enables raw mode and the alternate screen, and hides the cursor. Fails if stdin or stdout is not a terminal.
    pub fn take() -> io::Result<Self> {
        if !io::stdin().is_terminal() || !io::stdout().is_terminal() {
            return Err(io::Error::other(
                "the dashboard needs a terminal. Use --once or --output json without one.",
            ));
        }
        restore_on_panic();
        enter_dashboard_mode()?;
        let terminal = Terminal::new(CrosstermBackend::new(io::stdout()));
        terminal
            .map(|terminal| Self { terminal, has_mouse: false, input: TerminalInput::default() })
            .inspect_err(|_| restore_terminal())
    }

    /// The terminal's events. All screens share one stream, because crossterm can miss a key that arrives between two streams.
    pub fn input(&mut self) -> &mut TerminalInput {
        &mut self.input
    }

    /// Gives an automatic appearance the theme for the terminal's background, once that is known. It never waits.
    pub fn match_background(&mut self, look: &mut Appearance) -> io::Result<()> {
        if !look.is_automatic {
            return Ok(());
        }
        if self.input.ask_for_background()? {
            // A terminal that does not know the query may have printed it.
            self.redraw()?;
        }
        if let Some(name) = self.input.theme() {
            look.change(name);
        }
        Ok(())
    }

    pub fn draw_app(&mut self, app: &mut App) -> io::Result<()> {
        self.match_background(&mut app.world.look)?;
        self.draw(|buffer| {
            screens::draw(app, buffer);
            app.world.cursor.get()
        })
    }

    /// Draws a frame, and shows the terminal's cursor at the position that `draw` returns.
    pub fn draw(&mut self, draw: impl FnOnce(&mut Buffer) -> Option<Position>) -> io::Result<()> {
        self.terminal.draw(|frame| {
            if let Some(position) = draw(frame.buffer_mut()) {
                frame.set_cursor_position(position);
            }
        })?;
        Ok(())
    }

    /// Forces a full redraw on the next frame, which also repairs output from other programs.
    pub fn redraw(&mut self) -> io::Result<()> {
        // `Terminal::clear` would query the cursor position.
        execute!(io::stdout(), terminal::Clear(terminal::ClearType::All))?;
        self.terminal = Terminal::new(CrosstermBackend::new(io::stdout()))?;
        Ok(())
    }

    /// Enables or disables mouse capture.
    pub fn set_mouse(&mut self, is_enabled: bool) -> io::Result<()> {
        self.has_mouse = is_enabled;
        if is_enabled {
            execute!(io::stdout(), EnableMouseCapture)
        } else {
            execute!(io::stdout(), DisableMouseCapture)
        }
    }

    /// Copies text to the clipboard of the terminal's host with OSC 52, which also works over ssh. By default tmux
    /// ignores OSC 52 from programs, so tmux's own command is tried first.
    pub fn copy(&mut self, text: &str) -> io::Result<()> {
        if std::env::var_os("TMUX").is_some() && copy_with_tmux(text).is_ok_and(|is_done| is_done) {
            return Ok(());
        }
        execute!(io::stdout(), CopyToClipboard::to_clipboard_from(text))
    }

    /// Runs an external program in the terminal, then waits for Enter so that its output can be read. Returns whether
    /// it succeeded.
    pub fn run_external(&mut self, command: &mut Command) -> io::Result<bool> {
        let ended = self.run_in_foreground(command);
        let succeeded = ended.as_ref().is_ok_and(std::process::ExitStatus::success);
        let name = Path::new(command.get_program()).file_name().unwrap_or_default().display();
        let ended = match ended {
            Ok(status) => format!("{name} finished ({status})."),
            Err(error) => format!("Cannot start {name}: {error}."),
        };
        writeln!(io::stdout(), "\n{ended}\nPress Enter to return to the dashboard.")?;
        io::stdin().read_line(&mut String::new())?;
        self.reacquire()?;
        Ok(succeeded)
    }

    /// Opens a file in the operator's editor. The inner error says why editing failed.
    pub fn edit(&mut self, path: &Path) -> io::Result<Result<(), String>> {
        let var = |name| std::env::var(name).ok().filter(|editor| !editor.trim().is_empty());
        let editor = var("VISUAL").or_else(|| var("EDITOR"));
        let editor = editor.as_deref().unwrap_or(system::EDITOR);
        let ended = self.run_in_foreground(&mut system::editor(editor, path));
        self.reacquire()?;
        Ok(match ended {
            Ok(status) if status.success() => Ok(()),
            Ok(status) if status.code() == Some(NOT_FOUND) => {
                Err(format!("editor {editor} not found: set $EDITOR"))
            }
            Ok(status) => Err(format!("edit discarded: {editor} failed ({status})")),
            Err(error) => Err(format!("cannot start {editor}: {error}")),
        })
    }

    /// Runs a program in the restored terminal and waits for it.
    fn run_in_foreground(&mut self, command: &mut Command) -> io::Result<ExitStatus> {
        // Stop reading the keyboard, or we would steal the program's keys.
        self.input.release();
        restore_terminal();
        IS_RELEASED.store(true, Ordering::SeqCst);
        command.status()
    }

    fn reacquire(&mut self) -> io::Result<()> {
        IS_RELEASED.store(false, Ordering::SeqCst);
        enter_dashboard_mode()?;
        if self.has_mouse {
            execute!(io::stdout(), EnableMouseCapture)?;
        }
        self.redraw()
    }

    /// Restores the terminal and suspends, then re-enters dashboard mode on resume.
    pub fn suspend(&mut self) -> io::Result<()> {
        self.input.release();
        restore_terminal();
        system::suspend_self()?;
        // Execution continues here after `fg`.
        self.reacquire()
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        self.input.release();
        restore_terminal();
    }
}

/// Loads text into tmux's paste buffer, which tmux forwards to the terminal.
fn copy_with_tmux(text: &str) -> io::Result<bool> {
    let mut command = Command::new("tmux");
    command.args(["load-buffer", "-w", "-"]).stdin(Stdio::piped());
    let mut tmux = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    if let Some(mut input) = tmux.stdin.take() {
        input.write_all(text.as_bytes())?;
    }
    tmux.wait().map(|status| status.success())
}

fn enter_dashboard_mode() -> io::Result<()> {
    IS_DASHBOARD_MODE.store(true, Ordering::SeqCst);
    let entered = terminal::enable_raw_mode().and_then(|()| {
        // Without an alternate screen (the Linux console), old text would show through.
        let clear = terminal::Clear(terminal::ClearType::All);
        execute!(io::stdout(), EnterAlternateScreen, clear, EnableBracketedPaste, cursor::Hide)
    });
    entered.inspect_err(|_| restore_terminal())
}

/// Whether an external program has the terminal.
pub fn is_released() -> bool {
    IS_RELEASED.load(Ordering::SeqCst)
}

/// Restores the terminal if necessary. Safe to call from anywhere, any number of times.
pub fn restore_terminal() {
    if !IS_DASHBOARD_MODE.swap(false, Ordering::SeqCst) {
        return;
    }
    // The terminal may already be gone, and errors could not be shown anyway.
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

/// Leaves raw mode without writing, for a terminal that no longer accepts output.
pub fn restore_terminal_without_output() {
    if IS_DASHBOARD_MODE.swap(false, Ordering::SeqCst) {
        let _ = terminal::disable_raw_mode();
    }
}

/// Makes a panic in any thread restore the terminal, print its message and exit. A dashboard with a dead worker would
/// otherwise show old data as current.
fn restore_on_panic() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            restore_terminal();
            print(panic);
            std::process::exit(PANIC_EXIT_CODE);
        }));
    });
}
