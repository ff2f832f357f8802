//! Connects to one particular member. The endpoint at which the survey saw it may be a load balancer, which picks a member for each
//! connection or request.

use quorate_client::{Client, KvClient, MaintenanceClient, MemberClient, MemberError};

use super::position::READ_TIMEOUT;
use super::survey::{MemberState, Survey};

/// If no connection through the endpoint leads to the member, tries the member's advertised URLs.
pub async fn connect(
    client: &Client,
    survey: &Survey,
    state: &MemberState,
) -> Result<MemberClient, MemberError> {
    let first = client.find_member(state.member_id, &state.endpoint).await;
    if first.is_err() {
        let advertised =
            survey.member(state.member_id).into_iter().flat_map(|member| &member.client_urls);
        for url in advertised.filter(|url| **url != state.endpoint).collect::<Vec<_>>() {
            if let Ok(member) = client.member(state.member_id, url).await {
                return Ok(member);
            }
        }
    }
    first
}

/// Connects to the source of a snapshot, which may be a gRPC proxy.
pub async fn connect_source(
    client: &Client,
    survey: &Survey,
    state: &MemberState,
) -> Result<(KvClient, MaintenanceClient), MemberError> {
    if state.is_proxy() {
        let proxy = client.at(&state.endpoint)?;
        return Ok((proxy.with_timeout(Some(READ_TIMEOUT)).kv(), proxy.maintenance()));
    }
    let member = connect(client, survey, state).await?;
    Ok((member.with_timeout(Some(READ_TIMEOUT)).kv(), member.maintenance()))
}
