//! `options` lists the global flags; `--debug` shows their values.

use quorate_context::Ui;

use crate::cli::Global;
use crate::connect::Session;
use crate::failure::Outcome;
use crate::go::format_duration;
use quorate_context::connection::Secret;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// Lists the global options, which every command accepts
#[derive(clap::Args, Debug)]
pub struct Args {
    #[arg(hide = true)]
    rest: Vec<OsString>,
}

pub fn run(ui: &Ui, program: &'static str) -> Outcome {
    let mut list = clap::Command::new(program)
        .help_template("The following options can be passed to any command:\n\n{all-args}\n")
        .disable_help_flag(true);
    for flag in crate::cli::definition(program).get_arguments() {
        list = list.arg(flag.clone().help_heading(None::<&str>).hide(false));
    }
    ui.write(list.render_help().to_string());
    Ok(())
}

/// With `--debug`, prints the effective settings. Secrets are masked.
pub fn show_settings(session: &Session, global: &Global) {
    let merged = session.context.connection.flags();
    let flags = &merged.etcdctl;
    let path = |path: &Option<PathBuf>| path.clone().unwrap_or_default().display().to_string();
    let secret = |text: &Option<Secret>| if text.is_some() { "***" } else { "" }.to_owned();
    let duration = |given: Option<Duration>, default_seconds| {
        format_duration(given.unwrap_or(Duration::from_secs(default_seconds)))
    };
    let settings = [
        ("AUTH_JWT_TOKEN", secret(&flags.auth_jwt_token)),
        ("CACERT", path(&flags.cacert)),
        ("CERT", path(&flags.cert)),
        ("COMMAND_TIMEOUT", duration(flags.command_timeout, 5)),
        ("DEBUG", global.debug.to_string()),
        ("DIAL_TIMEOUT", duration(flags.dial_timeout, 2)),
        ("DISCOVERY_SRV", flags.discovery_srv.clone().unwrap_or_default()),
        ("DISCOVERY_SRV_NAME", flags.discovery_srv_name.clone().unwrap_or_default()),
        ("ENDPOINTS", format!("[{}]", session.endpoints().join(","))),
        ("HEX", global.hex.to_string()),
        ("INSECURE_DISCOVERY", flags.insecure_discovery.unwrap_or(true).to_string()),
        ("INSECURE_SKIP_TLS_VERIFY", flags.insecure_skip_tls_verify.unwrap_or(false).to_string()),
        ("INSECURE_TRANSPORT", flags.insecure_transport.unwrap_or(true).to_string()),
        ("KEEPALIVE_TIME", duration(flags.keepalive_time, 2)),
        ("KEEPALIVE_TIMEOUT", duration(flags.keepalive_timeout, 6)),
        ("KEY", path(&flags.key)),
        ("MAX_RECV_BYTES", flags.max_recv_bytes.unwrap_or(0).to_string()),
        ("MAX_REQUEST_BYTES", flags.max_request_bytes.unwrap_or(0).to_string()),
        ("PASSWORD", secret(&flags.password)),
        ("USER", merged.user_name().unwrap_or_default().to_owned()),
        ("WRITE_OUT", global.write_out.clone()),
    ];
    for (name, value) in settings {
        session.ui().note(format!("ETCDCTL_{name}={value}"));
    }
}
