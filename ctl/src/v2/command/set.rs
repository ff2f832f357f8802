//! `set`, `mk` and `update`: write the value of a key.

use crate::v2::error::{Failure, Outcome};
use crate::v2::keys::{self, Presence, Write};
use crate::v2::print;
use crate::v2::session::Session;

pub async fn run(session: &Session, presence: Presence) -> Outcome {
    let given = &session.given;
    let mut client = session.client().await?;
    let key = given.word(0).ok_or_else(|| Failure::bad_args("key required"))?;
    let value = match given.words.get(1) {
        Some(value) => value.as_encoded_bytes().to_vec(),
        // Keep a trailing newline as part of the value.
        None => crate::terminal::read_all().unwrap_or_default(),
    };
    if value.is_empty() && given.words.len() < 2 {
        return Err(Failure::bad_args("value required"));
    }
    let ttl = given.number("ttl");
    let response = match given.is_on("in-order") {
        true => keys::append(&mut client, &key, &value, ttl).await,
        false => {
            let write = Write {
                value: Some(&value),
                ttl,
                presence,
                previous_value: given.text("swap-with-value"),
                previous_index: given.number("swap-with-index"),
            };
            keys::put(&mut client, &key, &write).await
        }
    };
    let response = response.map_err(Failure::server)?;
    print::response(&response, session.format());
    Ok(())
}
