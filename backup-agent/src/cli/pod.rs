//! `pod`: the commands that the Helm chart and `kubectl quorate` run.

use std::path::Path;
use std::{fs, io};

use clap::Subcommand;
use quorate_backup::catalogue::BackupSelector;
use quorate_backup::error::BackupError;
use quorate_backup::resolve::Target;
use quorate_context::Context;
use quorate_host::installation::DRILL_SERVER_DIR;
use quorate_recovery::chart::{Pod, Release};
use quorate_recovery::error::Result;

use super::flags::OptionalStoreFlags;
use super::plugin::PluginCommand;
use super::recover::PodOperation;
use super::run::{DefragFlags, stop_on_signal};
use super::setup::PolicyCommand;
use crate::pod::{self, InitialData, Proposal};

#[derive(Debug, Subcommand)]
pub enum PodCommand {
    /// Wait until this pod's server may start
    Prepare {
        #[command(flatten)]
        store: Box<OptionalStoreFlags>,
        /// The backup from which a new cluster is founded [default: the store's newest state]
        #[arg(long, value_name = "ID")]
        from_backup: Option<BackupSelector>,
        /// The cluster to restore, if several share the store, or one of its timelines
        #[arg(long, value_name = "ID")]
        cluster_id: Option<String>,
        /// Found an empty cluster, once the store shows that it has no backups of this release
        #[arg(long)]
        empty: bool,
    },
    /// Look after this pod's running member
    Watch,
    /// Wait for a limited time until the cluster has this many voters
    Settle {
        replicas: u32,
        #[command(flatten)]
        store: Box<OptionalStoreFlags>,
    },
    /// Fail unless the backup agent at this URL is healthy and has a backup
    CheckBackups {
        url: String,
        #[command(flatten)]
        store: Box<OptionalStoreFlags>,
    },
    /// Check and prepare a change of the release, before it is applied
    Hook { proposal: Proposal },
    /// Defragment the members that have enough to gain
    Defrag {
        replicas: u32,
        #[command(flatten)]
        flags: DefragFlags,
    },
    /// Read or change the backup policy, for `kubectl quorate backup setup`
    Policy(Box<PolicyCommand>),
    /// Copy a program of this container's image to the DaemonSet's volume for drills
    Share {
        program: String,
        /// The copy's file name
        name: String,
        /// Keep running afterwards, as a container must
        #[arg(long)]
        stay: bool,
    },
    #[command(flatten)]
    Recovery(PodOperation),
    #[command(flatten)]
    Plugin(PluginCommand),
}

impl PodCommand {
    pub async fn run(self, context: &Context) -> Result<()> {
        context.ui.survive_closed_stdout();
        let place = &context.place;
        match self {
            Self::Prepare { store: flags, from_backup, cluster_id, empty } => {
                let pod = &Pod::current()?;
                let initial_data = async || {
                    if empty {
                        let store = flags.open().await;
                        Box::pin(pod::require_no_predecessor(&pod.peer_url(), store)).await?;
                        return Ok(InitialData::Empty);
                    }
                    let Some(store) = flags.open().await? else { return Ok(InitialData::Empty) };
                    let target = from_backup.clone().map_or(Target::LatestRecorded, Target::from);
                    let cluster_id = cluster_id.clone();
                    Ok(InitialData::Backup { store, keys: flags.keys()?, cluster_id, target })
                };
                pod::prepare(pod, place, initial_data).await
            }
            Self::Recovery(operation) => operation.run(&context.ui).await,
            Self::Policy(command) => Ok(Box::pin(command.run(context)).await?),
            Self::Plugin(command) => Ok(command.run(&context.ui)?),
            Self::Share { program, name, stay } => {
                let stop = stop_on_signal()?;
                share(&program, &name).map_err(BackupError::io("copy", Path::new(&program)))?;
                if stay {
                    stop.cancelled().await;
                }
                Ok(())
            }
            Self::Watch => pod::watch(&Pod::current()?, place).await,
            Self::Settle { replicas, store } => {
                let directories = Vec::from_iter(store.directories());
                pod::settle(&Release::from_env()?, replicas, &directories, place).await
            }
            Self::CheckBackups { url, store } => {
                let directories = Vec::from_iter(store.directories());
                pod::check_backups(&Release::from_env()?, &url, &directories).await
            }
            Self::Hook { proposal } => Box::pin(pod::hook(&Release::from_env()?, &proposal)).await,
            Self::Defrag { replicas, flags } => {
                let release = Release::from_env()?;
                pod::defrag(&release, replicas, flags.min_gain(), flags.defrag_allow_downtime).await
            }
        }
    }
}

/// The copy appears whole, and replaces one that is running.
fn share(program: &str, name: &str) -> io::Result<()> {
    let original = which::which(program).map_err(io::Error::other)?;
    let copy = Path::new(DRILL_SERVER_DIR).join(name);
    let partial = copy.with_extension("partial");
    fs::copy(original, &partial)?;
    fs::rename(partial, copy)
}
