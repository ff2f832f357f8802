//! Runs the dashboard on a snapshot or a stopped member's directory, for `--open`. There is no cluster connection.
//! `world.past` holds the file once it is open.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::StreamExt;
use jiff::Timestamp;
use quorate_cluster::backups::BackupReader;
use tokio::sync::mpsc;

use crate::app::{App, Effect, Message, World, update};
use crate::run::{ANSWERS_MAX, message_of, perform_local};
use crate::style::printable_path;
use crate::terminal::Screen;
use crate::workers::{PastWorker, render};

/// How often the elapsed time is redrawn while the file opens.
const TICK: Duration = Duration::from_secs(1);

/// Runs until the operator quits. Fails if the file cannot be opened.
pub async fn run(
    path: &Path,
    world: World,
    backup_reader: Arc<dyn BackupReader>,
    screen: &mut Screen,
    signals: &mut mpsc::Receiver<u8>,
) -> io::Result<ExitCode> {
    let mut app = App::new(world);
    let (sender, mut answers) = mpsc::channel(ANSWERS_MAX);
    let mut worker = PastWorker::new(None, backup_reader, sender.clone());
    let (width, height) = crossterm::terminal::size()?;
    let mut waiting =
        VecDeque::from([Message::Resized(width, height), Message::OpenFile(path.into())]);
    loop {
        app.world.now = Timestamp::now();
        while let Some(message) = waiting.pop_front() {
            if let (Message::Answer { reply: Err(error), .. }, None) = (&message, &app.world.past) {
                return Err(io::Error::other(format!(
                    "cannot open {}: {error}",
                    printable_path(path)
                )));
            }
            for effect in update(&mut app, message) {
                match effect {
                    Effect::Quit => return Ok(ExitCode::SUCCESS),
                    // Until the file is open, the only query is the one that opens it.
                    Effect::Forget(_) if app.world.past.is_none() => return Ok(ExitCode::SUCCESS),
                    Effect::Forget(query_id) => worker.forget(query_id),
                    Effect::AskPast { query_id, query, .. } => {
                        worker.ask(query_id, query, Vec::new())
                    }
                    Effect::Render { query_id, job } => render(query_id, job, sender.clone()),
                    effect => waiting.extend(perform_local(effect, screen)?.map(Message::Notice)),
                }
            }
        }
        screen.draw_app(&mut app)?;
        tokio::select! {
            biased;
            Some(code) = signals.recv() => return Ok(ExitCode::from(code)),
            event = screen.input().next() => match event {
                Some(event) => waiting.extend(message_of(event?)),
                None => return Ok(ExitCode::SUCCESS),
            },
            Some(answer) = answers.recv() => waiting.push_back(answer),
            () = tokio::time::sleep(TICK), if app.world.past.is_none() => {}
        }
        // A burst of key presses causes only one redraw.
        while let Poll::Ready(Some(event)) = futures::poll!(screen.input().next()) {
            waiting.extend(message_of(event?));
        }
    }
}
