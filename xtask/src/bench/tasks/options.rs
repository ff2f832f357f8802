//! The flags that select the tasks and their data.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{ValueEnum, value_parser};
use serde::Serialize;

use super::catalogue::{TASKS, Task};

#[derive(clap::Args)]
#[group(id = "task_options")]
pub struct Options {
    /// Time these commands and dashboard tasks of `quorate` instead of the phases. Without names, times all. Needs tmux, curl and zstd
    #[arg(long, value_delimiter = ',', num_args = 0.., value_parser = task_parser())]
    tasks: Option<Vec<&'static Task>>,
    /// The sizes at which the tasks run
    #[arg(long, value_delimiter = ',', default_value = "usual,tenfold")]
    pub size: Vec<Size>,
    /// Seconds after which a step of a task counts as failed
    #[arg(long, default_value_t = 300, value_parser = value_parser!(u64).range(1..))]
    pub task_timeout: u64,
    /// The seed of the keys and values in the tasks and the backup phases
    #[arg(long, default_value_t = 0)]
    pub seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, strum::Display)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum Size {
    /// A hundredth of the usual size, to try the benchmark
    Tiny,
    /// 100,000 small keys, or a database of 100 MiB
    Usual,
    /// A million small keys, or a database of 1 GiB
    Tenfold,
}

impl Size {
    pub fn scale(self, usual: u64) -> u64 {
        match self {
            Self::Tiny => usual.div_ceil(100),
            Self::Usual => usual,
            Self::Tenfold => usual * 10,
        }
    }
}

impl Options {
    pub fn is_requested(&self) -> bool {
        self.tasks.is_some()
    }

    /// In the catalogue's order, in which neighbours share a scene.
    pub fn selected(&self) -> impl Iterator<Item = &'static Task> {
        let named = self.tasks.as_deref().unwrap_or_default();
        TASKS.iter().filter(|task| named.is_empty() || named.iter().any(|n| n.name == task.name))
    }
}

fn task_parser() -> impl TypedValueParser<Value = &'static Task> {
    PossibleValuesParser::new(TASKS.iter().map(|task| task.name))
        .try_map(|name| TASKS.iter().find(|task| task.name == name).ok_or("unknown task"))
}
