//! Connects to one particular member. An address may be a load balancer, so the member always has to confirm its ID.

use std::time::Duration;

use quorate_client::{Client, MemberClient, MemberError};

use super::MemberId;

/// An address that may lead to a member.
#[derive(Debug, Clone, Copy)]
pub struct Route<'a> {
    url: &'a str,
    may_be_balanced: bool,
    timeout: Option<Duration>,
}

impl<'a> Route<'a> {
    /// Tries one connection.
    pub fn direct(url: &'a str) -> Self {
        Self { url, may_be_balanced: false, timeout: None }
    }

    /// Tries many connections if the first leads to another member, and sends more requests to rule out a gRPC proxy.
    pub fn search(url: &'a str) -> Self {
        Self { may_be_balanced: true, ..Self::direct(url) }
    }

    /// Limits each request that confirms the member. Later requests have the client's configured timeout.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }
}

/// Connects through the first route on which the member confirms its ID.
///
/// # Errors
/// One error for each route, in order.
pub async fn connect_member(
    client: &Client,
    id: MemberId,
    routes: &[Route<'_>],
) -> Result<MemberClient, Vec<MemberError>> {
    let mut errors = Vec::new();
    for route in routes {
        let limited = route.timeout.map(|timeout| client.with_timeout(Some(timeout)));
        let confirming = limited.as_ref().unwrap_or(client);
        let attempt = match route.may_be_balanced {
            true => confirming.find_member(id.0, route.url).await,
            false => confirming.member(id.0, route.url).await,
        };
        match attempt {
            Ok(member) if limited.is_none() => return Ok(member),
            Ok(member) => return Ok(member.with_timeout(client.config().request_timeout)),
            Err(error) => errors.push(error),
        }
    }
    Err(errors)
}
