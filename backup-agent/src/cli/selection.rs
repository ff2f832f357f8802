//! The flags that choose a state to restore, shared by `restore` and `fetch`.

use std::path::Path;
use std::sync::Arc;

use clap::Args;
use jiff::Timestamp;
use quorate_advice::Place;
use quorate_backup::catalogue::{BackupSelector, Catalogue};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::format::encryption::Keys;
use quorate_backup::policy::parse_with_unit;
use quorate_backup::resolve::{
    Materialized, Plan, Purpose, Request, Target, materialize_best, resolve,
};
use quorate_backup::store::SnapshotStore;
use quorate_cluster::backups::StateChoice;
use quorate_context::connection::Connection;
use quorate_context::{Context, Ui};

use super::flags::OptionalStoreFlags;
use super::print;
use super::scope::NamedCluster;

#[derive(Args, Debug)]
pub struct StateFlags {
    /// `latest` for the newest recorded state, or an ID for that backup alone
    #[arg(value_name = "ID", required_unless_present_any = ["revision", "time"])]
    id: Option<BackupSelector>,
    /// The state right after this revision, from a backup and the changes recorded after it. With an ID, start from that backup
    #[arg(long, value_name = "N")]
    revision: Option<i64>,
    /// The newest state that is not later than this time, such as 2026-12-18T03:00:00Z, "10 minutes ago" or now
    #[arg(long, value_name = "TIME", conflicts_with_all = ["id", "revision"], value_parser = parse_time)]
    time: Option<Timestamp>,
    /// The cluster, if several share the store, or one of its timelines, such as 73841b4a9097c907.2
    #[arg(long, value_name = "ID")]
    cluster_id: Option<String>,
}

impl StateFlags {
    pub fn of_choice(choice: StateChoice) -> std::result::Result<Self, String> {
        let id = choice.backup.map(|id| id.parse::<BackupSelector>()).transpose();
        Ok(Self {
            id: id.map_err(|error| error.to_string())?,
            revision: choice.revision,
            time: choice.time.as_deref().map(parse_time).transpose()?,
            cluster_id: choice.cluster,
        })
    }

    pub fn target(&self) -> Target {
        match (self.id.clone(), self.revision, self.time) {
            (_, _, Some(time)) => Target::Time(time),
            (Some(BackupSelector::Id(id)), Some(revision), _) => Target::RevisionFrom(id, revision),
            (_, Some(revision), _) => Target::Revision(revision),
            (id, None, None) => id.unwrap_or(BackupSelector::Latest).into(),
        }
    }

    /// Fills in `--cluster-id` from the cluster that is named.
    pub async fn select_cluster(&mut self, catalogue: &Catalogue, connection: &Connection) {
        let given = self.cluster_id.as_deref();
        self.cluster_id =
            NamedCluster::Preferred.scope(given, self.id.as_ref(), catalogue, connection).await;
    }

    /// Whether the flags select the same state whenever they are used.
    pub fn is_exact(&self) -> bool {
        self.revision.is_some() || matches!(self.id, Some(BackupSelector::Id(_)))
    }

    /// The objects that the state is built from.
    pub fn plan(&self, catalogue: &Catalogue) -> Result<Plan> {
        Ok(resolve(catalogue, self.cluster_id.as_deref(), &self.target())?)
    }

    /// Builds the state as a file in `directory`. If it is not what the operator asked for, also returns why.
    pub async fn build(
        &self,
        store: &dyn SnapshotStore,
        catalogue: &Catalogue,
        keys: &Keys,
        (directory, purpose): (&Path, Purpose),
    ) -> Result<(Materialized, Option<BackupError>)> {
        let (scope, target) = (self.cluster_id.as_deref(), &self.target());
        let request = Request { store, keys, scope, target, directory, may_mark: true };
        let (mut state, objection) =
            Box::pin(materialize_best(&request, catalogue, purpose)).await?;
        state.warnings.extend(state.base.import_warning().map(Into::into));
        Ok((state, objection))
    }

    /// Like [`Self::build`]. After an objection, it asks on a terminal, and fails otherwise.
    pub async fn materialize(
        &self,
        store: &dyn SnapshotStore,
        catalogue: &Catalogue,
        keys: &Keys,
        target: (&Path, Purpose),
        context: &Context,
    ) -> Result<Materialized> {
        let Context { ui, place, .. } = context;
        let (state, objection) = self.build(store, catalogue, keys, target).await?;
        if let Some(objection) = objection {
            ask_to_overrule(ui, objection, &state, place)?;
        }
        state.render_warnings(place).iter().for_each(|warning| tracing::warn!("{warning}"));
        Ok(state)
    }
}

fn ask_to_overrule(
    ui: &Ui,
    objection: BackupError,
    state: &Materialized,
    place: &Place,
) -> Result<()> {
    if !ui.is_interactive() {
        return Err(objection);
    }
    ui.note(ui.wrap("", &objection.explain().render(place)));
    let question = format!(
        "Use revision {} anyway, with {} keys, as of {}?",
        state.content.revision,
        state.content.total_keys,
        print::time(state.as_of)
    );
    if ui.confirm(&question, "yes") { Ok(()) } else { Err(BackupError::Cancelled) }
}

/// Opens the store of a command that needs one unless `--from-file` is given.
pub async fn required_store(flags: &OptionalStoreFlags) -> Result<Arc<dyn SnapshotStore>> {
    flags.open().await?.ok_or_else(|| {
        BackupError::configuration(
            "no store was specified",
            "Set --store or QUORATE_BACKUP_STORE, or pass a snapshot file with --from-file.",
        )
    })
}

/// Parses a time that names its time zone, or a relative one such as `10 minutes ago`.
pub fn parse_time(text: &str) -> std::result::Result<Timestamp, String> {
    let text = text.trim();
    if text.eq_ignore_ascii_case("now") {
        return Ok(Timestamp::now());
    }
    if let Some(age) = text.to_ascii_lowercase().strip_suffix(" ago") {
        let age = parse_with_unit(age.trim())
            .map_err(|error| format!("{error}. Use the form \"10 minutes ago\""))?;
        return Timestamp::now().checked_sub(age).map_err(|error| error.to_string());
    }
    if let Ok(time) = text.parse::<jiff::Zoned>() {
        return Ok(time.timestamp());
    }
    let is_utc = |zone: &str| zone.eq_ignore_ascii_case("utc") || zone.eq_ignore_ascii_case("gmt");
    if let Some((time, _)) = text.rsplit_once(' ').filter(|(_, zone)| is_utc(zone))
        && let Ok(time) = format!("{}Z", time.trim()).parse()
    {
        return Ok(time);
    }
    text.parse().map_err(|_: jiff::Error| match text.parse::<jiff::civil::DateTime>() {
        Ok(time) => format!("the time zone is missing. For UTC, write {time}Z"),
        Err(_) => "expected a time such as 2026-12-18T03:00:00Z or \"10 minutes ago\"".to_owned(),
    })
}
