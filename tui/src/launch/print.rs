//! Prints the status once, for `--once`, `--check` and `--output`.

use std::process::ExitCode;

use jiff::Timestamp;
use quorate_cluster::audit::examine_for_monitoring;
use quorate_context::{Error, Result, Ui};

use crate::app::App;
use crate::cli::{Flags, Output};
use crate::run::Session;
use crate::workers::BackupSource;
use crate::{export, once};

/// The exit code of `--check` if the cluster was not checked. Monitoring reads 1 and 2 as cluster states.
const UNKNOWN_EXIT_CODE: u8 = 3;

/// The output width of `--once` without a terminal.
const TEXT_WIDTH: u16 = 120;

pub(super) async fn print_once(mut session: Session, flags: &Flags, ui: &Ui) -> Result<ExitCode> {
    // Monitoring runs this every minute, which is too often to list an object store.
    session.audit.backup.take_if(|source| matches!(source, BackupSource::Store(_)));
    let thresholds = &session.world.settings.thresholds;
    let state = if flags.check { quorate_files::user_state_dir() } else { None };
    let examination = examine_for_monitoring(
        session.options,
        session.audit,
        &session.client,
        thresholds,
        state.as_deref(),
    );
    let snapshot = Box::pin(examination).await;
    let mut world = session.world;
    world.now = Timestamp::now();
    print(&once::app_with_snapshot(world, snapshot), flags, ui)
}

pub(super) fn print(app: &App, flags: &Flags, ui: &Ui) -> Result<ExitCode> {
    let has_responded = app.world.cluster.cluster_id.last().is_some();
    let mut code = if has_responded { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    let text = match flags.output {
        _ if flags.check => {
            let (line, status) = once::check(&app.world);
            code = ExitCode::from(status);
            line
        }
        Some(Output::Json) => {
            once::json(&app.world).map_err(|error| Error::failed(error.to_string()))?
        }
        Some(Output::Table) => export::table(&once::members(&app.world)).trim_end().to_owned(),
        Some(Output::Csv) => export::csv(&once::members(&app.world)).trim_end().to_owned(),
        Some(Output::Text) | None => {
            let width = ui.size().map_or(TEXT_WIDTH, |(columns, _)| columns);
            once::text(app, width)
        }
    };
    // The verdict stands if the reader closes the pipe, as in `--once | head`.
    ui.survive_closed_stdout();
    ui.print(text);
    if let Err(lost) = ui.check_output() {
        code = ExitCode::from(if flags.check { UNKNOWN_EXIT_CODE } else { lost.code });
    }
    Ok(code)
}
