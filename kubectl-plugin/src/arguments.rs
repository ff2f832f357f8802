//! Splits the command line into kubectl's flags, the choice of a cluster, and the tool's arguments.
//!
//! The tool is the command of `quorate` that the plugin runs. The target is a
//! `KIND/NAME` argument that selects the cluster.

use std::ffi::OsString;

use quorate_context::{Error, Result, Ui};

use crate::discovery::Selection;
use crate::kubectl::Kubectl;

/// kubectl's connection flags that take a value.
const KUBECTL_FLAGS: &str = "--as --as-group --as-uid --as-user-extra --cache-dir \
    --certificate-authority --client-certificate --client-key --context --kubeconfig --kuberc \
    --request-timeout --server --tls-server-name --token";
const KUBECTL_SWITCHES: &str = "--disable-compression --match-server-version";
/// etcdctl's global flags that take no value, so that the command can follow them.
const TOOL_SWITCHES: &str = "--debug --hex --insecure-discovery --insecure-skip-tls-verify \
    --insecure-transport --local";

#[derive(Debug, Default)]
pub struct Arguments {
    pub kubectl: Kubectl,
    pub selection: Selection,
    /// For the agent that `backup setup` installs, or else for the temporary pod that reads a node's files.
    pub image: Option<String>,
    /// Passed on unchanged.
    pub tool: Vec<OsString>,
    /// Where the operands are in `tool`. The command and the subcommand count as operands.
    operand_indexes: Vec<usize>,
}

impl Arguments {
    pub fn ui(&self) -> &Ui {
        &self.kubectl.ui
    }

    pub fn parse(words: impl IntoIterator<Item = OsString>) -> Result<Self> {
        let (mut parsed, mut words) = (Self::default(), words.into_iter());
        // Whether the previous argument is a flag of the tool that still needs its value.
        let mut awaits_value = false;
        let mut is_ctl = false;
        while let Some(word) = words.next() {
            let text = word.to_string_lossy().into_owned();
            if text == "--" {
                parsed.tool.extend([word].into_iter().chain(words));
                break;
            } else if text.starts_with('-') {
                if parsed.take_flag(&text, &mut words)? {
                    awaits_value = false;
                    continue;
                }
                awaits_value = split(&text).1.is_none() && !is_among(TOOL_SWITCHES, &text);
            } else if !std::mem::take(&mut awaits_value) {
                if parsed.operand_indexes.is_empty() && text.contains('/') {
                    parsed.selection.target = Some(text);
                    continue;
                }
                // These commands of `quorate` are what the plugin does anyway.
                if parsed.operand_indexes.is_empty() && is_among("ctl dashboard", &text) {
                    is_ctl = text == "ctl";
                    continue;
                }
                parsed.operand_indexes.push(parsed.tool.len());
            }
            parsed.tool.push(word);
        }
        if is_ctl && parsed.command().is_none() {
            parsed.tool = vec!["help".into()];
            parsed.operand_indexes.push(0);
        }
        Ok(parsed)
    }

