//! The questions that leave the planner without a plan.

use jiff::Timestamp;
use quorate_backup::format::manifest::Manifest;

use crate::error::RecoveryError;
use crate::facts::ClusterSurvey;
use crate::options::Directory;
use crate::situation::Situation;

/// What a plan lacks.
#[derive(Clone, Debug)]
pub enum Question {
    /// Which of this host's members is meant. The first has the most data.
    Member(Vec<String>),
    /// How to reach these hosts with ssh.
    Hosts(Vec<String>),
    /// Which state to bring back.
    Source {
        cluster_id: Option<String>,
        has_survivor: bool,
    },
    /// Where the key to the backups is.
    Identity,
    Credentials,
    /// The survey calls for something else than a recovery, or for more knowledge.
    Situation(Box<Situation>),
    /// Whether to resume or to undo the recovery that began then.
    Interrupted {
        began: Timestamp,
        is_rollback: bool,
        undoes_rollback: bool,
        was_undoing: bool,
    },
    /// This host has no member. The survey is of the backup's members.
    NotInstalled {
        survey: Box<ClusterSurvey>,
        backup: Option<Box<Manifest>>,
    },
    /// The survivors of a manual recovery. This host's data directory is the default.
    Survivors(Option<Directory>),
    /// Where a manual recovery writes its data, outside these survivors.
    NewDataDir(Vec<Directory>),
    /// What to do with this cluster, which has a quorum.
    Purpose {
        cluster_id: String,
    },
}

/// Why a stage of planning returns early. It never leaves this crate.
pub struct Stop {
    /// `None` if no answer would lead to a plan.
    pub question: Option<Box<Question>>,
    pub refusal: RecoveryError,
}

pub type Planning<T> = Result<T, Stop>;

pub fn ask(question: Question, refusal: RecoveryError) -> Stop {
    Stop { question: Some(Box::new(question)), refusal }
}

impl Stop {
    /// Turns a failure into a question. A more specific question is kept.
    pub fn or_ask(self, question: Question) -> Self {
        if self.question.is_some() { self } else { ask(question, self.refusal) }
    }
}

impl<E: Into<RecoveryError>> From<E> for Stop {
    fn from(error: E) -> Self {
        Self { question: None, refusal: error.into() }
    }
}
