//! A release under load, and what must hold after every mishap.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::load::Load;
use crate::release::backup_values;
use crate::{Mishap, Release};

pub struct Trial<'a> {
    pub load: Load,
    pub release: Release<'a>,
    /// Only a recovery may change it.
    pub cluster_id: u64,
}

impl<'a> Trial<'a> {
    /// Installs a prepared release, and takes it through the mishaps. It has a store only if they need one.
    pub fn run(mut release: Release<'a>, mut values: Value, mishaps: &[Mishap]) -> Result<()> {
        if mishaps.iter().any(|mishap| mishap.needs_store()) {
            values["backup"] = backup_values(release.namespace.node, &release.namespace.name);
        }
        let start = Instant::now();
        release.roll_out(values)?;
        let mut trial = Self::start(release)?;
        trial.log(&format!("installed in {:.0?}", start.elapsed()));
        mishaps.iter().try_for_each(|&mishap| trial.suffer(mishap))?;
        trial.finish()
    }

    pub fn start(release: Release<'a>) -> Result<Self> {
        let members = (0..release.size()).map(|pod| release.client(pod));
        let load = Load::start(release.service_config()?, &members.collect::<Result<Vec<_>>>()?)?;
        Ok(Self { cluster_id: load.next_write()?.cluster_id, load, release })
    }

    /// Causes the mishap, waits until the release is whole again, and checks its data.
    pub fn suffer(&mut self, mishap: Mishap) -> Result<()> {
        let start = self.load.next_write()?.at;
        self.cause(mishap).and_then(|()| self.verify()).with_context(|| format!("{mishap:?}"))?;
        let writes = self.load.writes();
        let pairs = writes.windows(2).filter(|pair| pair[1].at > start);
        let gap = pairs.map(|pair| pair[1].at - pair[0].at).max().unwrap_or_default();
        self.log(&format!("{mishap:?} took {:.0?}, longest write gap {gap:.1?}", start.elapsed()));
        Ok(())
    }

    pub fn finish(self) -> Result<()> {
        self.verify()?;
        self.log(&format!("passed with {} writes", self.load.writes().len()));
        self.release.finish();
        Ok(())
    }

    pub fn log(&self, text: &str) {
        println!("{}: {text}", self.release.namespace.name);
    }

    fn verify(&self) -> Result<()> {
        self.release.wait_until_whole()?;
        self.load.configure(self.release.service_config()?);
        let last = self.load.next_write()?;
        ensure!(last.cluster_id == self.cluster_id, "the cluster ID has changed");
        for pod in 0..self.release.size() {
            self.load.verify(&self.release.client(pod)?).with_context(|| format!("db-{pod}"))?;
        }
        self.release.compare_hashes(last.revision)
    }
}
