//! Asks for the alarms where the status lacks them, which is before etcd 3.4.

use std::time::{Duration, Instant};

use quorate_client::MaintenanceClient;
use quorate_proto::etcdserverpb::{AlarmMember, AlarmType};
use tokio::sync::Mutex;

use super::{Alarm, AlarmKind, MemberId};

/// The request goes through the log, so it costs every member an fsync.
const PAUSE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct ListedAlarms(Mutex<Option<(Instant, Vec<Alarm>)>>);

impl ListedAlarms {
    /// `None` if the request fails.
    pub(super) async fn get(
        &self,
        member: &MaintenanceClient,
        limit: Duration,
    ) -> Option<Vec<Alarm>> {
        let mut last = self.0.lock().await;
        if last.as_ref().is_none_or(|(at, _)| at.elapsed() >= PAUSE) {
            let listed = tokio::time::timeout(limit, member.alarm_list()).await.ok()?.ok()?;
            *last = Some((Instant::now(), listed.alarms.iter().map(alarm).collect()));
        }
        last.as_ref().map(|(_, alarms)| alarms.clone())
    }
}

fn alarm(wire: &AlarmMember) -> Alarm {
    let kind = match wire.alarm() {
        AlarmType::Nospace => AlarmKind::Nospace,
        AlarmType::Corrupt => AlarmKind::Corrupt,
        AlarmType::None => AlarmKind::Other(wire.alarm.to_string()),
    };
    Alarm { member: MemberId(wire.member_id), kind }
}
