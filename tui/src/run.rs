//! The loop: waits for whatever comes first, updates, draws, and hands effects to the workers.
//!
//! It awaits keys, pictures, answers and signals, never the network. Everything that waits is taken in before one
//! drawing, so a burst of keys costs one frame.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use crossterm::event::{Event, EventStream, MouseButton, MouseEventKind};
use futures::StreamExt;
use jiff::Timestamp;
use quorate_client::{Client, Credentials};
use quorate_cluster::model::{Collector, CollectorOptions, Tape};
use quorate_cluster::timeline::Chronicle;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;

use crate::actions::{Audit, BrokenOff, Draft};
use crate::app::{App, Effect, Message, World, update};
use crate::files;
use crate::overlays::Login;
use crate::screens;
use crate::system::{Asked, Signals};
use crate::terminal::{Screen, give_back_without_output, is_lent};
use crate::workers::{Desk, Runner, follow_backups};

/// Answers that may wait; whoever has one more waits with it.
const ANSWERS_MAX: usize = 64;

/// Drawings that nobody has asked for by a key are at least this far apart, so that a slow terminal keeps up.
const DRAWING_PAUSE: Duration = Duration::from_millis(100);

/// After a signal the loop has this long to end; a terminal that takes no output could hold it for ever.
const END_LIMIT: Duration = Duration::from_millis(500);

/// A cluster to be shown.
pub struct Session {
    /// What is known before the first answer.
    pub world: World,
    /// How its members are asked.
    pub options: CollectorOptions,
    /// The connections for everything else.
    pub client: Client,
    /// Where the session is recorded, and up to how many bytes.
    pub record: Option<(PathBuf, u64)>,
    /// A file whose last line stands above the hints.
    pub notes: Option<PathBuf>,
    /// A line to show until the first key.
    pub said: Option<String>,
}

/// Ends the minute under way when the session ends, so that a record is whole.
struct EndOfTape(Tape);

impl Drop for EndOfTape {
    fn drop(&mut self) {
        // Its trouble was told on the screen; here nobody reads it any more.
        let _ = self.0.flush();
    }
}

/// What outlives a login: the palette's history, and the cluster's.
pub struct Kept {
    commands: Vec<String>,
    chronicle: Chronicle,
}

impl Kept {
    /// Gives it to the next session.
    pub fn hand_to(self, world: &mut World) {
        (world.commands, world.chronicle) = (self.commands, self.chronicle);
        world.report = world.chronicle.report().clone();
    }
}

/// How a session ended.
pub enum End {
    /// The program ends with this code.
    Quit(ExitCode),
    /// Another cluster is wanted.
    Choose,
    /// The same cluster is wanted as another user, with what this one has seen.
    Login(Login, Box<Kept>),
}

/// Shows a cluster until the operator or a signal ends it.
///
/// # Errors
/// The terminal is gone.
pub async fn run(
    session: Session,
    screen: &mut Screen,
    signals: &mut mpsc::Receiver<u8>,
) -> io::Result<End> {
    let Session { world, options, client, record, notes, said } = session;
    let mut app = App::new(world).saying(said);
    if let Some(folder) = Audit::of_environment().acts_folder() {
        app.world.broken_off = BrokenOff::all_in(&folder);
    }
    let (width, height) = crossterm::terminal::size()?;
    update(&mut app, Message::Resized(width, height));
    let collector = Collector::start(options);
    if let Some((path, limit)) = &record {
        collector.tape().write_to(path, *limit)?;
    }
    let _end_of_tape = EndOfTape(collector.tape().clone());
    let mut pictures = collector.snapshots();
    let (answer, mut answers) = mpsc::channel(ANSWERS_MAX);
    let mut hands = Hands::new(client, answer, collector, screen, &app.world);
    let mut input = EventStream::new();
    hands.screen.draw(|buffer| screens::draw(&app, buffer))?;
    planted_panic();
    let (mut drawn, mut is_stale) = (Instant::now(), false);
    loop {
        let message = tokio::select! {
            biased;
            Some(code) = signals.recv() => return Ok(End::Quit(ExitCode::from(code))),
            event = input.next() => match event {
                Some(event) => message_of(event?),
                None => return Ok(End::Quit(ExitCode::SUCCESS)),
            },
            Some(answer) = answers.recv() => Some(answer),
            changed = pictures.changed() => match changed {
                Ok(()) => Some(Message::Picture(pictures.borrow_and_update().clone())),
                Err(_) => return Err(io::Error::other("the collector has stopped")),
            },
            () = tokio::time::sleep_until((drawn + DRAWING_PAUSE).into()), if is_stale => None,
        };
        // A key is answered at once; news may come by the thousand and are drawn together.
        let is_by_hand = matches!(message, Some(Message::Key(_) | Message::Resized(..)));
        let mut waiting: VecDeque<Message> = message.into_iter().collect();
        // Polled with this task's own waker: another one would be told of the next key in our place.
        while let Poll::Ready(Some(event)) = futures::poll!(input.next()) {
            waiting.extend(message_of(event?));
        }
        while let Ok(answer) = answers.try_recv() {
            waiting.push_back(answer);
        }
        waiting.extend(hands.trouble().map(Message::Said));
        app.world.now = Timestamp::now();
        app.world.note = notes.as_deref().and_then(files::last_line);
        while let Some(message) = waiting.pop_front() {
            for effect in update(&mut app, message) {
                if let Some(end) = hands.carry_out(effect, &app.world)? {
                    return Ok(end);
                }
                waiting.extend(hands.said.take().map(Message::Said));
            }
        }
        if let Some(guest) = hands.guest.take() {
            // Two readers of one keyboard would share its keys.
            drop(input);
            hands.hand_over(guest, &mut app)?;
            input = EventStream::new();
        }
        is_stale = !is_by_hand && drawn.elapsed() < DRAWING_PAUSE;
        if !is_stale {
            hands.screen.draw(|buffer| screens::draw(&app, buffer))?;
            drawn = Instant::now();
        }
    }
}

