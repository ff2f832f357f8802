//! `print-pem FILE`: lets `kubectl quorate` read a pod's TLS files, because our images have no
//! shell. Hidden, because only the plugin uses it.

use quorate_context::Ui;

use crate::failure::{Failure, Outcome, exit};
use std::path::PathBuf;

/// Prints a PEM file
#[derive(clap::Args, Debug)]
pub struct Args {
    file: PathBuf,
}

pub fn run(ui: &Ui, args: &Args) -> Outcome {
    let cause = match std::fs::read_to_string(&args.file) {
        Ok(text) if text.contains("-----BEGIN ") => {
            ui.write(text);
            return Ok(());
        }
        Ok(_) => "not a PEM file".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Failure::new(exit::IO, format!("cannot read {}: {cause}", args.file.display())))
}
