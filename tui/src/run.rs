//! The main loop: waits for an event, updates the state, draws, and passes effects to the workers.
//!
//! It awaits keys, snapshots, replies and signals, but never the network. All pending events are handled before
//! drawing, so a burst of key presses causes only one redraw.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use crossterm::event::{Event, MouseButton, MouseEventKind};
use futures::StreamExt;
use jiff::Timestamp;
use quorate_client::{Client, Credentials};
use quorate_cluster::audit::{AuditOptions, Auditor};
use quorate_cluster::backups::BackupReader;
use quorate_cluster::timeline::Timeline;
use quorate_observe::{CollectorOptions, Recorder};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use crate::actions::{Audit, Draft, Interrupted};
use crate::app::{App, Effect, Message, World, update};
use crate::commands::backup::connects_as_service;
use crate::files;
use crate::overlays::Login;
use crate::terminal::{Screen, is_released, restore_terminal_without_output};
use crate::workers::{PastWorker, QueryWorker, Runner, render};

/// Capacity of the reply queue. Workers block when it is full.
pub(crate) const ANSWERS_MAX: usize = 64;

/// The minimum time between redraws not caused by a key, so that a slow terminal keeps up.
const REDRAW_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// How long the loop gets to exit after a signal. A terminal that accepts no output could block it forever.
const EXIT_TIMEOUT: Duration = Duration::from_millis(500);

/// Everything needed to show one cluster.
pub struct Session {
    /// The initial state.
    pub world: World,
    /// How the members are polled.
    pub options: CollectorOptions,
    pub audit: AuditOptions,
    /// The client for everything other than polling.
    pub client: Client,
    pub backup_reader: Arc<dyn BackupReader>,
    /// The recording file and its size limit in bytes.
    pub record: Option<(PathBuf, u64)>,
    /// The `--notes` file.
    pub notes: Option<PathBuf>,
    /// A message to show until the first key press.
    pub status_message: Option<String>,
}

/// Flushes the recording when the session ends, so that the file is complete.
struct FlushOnDrop(Recorder);

impl Drop for FlushOnDrop {
    fn drop(&mut self) {
        // Errors were shown during the session, and there is no screen left to show this one.
        let _ = self.0.flush();
    }
}

/// The state that survives a `:login`: the palette history and the cluster's timeline.
pub struct RetainedState {
    command_history: Vec<String>,
    timeline: Timeline,
}

impl RetainedState {
    /// Moves the state into the next session.
    pub fn restore_into(self, world: &mut World) {
        (world.command_history, world.timeline) = (self.command_history, self.timeline);
        world.report = world.timeline.report().clone();
    }
}

/// Why a session ended.
pub enum End {
    /// Exit with this code.
    Quit(ExitCode),
    /// Return to the profile picker.
    PickProfile,
    /// Reconnect to the same cluster as another user, keeping this state.
    Login(Login, Box<RetainedState>),
}

fn start_app(world: World, notice: Option<String>) -> io::Result<App> {
    let mut app = App::new(world);
    app.notice = notice;
    if let Some(dir) = Audit::of_environment().journal_dir() {
        app.world.interrupted = Interrupted::all_in(&dir);
    }
    let (width, height) = crossterm::terminal::size()?;
    update(&mut app, Message::Resized(width, height));
    Ok(app)
}

