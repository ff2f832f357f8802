//! Connects to one particular member. The endpoint at which the survey saw it may be a load balancer, which picks a member for each
//! connection or request.

use quorate_client::{Client, KvClient, MaintenanceClient, MemberClient, MemberError};
use quorate_observe::{MemberId, Route, connect_member};

use super::position::READ_TIMEOUT;
use super::survey::{MemberState, StatusSurvey};

/// If no connection through the endpoint leads to the member, tries the member's advertised URLs.
pub async fn connect(
    client: &Client,
    survey: &StatusSurvey,
    state: &MemberState,
) -> Result<MemberClient, MemberError> {
    let advertised = survey.member(state.member_id).map_or(&[][..], |member| &member.client_urls);
    let mut routes = vec![Route::search(&state.endpoint)];
    let others = advertised.iter().filter(|url| **url != state.endpoint);
    routes.extend(others.map(|url| Route::direct(url)));
    let connected = connect_member(client, MemberId(state.member_id), &routes).await;
    // The first route is the endpoint that the operator knows.
    connected.map_err(|mut errors| errors.remove(0))
}

/// Connects to the source of a snapshot, which may be a gRPC proxy.
pub async fn connect_source(
    client: &Client,
    survey: &StatusSurvey,
    state: &MemberState,
) -> Result<(KvClient, MaintenanceClient), MemberError> {
    if state.is_proxy() {
        let proxy = client.at(&state.endpoint)?;
        return Ok((proxy.with_timeout(Some(READ_TIMEOUT)).kv(), proxy.maintenance()));
    }
    let member = connect(client, survey, state).await?;
    Ok((member.with_timeout(Some(READ_TIMEOUT)).kv(), member.maintenance()))
}
