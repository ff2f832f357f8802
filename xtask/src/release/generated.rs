//! Generates man pages, shell completions and config files. `quorate` generates its own from its clap definition. The
//! server does not use clap, so its files are generated here from its flag tables.

use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use clap::{Arg, ArgAction};
use clap_complete::Shell;
use flate2::{Compression, GzBuilder};

use super::archive::sorted_entries;
use super::contents::Format;
use super::legal::VERSION;
use crate::check::{FlagLine, server_flags};
use crate::repo;

/// The name of the generated config file in a binary's output directory.
pub const SETTINGS: &str = "settings";

/// The kubectl plugin. Users run it through kubectl, so it has no completions.
pub const PLUGIN: &str = "kubectl-quorate";

/// A man page, completion script, licence or symbol file, and its install path.
pub struct ExtraFile {
    pub from: PathBuf,
    pub to: String,
}

/// Generates the files of each program, the kubectl plugin and the service into `into/NAME`.
pub fn write(programs: &Path, into: &Path) -> Result<()> {
    write_server_files(&into.join("quorate-server"))?;
    let quorate = || Command::new(programs.join("quorate"));
    repo::output(quorate().arg("generate").arg(into.join("quorate")))?;
    write_plugin_man(&repo::output(Command::new(programs.join(PLUGIN)).arg("--help"))?, into)?;
    let toml = repo::output(quorate().args(["backup", "run", "--print-config"]))?;
    write_settings("agent", "quorate-backup-agent", &agent_keys(&toml), into)
}

/// The plugin passes most arguments on and has no clap definition, so its help is its man page.
fn write_plugin_man(help: &str, into: &Path) -> Result<()> {
    let help = help.replace('-', "\\-");
    let (about, usage) = help.split_once("\n\nUsage: ").context("the help has no usage")?;
    let page = format!(
        ".TH {PLUGIN} 1\n.SH NAME\n{PLUGIN} \\- {about}\n.SH SYNOPSIS\n.nf\n{usage}\n.fi\n"
    );
    let man = into.join(PLUGIN).join("man");
    std::fs::create_dir_all(&man)?;
    Ok(std::fs::write(man.join(format!("{PLUGIN}.1")), page)?)
}

/// A config entry: help text, variable name and default.
type Setting = (String, String, String);

/// Writes a config file: the template in `packaging/<dir>`, followed by all other variables, commented out.
fn write_settings(dir: &str, program: &str, keys: &[Setting], into: &Path) -> Result<()> {
    let path = repo::root().join(format!("packaging/{dir}/{program}.default"));
    let template = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    let is_listed = |variable: &str| {
        let mut names =
            template.lines().filter_map(|line| line.trim_start_matches('#').split_once('='));
        names.any(|(name, _)| name == variable)
    };
    let mut text = format!("{template}\n# All other settings, with their defaults.\n");
    for (help, variable, default) in keys.iter().filter(|(_, variable, _)| !is_listed(variable)) {
        let _ = write!(text, "\n# {help}\n#{variable}={default}\n");
    }
    let output = into.join(program);
    std::fs::create_dir_all(&output)?;
    Ok(std::fs::write(output.join(SETTINGS), text)?)
}

fn variable(prefix: &str, flag: &str) -> String {
    format!("{prefix}_{}", flag.to_uppercase().replace('-', "_"))
}

/// Converts the agent's commented TOML config into environment variables.
fn agent_keys(toml: &str) -> Vec<Setting> {
    let mut help = "";
    let mut keys = Vec::new();
    for line in toml.lines().filter_map(|line| line.strip_prefix("# ")) {
        match line.split_once(" = ") {
            Some((name, default)) if !name.contains(' ') => {
                let default = default.replace("\"\"", "");
                keys.push((help.to_owned(), variable("QUORATE_BACKUP", name), default));
            }
            _ => help = line,
        }
    }
    keys
}

fn write_server_files(into: &Path) -> Result<()> {
    let (man, completions) = (into.join("man"), into.join("completions"));
    for dir in [&man, &completions] {
        std::fs::create_dir_all(dir)?;
    }
    let command = server_command()?;
    let mut page = Vec::new();
    clap_mangen::Man::new(command.clone()).section("8").render(&mut page)?;
    std::fs::write(man.join("quorate-server.8"), page)?;
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        clap_complete::generate_to(shell, &mut command.clone(), "quorate-server", &completions)?;
    }
    let keys = server_flags()?.into_iter();
    let keys = keys.map(|flag| (flag.help, variable("ETCD", &flag.name), flag.default));
    let root = into.parent().context("output path has no parent")?;
    write_settings("server", "quorate-server", &keys.collect::<Vec<Setting>>(), root)
}

/// The server's flags as a clap command, used only to generate its man page and completions.
fn server_command() -> Result<clap::Command> {
    let mut command = clap::Command::new("quorate-server")
        .version(VERSION)
        .about("Replicated key-value store compatible with etcd")
        .long_about(
            "Runs one cluster member, with the API and flags of etcd v3.7.4. Every flag can also be set as an environment variable \
             (--data-dir is ETCD_DATA_DIR) or as a key in --config-file. If a config file is given, flags and variables are ignored.",
        )
        .after_help("quorate-server restore FILE creates a data directory from a snapshot; see quorate-server restore --help.");
    for FlagLine { group, name, default, help, .. } in server_flags()? {
        // clap needs 'static strings. Leaking them is harmless in this short-lived process.
        let [name, group, default] = [name, group, default].map(|text| &*text.leak());
        let mut flag = Arg::new(name).long(name).help(help).help_heading(group);
        flag = flag.action(ArgAction::Set).value_name("VALUE");
        if !default.is_empty() {
            flag = flag.default_value(default);
        }
        command = command.arg(flag);
    }
    Ok(command)
}

