//! The operator's answers to the planner's questions, and how each changes the options.

use std::path::PathBuf;

use jiff::Timestamp;
use quorate_advice::Flag;
use quorate_backup::catalogue::BackupSelector;
use quorate_control::ssh::Destination;

use crate::facts::Data;
use crate::options::{Directory, Goal, Options, StoreChoice, WalChoice, Wanted};

pub enum Answer {
    State(State),
    /// A state that is named on a host without a member. Unlike [`Self::State`], it leaves the mode open.
    StateWithoutMember(State),
    /// The state that the planner recommends.
    BestState,
    FileWithWal,
    FileAlone,
    /// The URL of a store that has backups, in place of one that has none.
    OtherStore(String),
    /// The store's flags for printed commands, after the operator has typed some of them.
    StoreFlags(Vec<Flag>),
    /// Credentials were typed. [`Operator::access`](crate::operator::Operator::access) has them.
    Credentials,
    /// The files that the backup includes are declined, or cannot be read.
    WithoutIncludedFiles,
    Member(String),
    Hosts(Vec<Destination>),
    /// What a login has shown of the host at `address`. `ssh` is set if the host has a member.
    Visited {
        address: String,
        data: Data,
        ssh: Option<Destination>,
    },
    WithoutOtherHosts,
    /// The members with these names were started.
    Started(String),
    /// Neither start nor rejoin a member.
    WithoutRepair,
    /// Give up the cluster that serves, for better data.
    ReplaceCluster,
    RollBack,
    /// Finish the interrupted recovery.
    Resume,
    /// Undo the interrupted recovery, which may itself undo a rollback.
    Undo {
        undoes_rollback: bool,
    },
    Manual,
    Survivors(Vec<Directory>),
    NewDataDir(PathBuf),
    /// An index into the sources of a manual recovery.
    ManualSource(usize),
}

/// The state to bring back.
#[derive(Clone)]
pub enum State {
    /// With the value for `--cluster-id`.
    Backup(BackupSelector, String),
    Time(Timestamp),
    File(PathBuf),
    /// The best that this other store has.
    Store(String),
    /// The members' own data, whatever the store has.
    Survivor,
    /// The two states of a member whose WAL does not continue its database.
    Database,
    Wal,
}

impl Answer {
    /// `flags` are the options before any answer.
    pub fn apply(self, options: &mut Options, flags: &Options) {
        let hosts = &mut options.hosts;
        match self {
            Self::State(state) => state.apply(options, flags),
            Self::StateWithoutMember(state) => {
                state.apply(options, flags);
                options.hosts.in_place = flags.hosts.in_place;
            }
            Self::BestState => options.source = Wanted::Best,
            Self::FileWithWal => options.wal = WalChoice::With,
            Self::FileAlone => options.wal = WalChoice::Automatic,
            Self::OtherStore(url) => options.store = StoreChoice::Typed(url),
            Self::StoreFlags(store) => options.place.flags.store = store,
            Self::Credentials => options.has_typed_password = true,
            Self::WithoutIncludedFiles => hosts.skips_included_files = true,
            Self::Member(name) => hosts.member = Some(name),
            Self::Hosts(ssh) => hosts.ssh = ssh,
            Self::Visited { address, data, ssh } => {
                hosts.ssh.extend(ssh);
                hosts.visited.insert(address, data);
            }
            Self::WithoutOtherHosts => hosts.skips_hosts = true,
            Self::Started(names) => hosts.started = Some(names),
            Self::WithoutRepair => hosts.skips_repair = true,
            Self::ReplaceCluster => hosts.replaces_cluster = true,
            Self::RollBack => options.goal = Goal::RollBack,
            Self::Resume => hosts.resumes = true,
            Self::Undo { undoes_rollback } => {
                options.goal = Goal::Undo;
                options.abandon = undoes_rollback;
            }
            Self::Manual => options.manual.is_chosen = true,
            Self::Survivors(all) => options.manual.survivors = Some(all),
            Self::NewDataDir(path) => options.manual.data_dir = Some(path),
            Self::ManualSource(index) => options.manual.picked = Some(index),
        }
    }

    /// Whether the answer is a store that nobody has read yet.
    pub fn is_new_store(&self) -> bool {
        matches!(self, Self::State(State::Store(_)) | Self::StateWithoutMember(State::Store(_)))
    }
}

impl State {
    /// Replaces whatever an earlier answer or a flag has said about the state.
    fn apply(self, options: &mut Options, flags: &Options) {
        options.source = Wanted::Best;
        options.cluster_id.clone_from(&flags.cluster_id);
        options.hosts.in_place = true;
        options.revision = None;
        options.wal = WalChoice::Open;
        match self {
            Self::Backup(id, scope) => {
                options.source = Wanted::Backup(id);
                options.cluster_id = Some(scope);
            }
            Self::Time(time) => options.source = Wanted::Time(time),
            Self::File(path) => options.source = Wanted::File(path),
            Self::Store(url) => {
                options.source = Wanted::Open;
                options.store = StoreChoice::Typed(url);
            }
            Self::Survivor => options.store = StoreChoice::Ignored,
            Self::Database => options.wal = WalChoice::Without,
            Self::Wal => options.wal = WalChoice::With,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_advice::Place;

    use super::*;
    use crate::options::{HostOptions, ManualOptions, TargetOptions};
    use crate::survivor::Tail;

    fn no_flags() -> Options {
        Options {
            goal: Goal::Recover,
            source: Wanted::Open,
            revision: None,
            wal: WalChoice::Open,
            tail: Tail::Keep,
            cluster_id: None,
            store: StoreChoice::Configured,
            hosts: HostOptions::default(),
            manual: ManualOptions::default(),
            target: TargetOptions::default(),
            abandon: false,
            has_typed_password: false,
            others_are_off: false,
            is_rehearsal: false,
            without_later_writes: false,
            work_dir: None,
            temp_dir: PathBuf::new(),
            wait_seconds: 0,
            dry_run: false,
            yes: false,
            is_guided: true,
            place: Place::default(),
        }
    }

    fn after<const N: usize>(answers: [Answer; N]) -> Options {
        let mut options = no_flags();
        for answer in answers {
            answer.apply(&mut options, &no_flags());
        }
        options
    }

    #[test]
    fn another_store_reopens_the_choice_of_the_state() {
        let backup = State::Backup(BackupSelector::Latest, "1".into());
        let options = after([Answer::State(backup), Answer::State(State::Store("/b".into()))]);
        assert!(matches!(options.source, Wanted::Open));
        assert_eq!(options.cluster_id, None);
        assert!(matches!(after([Answer::State(State::Survivor)]).source, Wanted::Best));
    }

    #[test]
    fn the_wal_is_offered_once_for_each_file() {
        let file = || Answer::State(State::File("/a.db".into()));
        assert_eq!(after([file(), Answer::FileAlone]).wal, WalChoice::Automatic);
        assert_eq!(after([file(), Answer::FileWithWal, file()]).wal, WalChoice::Open);
    }

    #[test]
    fn a_state_selects_a_recovery_in_place_unless_the_member_is_missing() {
        let store = || State::Store("/b".into());
        assert!(after([Answer::State(store())]).hosts.in_place);
        assert!(!after([Answer::StateWithoutMember(store())]).hosts.in_place);
    }
}
