//! `host-operation`: the hidden command that `recover --ssh` runs on other hosts.

use clap::Args;
use quorate_context::Context;
use quorate_control::protocol::protocol;
use quorate_recovery::error::Result;
use quorate_recovery::host::serve;

use super::backup_settings::BackupSettings;

#[derive(Args, Debug)]
pub struct HostOperationCommand {
    /// Print the release and the protocol version, instead of reading an operation from standard input
    #[arg(long)]
    protocol: bool,
    /// Print the settings and keys of this host's backup service, instead of reading an operation
    #[arg(long)]
    backup_settings: bool,
}

impl HostOperationCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        context.ui.survive_closed_stdout();
        let place = &context.place;
        if self.protocol {
            context.ui.print(protocol());
            return Ok(());
        }
        if self.backup_settings {
            context.ui.json(&BackupSettings::of_this_host()?);
            return Ok(());
        }
        serve(place).await
    }
}
