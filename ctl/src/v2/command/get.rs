//! `get`: the value of a key.

use crate::v2::error::{Outcome, bad_args};
use crate::v2::keys::{self, Read};
use crate::v2::print;
use crate::v2::session::Session;
use quorate_context::Error;

pub async fn run(session: &Session) -> Outcome {
    let args = &session.args;
    let mut client = session.client().await?;
    let key = args.word(0).ok_or_else(|| bad_args("key required"))?;
    let read = Read {
        is_recursive: false,
        is_sorted: args.is_on("sort"),
        is_quorum: args.is_on("quorum"),
    };
    let response = keys::get(&mut client, &key, read).await?;
    if response.node.dir {
        let text = format!("{}: is a directory", response.node.key);
        return Err(Error::failed(text));
    }
    print::response(&session.ui, &response, session.format());
    Ok(())
}
