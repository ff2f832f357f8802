//! What programs written against a released main use: commands and flags, metrics, fields of JSON. `released/NAME/interface.txt`
//! holds what each release offered; today's programs, run for this, must offer all of it still.
//!
//! `cargo xtask interface` prints today's, which is how such a file is made at a release.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, anyhow, bail};
use serde_json::Value;
use testbed::{Cluster, Plan};

use super::flag_page::{OLD_SPELLINGS, old_names, server_flags};
use super::source;
use crate::repo;

/// The tools, and how each is told to write its completion scripts.
const TOOLS: [(&str, &str); 3] = [
    ("quoratectl", "generate"),
    ("quorate-backup-agent", "generate"),
    ("quorate-tui", "--generate"),
];

/// Fails where something that a release offered is gone.
pub fn check() -> Result<()> {
    let today = offered(None)?;
    let releases = repo::root().join("released");
    let mut gone = Vec::new();
    for release in std::fs::read_dir(&releases).with_context(|| releases.display().to_string())? {
        let release = release?.path();
        let file = release.join("interface.txt");
        let offered = std::fs::read_to_string(&file).with_context(|| file.display().to_string())?;
        let name = release.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let is_gone = |line: &&str| !line.is_empty() && !today.contains(*line);
        gone.extend(offered.lines().filter(is_gone).map(|line| format!("{name}: {line}")));
    }
    if !gone.is_empty() {
        let n = gone.len();
        bail!(
            "{n} that a release offered are gone. Keep the old name beside the new one.\n{}",
            gone.join("\n")
        );
    }
    Ok(())
}

#[derive(clap::Args)]
pub struct Options {
    /// The folder of a release's programs (default: those of this work tree, which are built)
    #[arg(long)]
    programs: Option<PathBuf>,
}

/// Prints what the programs offer.
pub fn print(options: &Options) -> Result<()> {
    offered(options.programs.clone())?.iter().for_each(|line| println!("{line}"));
    Ok(())
}

fn offered(programs: Option<PathBuf>) -> Result<BTreeSet<String>> {
    let programs = match programs {
        Some(programs) => programs,
        None => {
            repo::build_all()?;
            repo::target_dir().join("debug")
        }
    };
    let mut found = BTreeSet::new();
    for flag in server_flags()? {
        found.insert(format!("flag quorate-server --{}", flag.name));
    }
    for name in old_names(&source::text(OLD_SPELLINGS)?)? {
        found.insert(format!("flag quorate-server --{name}"));
    }
    let folder = tempfile::tempdir()?;
    for (tool, word) in TOOLS {
        let into = folder.path().join(tool);
        repo::output(Command::new(programs.join(tool)).arg(word).arg(&into))?;
        let script = into.join("completions").join(format!("{tool}.bash"));
        let script =
            std::fs::read_to_string(&script).with_context(|| script.display().to_string())?;
        found.extend(flags(&script));
    }
    found.extend(shown_by_a_member(&programs, folder.path())?);
    Ok(found)
}

/// The commands of a bash completion script by clap, each with its own flags; those of every command stand with the program.
fn flags(script: &str) -> Vec<String> {
    let (mut command, mut everywhere) = (String::new(), Vec::new());
    let mut found = Vec::new();
    for line in script.lines().map(str::trim) {
        if let Some(name) =
            line.strip_suffix(')').filter(|name| !name.contains(['(', ' ', '*', '"']))
        {
            command = name.replace("__subcmd__", " ").replace("__", "-");
            continue;
        }
        let words = line.strip_prefix("opts=\"").and_then(|line| line.strip_suffix('"'));
        let Some(words) = words.filter(|_| !command.is_empty() && !command.contains(" help"))
        else {
            continue;
        };
        let flags: Vec<&str> = words.split(' ').filter(|word| word.starts_with('-')).collect();
        found.push(format!("command {command}"));
        let own = flags.iter().filter(|flag| !everywhere.contains(*flag));
        found.extend(own.map(|flag| format!("flag {command} {flag}")));
        if !command.contains(' ') {
            everywhere = flags;
        }
    }
    found
}