/// Runs the dashboard for one cluster until the operator or a signal ends it.
pub async fn run(
    session: Session,
    screen: &mut Screen,
    signals: &mut mpsc::Receiver<u8>,
) -> io::Result<End> {
    let Session { world, options, audit, client, backup_reader, record, notes, status_message } =
        session;
    let mut app = start_app(world, status_message)?;
    let auditor = Auditor::start(options, &audit);
    let recorder = FlushOnDrop(auditor.collector().recorder().clone());
    if let Some((path, limit)) = &record {
        recorder.0.write_to(path, *limit)?;
        files::give_to_sudo_user(path);
    }
    let mut snapshots = auditor.collector().snapshots();
    let (sender, mut answers) = mpsc::channel(ANSWERS_MAX);
    let mut effect_runner = EffectRunner::new(client, backup_reader, sender, auditor, screen);
    effect_runner.screen.draw_app(&mut app)?;
    panic_for_tests();
    let (mut drawn_at, mut is_draw_deferred) = (Instant::now(), false);
    loop {
        let message = tokio::select! {
            biased;
            Some(code) = signals.recv() => return Ok(End::Quit(ExitCode::from(code))),
            event = effect_runner.screen.input().next() => match event {
                Some(event) => message_of(event?),
                None => return Ok(End::Quit(ExitCode::SUCCESS)),
            },
            Some(answer) = answers.recv() => Some(answer),
            changed = snapshots.changed() => match changed {
                Ok(()) => Some(Message::Snapshot(snapshots.borrow_and_update().clone())),
                Err(_) => return Err(io::Error::other("the collector has stopped")),
            },
            () = tokio::time::sleep_until((drawn_at + REDRAW_INTERVAL_MIN).into()), if is_draw_deferred => None,
        };
        // Keys redraw immediately. Other updates can arrive by the thousand, so they are batched.
        let is_user_input = matches!(message, Some(Message::Key(_) | Message::Resized(..)));
        let mut waiting: VecDeque<Message> = message.into_iter().collect();
        // Poll with this task's waker. Any other waker would receive the wakeup for the next key instead.
        while let Poll::Ready(Some(event)) = futures::poll!(effect_runner.screen.input().next()) {
            waiting.extend(message_of(event?));
        }
        while let Ok(answer) = answers.try_recv() {
            waiting.push_back(answer);
        }
        waiting.extend(effect_runner.take_recording_error().map(Message::Notice));
        app.world.now = Timestamp::now();
        if notes.is_some() || waiting.iter().any(|message| matches!(message, Message::Key(_))) {
            app.world.note = notes.as_deref().and_then(files::last_line);
        }
        while let Some(message) = waiting.pop_front() {
            for effect in update(&mut app, message) {
                if let Some(end) = effect_runner.perform_effect(effect, &app.world)? {
                    return Ok(end);
                }
                waiting.extend(effect_runner.status_message.take().map(Message::Notice));
            }
        }
        if let Some(external) = effect_runner.external.take() {
            effect_runner.run_external(external, &mut app)?;
        }
        is_draw_deferred = !is_user_input && drawn_at.elapsed() < REDRAW_INTERVAL_MIN;
        if !is_draw_deferred {
            effect_runner.screen.draw_app(&mut app)?;
            drawn_at = Instant::now();
        }
    }
}

/// An external program that takes over the terminal.
enum ExternalProgram {
    /// A program and its arguments.
    Program(Vec<String>),
    /// The operator's editor, with a value.
    Editor(Box<Draft>),
}

/// Owns the terminal and the workers, and performs effects.
struct EffectRunner<'a> {
    screen: &'a mut Screen,
    auditor: Auditor,
    queries: QueryWorker,
    past: PastWorker,
    plans: Runner,
    answers: mpsc::Sender<Message>,
    /// The program to run next.
    external: Option<ExternalProgram>,
    /// Passed to the backup agent, which uses the same credentials.
    password: Option<String>,
    /// The status message from the last effect.
    status_message: Option<String>,
    /// Whether a recording error has already been shown.
    is_recording_error_shown: bool,
}

impl<'a> EffectRunner<'a> {
    fn new(
        client: Client,
        backup_reader: Arc<dyn BackupReader>,
        answers: mpsc::Sender<Message>,
        auditor: Auditor,
        screen: &'a mut Screen,
    ) -> Self {
        let collector = auditor.collector();
        let recorder = collector.recorder();
        let password = match &client.config().credentials {
            Some(Credentials::Password { password, .. }) => Some(password.clone()),
            _ => None,
        };
        let metrics_urls = collector.options().metrics_urls.clone();
        Self {
            plans: Runner::new(client.clone(), metrics_urls, answers.clone(), recorder.clone()),
            past: PastWorker::new(Some(client.config().clone()), backup_reader, answers.clone()),
            queries: QueryWorker::new(client, answers.clone(), recorder.clone()),
            answers,
            screen,
            external: None,
            password,
            status_message: None,
            is_recording_error_shown: false,
            auditor,
        }
    }

