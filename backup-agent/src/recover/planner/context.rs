//! What the planners of all modes are given, and what they return.

use std::cell::{OnceCell, RefCell};
use std::path::{Path, PathBuf};

use crate::error::Result;
use crate::recover::host::Hosts;
use crate::recover::operator::{Operator, Store};
use crate::recover::options::Options;
use crate::recover::workspace::{JOURNAL, Workspace};
use crate::recover::{Access, Inventory, RecoverRequest, Recovery};
use crate::system::progress::print_line;

pub enum Task {
    /// To run or, with `--undo`, to roll back.
    Recovery(Box<Recovery>),
    /// Why there is nothing to do.
    Nothing(String),
}

pub struct Planner<'a> {
    pub options: &'a Options,
    pub operator: &'a dyn Operator,
    pub work_dir: PathBuf,
}

impl Planner<'_> {
    /// The configured store, or else the one that the operator typed for an earlier run.
    pub async fn store(&self, resumed: Option<&RecoverRequest>, must_exist: bool) -> Result<Store> {
        if self.options.no_store {
            return Ok(None);
        }
        let configured = self.operator.open_store(None, must_exist).await?;
        let Some(resumed) = resumed.filter(|_| configured.is_none()) else { return Ok(configured) };
        if resumed.has_store && resumed.typed_store.is_none() {
            print_line(
                "Warning: this recovery began with a store. Without --store, that is not updated.",
            );
        }
        self.operator.open_store(resumed.typed_store.as_deref(), must_exist).await
    }

    /// Where the planner's export waits until it is moved into the work directory. An earlier
    /// recovery's directory is renamed first.
    pub fn scratch_dir(&self) -> &Path {
        let is_ready = self.work_dir.is_dir() && !self.work_dir.join(JOURNAL).exists();
        self.work_dir.parent().filter(|_| !is_ready).unwrap_or(&self.work_dir)
    }

    pub fn workspace(
        &self,
        request: RecoverRequest,
        inventory: Inventory,
        (store, access, hosts): (Store, Access, Hosts),
    ) -> Result<Workspace> {
        Ok(Workspace {
            request,
            inventory,
            directory: self.work_dir.clone(),
            store,
            keys: self.operator.keys()?,
            access,
            hosts,
            hook_processes: RefCell::default(),
            planned: None,
            content: OnceCell::new(),
        })
    }
}
