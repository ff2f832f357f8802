//! `Debug` implementations that redact passwords, password hashes and tokens.
//!
//! `build.rs` disables the derived `Debug` for these messages, so a secret cannot be printed by accident, even in a nested message.

use std::fmt::{Debug, Formatter, Result};

use crate::{authpb, etcdserverpb as pb};

/// What is printed in place of a secret. The field is true if the secret is not empty.
struct Secret(bool);

impl Debug for Secret {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str(if self.0 { "(secret)" } else { "(none)" })
    }
}

fn secret(text: &str) -> Secret {
    Secret(!text.is_empty())
}

impl Debug for authpb::User {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("User")
            .field("name", &self.name)
            .field("password", &Secret(!self.password.is_empty()))
            .field("roles", &self.roles)
            .field("options", &self.options)
            .finish()
    }
}

impl Debug for pb::AuthenticateRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let mut out = f.debug_struct("AuthenticateRequest");
        out.field("name", &self.name).field("password", &secret(&self.password)).finish()
    }
}

impl Debug for pb::AuthenticateResponse {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let mut out = f.debug_struct("AuthenticateResponse");
        out.field("header", &self.header).field("token", &secret(&self.token)).finish()
    }
}

impl Debug for pb::AuthUserAddRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("AuthUserAddRequest")
            .field("name", &self.name)
            .field("password", &secret(&self.password))
            .field("options", &self.options)
            .field("hashed_password", &secret(&self.hashed_password))
            .finish()
    }
}

impl Debug for pb::AuthUserChangePasswordRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("AuthUserChangePasswordRequest")
            .field("name", &self.name)
            .field("password", &secret(&self.password))
            .field("hashed_password", &secret(&self.hashed_password))
            .finish()
    }
}

impl Debug for pb::InternalAuthenticateRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.debug_struct("InternalAuthenticateRequest")
            .field("name", &self.name)
            .field("password", &secret(&self.password))
            .field("simple_token", &secret(&self.simple_token))
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_has_no_secrets() {
        let s = || "hunter2".to_owned();
        let entry = pb::InternalRaftRequest {
            auth_user_add: Some(Box::new(pb::AuthUserAddRequest {
                password: s(),
                hashed_password: s(),
                ..Default::default()
            })),
            auth_user_change_password: Some(Box::new(pb::AuthUserChangePasswordRequest {
                password: s(),
                hashed_password: s(),
                ..Default::default()
            })),
            authenticate: Some(Box::new(pb::InternalAuthenticateRequest {
                password: s(),
                simple_token: s(),
                ..Default::default()
            })),
            ..Default::default()
        };
        let login = pb::AuthenticateRequest { name: "u".to_owned(), password: s() };
        let token = pb::AuthenticateResponse { token: s(), header: None };
        let user = authpb::User { password: s().into(), ..Default::default() };
        let texts = [
            format!("{entry:?}"),
            format!("{login:?}"),
            format!("{token:#?}"),
            format!("{user:?}"),
        ];
        for text in texts {
            assert!(!text.contains("hunter2") && text.contains("(secret)"), "{text}");
        }
    }
}
