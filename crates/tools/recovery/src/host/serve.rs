//! Performs a request that has arrived over `ssh`.

use std::path::Path;

use quorate_advice::Place;
use quorate_backup::system::spool::Spool;
use quorate_control::protocol::{Failed, Kind, receive, write_reply};
use quorate_control::state::state_dir;
use quorate_control::{ControlOperation, Host};

use super::operation::Operation;
use crate::error::{RecoveryError, Result};

/// A hint is sent as text, written for this host.
pub async fn serve(place: &Place) -> Result<()> {
    let request = receive()?;
    let mut spool = None;
    let file = |spool: &Spool| spool.path().join("snapshot.db");
    let result = match request.kind {
        Kind::Control => Host::Local
            .run(request.operation::<ControlOperation>()?)
            .await
            .map_err(RecoveryError::from),
        Kind::Recovery => match request.operation()? {
            operation @ Operation::Export { .. } => {
                let path = file(spool.insert(Spool::open(&state_dir())?));
                Host::Local.run_with_output(operation, Some(&path)).await
            }
            operation => Host::Local.run(operation).await,
        },
    };
    let result = result.map_err(|error| Failed {
        what: error.to_string(),
        hint: error.hint().map(|hint| hint.render(place)),
        exit_code: error.exit_code(),
    });
    write_reply(std::io::stdout().lock(), result, spool.as_ref().map(file).as_deref())
        .map_err(RecoveryError::io("write", Path::new("standard output")))
}
