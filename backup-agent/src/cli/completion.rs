//! `completion` prints a shell completion script. `generate` writes the scripts and man pages as files, for packaging.

use std::path::PathBuf;

use clap::{Args, Command};
use clap_complete::Shell;
use quorate_backup::error::{BackupError, Result};
use quorate_context::Ui;

const NAME: &str = "quorate-backup-agent";

#[derive(Args, Debug)]
pub struct CompletionCommand {
    /// Shell to write the script for
    shell: Shell,
}

impl CompletionCommand {
    pub fn run(self, ui: &Ui, mut command: Command) -> Result<()> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut command, NAME, &mut script);
        ui.write(script);
        Ok(())
    }
}

#[derive(Args, Debug)]
pub struct GenerateCommand {
    /// Directory to write `man/` and `completions/` into
    dir: PathBuf,
}

impl GenerateCommand {
    pub fn run(self, command: Command) -> Result<()> {
        self.write(command).map_err(BackupError::io("write into", &self.dir))
    }

    fn write(&self, command: Command) -> std::io::Result<()> {
        let (man, completions) = (self.dir.join("man"), self.dir.join("completions"));
        std::fs::create_dir_all(&man)?;
        std::fs::create_dir_all(&completions)?;
        // Another build may generate the pages, so they do not name the commit.
        clap_mangen::generate_to(command.clone().version(quorate_version::RELEASE), &man)?;
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            clap_complete::generate_to(shell, &mut command.clone(), NAME, &completions)?;
        }
        Ok(())
    }
}
