//! `set`, `mk` and `update`: write the value of a key.

use crate::v2::error::{Outcome, bad_args};
use crate::v2::keys::{self, Presence, Write};
use crate::v2::print;
use crate::v2::session::Session;

pub async fn run(session: &Session, presence: Presence) -> Outcome {
    let args = &session.args;
    let mut client = session.client().await?;
    let key = args.word(0).ok_or_else(|| bad_args("key required"))?;
    let value = match args.words.get(1) {
        Some(value) => value.as_encoded_bytes().to_vec(),
        // Keep a trailing newline as part of the value.
        None => crate::input::read_all().unwrap_or_default(),
    };
    if value.is_empty() && args.words.len() < 2 {
        return Err(bad_args("value required"));
    }
    let ttl = args.number("ttl");
    let response = match args.is_on("in-order") {
        true => keys::append(&mut client, &key, &value, ttl).await,
        false => {
            let write = Write {
                value: Some(&value),
                ttl,
                presence,
                previous_value: args.text("swap-with-value"),
                previous_index: args.number("swap-with-index"),
            };
            keys::put(&mut client, &key, &write).await
        }
    };
    let response = response?;
    print::response(&session.ui, &response, session.format());
    Ok(())
}
