//! Guards the first use of the v2 API in a cluster. A v2 entry stops a member whose release does not support it, so every
//! member is asked first. After that, the replicated state records that the API is in use.

use crate::api::context::Context;
use crate::api::forward::check_v2_support;
use futures::future::join_all;

/// Checks that v2 entries may be proposed.
///
/// # Errors
/// The message names the member that prevents it, and says what to do.
pub async fn check_first_use(context: &Context) -> Result<(), String> {
    if context.state.v2.is_used() {
        return Ok(());
    }
    let local = context.state.cluster.local_id();
    let members = context.state.cluster.members();
    let others = members.iter().filter(|member| member.id != local);
    let answers = join_all(others.map(|member| check_v2_support(context, member.id))).await;
    answers.into_iter().collect()
}
