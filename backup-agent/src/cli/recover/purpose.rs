//! The wizard's questions about a cluster that needs no recovery: the operator may want some keys back, or an earlier state.

use quorate_advice::{Flag, Scratch};
use quorate_context::connection::ConnectionFlags;
use quorate_context::{Context, Menu, Ui};
use quorate_input::{environment, tidy};
use quorate_recovery::chart::{Pod, VOLUME};
use quorate_recovery::error::{RecoveryError, Result};
use quorate_recovery::situation::Growth;
use quorate_recovery::{Goal, Options, Task};

use super::add_hosts::ADD_HOSTS;
use super::dialogue::{Dialogue, Reply, UNCHANGED, WHAT_NEXT, left};
use super::states::Occasion;
use super::terminal::typed_flag;
use crate::cli::keys::{Point, SourceFlags, bring_back};
use crate::cli::scope::NamedCluster;

enum Purpose<'a> {
    Quit,
    Keys,
    RollBack,
    Grow(&'a Growth),
}

impl Dialogue<'_> {
    /// `growth` is set if the cluster has too few members.
    pub async fn ask_purpose(
        &mut self,
        cluster_id: &str,
        growth: Option<&Growth>,
    ) -> Result<Reply> {
        let mut entries = vec![
            ("Quit", Purpose::Quit),
            ("Bring back some deleted or changed keys (the cluster keeps running)", Purpose::Keys),
            (
                "Roll the whole cluster back to an earlier time (stops all members)",
                Purpose::RollBack,
            ),
        ];
        if let Some(growth) = growth {
            let position = if growth.returned.is_empty() { entries.len() } else { 0 };
            entries.insert(position, (ADD_HOSTS, Purpose::Grow(growth)));
        }
        let mut menu = Menu::new();
        entries.into_iter().for_each(|(label, purpose)| menu.add(label, purpose));
        match menu.ask(self.ui(), WHAT_NEXT) {
            None | Some(Purpose::Quit) => Ok(Reply::Done(Task::Nothing(format!(
                "{UNCHANGED} If the cluster has another problem, `doctor` names it."
            )))),
            Some(Purpose::Grow(growth)) => {
                self.grow(growth).await.map(|()| Reply::Done(Task::Nothing(String::new())))
            }
            Some(Purpose::RollBack) => {
                self.options.goal = Goal::RollBack;
                self.require_state(cluster_id, Occasion::Earlier, "recover --roll-back").await
            }
            Some(Purpose::Keys) => {
                if !self.options.names_backup() && ask_for_backup(self.ui()).ok_or_else(no_keys)? {
                    self.require_state(cluster_id, Occasion::Keys, "restore-keys PREFIX").await?;
                }
                self.restore_keys().await
            }
        }
    }

    async fn require_state(
        &mut self,
        cluster_id: &str,
        occasion: Occasion,
        command: &str,
    ) -> Result<Reply> {
        while !self.options.names_backup() {
            let hint = format!("`{command}` takes --time, --from-backup or --from-file.");
            self.ask_state(Some(cluster_id), occasion).await.ok_or_else(|| left(hint))?;
        }
        Ok(Reply::Retry)
    }

    /// Continues with `history` or `restore-keys`.
    async fn restore_keys(&self) -> Result<Reply> {
        let prefix = self
            .ui()
            .ask_or_leave("Key or prefix (such as /app/; Enter to quit)", None)
            .ok_or_else(no_keys)?;
        let mut menu = Menu::new();
        menu.add("Only the deleted ones", false);
        menu.add("The changed ones too", true);
        let includes_changed = menu.ask(self.ui(), "Which keys?").ok_or_else(no_keys)?;

        let options = &self.options;
        let store = self.terminal.store_flags(options.typed_store())?;
        let mut place = options.place.clone();
        place.flags.scratch = Scratch::SpoolDir;
        let mut connection = self.terminal.connection.clone();
        // `recover` has no flag for this.
        let setting = environment::var(&Flag::SpoolDir.variable()).unwrap_or_default();
        let mut spool_dir = match tidy(&setting).value {
            "" => std::env::temp_dir(),
            directory => directory.into(),
        };
        // In a pod, only the volume has room, and outlasts the command.
        if let Some(pod) = Pod::from_env()? {
            std::env::set_current_dir(VOLUME)
                .map_err(RecoveryError::io("enter", VOLUME.as_ref()))?;
            let mut member = ConnectionFlags::default();
            member.etcdctl.endpoints.push(pod.client_url());
            connection = connection.with_flags(member);
            spool_dir = VOLUME.into();
            place.flags.cluster.push(typed_flag(Flag::Endpoints, pod.client_url()));
        }
        let store = store.ok_or_else(RecoveryError::no_store)?;
        let source = SourceFlags {
            logged: Default::default(),
            encryption_config: None,
            point: point(options),
            spool_dir,
            store,
            named: NamedCluster::Preferred,
        };
        let context = Context { ui: self.terminal.ui.clone(), place, connection, session: None };
        bring_back(prefix, includes_changed, source, &context).await?;
        Ok(Reply::Done(Task::Nothing(String::new())))
    }
}

/// The state that the operator has chosen, or else the live cluster.
fn point(options: &Options) -> Point {
    let live = !options.names_backup();
    let is_from_store = !live && options.file().is_none();
    Point {
        time: options.time(),
        revision: options.revision,
        from_backup: options.backup().cloned(),
        from_file: options.file().cloned(),
        from_data_dir: None,
        live,
        cluster_id: if is_from_store { options.cluster_id.clone() } else { None },
    }
}

fn ask_for_backup(ui: &Ui) -> Option<bool> {
    let mut menu = Menu::new();
    menu.add("The cluster's own history, which is exact until it is compacted", false);
    menu.add("A backup, an earlier time or a snapshot file", true);
    menu.ask(ui, "Where from?")
}

fn no_keys() -> RecoveryError {
    left("`history --live` shows what was changed, and `restore-keys` brings it back.")
}
