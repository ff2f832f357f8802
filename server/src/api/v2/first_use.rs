//! The first use of the v2 API in a cluster. Its entries stop a member of a release that does not know them, so before the
//! first one every member is asked. From then on the state itself says that all know it.

use crate::api::context::Context;
use crate::api::forward::knows_v2;
use futures::future::join_all;

/// Sees to it that v2 entries may be proposed.
///
/// # Errors
/// Which member is in the way, and what to do about it.
pub async fn begin(context: &Context) -> Result<(), String> {
    if context.state.v2.is_used() {
        return Ok(());
    }
    let local = context.state.cluster.local_id();
    let members = context.state.cluster.members();
    let others = members.iter().filter(|member| member.id != local);
    let answers = join_all(others.map(|member| knows_v2(context, member.id))).await;
    answers.into_iter().collect()
}
