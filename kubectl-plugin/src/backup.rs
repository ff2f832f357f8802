//! `backup FILE`: saves a snapshot from the most up-to-date member, and verifies it.

use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;
use tokio::process::Command;

use crate::arguments::Arguments;
use crate::error::{Error, Result};
use crate::kubectl::{items, message, text};
use crate::process::cannot_run;
use crate::session::Session;

/// The FILE operand, which must be a regular file or not exist yet.
pub fn file(arguments: &Arguments) -> Result<&Path> {
    match (arguments.operand(1).map(Path::new), arguments.operand(2)) {
        (Some(file), None) if !file.exists() || file.is_file() => Ok(file),
        _ => Err(Error::new("backup needs a command, or the name of one regular file")
            .hint("for example: kubectl quorate backup status, or kubectl quorate backup etcd.db")),
    }
}

/// An existing file is replaced only by a verified snapshot.
pub async fn run(session: &Session, arguments: &Arguments, file: &Path) -> Result<()> {
    let unwritable =
        |error: std::io::Error| Error::new(format!("cannot write {}: {error}", file.display()));
    let dir = file.parent().filter(|dir| *dir != Path::new("")).unwrap_or(Path::new("."));
    dir.metadata().map_err(unwritable)?;
    let private = Permissions::from_mode(0o700);
    let work = tempfile::Builder::new().prefix(".quorate-").permissions(private).tempdir_in(dir);
    let work = work.map_err(unwritable)?;
    let (snapshot, flags) = (work.path().join("snapshot"), arguments.without_operands(2));
    let mut save = session.quorate();
    save.arg("ctl");
    if !arguments.has("--endpoints") {
        let endpoint = most_recent(session, arguments).await?;
        eprintln!("Downloading a snapshot from {endpoint}");
        save.env("ETCDCTL_ENDPOINTS", endpoint);
    }
    // `save` checks the stream's SHA-256, and `status` reads every key.
    save.args(flags).args(["snapshot", "save"]).arg(&snapshot);
    json(&mut save).await.map_err(|error| error.context("cannot download the snapshot"))?;
    let status =
        json(session.quorate().arg("ctl").args(["snapshot", "status"]).arg(&snapshot)).await;
    let status = status.map_err(|error| error.context("the snapshot is damaged"))?;
    std::fs::rename(&snapshot, file).map_err(unwritable)?;
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(unwritable)?;
    let (keys, revision) = (&status["totalKey"], &status["revision"]);
    let noun = if *keys == 1 { "key" } else { "keys" };
    println!("Saved and verified {}: {keys} {noun} at revision {revision}", file.display());
    Ok(())
}

/// The endpoint of the voter with the highest revision. A partitioned voter would serve old data.
pub async fn most_recent(session: &Session, arguments: &Arguments) -> Result<String> {
    let flags = arguments.without_operands(usize::MAX);
    let statuses =
        json(session.quorate().arg("ctl").args(flags).args(["endpoint", "status"])).await;
    let statuses = statuses.map_err(|error| error.context("cannot get any member's status"))?;
    let has_leader = |member: &Value| member["Status"]["leader"].as_u64().is_some_and(|id| id != 0);
    let voters = items(&statuses).filter(|member| member["Status"]["isLearner"] != true);
    let best = voters
        .max_by_key(|member| (member["Status"]["header"]["revision"].as_i64(), has_leader(member)))
        .ok_or_else(|| Error::new("no voting member responds"))?;
    let endpoint = text(&best["Endpoint"]);
    // The members that do not respond may have a quorum, and newer writes.
    if !has_leader(best) {
        let what = "the most recent member has no leader, so its snapshot may lack recent writes";
        return Err(
            Error::new(what).hint(format!("to save that state anyway, add --endpoints {endpoint}"))
        );
    }
    Ok(endpoint.to_owned())
}

/// Runs the tool and parses its JSON output. A non-empty list is accepted even after a failure,
/// because `endpoint status` fails if any member is down, but still lists the others.
async fn json(tool: &mut Command) -> Result<Value> {
    tool.env_remove("ETCDCTL_WRITE_OUT").env_remove("QUORATECTL_WRITE_OUT").arg("--write-out=json");
    let output =
        tool.stdin(Stdio::null()).output().await.map_err(|error| cannot_run(tool, &error))?;
    match serde_json::from_slice::<Value>(&output.stdout) {
        Ok(value) if output.status.success() || value[0].is_object() => Ok(value),
        _ if output.stdout.starts_with(b"Password:") => {
            Err(Error::new("--user has no password").hint("set ETCDCTL_PASSWORD"))
        }
        _ => {
            let cause = message(&String::from_utf8_lossy(&output.stderr));
            Err(Error::new(cause.trim_start_matches("Error: ")))
        }
    }
}
