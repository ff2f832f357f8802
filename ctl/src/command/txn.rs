//! `txn`: reads one transaction from stdin and runs it. The grammar is in `txn_input`.

use super::key::NoArguments;
use super::lines::Lines;
use super::txn_input::{parse_compare, parse_request};
use crate::connect::Session;
use crate::failure::{Failure, Outcome, exit};
use crate::log::log;
use crate::print::Output;
use quorate_client::proto::etcdserverpb as pb;
use quorate_context::Ui;
use std::io::{self, IsTerminal};

/// Reads a transaction from stdin and runs it
///
/// The input has three blocks, each terminated by an empty line: comparisons, requests to run if
/// all comparisons are true, and requests to run otherwise.
///
///     mod("key1") > "0"
///
///     put key1 "new value"
///
///     put key1 "first value"
///     put key2 "another key"
///
/// A comparison is TARGET("KEY") OPERATOR "VALUE". TARGET is value, version, create, mod or lease.
/// OPERATOR is =, !=, < or >. A request is a get, put or del command.
#[derive(clap::Args, Debug)]
#[command(verbatim_doc_comment)]
pub struct Args {
    #[command(flatten)]
    rest: NoArguments,
    /// Prompt for each block
    #[arg(short, long)]
    interactive: bool,
}

pub async fn run(args: Args, session: &Session) -> Outcome {
    args.rest.check("txn command does not accept argument")?;
    let request = read_request(args.interactive, session)?;
    let response = session.client.kv().txn(request).await?;
    session.printer.print(&Output::Txn(response))
}

fn read_request(is_interactive: bool, session: &Session) -> Outcome<pb::TxnRequest> {
    let ui = session.ui();
    let prompt = |text: &str| {
        if is_interactive {
            ui.print(text);
        }
    };
    let is_typed = is_interactive || io::stdin().is_terminal();
    let mut lines = if is_typed || crate::has_etcds_name(session.program) {
        Lines::verbatim()
    } else {
        Lines::decoded()
    };
    prompt("compares:");
    let compare = read_block(ui, &mut lines, parse_compare)?;
    prompt("success requests (get, put, del):");
    let success = read_block(ui, &mut lines, |line| parse_request(ui, line, session.program))?;
    prompt("failure requests (get, put, del):");
    let failure = read_block(ui, &mut lines, |line| parse_request(ui, line, session.program))?;
    Ok(pb::TxnRequest { compare, success, failure })
}

/// The last block needs its empty line too, so that truncated input is never run.
fn unexpected_eof(ui: &Ui) -> Failure {
    let text = "unexpected end of input: each of the three blocks (compares, success requests, \
                failure requests) ends with an empty line, including the last";
    log(ui, "warn", text, &[]);
    Failure::new(exit::INVALID_INPUT, "EOF")
}

/// Reads lines up to an empty one, ignoring surrounding whitespace and Windows line endings.
fn read_block<T>(
    ui: &Ui,
    lines: &mut Lines,
    parse: impl Fn(&str) -> Outcome<T>,
) -> Outcome<Vec<T>> {
    let mut items = Vec::new();
    loop {
        let line = lines.next().ok_or_else(|| unexpected_eof(ui))??;
        let line = line.trim();
        if line.is_empty() {
            return Ok(items);
        }
        items.push(parse(line)?);
    }
}
