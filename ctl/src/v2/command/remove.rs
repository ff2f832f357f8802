//! `rm` and `rmdir`: removes keys and directories.

use crate::v2::error::{Outcome, bad_args};
use crate::v2::keys::{self, Removal};
use crate::v2::print;
use crate::v2::session::Session;

pub async fn run(session: &Session, is_rmdir: bool) -> Outcome {
    let args = &session.args;
    let mut client = session.client().await?;
    let key = args.word(0).ok_or_else(|| bad_args("key required"))?;
    let removal = Removal {
        is_directory: is_rmdir || args.is_on("dir"),
        is_recursive: args.is_on("recursive"),
        previous_value: args.text("with-value"),
        previous_index: args.number("with-index"),
    };
    let response = keys::remove(&mut client, &key, &removal).await?;
    if !response.node.dir || session.format() != "simple" {
        print::response(&session.ui, &response, session.format());
    }
    Ok(())
}
