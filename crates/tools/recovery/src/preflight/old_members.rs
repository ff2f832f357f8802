//! Looks for the old members that a recovery does not control. One that does not respond may be
//! off or cut off. One whose name does not resolve here has not even been tried.

use futures::future::join_all;
use quorate_backup::format::manifest::MemberFacts;
use quorate_observe::MemberView;
use quorate_observe::member_address::ListedBy;

use crate::access::Access;
use crate::addresses::{address_of, locate};
use crate::in_place::InPlace;
use crate::prober::{Prober, Reply};

pub struct OldMember<'a> {
    pub member: &'a MemberFacts,
    pub reply: Reply,
    /// `None` unless it responds.
    pub view: Option<MemberView>,
    /// It is among this host's containers.
    pub is_local: bool,
}

/// The old members whose hosts the recovery has not reached.
pub async fn find_old_members<'a>(
    access: &Access,
    prober: &Prober,
    in_place: &'a InPlace,
) -> Vec<OldMember<'a>> {
    let found = in_place.unreached().into_iter().map(async |member| {
        let (reply, is_local) = locate(prober, &address_of(member, ListedBy::Data)).await;
        let view = match &reply {
            Reply::Open(url) => Some(access.view(url).await),
            _ => None,
        };
        OldMember { member, reply, view, is_local }
    });
    join_all(found).await
}

/// Whether anything listens on one of the member's ports.
pub async fn responds(member: &MemberFacts) -> bool {
    let address = address_of(member, ListedBy::Data);
    matches!(locate(&Prober::default(), &address).await.0, Reply::Open(_))
}
