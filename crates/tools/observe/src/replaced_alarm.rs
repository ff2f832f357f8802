//! The alarm with which an agent stops the writes of a cluster that a recovery has replaced.

use quorate_client::proto::etcdserverpb::{AlarmMember, AlarmType};

use super::observation::alarm;
use super::{Alarm, AlarmKind, ClusterSnapshot};

impl Alarm {
    /// Only CORRUPT rejects deletions too. etcd does not check the member ID, which is `replaced` in ASCII.
    pub const REPLACED: AlarmMember =
        AlarmMember { member_id: 0x7265_706c_6163_6564, alarm: AlarmType::Corrupt as i32 };

    pub fn is_replaced(&self) -> bool {
        self.kind == AlarmKind::Corrupt && self.member.0 == Self::REPLACED.member_id
    }

    /// Whether the `errors` of a member's status include [`Self::REPLACED`].
    pub fn is_replaced_in(errors: &[String]) -> bool {
        errors.iter().filter_map(|text| alarm(text)).any(|alarm| alarm.is_replaced())
    }
}

impl ClusterSnapshot {
    /// Whether an agent has stopped its writes, because a recovery has replaced it.
    pub fn is_replaced(&self) -> bool {
        self.alarms.last().is_some_and(|alarms| alarms.iter().any(Alarm::is_replaced))
    }
}