/// Who has the terminal while we do not.
enum Guest {
    /// A program, and the words it is started with.
    Program(Vec<String>),
    /// The operator's editor, with a value.
    Editor(Box<Draft>),
}

/// Everything outside the state, and what it does.
struct Hands<'a> {
    screen: &'a mut Screen,
    collector: Collector,
    desk: Desk,
    runner: Runner,
    /// Who gets the terminal next.
    guest: Option<Guest>,
    /// For the backup agent, which logs in as we do.
    password: Option<String>,
    /// Asks anew when the last backup was taken.
    backup_wake: Arc<Notify>,
    /// What goes on by itself; it ends with the session.
    _tasks: JoinSet<()>,
    /// What there is to say about the last effect.
    said: Option<String>,
    /// Whether the end of the recording was told.
    is_trouble_told: bool,
}

impl<'a> Hands<'a> {
    fn new(
        client: Client,
        answers: mpsc::Sender<Message>,
        collector: Collector,
        screen: &'a mut Screen,
        world: &World,
    ) -> Self {
        let tape = collector.tape();
        let password = match &client.config().credentials {
            Some(Credentials::Password { password, .. }) => Some(password.clone()),
            _ => None,
        };
        let (backup_wake, mut tasks) = (Arc::<Notify>::default(), JoinSet::new());
        if let Some(source) = world.settings.backup_source.clone() {
            tasks.spawn(follow_backups(source, Arc::clone(&backup_wake), answers.clone()));
        }
        Self {
            runner: Runner::new(client.clone(), answers.clone(), tape.clone()),
            desk: Desk::new(client, answers, tape.clone()),
            collector,
            screen,
            guest: None,
            password,
            backup_wake,
            _tasks: tasks,
            said: None,
            is_trouble_told: false,
        }
    }
}

