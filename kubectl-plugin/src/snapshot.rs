//! Chooses the member from which `snapshot save` downloads.

use std::process::Stdio;

use quorate_advice::Flag;
use quorate_context::{Error, Result};
use serde_json::Value;
use tokio::process::Command;

use crate::arguments::Arguments;
use crate::kubectl::{items, message, text};
use crate::process::cannot_run;
use crate::session::Session;

/// The endpoint of the voter with the highest revision. A partitioned voter would serve old data.
pub async fn most_recent(session: &Session, arguments: &Arguments) -> Result<String> {
    let flags = arguments.without_operands();
    let statuses =
        json(session.quorate().arg("ctl").args(flags).args(["endpoint", "status"])).await;
    let statuses = statuses.map_err(|error| error.context("cannot get any member's status"))?;
    let has_leader = |member: &Value| member["Status"]["leader"].as_u64().is_some_and(|id| id != 0);
    let voters = items(&statuses).filter(|member| member["Status"]["isLearner"] != true);
    let best = voters
        .max_by_key(|member| (member["Status"]["header"]["revision"].as_i64(), has_leader(member)))
        .ok_or_else(|| Error::failed("no voting member responds"))?;
    let endpoint = text(&best["Endpoint"]);
    // The members that do not respond may have a quorum, and newer writes.
    if !has_leader(best) {
        let what = "the most recent member has no leader, so its snapshot may lack recent writes";
        return Err(Error::failed(what)
            .hint(format!("to save that state anyway, add --endpoints {endpoint}")));
    }
    Ok(endpoint.to_owned())
}

/// Runs the tool and parses its JSON output. A non-empty list is accepted even after a failure,
/// because `endpoint status` fails if any member is down, but still lists the others.
async fn json(tool: &mut Command) -> Result<Value> {
    tool.arg(format!("{}=json", Flag::WriteOut));
    let output =
        tool.stdin(Stdio::null()).output().await.map_err(|error| cannot_run(tool, &error))?;
    match serde_json::from_slice::<Value>(&output.stdout) {
        Ok(value) if output.status.success() || value[0].is_object() => Ok(value),
        _ if output.stdout.starts_with(b"Password:") => {
            Err(Error::failed("--user has no password").hint("set ETCDCTL_PASSWORD"))
        }
        _ => {
            let cause = message(&String::from_utf8_lossy(&output.stderr));
            Err(Error::failed(cause.trim_start_matches("Error: ")))
        }
    }
}
