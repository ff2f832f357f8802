//! The input (`Planner`) and the result (`Task`) of planning a recovery, shared by all modes.

use std::cell::{OnceCell, RefCell};
use std::path::{Path, PathBuf};

use quorate_advice::GivenFlag;
use quorate_control::ssh::Destination;
use quorate_control::{Hosts, MemberSetup};

use crate::access::Access;
use crate::error::{RecoveryError, Result};
use crate::inventory::Inventory;
use crate::member::Administrators;
use crate::operator::{Operator, Store};
use crate::options::{Options, StoreChoice};
use crate::prober::Prober;
use crate::question::{Planning, Question, ask};
use crate::recovery::Recovery;
use crate::request::{RecoverRequest, Succession};
use crate::workspace::{JOURNAL, Workspace};

pub enum Task {
    /// A planned recovery, which the caller runs or, with `--undo`, rolls back.
    Recovery(Box<Recovery>),
    /// No recovery is needed. The message tells the operator why.
    Nothing(String),
}

#[derive(Clone)]
pub struct Planner<'a> {
    pub options: &'a Options,
    pub operator: &'a dyn Operator,
    pub work_dir: PathBuf,
    /// Observes the lost members from the survey on, for every later check.
    pub prober: Prober,
}

impl<'a> Planner<'a> {
    pub fn new(options: &'a Options, operator: &'a dyn Operator, work_dir: PathBuf) -> Self {
        Self { options, operator, work_dir, prober: Prober::default() }
    }

    /// [`Operator::access_to`], if its credentials are those of one of `users`.
    pub fn access_as(&self, member: &MemberSetup, users: &Administrators) -> Planning<Access> {
        let access = self.operator.access_to(member)?;
        users.check(&access).map_err(|error| ask(Question::Credentials, error))?;
        Ok(access)
    }

    /// Lets a host without a store, such as one that was wiped, use that of the first of `lenders` that it can read. Returns the
    /// flags that name it.
    ///
    /// # Errors
    /// A lender has a store, but none can be read from here.
    pub async fn borrow_store(
        &self,
        hosts: &Hosts,
        lenders: Vec<&Destination>,
    ) -> Result<Vec<GivenFlag>> {
        let mut outcome = Ok(Vec::new());
        if self.options.store != StoreChoice::Configured {
            return outcome;
        }
        for lender in lenders {
            let name = lender.host();
            match self.operator.borrow_store(&hosts.get(Some(lender)), lender).await {
                Ok(flags) if flags.is_empty() => {}
                Ok(flags) => return Ok(flags),
                Err(error) => {
                    outcome = Err(RecoveryError::refused(
                        format!("cannot use the backup store of {name} from this host: {error}"),
                        format!(
                            "It may have newer data than the hosts, so run this command on {name}. To recover \
                             without it, add --no-store."
                        ),
                    ));
                }
            }
        }
        outcome
    }

    /// Opens the configured backup store, or else the store whose URL the operator typed in the
    /// `resumed` run. Returns `None` if there is neither, or with `--no-store`.
    pub async fn store(&self, resumed: Option<&RecoverRequest>, must_exist: bool) -> Result<Store> {
        if self.options.ignores_store() {
            return Ok(None);
        }
        let configured = self.operator.open_store(self.options.typed_store(), must_exist).await?;
        let Some(resumed) = resumed.filter(|_| configured.is_none()) else { return Ok(configured) };
        let must_update = matches!(resumed.succession, Succession::Replaces(_));
        if resumed.has_store && resumed.typed_store.is_none() && must_update {
            return Err(RecoveryError::refused(
                "this recovery began with a store, which must learn which cluster is current",
                "Repeat the recovery's --store. If that store is lost, add --no-store.",
            ));
        }
        self.operator.open_store(resumed.typed_store.as_deref(), must_exist).await
    }

    /// The directory for the survivor's export during planning. It is the work directory's parent
    /// if the work directory does not exist yet, or holds the journal of an earlier recovery:
    /// `Recovery::run` archives such a directory before it moves the export in.
    pub fn scratch_dir(&self) -> &Path {
        let is_ready = self.work_dir.is_dir() && !self.work_dir.join(JOURNAL).exists();
        self.work_dir.parent().filter(|_| !is_ready).unwrap_or(&self.work_dir)
    }

    /// Builds the state that the steps share. `store` is `None` if there is no backup store.
    pub fn workspace(
        &self,
        request: RecoverRequest,
        inventory: Inventory,
        (store, access, hosts): (Store, Access, Hosts),
    ) -> Result<Workspace> {
        if self.options.is_rehearsal && request.succession != Succession::Rehearsal {
            return Err(RecoveryError::refused(
                format!("the recovery in {} is no rehearsal", self.work_dir.display()),
                "Run this command without --rehearsal to resume it, or roll it back with --undo.",
            ));
        }
        Ok(Workspace {
            request,
            inventory,
            directory: self.work_dir.clone(),
            store,
            keys: self.operator.keys()?,
            access,
            hosts,
            prober: self.prober.clone(),
            leases: self.operator.leases(),
            place: self.options.place.clone(),
            hook_processes: RefCell::default(),
            planned: None,
            content: OnceCell::new(),
        })
    }
}