/// Gzips a binary's man pages, and lists them and its completions. `output` is the directory that `write` filled.
pub fn man_and_completions(program: &str, output: &Path, format: Format) -> Result<Vec<ExtraFile>> {
    let dir = output.join(program);
    let mut pages = Vec::new();
    for from in sorted_entries(&dir.join("man"))? {
        let name = from.file_name().context("a page has a name")?.to_string_lossy().into_owned();
        if let Some((_, section @ ("1" | "8"))) = name.rsplit_once('.') {
            let to = format!("/usr/share/man/man{section}/{name}.gz");
            pages.push(ExtraFile { from: gzip(&from)?, to });
        }
    }
    if program == PLUGIN {
        return Ok(pages);
    }
    let zsh = match format {
        Format::Deb => "vendor-completions",
        Format::Rpm => "site-functions",
    };
    let scripts = [
        (format!("{program}.bash"), format!("bash-completion/completions/{program}")),
        (format!("_{program}"), format!("zsh/{zsh}/_{program}")),
        (format!("{program}.fish"), format!("fish/vendor_completions.d/{program}.fish")),
    ];
    for (name, to) in scripts {
        let from = dir.join("completions").join(name);
        pages.push(ExtraFile { from, to: format!("/usr/share/{to}") });
    }
    Ok(pages)
}

/// Writes `PAGE.gz` next to the page, and returns its path.
fn gzip(page: &Path) -> Result<PathBuf> {
    let mut to = page.as_os_str().to_owned();
    to.push(".gz");
    let to = PathBuf::from(to);
    write_gzip(&std::fs::read(page)?, &to)?;
    Ok(to)
}

/// Omits the file name and timestamp, so that the output is reproducible.
pub fn write_gzip(content: &[u8], to: &Path) -> Result<()> {
    let file = std::fs::File::create(to).with_context(|| to.display().to_string())?;
    let mut encoder = GzBuilder::new().mtime(0).write(file, Compression::best());
    encoder.write_all(content)?;
    encoder.finish()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_gets_a_man_page_and_completions() {
        let dir = tempfile::tempdir().unwrap();
        write_server_files(&dir.path().join("quorate-server")).unwrap();
        let pages = man_and_completions("quorate-server", dir.path(), Format::Deb).unwrap();
        let targets: Vec<&str> = pages.iter().map(|page| page.to.as_str()).collect();
        assert_eq!(
            targets,
            [
                "/usr/share/man/man8/quorate-server.8.gz",
                "/usr/share/bash-completion/completions/quorate-server",
                "/usr/share/zsh/vendor-completions/_quorate-server",
                "/usr/share/fish/vendor_completions.d/quorate-server.fish",
            ]
        );
        let page = repo::output(Command::new("gunzip").arg("-c").arg(&pages[0].from)).unwrap();
        assert!(page.contains("quota\\-backend\\-bytes"), "{page}");
        let script = std::fs::read_to_string(&pages[1].from).unwrap();
        assert!(script.contains("--initial-cluster-token"));
    }

    #[test]
    fn the_plugin_gets_only_a_man_page() {
        let dir = tempfile::tempdir().unwrap();
        let help = std::fs::read_to_string(repo::root().join("kubectl-plugin/src/help.txt"));
        write_plugin_man(&help.unwrap(), dir.path()).unwrap();
        let [page] = &man_and_completions(PLUGIN, dir.path(), Format::Deb).unwrap()[..] else {
            panic!()
        };
        let page = repo::output(Command::new("gunzip").arg("-c").arg(&page.from)).unwrap();
        assert!(page.contains(".SH SYNOPSIS\n.nf\nkubectl quorate "), "{page}");
    }

    #[test]
    fn settings_have_every_key_once() {
        let dir = tempfile::tempdir().unwrap();
        write_server_files(&dir.path().join("quorate-server")).unwrap();
        let text = dir.path().join("quorate-server").join(SETTINGS);
        let text = std::fs::read_to_string(text).unwrap();
        assert!(text.lines().all(|line| line.is_empty() || line.starts_with('#')), "{text}");
        for flag in server_flags().unwrap() {
            let line = format!("#{}=", variable("ETCD", &flag.name));
            assert_eq!(text.lines().filter(|l| l.starts_with(&line)).count(), 1, "{line}");
        }
    }

    /// The service has no man page or completions, so nothing else creates its directory.
    #[test]
    fn the_agents_settings_are_written_into_a_new_directory() {
        let dir = tempfile::tempdir().unwrap();
        write_settings("agent", "quorate-backup-agent", &[], dir.path()).unwrap();
        assert!(dir.path().join("quorate-backup-agent").join(SETTINGS).is_file());
    }

    #[test]
    fn the_agents_keys_become_variables() {
        let toml = "# Settings.\n\n# Where backups are kept\n# store = \"\"\n\n# Limit\n# dial-timeout = 3\n";
        let keys = agent_keys(toml);
        let shown: Vec<String> = keys.iter().map(|(h, v, d)| format!("{h}|{v}={d}")).collect();
        assert_eq!(
            shown,
            ["Where backups are kept|QUORATE_BACKUP_STORE=", "Limit|QUORATE_BACKUP_DIAL_TIMEOUT=3"]
        );
    }
}
