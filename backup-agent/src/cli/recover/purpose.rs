//! The wizard's questions about a cluster that needs no recovery: the operator may want some keys back, or an earlier state.

use quorate_advice::{Host, Repeat};
use quorate_recovery::chart::{Pod, VOLUME};
use quorate_recovery::error::RecoveryError;
use quorate_recovery::situation::Growth;
use quorate_recovery::{Goal, Task};

use super::answers::source_flags;
use super::states::{self, Occasion};
use super::wizard::{Round, UNCHANGED, WHAT_NEXT, Wizard, left};
use crate::cli::menu::Menu;
use crate::cli::prompt::ask_or_leave;

enum Purpose<'a> {
    Quit,
    Keys,
    RollBack,
    Grow(&'a Growth),
}

impl Wizard<'_> {
    /// `growth` has the menu's line for adding hosts, if the cluster has too few.
    pub(super) async fn ask_purpose(
        &mut self,
        cluster_id: &str,
        growth: Option<(&str, &Growth)>,
    ) -> Round {
        let mut entries = vec![
            ("Quit", Purpose::Quit),
            ("Bring back some deleted or changed keys (the cluster keeps running)", Purpose::Keys),
            (
                "Roll the whole cluster back to an earlier time (stops all members)",
                Purpose::RollBack,
            ),
        ];
        if let Some((label, growth)) = growth {
            let position = if growth.returned.is_empty() { entries.len() } else { 0 };
            entries.insert(position, (label, Purpose::Grow(growth)));
        }
        let mut menu = Menu::new();
        entries.into_iter().for_each(|(label, purpose)| menu.add(label, purpose));
        match menu.ask(WHAT_NEXT) {
            None | Some(Purpose::Quit) => Ok(Some(Task::Nothing(format!(
                "{UNCHANGED} If the cluster has another problem, `doctor` names it."
            )))),
            Some(Purpose::Grow(growth)) => {
                self.grow(growth).await.map(|()| Some(Task::Nothing(String::new())))
            }
            Some(Purpose::RollBack) => {
                self.options.goal = Goal::RollBack;
                self.ask_state(cluster_id, Occasion::Earlier, "recover --roll-back").await
            }
            Some(Purpose::Keys) => {
                if !self.options.names_backup() && ask_for_backup().ok_or_else(no_keys)? {
                    self.ask_state(cluster_id, Occasion::Keys, "restore-keys PREFIX").await?;
                }
                self.restore_keys().await
            }
        }
    }

    async fn ask_state(&mut self, cluster_id: &str, occasion: Occasion, command: &str) -> Round {
        while !self.options.names_backup() {
            let catalogue = self.catalogue().await;
            let place = &self.options.place;
            let state = states::ask_any(catalogue.as_ref(), Some(cluster_id), occasion, place);
            let hint = format!("`{command}` takes --time, --from-backup or --from-file.");
            self.set(state.ok_or_else(|| left(hint))?).await;
        }
        Ok(None)
    }

    /// Continues as another command. Without a state, `history` finds the mistake in the live cluster, and prints the
    /// command that undoes it.
    async fn restore_keys(&self) -> Round {
        let prefix = ask_or_leave("Key or prefix (such as /app/; Enter to quit)", None)
            .ok_or_else(no_keys)?;
        let mut menu = Menu::new();
        menu.add("Only the deleted ones", false);
        menu.add("The changed ones too", true);
        let (command, flags): (_, &[&str]) =
            match (self.options.names_backup(), menu.ask("Which keys?").ok_or_else(no_keys)?) {
                (false, false) => ("history", &["--live", "--deletions"]),
                (false, true) => ("history", &["--live"]),
                (true, false) => ("restore-keys", &[]),
                (true, true) => ("restore-keys", &["--overwrite"]),
            };
        let place = &self.flags.place;
        let mut arguments = vec![command.to_owned()];
        arguments.extend(place.flags.arguments(Repeat::Access, Host::This));
        arguments.extend(flags.iter().map(ToString::to_string).chain(source_flags(&self.options)));
        // In a pod, only the volume has room, and outlasts the command.
        if let Some(pod) = Pod::from_env()? {
            std::env::set_current_dir(VOLUME)
                .map_err(RecoveryError::io("enter", VOLUME.as_ref()))?;
            arguments.extend([
                format!("--endpoints={}", pod.client_url()),
                format!("--spool-dir={VOLUME}"),
            ]);
        }
        if self.options.typed_store().is_none() {
            arguments.extend(place.flags.arguments(Repeat::Store, Host::This));
        }
        // Typed keys have no flag.
        let is_typed =
            self.options.typed_store().is_some() || !self.terminal.store_answers().is_empty();
        let variables = if is_typed { self.terminal.store_variables().await } else { Vec::new() };
        arguments.extend(["--".into(), prefix]);
        let words = Vec::from_iter(arguments.iter().map(String::as_str));
        eprintln!("Running {}", place.program.command(&words));
        Err(crate::cli::service::continue_as(&arguments, &variables).into())
    }
}

fn ask_for_backup() -> Option<bool> {
    let mut menu = Menu::new();
    menu.add("The cluster's own history, which is exact until it is compacted", false);
    menu.add("A backup, an earlier time or a snapshot file", true);
    menu.ask("Where from?")
}

fn no_keys() -> RecoveryError {
    left("`history --live` shows what was changed, and `restore-keys` brings it back.")
}