    /// Returns the error that stopped the recording, only once.
    fn take_recording_error(&mut self) -> Option<String> {
        if self.is_recording_error_shown {
            return None;
        }
        let write_error = self.auditor.collector().recorder().write_error()?;
        self.is_recording_error_shown = true;
        Some(format!("recording stopped: {write_error}"))
    }

    /// Runs an external program in the terminal and waits for it to exit.
    fn run_external(&mut self, external: ExternalProgram, app: &mut App) -> io::Result<()> {
        let message = match external {
            ExternalProgram::Program(program) => {
                let Some((name, arguments)) = program.split_first() else { return Ok(()) };
                let mut command = quorate_advice::command_for(name);
                if connects_as_service(&program, &app.world) {
                    for prefix in ["ETCDCTL", "QUORATECTL"] {
                        command.env_remove(format!("{prefix}_ENDPOINTS"));
                        command.env_remove(format!("{prefix}_DISCOVERY_SRV"));
                    }
                } else if let Some(password) = &self.password {
                    // Unlike an argument, other users cannot see this.
                    command.env("QUORATE_BACKUP_PASSWORD", password);
                }
                let succeeded = self.screen.run_external(command.args(arguments))?;
                Message::ExternalExited { program, succeeded }
            }
            ExternalProgram::Editor(draft) => Message::Edited(self.edit(draft)?),
        };
        app.world.now = Timestamp::now();
        for effect in update(app, message) {
            self.perform_effect(effect, &app.world)?;
        }
        Ok(())
    }

    /// Opens a value in the editor, using an owner-only temporary file.
    fn edit(&mut self, mut draft: Box<Draft>) -> io::Result<Result<Box<Draft>, String>> {
        let file = match files::FileToEdit::create(&draft.text) {
            Ok(file) => file,
            Err(error) => {
                return Ok(Err(format!("cannot create a temporary file for the editor: {error}")));
            }
        };
        if let Err(reason) = self.screen.edit(file.path())? {
            return Ok(Err(reason));
        }
        // Read by path, because some editors replace the file.
        Ok(match std::fs::read(file.path()) {
            Ok(text) => {
                draft.text = text;
                Ok(draft)
            }
            Err(error) => Err(format!("cannot read the edited file: {error}")),
        })
    }

    /// Performs an effect without waiting for the network. Some effects end the session.
    fn perform_effect(&mut self, effect: Effect, world: &World) -> io::Result<Option<End>> {
        match effect {
            Effect::Quit => return Ok(Some(End::Quit(ExitCode::SUCCESS))),
            Effect::PickProfile => return Ok(Some(End::PickProfile)),
            Effect::Login(login) => {
                let (command_history, timeline) =
                    (world.command_history.clone(), world.timeline.clone());
                let retained = RetainedState { command_history, timeline };
                return Ok(Some(End::Login(login, Box::new(retained))));
            }
            Effect::RunExternal(program) => self.external = Some(ExternalProgram::Program(program)),
            Effect::Edit(draft) => self.external = Some(ExternalProgram::Editor(draft)),
            Effect::Refresh => self.auditor.refresh(),
            Effect::CompareData => self.auditor.compare_data(),
            Effect::SetInterval(interval) => self.auditor.collector().set_interval(interval),
            Effect::Report { path, text } => {
                self.status_message =
                    Some(save_report(&path, &text, self.auditor.collector().recorder()));
            }
            Effect::Ask { query_id, question, endpoints } => {
                self.queries.ask(query_id, question, &endpoints);
            }
            Effect::AskPast { query_id, query, endpoints } => {
                self.past.ask(query_id, query, endpoints)
            }
            Effect::Render { query_id, job } => render(query_id, job, self.answers.clone()),
            Effect::Forget(query_id) => {
                self.queries.forget(query_id);
                self.past.forget(query_id);
            }
            Effect::Restore { id, plan, query_id } => {
                self.plans.restore(id, *plan, self.past.take_writes(query_id), world);
            }
            Effect::Begin { id, plan } => self.plans.begin(id, *plan, world),
            Effect::Stop => self.plans.stop(),
            Effect::DeleteJournals(paths) => {
                // A journal that cannot be deleted is reported again at the next start.
                let mut failed = paths.iter().filter_map(|path| std::fs::remove_file(path).err());
                self.status_message =
                    failed.next_back().map(|error| format!("cannot dismiss the action: {error}"));
            }
            effect => self.status_message = perform_local(effect, self.screen)?,
        }
        Ok(None)
    }
}

