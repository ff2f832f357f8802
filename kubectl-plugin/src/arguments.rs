//! Takes kubectl's flags and the choice of a cluster out of the command line. The rest is a line of `quorate`, the tool.
//!
//! The target is a `KIND/NAME` argument that selects the cluster.

use std::ffi::OsString;

use clap::{Arg, Command};
use quorate_advice::Flag;
use quorate_context::{Error, Result, Ui};

use crate::discovery::Selection;
use crate::kubectl::Kubectl;
use crate::request::Request;

/// kubectl's connection flags that take a value.
const KUBECTL_FLAGS: &str = "--as --as-group --as-uid --as-user-extra --cache-dir \
    --certificate-authority --client-certificate --client-key --context --kubeconfig --kuberc \
    --request-timeout --server --tls-server-name --token";
const KUBECTL_SWITCHES: &str = "--disable-compression --match-server-version";

/// The operator need not type these two commands.
const CTL: &str = "ctl";
pub const DASHBOARD: &str = "dashboard";

#[derive(Debug, Default)]
pub struct Arguments {
    pub kubectl: Kubectl,
    pub selection: Selection,
    /// For the agent that `backup setup` installs, or else for the temporary pod that reads a node's files.
    pub image: Option<String>,
    pub wants_help: bool,
    pub wants_version: bool,
    /// The default until the tree has parsed [`Arguments::words`].
    pub request: Request,
    /// The tool's command, and those below it.
    names: Vec<String>,
    /// What follows the names. Those below `ctl` stay among these words, because its flags depend on their position.
    pub tool: Vec<OsString>,
    /// Where the operands are in `tool`.
    operand_indexes: Vec<usize>,
}

impl Arguments {
    pub fn ui(&self) -> &Ui {
        &self.kubectl.ui
    }

    /// `tree` is all of `quorate`.
    pub fn parse(tree: &Command, words: impl IntoIterator<Item = OsString>) -> Result<Self> {
        let mut parsed = Self::default();
        let mut words = words.into_iter();
        // Whether the previous argument is a flag of the tool that still needs its value.
        let mut awaits_value = false;
        while let Some(word) = words.next() {
            let text = word.to_string_lossy().into_owned();
            if text == "--" {
                parsed.tool.extend([word].into_iter().chain(words));
                break;
            } else if text.starts_with('-') {
                let (name, attached) = split(&text);
                let flag = parsed.find_flag(tree, name);
                let is_defined = flag.is_some() && !parsed.names.is_empty();
                if parsed.take_flag(&text, is_defined, &mut words)? {
                    awaits_value = false;
                    continue;
                }
                // Like etcdctl, assume that a flag which is not known yet has a value.
                awaits_value = attached.is_none() && flag.is_none_or(takes_next_word);
            } else if !std::mem::take(&mut awaits_value) {
                if parsed.take_operand(tree, text) {
                    continue;
                }
                parsed.operand_indexes.push(parsed.tool.len());
            }
            parsed.tool.push(word);
        }
        if parsed.names.is_empty() {
            parsed.names.push(DASHBOARD.to_owned());
        } else if parsed.is_ctl() && parsed.operand_indexes.is_empty() {
            parsed.tool = vec!["help".into()];
        }
        Ok(parsed)
    }

