//! Makes sure that the first member accepts writes. A NOSPACE alarm is stored in the data, so it outlives the condition that raised it.

use quorate_client::ClientError;
use quorate_client::proto::etcdserverpb::{AlarmType, StatusResponse};

use crate::error::{AgentError, Result};
use crate::recover::workspace::Workspace;
use crate::restore::data_dir::QUOTA_DEFAULT;
use crate::restore::loopback_server::{auth_refused, is_auth_error};

/// Clears a NOSPACE alarm if the database has room to grow by a tenth.
///
/// # Errors
/// The quota is too small.
pub async fn ensure_quota(workspace: &Workspace, status: &StatusResponse) -> Result<()> {
    let first = workspace.request.first();
    let size = status.db_size.unsigned_abs();
    // etcd reports its quota from 3.6 on.
    let reported = Some(status.db_size_quota.unsigned_abs()).filter(|quota| *quota > 0);
    let has_alarm = status.errors.iter().any(|error| error.contains("NOSPACE"));
    if !has_alarm && reported.is_none_or(|quota| size < quota) {
        return Ok(());
    }
    let quota = reported.or(workspace.request.quota_bytes).unwrap_or(QUOTA_DEFAULT);
    if size + size / 10 >= quota {
        return Err(AgentError::refused(
            format!(
                "{} rejects writes: its database has {size} bytes, its quota is {quota}",
                first.name
            ),
            format!(
                "Stop it and start it with a larger --quota-backend-bytes, for example {}. Then run this command again with the same \
                 --quota-backend-bytes.",
                size * 2
            ),
        ));
    }
    let failed = |error: ClientError| match is_auth_error(&error) {
        true => auth_refused(&first.name, &error),
        false => AgentError::Cluster { what: format!("cannot clear the NOSPACE alarm: {error}") },
    };
    let maintenance = workspace.client(first).await?.maintenance();
    for alarm in maintenance.alarm_list().await.map_err(failed)?.alarms {
        if alarm.alarm() == AlarmType::Nospace {
            maintenance.alarm_disarm(alarm).await.map_err(failed)?;
        }
    }
    let assumed = match reported {
        Some(_) => "",
        None => {
            " (assumed: this server does not report it, and raises the alarm again if it is smaller)"
        }
    };
    (workspace.print_line)(&format!(
        "      cleared the NOSPACE alarm: the database has {size} bytes, the quota is {quota}{assumed}"
    ));
    Ok(())
}
