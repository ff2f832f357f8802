//! `version`: prints the program and API versions.

use crate::failure::Outcome;
use crate::print::{Output, Printer};
use std::ffi::OsString;

/// The emulated etcdctl version. Printed when invoked as `etcdctl`, because scripts compare it.
const ETCDCTL_VERSION: &str = "3.7.4";

const API_VERSION: &str = "3.7";

/// Shows the version
#[derive(clap::Args, Debug)]
pub struct Args {
    #[arg(hide = true)]
    rest: Vec<OsString>,
}

pub fn run(program: &str, printer: &Printer) -> Outcome {
    let version =
        if program == crate::PROGRAM { env!("CARGO_PKG_VERSION") } else { ETCDCTL_VERSION };
    printer.print(&Output::Plain {
        lines: vec![format!("{program} version: {version}"), format!("API version: {API_VERSION}")],
        fields: vec![("version", version.into()), ("apiVersion", API_VERSION.into())],
    })
}
