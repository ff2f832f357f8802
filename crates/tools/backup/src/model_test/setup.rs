//! Changes of setup in the model: keys, addresses, other clusters, archives, and load.

use std::sync::Arc;

use age::secrecy::ExposeSecret;
use jiff::SignedDuration;

use super::cluster::Data;
use super::offer::NO_LIMITS;
use super::oracle::{Goal, Question, Verdict};
use super::script::{Setup, Txn};
use super::store::MemoryStore;
use super::world::World;
use crate::catalogue::Catalogue;
use crate::error::Result;
use crate::format::encryption::Keys;
use crate::format::timeline_name::cluster_of;
use crate::health::Health;
use crate::retention::prune::{own_clusters, plan_prune, prune};
use crate::snapshot::History;
use crate::store::{MultiStore, Replica, SnapshotStore};

/// The number of transactions between two compactions of a busy cluster.
const CHURN_ROUND: usize = 20;

impl World {
    pub async fn change_setup(&mut self, setup: &Setup) -> Verdict {
        match setup {
            Setup::ChangeKey => {
                self.stop(0).await?;
                self.change_key();
                self.record(0).await?;
                self.backup(0).await
            }
            Setup::Move => {
                self.n_moves += 1;
                self.recover().await
            }
            Setup::Archive { seconds } => {
                self.archive(SignedDuration::from_secs(*seconds));
                Ok(())
            }
            Setup::Churn(txns) => {
                for round in txns.chunks(CHURN_ROUND) {
                    round.iter().for_each(|txn| self.write(txn));
                    self.record(0).await?;
                    self.compact();
                }
                Ok(())
            }
            _ if !self.is_healthy() => Ok(()),
            Setup::Neighbour { is_copy } => self.neighbour(*is_copy).await,
            Setup::DeniedStore => self.check_denied_store().await,
            Setup::SlowUpload(txns) => self.slow_upload(txns).await,
        }
    }

    fn compact(&mut self) {
        self.data.compact(self.data.revision());
        self.oracle.compacted(self.data.compact_revision);
    }

    pub fn change_key(&mut self) {
        #[expect(deprecated, reason = "post-quantum keys would slow the model down")]
        let identity = age::x25519::Identity::generate();
        self.secret_keys.push(identity.to_string().expose_secret().to_owned());
        let keys = |secret_keys: &[String]| {
            let file = tempfile::NamedTempFile::new().expect("a file");
            std::fs::write(file.path(), secret_keys.join("\n")).expect("written");
            let recipient = identity.to_public().to_string().parse().expect("a recipient");
            Keys::new(vec![recipient], Some(file.path())).expect("keys")
        };
        self.keys = keys(&self.secret_keys);
        self.newest_key = keys(&self.secret_keys[self.secret_keys.len() - 1..]);
    }

    fn archive(&mut self, age: SignedDuration) {
        let contents = &mut *self.store.contents();
        for (name, (_, modified)) in &contents.objects {
            if (name.contains(".snapshot.") || name.contains("/deltas/"))
                && *modified < self.now - age
            {
                self.oracle.damaged(name);
                contents.archived.insert(name.clone());
            }
        }
    }

    /// Takes a backup of the cluster `id`, and prunes as its agent would.
    pub async fn run_agent_of(&mut self, id: &str, data: &Data) -> Result<()> {
        let timeline = self.run_backup(0, id.to_owned(), data, true).await?.cluster_id;
        let catalogue = self.catalogue(0).await?;
        let plan = plan_prune(
            &catalogue,
            &self.policy,
            catalogue.read_at(),
            own_clusters(&catalogue, &timeline),
        )?;
        prune(&plan, &catalogue, &self.store).await.map(drop)
    }

    /// The neighbour must neither delete nor pin a backup of this cluster.
    async fn neighbour(&mut self, is_copy: bool) -> Verdict {
        let before = self.catalogue(0).await.map_err(|error| error.to_string())?;
        let (id, mut data) = (format!("n{:x}", self.now.as_second()), Data::empty());
        data.write(&vec![(50, Some(0))]);
        let latest = Question { scope: Some(self.cluster_id.clone()), goal: Goal::Latest };
        if let Some((copy, base)) =
            self.restore(&before, &latest, &self.keys).await.ok().filter(|_| is_copy)
        {
            before.record_successor(&self.store, &base.cluster_id, id.clone()).await.ok();
            data = copy;
        }
        self.troubles.has_neighbour = true;
        for _ in 0..=self.policy.keep_last {
            self.run_agent_of(&id, &data).await.map_err(|error| error.to_string())?;
        }
        let after = self.catalogue(0).await.map_err(|error| error.to_string())?;
        let own = |catalogue: &Catalogue| -> Vec<_> {
            let own = catalogue
                .backups
                .iter()
                .filter(|backup| cluster_of(&backup.cluster_id) == self.cluster_id);
            own.map(|backup| (backup.id.clone(), catalogue.pins(&backup.id).count())).collect()
        };
        // A copy of an older backup may rightly have fewer keys than the newest, which is damaged.
        let is_unchanged = own(&before) == own(&after) || (is_copy && self.troubles.has_damage);
        is_unchanged.then_some(()).ok_or("the neighbour has deleted or pinned backups".to_owned())
    }

    async fn check_denied_store(&mut self) -> Verdict {
        let denied = MemoryStore::default();
        denied.contents().is_denied = true;
        let replicas =
            [denied, self.store.clone()].map(|store| Replica::new(Arc::new(store), None));
        let both: Arc<dyn SnapshotStore> = Arc::new(MultiStore::new(replicas.into(), 1));
        let catalogue = Catalogue::read_as_of(both.as_ref(), self.clock(0))
            .await
            .map_err(|error| error.to_string())?;
        match Health::assess(&both, &catalogue, Some(&self.cluster_id), NO_LIMITS, None).await {
            Ok(health) if health.problems.is_empty() && health.failing_stores.is_none() => {
                Err("`status` is OK although a store denies everything".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// The backup must be the only one that recording needs.
    async fn slow_upload(&mut self, txns: &[Txn]) -> Verdict {
        self.stop(0).await?;
        let (start, mut queued) = (self.data.revision(), Vec::new());
        self.backup(0).await?;
        for txn in txns {
            let next = self.data.revision() + 1;
            self.write(txn);
            queued.push((self.data.watch(next).expect("not compacted"), self.clock(0)));
            self.compact();
            self.now += SignedDuration::from_secs(2);
        }
        let backup = self.last_backup.clone().expect("a backup");
        self.adopt_watch(&backup, start, queued).await?;
        self.record(0).await?;
        (self.last_backup == Some(backup))
            .then_some(())
            .ok_or("recording needed another backup".to_owned())
    }
}
