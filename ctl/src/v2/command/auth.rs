//! `auth enable|disable` of the v2 API, whose users and roles are separate from v3's.

use crate::v2::client::HttpRequest;
use crate::v2::error::Outcome;
use crate::v2::session::Session;
use http::{Method, StatusCode};

pub async fn run(session: &Session, enable: bool) -> Outcome {
    session.expect_args(0, "No arguments accepted")?;
    let mut client = session.client().await?;
    let method = if enable { Method::PUT } else { Method::DELETE };
    let response = client.call(&HttpRequest::new(method, &["v2", "auth", "enable"])).await?;
    response.expect_with_message(&[StatusCode::OK, StatusCode::CREATED])?;
    session.ui.print(if enable { "Authentication Enabled" } else { "Authentication Disabled" });
    Ok(())
}