impl Hands<'_> {
    /// Why the recording has ended before its time, once.
    fn trouble(&mut self) -> Option<String> {
        let trouble = self.collector.tape().trouble().filter(|_| !self.is_trouble_told)?;
        self.is_trouble_told = true;
        Some(format!("recording stopped: {trouble}"))
    }

    /// Gives the terminal to a program until that has ended.
    fn hand_over(&mut self, guest: Guest, app: &mut App) -> io::Result<()> {
        let message = match guest {
            Guest::Program(program) => {
                let is_well = self.screen.hand_over(&program, self.password.as_deref())?;
                self.backup_wake.notify_one();
                Message::HandedBack { program, is_well }
            }
            Guest::Editor(draft) => Message::Edited(self.edit(draft)?),
        };
        app.world.now = Timestamp::now();
        for effect in update(app, message) {
            self.carry_out(effect, &app.world)?;
        }
        Ok(())
    }

    /// Has the operator edit a value, in a file that only they can read and that is gone afterwards.
    fn edit(&mut self, mut draft: Box<Draft>) -> io::Result<Result<Box<Draft>, String>> {
        let file = match files::to_edit(&draft.text) {
            Ok(file) => file,
            Err(error) => return Ok(Err(format!("cannot create a temporary file for the editor: {error}"))),
        };
        if let Err(reason) = self.screen.edit(file.path())? {
            return Ok(Err(reason));
        }
        // Some editors write a new file in place of the old one.
        Ok(match std::fs::read(file.path()) {
            Ok(text) => {
                draft.text = text;
                Ok(draft)
            }
            Err(error) => Err(format!("cannot read the edited file: {error}")),
        })
    }

    /// Carries an effect out; never waits for the network. Some end the session.
    fn carry_out(&mut self, effect: Effect, world: &World) -> io::Result<Option<End>> {
        match effect {
            Effect::Quit => return Ok(Some(End::Quit(ExitCode::SUCCESS))),
            Effect::Choose => return Ok(Some(End::Choose)),
            Effect::Login(login) => {
                let (commands, chronicle) = (world.commands.clone(), world.chronicle.clone());
                return Ok(Some(End::Login(login, Box::new(Kept { commands, chronicle }))));
            }
            Effect::Suspend => self.screen.suspend()?,
            Effect::Redraw => self.screen.redraw()?,
            Effect::HandOver(program) => self.guest = Some(Guest::Program(program)),
            Effect::Edit(draft) => self.guest = Some(Guest::Editor(draft)),
            Effect::Refresh => self.collector.refresh(),
            Effect::SetInterval(interval) => self.collector.set_interval(interval),
            Effect::SetMouse(is_ours) => self.screen.set_mouse(is_ours)?,
            Effect::Copy(text) => self.screen.copy(&text)?,
            Effect::Write { path, content } => {
                self.said = Some(files::write_new(&path, &content));
            }
            Effect::Report { path, text } => {
                self.said = Some(report(&path, &text, self.collector.tape()));
            }
            Effect::Ask { ticket, question, endpoints } => {
                self.desk.ask(ticket, question, &endpoints);
            }
            Effect::Forget(ticket) => self.desk.forget(ticket),
            Effect::Begin { id, plan } => self.runner.begin(id, *plan, world),
            Effect::Stop => self.runner.stop(),
            Effect::ForgetActs(paths) => {
                // What stays is told again at the next start.
                let mut failed = paths.iter().filter_map(|path| std::fs::remove_file(path).err());
                self.said = failed.next_back().map(|error| format!("cannot dismiss the action: {error}"));
            }
            // There is only the present.
            Effect::Seek(_) => {}
        }
        Ok(None)
    }
}

/// The message of a terminal event, if it means one.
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

/// Writes the report and the last hour's record beside it.
fn report(path: &Path, text: &str, tape: &Tape) -> String {
    let said = files::write_new(path, text.as_bytes());
    let beside = path.with_extension("record.gz");
    match tape.last_hour() {
        Ok(record) => format!("{said}; {}", files::write_new(&beside, &record)),
        Err(error) => format!("{said}; cannot save the recording: {error}"),
    }
}

/// Sends the exit code for the first signal that asks us to end, and ends the program itself if the loop does not.
///
/// # Errors
/// The system does not tell of signals.
pub fn signals() -> io::Result<mpsc::Receiver<u8>> {
    let (send, receive) = mpsc::channel(1);
    let mut signals = Signals::new()?;
    tokio::spawn(async move {
        let code = loop {
            let asked = signals.next().await;
            // Ctrl-C in a program that has the terminal is meant for that one.
            if asked != Asked::Interrupt || !is_lent() {
                break asked.exit_code();
            }
        };
        let _ = send.send(u8::try_from(code).unwrap_or(u8::MAX)).await;
        tokio::time::sleep(END_LIMIT).await;
        give_back_without_output();
        std::process::exit(code);
    });
    Ok(receive)
}

/// A panic on purpose, to test that the terminal survives one. Not in release builds.
fn planted_panic() {
    #[cfg(debug_assertions)]
    match std::env::var("QUORATE_TUI_TEST_PANIC").as_deref() {
        Ok("loop") => panic!("planted in the loop"),
        Ok("worker") => {
            tokio::spawn(async { panic!("planted in a worker") });
        }
        _ => {}
    }
}
