//! The active alarms, in memory and as rows. They are raised and disarmed by log entries; see `apply`.

use bytes::Bytes;
use parking_lot::RwLock;
use prost::Message;
use quorate_proto::etcdserverpb::{AlarmMember, AlarmType};
use std::collections::BTreeSet;

/// The active alarms.
#[derive(Debug, Default)]
pub struct AlarmStore {
    /// (alarm type, member ID) of each active alarm.
    raised: RwLock<BTreeSet<(i32, u64)>>,
}

impl AlarmStore {
    /// Removes all alarms. Used when a snapshot replaces the state.
    pub fn clear(&self) {
        self.raised.write().clear();
    }

    /// Loads a stored alarm at startup.
    ///
    /// # Errors
    /// The row key is not an alarm message.
    pub fn restore(&self, row_key: &[u8]) -> Result<(), prost::DecodeError> {
        let alarm = AlarmMember::decode(row_key)?;
        self.raised.write().insert((alarm.alarm, alarm.member_id));
        Ok(())
    }

    /// Raises an alarm. Returns true if it was not already active.
    pub fn activate(&self, alarm: AlarmMember) -> bool {
        self.raised.write().insert((alarm.alarm, alarm.member_id))
    }

    /// Disarms an alarm. Returns true if it was active.
    pub fn deactivate(&self, alarm: AlarmMember) -> bool {
        self.raised.write().remove(&(alarm.alarm, alarm.member_id))
    }

    /// Alarms of one type, or all for `AlarmType::None`.
    pub fn list(&self, kind: AlarmType) -> Vec<AlarmMember> {
        let raised = self.raised.read();
        let matching =
            raised.iter().filter(|(alarm, _)| kind == AlarmType::None || *alarm == kind as i32);
        matching
            .map(|(alarm, member_id)| AlarmMember { member_id: *member_id, alarm: *alarm })
            .collect()
    }

    /// True if any member has raised this alarm.
    pub fn is_raised(&self, kind: AlarmType) -> bool {
        self.raised.read().iter().any(|(alarm, _)| *alarm == kind as i32)
    }
}

/// Row key of an alarm: the message itself, as etcd stores it; the value is empty.
pub fn row_key(alarm: AlarmMember) -> Bytes {
    alarm.encode_to_vec().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// There is one alarm per member and type. It round-trips through its row and can be disarmed once.
    #[test]
    fn alarms_are_sets() {
        let store = AlarmStore::default();
        let alarm = AlarmMember { member_id: 9, alarm: AlarmType::Nospace as i32 };
        assert!(store.activate(alarm));
        assert!(!store.activate(alarm));
        let again = AlarmStore::default();
        again.restore(&row_key(alarm)).unwrap();
        assert_eq!(again.list(AlarmType::None), vec![alarm]);
        assert!(again.list(AlarmType::Corrupt).is_empty());
        assert!(again.is_raised(AlarmType::Nospace));
        assert!(again.deactivate(alarm));
        assert!(!again.deactivate(alarm));
    }
}
