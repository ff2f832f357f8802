//! Keeps the transport's list of peer addresses up to date.

use parking_lot::Mutex;

use crate::membership::Membership;
use crate::peer::transport::SharedTransport;

/// The transport gets the applied membership plus the members of the newest change in the log. That change may never
/// commit, so it can add a member or change its URLs, but never remove one.
pub(crate) struct Addresses {
    transport: SharedTransport,
    /// The applied membership, and the newest one in the log.
    known: Mutex<(Membership, Option<Membership>)>,
}

impl Addresses {
    pub(crate) fn new(transport: SharedTransport) -> Addresses {
        Addresses { transport, known: Mutex::default() }
    }

    pub(crate) fn applied(&self, membership: &Membership) {
        let mut known = self.known.lock();
        known.0 = membership.clone();
        if known.1.as_ref() == Some(membership) {
            known.1 = None;
        }
        self.publish(&known);
    }

    /// Records a membership that was appended to the log, and may not be committed.
    pub(crate) fn seen(&self, membership: &Membership) {
        let mut known = self.known.lock();
        known.1 = Some(membership.clone());
        self.publish(&known);
    }

    fn publish(&self, (applied, seen): &(Membership, Option<Membership>)) {
        let mut all = applied.clone();
        if let Some(seen) = seen {
            all.members.extend(seen.members.clone());
        }
        self.transport.update_peers(&all);
    }
}