    /// The commands so far, from the top level down.
    fn commands<'a>(&self, tree: &'a Command) -> Vec<&'a Command> {
        let mut command = tree;
        let path = self.names.iter().map_while(|name| {
            command = command.find_subcommand(name)?;
            Some(command)
        });
        path.collect()
    }

    /// Before the command, a flag may be that of any top-level command.
    fn find_flag<'a>(&self, tree: &'a Command, name: &str) -> Option<&'a Arg> {
        let commands = if self.names.is_empty() {
            tree.get_subcommands().collect()
        } else {
            self.commands(tree)
        };
        let mut flags = commands.into_iter().flat_map(Command::get_arguments);
        flags.find(|flag| match name.strip_prefix("--") {
            Some(long) => flag.get_long() == Some(long),
            None => flag.get_short().is_some_and(|short| name == format!("-{short}")),
        })
    }

    /// Returns `false` if the word stays among the tool's.
    fn take_operand(&mut self, tree: &Command, word: String) -> bool {
        if !self.has_command() && word.contains('/') {
            self.selection.target = Some(word);
            return true;
        }
        let is_listed = tree.find_subcommand(&word).is_some_and(|it| !it.is_hide_set());
        if self.names.is_empty() && !is_listed {
            self.names.push(CTL.to_owned());
        }
        let is_below_ctl = self.is_ctl();
        let parent = self.commands(tree).pop().unwrap_or(tree);
        let may_be_name = is_below_ctl || self.operand_indexes.is_empty();
        if !may_be_name {
            return false;
        }
        let Some(command) = parent.find_subcommand(&word) else {
            return false;
        };
        self.names.push(command.get_name().to_owned());
        !is_below_ctl
    }

    fn has_command(&self) -> bool {
        !self.operand_indexes.is_empty()
            || self.names.iter().any(|name| name != CTL && name != DASHBOARD)
    }

    fn is_ctl(&self) -> bool {
        self.names.first().is_some_and(|name| name == CTL)
    }

    /// Returns `false` if the flag is left for the tool. `is_defined` tells whether the command so far has it.
    fn take_flag(
        &mut self,
        word: &str,
        is_defined: bool,
        rest: &mut impl Iterator<Item = OsString>,
    ) -> Result<bool> {
        let (name, attached) = split(word);
        let mut value = || {
            let value = attached.map(str::to_owned).or_else(|| rest.next()?.into_string().ok());
            value.ok_or_else(|| Error::failed(format!("{name} needs a value")))
        };
        // kubectl and the tool both have `--user`, `--cluster` and `--insecure-skip-tls-verify`.
        // These go to kubectl only before the target and all of the tool's arguments.
        let is_early =
            self.tool.is_empty() && !self.has_command() && self.selection.target.is_none();
        self.wants_help |= matches!(name, "-h" | "--help");
        self.wants_version |= name == "--version";
        match name {
            "-n" | "--namespace" if is_defined => {
                self.tool.extend([Flag::Namespace.to_string().into(), value()?.into()]);
            }
            "-n" | "--namespace" => self.kubectl.namespace = Some(value()?),
            "-A" | "--all-namespaces" => self.selection.all_namespaces = attached != Some("false"),
            "-l" if is_defined => return Ok(false),
            "-l" | "--selector" => self.selection.selector = Some(value()?),
            "--image" => self.image = Some(value()?),
            "-s" => self.kubectl.flags.push(format!("--server={}", value()?)),
            "--user" if is_early => {
                let user = value()?;
                // NAME:PASSWORD is for etcd, but EKS names its kubeconfig users by their ARN.
                if user.contains(':') && !user.starts_with("arn:") {
                    self.tool.push(format!("{}={user}", Flag::User).into());
                } else {
                    self.kubectl.flags.push(format!("{name}={user}"));
                }
            }
            "--insecure-skip-tls-verify" if is_early => self.kubectl.flags.push(word.to_owned()),
            _ if is_among(KUBECTL_SWITCHES, name) => self.kubectl.flags.push(word.to_owned()),
            _ if is_among(KUBECTL_FLAGS, name) || (name == "--cluster" && is_early) => {
                self.kubectl.flags.push(format!("{name}={}", value()?));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// The tool's command and those below it, such as `backup` and `now`.
    pub fn names(&self) -> Vec<&str> {
        self.names.iter().map(String::as_str).collect()
    }

    /// The innermost command, such as `now`.
    pub fn last_name(&self) -> &str {
        self.names.last().map_or(DASHBOARD, String::as_str)
    }

    /// The words after `quorate`.
    pub fn words(&self) -> Vec<OsString> {
        let n_names = if self.is_ctl() { 1 } else { self.names.len() };
        let names = self.names[..n_names].iter().map(OsString::from);
        names.chain(self.tool.iter().cloned()).collect()
    }

    pub fn first_operand(&self) -> Option<&OsString> {
        self.tool.get(*self.operand_indexes.first()?)
    }

    /// The tool's flags, with their values.
    pub fn without_operands(&self) -> Vec<OsString> {
        let words = self.tool.iter().enumerate();
        let kept = words.filter(|(index, _)| !self.operand_indexes.contains(index));
        kept.map(|(_, word)| word.clone()).collect()
    }
}

fn takes_next_word(flag: &Arg) -> bool {
    flag.get_action().takes_values() && !flag.is_require_equals_set()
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