/// Performs an effect that needs only the terminal or a local file, and ignores any other. Returns a status message.
pub(crate) fn perform_local(effect: Effect, screen: &mut Screen) -> io::Result<Option<String>> {
    match effect {
        Effect::Suspend => screen.suspend()?,
        Effect::Redraw => screen.redraw()?,
        Effect::SetMouse(is_enabled) => screen.set_mouse(is_enabled)?,
        Effect::Copy(text) => screen.copy(&text)?,
        Effect::Write { path, content, remark } => {
            let result = files::write_new(&path, &content);
            return Ok(Some(remark.map_or(result.clone(), |remark| format!("{remark}: {result}"))));
        }
        _ => {}
    }
    Ok(None)
}

/// Converts a terminal event to a message, if it is relevant.
pub fn message_of(event: Event) -> Option<Message> {
    match event {
        Event::Key(key) => Some(Message::Key(key)),
        Event::Resize(width, height) => Some(Message::Resized(width, height)),
        Event::Paste(text) => Some(Message::Paste(text)),
        Event::Mouse(mouse) => match mouse.kind {
            MouseEventKind::Down(MouseButton::Left) => {
                Some(Message::Click(mouse.column, mouse.row))
            }
            MouseEventKind::ScrollUp => Some(Message::Wheel { is_up: true }),
            MouseEventKind::ScrollDown => Some(Message::Wheel { is_up: false }),
            _ => None,
        },
        Event::FocusGained | Event::FocusLost => None,
    }
}

/// Writes the report, and a recording of the last hour next to it.
fn save_report(path: &Path, text: &str, recorder: &Recorder) -> String {
    let status_message = files::write_new(path, text.as_bytes());
    let beside = path.with_extension("record.gz");
    match recorder.last_hour() {
        Ok(record) => format!("{status_message}; {}", files::write_new(&beside, &record)),
        Err(error) => format!("{status_message}; cannot save the recording: {error}"),
    }
}

/// Sends the exit code for the first termination signal, and forces the exit if the loop does not stop in time.
pub fn signals() -> io::Result<mpsc::Receiver<u8>> {
    let (send, receive) = mpsc::channel(1);
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hang_up = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        let kind = loop {
            let kind = tokio::select! {
                _ = terminate.recv() => SignalKind::terminate(),
                _ = hang_up.recv() => SignalKind::hangup(),
                _ = interrupt.recv() => SignalKind::interrupt(),
            };
            // While an external program has the terminal, Ctrl-C is meant for it.
            if kind != SignalKind::interrupt() || !is_released() {
                break kind;
            }
        };
        // The shell's convention.
        let code = 128 + kind.as_raw_value();
        let _ = send.send(u8::try_from(code).unwrap_or(u8::MAX)).await;
        tokio::time::sleep(EXIT_TIMEOUT).await;
        restore_terminal_without_output();
        std::process::exit(code);
    });
    Ok(receive)
}

/// A deliberate panic, to test that the terminal is restored. Debug builds only.
fn panic_for_tests() {
    #[cfg(debug_assertions)]
    match std::env::var("QUORATE_TUI_TEST_PANIC").as_deref() {
        Ok("loop") => panic!("planted in the loop"),
        Ok("worker") => {
            tokio::spawn(async { panic!("planted in a worker") });
        }
        _ => {}
    }
}
