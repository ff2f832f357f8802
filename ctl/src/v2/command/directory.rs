//! `mkdir`, `setdir` and `updatedir`: create directories and set their TTLs.

use crate::v2::error::{Outcome, bad_args};
use crate::v2::keys::{self, Presence, Write};
use crate::v2::print;
use crate::v2::session::Session;

/// Creates or updates a directory. Prints nothing in the simple format.
pub async fn run(session: &Session, presence: Presence) -> Outcome {
    let args = &session.args;
    let mut client = session.client().await?;
    let key = args.word(0).ok_or_else(|| bad_args("key required"))?;
    let ttl = args.number("ttl");
    let write = Write { value: None, ttl, presence, previous_value: "", previous_index: 0 };
    let response = keys::put(&mut client, &key, &write).await?;
    if session.format() != "simple" {
        print::response(&session.ui, &response, session.format());
    }
    Ok(())
}
