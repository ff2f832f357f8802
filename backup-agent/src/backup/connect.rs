//! Connects to one particular member. The endpoint at which the survey saw it may be a load balancer, which picks a member for each
//! connection or request.

use quorate_client::{Client, MemberClient, MemberError};

use super::survey::{MemberState, Survey};

/// If no connection through the endpoint leads to the member, tries the member's advertised URLs.
pub async fn connect(
    client: &Client,
    survey: &Survey,
    state: &MemberState,
) -> Result<MemberClient, MemberError> {
    let first = client.find_member(state.member_id, &state.endpoint).await;
    if first.is_err() {
        let advertised = survey.member(state.member_id).into_iter().flat_map(|it| &it.client_urls);
        for url in advertised.filter(|url| **url != state.endpoint).collect::<Vec<_>>() {
            if let Ok(member) = client.member(state.member_id, url).await {
                return Ok(member);
            }
        }
    }
    first
}
