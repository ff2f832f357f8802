//! Selects the output format and dispatches to its module.

use super::format::{Format, unsupported};
use super::{Output, fields, json, protobuf, simple, table};
use crate::failure::Outcome;
use quorate_client::proto::etcdserverpb::ResponseHeader;
use quorate_context::Ui;

#[derive(Clone, Debug)]
pub struct Printer {
    pub ui: Ui,
    pub format: Format,
    /// Print keys, values and IDs in hexadecimal, if the format supports it.
    pub hex: bool,
    /// Invoked as etcdctl or etcdutl, so plain-text results stay plain text, as scripts expect.
    pub is_compat: bool,
}

impl Printer {
    /// Fails if `write_out` names an unknown format.
    pub fn new(ui: &Ui, write_out: &str, hex: bool, program: &str) -> Outcome<Printer> {
        let format = Format::parse(write_out)?;
        Ok(Printer { ui: ui.clone(), format, hex, is_compat: crate::has_etcds_name(program) })
    }

    /// Whether plain-text results are printed in a machine-readable format instead.
    pub fn is_structured(&self) -> bool {
        matches!(self.format, Format::Json | Format::Fields) && !self.is_compat
    }

    /// Prints a line that is no part of a machine-readable result.
    pub fn print_text(&self, line: String) {
        if !self.is_structured() {
            self.ui.print(line);
        }
    }

    /// Prints the result of a user or role command. `line` is its simple format.
    pub fn print_done(&self, line: String, header: Option<ResponseHeader>) -> Outcome {
        self.print(&Output::Done { line, header })
    }

    /// Prints to stdout. Fails if the format does not support this result.
    pub fn print(&self, output: &Output) -> Outcome {
        let ui = &self.ui;
        let is_plain = matches!(output, Output::Plain { .. });
        let format = if is_plain && !self.is_structured() { Format::Simple } else { self.format };
        match format {
            Format::Simple => simple::print(ui, output, self.hex),
            Format::Json => ui.print(json::encode(output, self.hex)),
            Format::Fields => {
                fields::print(ui, output, self.hex).ok_or_else(|| unsupported(format))?
            }
            Format::Protobuf => protobuf::print(ui, output)?,
            Format::Table => table::print(ui, output).ok_or_else(|| unsupported(format))?,
        }
        Ok(())
    }
}
