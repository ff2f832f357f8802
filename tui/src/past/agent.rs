//! Builds the backup agent's commands for one store.

use std::path::{Path, PathBuf};

use quorate_advice::{Alias, Flag, Place, QUORATE, Workload};
use quorate_cluster::backups::agent_for;

/// These wrappers run the agent on another host or as another user, where the dashboard cannot read the files that it
/// writes.
const REMOTE_WRAPPERS: [&str; 9] =
    ["ssh", "sudo", "doas", "su", "runuser", "docker", "podman", "nerdctl", "kubectl"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Agent {
    /// A `backup now` command, from which all others are derived.
    backup: Vec<String>,
    /// Runs the commands that start with a plain `quorate`.
    own_path: PathBuf,
    /// Under `kubectl quorate`, the agent runs in a pod of this workload.
    workload: Option<Workload>,
}

impl Agent {
    /// Uses the store of the profile's backup command. Without such a command, the agent finds its store in its
    /// environment variables or its service's settings.
    pub fn of_profile(backup: &[String]) -> Self {
        let backup = match agent_for(backup, &[]) {
            Some(_) => backup.to_vec(),
            None => [QUORATE, "backup", "now"].map(str::to_owned).into(),
        };
        Self { backup, own_path: QUORATE.into(), workload: None }
    }

    pub fn run_by(self, own_path: &Path) -> Self {
        Self { own_path: own_path.to_owned(), ..self }
    }

    /// The chart's pods name their workload too, but have the agent and no plugin.
    pub fn reached_from(self, place: &Place) -> Self {
        let has_plugin = std::env::var_os(quorate_client::relay::VARIABLE).is_some();
        Self { workload: place.workload().filter(|_| has_plugin).cloned(), ..self }
    }

    /// Whether it runs in a pod, which has the store's keys.
    pub fn is_in_pod(&self) -> bool {
        self.workload.is_some()
    }

    /// Whether neither a profile nor the operator has named a store or a program.
    pub fn is_default(&self) -> bool {
        self.backup == Self::of_profile(&[]).backup
    }

    /// Makes a command start the agent of the dashboard's own release, and not one on the `PATH`.
    pub fn runnable(&self, command: &[String]) -> Vec<String> {
        let Some(arguments) = own_arguments(command) else { return command.to_vec() };
        let start = match &self.workload {
            Some(workload) if self.is_default() => workload.words(),
            _ => vec![self.own_path.to_string_lossy().into_owned()],
        };
        start.into_iter().chain(arguments.into_iter().map(str::to_owned)).collect()
    }

    /// The same agent with another store, and without the options of the previous one. A pod's keys are not for that store.
    pub fn with_store(&self, store: &str) -> Self {
        let words = ["backup".to_owned(), "now".to_owned(), format!("{}={store}", Flag::Store)];
        Self { backup: [self.program(), &words].concat(), workload: None, ..self.clone() }
    }

    /// The words before the subcommand: the agent's path, after any wrapper.
    fn program(&self) -> &[String] {
        let at = self.backup.windows(2).position(|words| words == ["backup", "now"]);
        &self.backup[..at.unwrap_or(0)]
    }

    /// The `backup now` command that names the store.
    pub fn backup_command(&self) -> Vec<String> {
        if self.is_in_pod() { self.runnable(&self.backup) } else { self.backup.clone() }
    }

    /// The agent's command with these words after `quorate`.
    pub fn command(&self, words: &[&str]) -> Vec<String> {
        agent_for(&self.backup, words).unwrap_or_default()
    }

    /// Like [`Agent::command`], to show and to log. It omits a wrapper such as `env`, whose arguments may be secret.
    pub fn shown_command(&self, words: &[&str]) -> Vec<String> {
        let at = self.program().iter().position(|word| is_agent(word));
        self.command(words).split_off(at.unwrap_or(0))
    }

    /// The wrapper, if any, that runs the agent on another host or as another user.
    pub fn remote_wrapper(&self) -> Option<&'static str> {
        let is_used = |name: &&str| self.program().iter().any(|word| is_program(word, name));
        REMOTE_WRAPPERS.into_iter().find(is_used)
    }
}

/// Writes a command for the operator to paste.
pub fn pastable(command: &[String], place: &Place) -> String {
    match own_arguments(command) {
        Some(arguments) => place.command(&arguments),
        None => quorate_advice::shell::join(command),
    }
}

/// The arguments, if the command starts with a plain `quorate`.
fn own_arguments(command: &[String]) -> Option<Vec<&str>> {
    let (program, arguments) = command.split_first()?;
    (program == QUORATE).then(|| arguments.iter().map(String::as_str).collect())
}

/// Whether a word of a command names a program that has the agent.
pub fn is_agent(word: &str) -> bool {
    is_program(word, QUORATE) || Alias::of_file(word) == Some(Alias::BackupAgent)
}

fn is_program(word: &str, name: &str) -> bool {
    Path::new(word).file_stem().is_some_and(|stem| stem == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(backup: &str) -> Agent {
        Agent::of_profile(&backup.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn commands_use_the_profiles_store() {
        let wrapped = agent("env A=secret /bin/quorate backup now --store s3://b");
        let list = wrapped.command(&["backup", "list"]).join(" ");
        assert_eq!(list, "env A=secret /bin/quorate backup list --store s3://b");
        let other = wrapped.with_store("file:///b").shown_command(&["backup", "list"]).join(" ");
        assert_eq!(other, "/bin/quorate backup list --store=file:///b");
        assert_eq!(agent("make backup").command(&["backup", "list"]), [QUORATE, "backup", "list"]);
        let combined = agent("/bin/quorate backup now --store s3://b");
        assert_eq!(
            combined.command(&["backup", "list"]).join(" "),
            "/bin/quorate backup list --store s3://b"
        );
        assert_eq!(combined.command(&["recover"]).join(" "), "/bin/quorate recover --store s3://b");
        assert_eq!(wrapped.remote_wrapper(), None);
        assert_eq!(agent("/bin/ssh b agent backup now").remote_wrapper(), Some("ssh"));
    }
}