/// Metrics and JSON of one member in use.
fn shown_by_a_member(programs: &Path, folder: &Path) -> Result<Vec<String>> {
    let server = programs.join("quorate-server");
    let extra = ["--metrics=extensive".to_owned()];
    let cluster = Cluster::start(&Plan { program: &server, members: 1, folder, extra: &extra })?;
    let url = cluster.members[0].client_url.as_str();
    let ctl = |words: &[&str]| {
        let mut command = Command::new(programs.join("quoratectl"));
        repo::output(command.args(["--endpoints", url]).args(words))
    };
    ctl(&["put", "greeting", "hello"])?;
    let metrics = repo::output(Command::new("curl").args(["-sSf", &format!("{url}/metrics")]))?;
    let kinds = metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
    let mut found: Vec<String> = kinds.map(|name| format!("metric {name}")).collect();
    let mut json = |name: &str, text: &str| -> Result<()> {
        let value: Value = serde_json::from_str(text).with_context(|| format!("{name}: {text}"))?;
        let mut paths = BTreeSet::new();
        fields(&value, "", &mut paths);
        found.extend(paths.into_iter().map(|path| format!("json {name}: {path}")));
        Ok(())
    };
    let mut tui = Command::new(programs.join("quorate-tui"));
    tui.args(["--endpoints", url, "--output", "json"]);
    // A disk latency is `unknown` on an idle member and has a `value` on one that writes, so sample both.
    json("quorate-tui --output json", &repo::output(&mut tui)?)?;
    let while_writing = std::thread::scope(|scope| {
        let sample = scope.spawn(|| repo::output(&mut tui));
        while !sample.is_finished() {
            ctl(&["put", "greeting", "hello"])?;
        }
        sample.join().map_err(|_| anyhow!("the thread that runs quorate-tui panicked"))?
    })?;
    json("quorate-tui --output json", &while_writing)?;
    let store = format!("file://{}", folder.join("store").display());
    for words in
        [&["backup", "now", "--endpoints", url][..], &["list"], &["check"], &["verify", "latest"]]
    {
        let mut agent = Command::new(programs.join("quorate-backup-agent"));
        agent.args(words).args(["--store", &store, "--output", "json"]);
        let name = format!("quorate-backup-agent {} --output json", words[0]);
        json(&name, &repo::output(&mut agent)?)?;
    }
    for words in [
        &["get", "greeting"][..],
        &["member", "list"],
        &["endpoint", "status"],
        &["endpoint", "hashkv"],
    ] {
        let name = format!("quoratectl {} -w json", words.join(" "));
        json(&name, &ctl(&[words, &["-w", "json"]].concat())?)?;
    }
    Ok(found)
}

/// The paths to all values, an array's items under one path.
fn fields(value: &Value, path: &str, paths: &mut BTreeSet<String>) {
    match value {
        Value::Object(map) => {
            for (name, value) in map {
                let path = format!("{path}.{name}");
                paths.insert(path.clone());
                fields(value, &path, paths);
            }
        }
        Value::Array(items) => {
            let path = format!("{path}[]");
            items.iter().for_each(|item| fields(item, &path, paths));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Commands and their flags come from the cases of a completion script.
    #[test]
    fn flags_of_a_script() {
        let script = "opts=\"\"\ncase \"${cmd}\" in\n quorate__ctl)\n opts=\"-w --help get\"\n ;;\n\
                      quorate__ctl__subcmd__get)\n opts=\"-w --prefix --help <A>\"\n\
                      quorate__ctl__subcmd__help__subcmd__get)\n opts=\"\"\n";
        let expected = [
            "command quorate-ctl",
            "flag quorate-ctl -w",
            "flag quorate-ctl --help",
            "command quorate-ctl get",
            "flag quorate-ctl get --prefix",
        ];
        assert_eq!(flags(script), expected);
    }

    /// Items of a list share their paths.
    #[test]
    fn paths_of_json() {
        let value = serde_json::json!({"a": [{"b": 1}, {"c": null}], "d": {}});
        let mut paths = BTreeSet::new();
        fields(&value, "", &mut paths);
        assert_eq!(paths.into_iter().collect::<Vec<_>>(), [".a", ".a[].b", ".a[].c", ".d"]);
    }
}