    /// Returns `false` if the flag is left for the tool.
    fn take_flag(&mut self, word: &str, rest: &mut impl Iterator<Item = OsString>) -> Result<bool> {
        let (name, attached) = split(word);
        let mut value = || {
            let value = attached.map(str::to_owned).or_else(|| rest.next()?.into_string().ok());
            value.ok_or_else(|| Error::failed(format!("{name} needs a value")))
        };
        // kubectl and the tool both have `--user`, `--cluster` and `--insecure-skip-tls-verify`.
        // These go to kubectl only before the target and all of the tool's arguments.
        let is_early = self.tool.is_empty() && self.selection.target.is_none();
        match name {
            "-n" | "--namespace" if self.selects_objects() => {
                self.tool.extend(["--namespace".into(), value()?.into()]);
            }
            "-n" | "--namespace" => self.kubectl.namespace = Some(value()?),
            "-A" | "--all-namespaces" => self.selection.all_namespaces = attached != Some("false"),
            "-l" if self.command() == Some("elect") => return Ok(false),
            "-l" | "--selector" => self.selection.selector = Some(value()?),
            "--image" => self.image = Some(value()?),
            "-s" => self.kubectl.flags.push(format!("--server={}", value()?)),
            "--user" if is_early => match format!("--user={}", value()?) {
                // NAME:PASSWORD is for etcd, but EKS names its kubeconfig users by their ARN.
                flag if flag.contains(':') && !flag.contains("=arn:") => {
                    self.tool.push(flag.into())
                }
                flag => self.kubectl.flags.push(flag),
            },
            "--insecure-skip-tls-verify" if is_early => self.kubectl.flags.push(word.to_owned()),
            _ if is_among(KUBECTL_SWITCHES, name) => self.kubectl.flags.push(word.to_owned()),
            _ if is_among(KUBECTL_FLAGS, name) || (name == "--cluster" && is_early) => {
                self.kubectl.flags.push(format!("{name}={}", value()?));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Whether the command so far takes `--namespace` to select Kubernetes objects.
    fn selects_objects(&self) -> bool {
        match self.command() {
            Some("history" | "restore-keys") => true,
            Some("backup") => matches!(self.subcommand(), Some("keys" | "get" | "diff" | "export")),
            _ => false,
        }
    }

    /// The tool's command. Without a command, the plugin opens the dashboard.
    pub fn command(&self) -> Option<&str> {
        self.operand(0).map(|word| word.to_str().unwrap_or_default())
    }

    pub fn subcommand(&self) -> Option<&str> {
        self.operand(1)?.to_str()
    }

    /// The command is operand 0.
    fn operand(&self, index: usize) -> Option<&OsString> {
        self.tool.get(*self.operand_indexes.get(index)?)
    }

    /// The tool's arguments without the first `count` operands.
    pub fn without_operands(&self, count: usize) -> Vec<OsString> {
        let skipped = &self.operand_indexes[..count.min(self.operand_indexes.len())];
        let kept = self.tool.iter().enumerate().filter(|(index, _)| !skipped.contains(index));
        kept.map(|(_, word)| word.clone()).collect()
    }

    /// The words after `quorate` for the dashboard, `doctor`, or a command of `ctl`.
    pub fn words(&self) -> Vec<OsString> {
        let (command, n_replaced) = match self.command() {
            None => ("dashboard", 0),
            Some("doctor") => ("doctor", 1),
            Some(_) => ("ctl", 0),
        };
        [vec![command.into()], self.without_operands(n_replaced)].concat()
    }

    /// Whether the user gave the tool this flag.
    pub fn has(&self, flag: &str) -> bool {
        let words = self.tool.iter().filter_map(|word| word.to_str());
        words.take_while(|word| *word != "--").any(|word| word.split('=').next() == Some(flag))
    }

    /// The value that the user gave this flag of the tool.
    pub fn value(&self, flag: &str) -> Option<&str> {
        let mut words = self.tool.iter().filter_map(|word| word.to_str());
        let (_, attached) = words.by_ref().map(split).find(|(name, _)| *name == flag)?;
        attached.or_else(|| words.next())
    }

    pub fn wants_help(&self) -> bool {
        self.has("-h") || self.has("--help")
    }

    pub fn needs_cluster(&self) -> bool {
        match self.command() {
            _ if self.wants_help() || self.has("--data-dir") => false,
            Some("help" | "version" | "options" | "completion" | "hashkv" | "migrate") => false,
            Some("du") => !self.has("--file"),
            Some("snapshot") => self.subcommand() == Some("save"),
            _ => true,
        }
    }

    pub fn is_read_only(&self) -> bool {
        match self.command() {
            None => !self.has("--write"),
            Some("doctor" | "du" | "snapshot" | "get" | "watch" | "endpoint") => true,
            Some("member" | "alarm" | "lease") => self.subcommand() == Some("list"),
            Some(_) => false,
        }
    }
}

fn is_among(list: &str, name: &str) -> bool {
    list.split(' ').any(|listed| listed == name)
}

/// Splits `--name=value`, `-n=value` and `-nvalue`.
fn split(flag: &str) -> (&str, Option<&str>) {
    let parts = match flag.split_at_checked(2) {
        Some(("--", _)) => flag.split_once('='),
        Some((_, "")) | None => None,
        Some((name, value)) => Some((name, value.strip_prefix('=').unwrap_or(value))),
    };
    parts.map_or((flag, None), |(name, value)| (name, Some(value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Arguments {
        Arguments::parse(line.split_whitespace().map(OsString::from)).unwrap()
    }

    #[test]
    fn each_flag_goes_to_its_program() {
        for (line, kubectl, tool) in [
            ("get /a -n db --context prod", "--context=prod --namespace=db", "get /a"),
            ("-ndb sts/a -w json get /a", "--namespace=db", "-w json get /a"),
            ("--cluster c defrag --cluster", "--cluster=c", "defrag --cluster"),
            ("--user admin sts/a --user root du", "--user=admin", "--user root du"),
            ("--user root:secret du", "", "--user=root:secret du"),
            ("-l app=etcd elect -l name", "", "elect -l name"),
            ("-n db ctl get /a", "--namespace=db", "get /a"),
            ("-n db restore-keys -n shop", "--namespace=db", "restore-keys --namespace shop"),
            ("backup status -n db", "--namespace=db", "backup status"),
            ("lock a -- echo -n --context", "", "lock a -- echo -n --context"),
        ] {
            let parsed = parse(line);
            assert_eq!(parsed.kubectl.arguments(&[]).join(" "), kubectl, "{line}");
            assert_eq!(parsed.tool, Vec::from_iter(tool.split(' ')), "{line}");
        }
    }

    #[test]
    fn each_line_becomes_a_command_of_quorate() {
        for (line, words) in [
            ("-n db --once", "dashboard --once"),
            ("-w json doctor -v", "doctor -w json -v"),
            ("sts/a -w json get /a", "ctl -w json get /a"),
            ("ctl get /a", "ctl get /a"),
        ] {
            assert_eq!(parse(line).words(), Vec::from_iter(words.split(' ')), "{line}");
        }
    }

    #[test]
    fn the_value_of_a_flag_is_neither_command_nor_target() {
        let dashboard = parse("--record /tmp/r --once -n db pod/a-0");
        assert_eq!(dashboard.command(), None);
        assert_eq!(dashboard.selection.target.as_deref(), Some("pod/a-0"));
        assert_eq!(parse("-w json --hex get a").command(), Some("get"));
    }
}
