//! Stops and starts the service of k3s or RKE2. Unlike other units, it is not blocked from starting
//! again, because the operator restarts it after the cluster reset.

use std::path::Path;

use quorate_host::installation::Product;

use super::interface::{Commands, Observed, Supervisor};
use super::static_pod;
use super::systemd::{Unit, systemctl};
use crate::error::Result;

pub struct Embedded<'a> {
    pub service: Unit<'a>,
    pub product: Product,
    pub data_dir: &'a Path,
}

impl Supervisor for Embedded<'_> {
    fn label(&self) -> String {
        self.service.label()
    }

    fn commands(&self) -> Commands {
        Commands::of(&quorate_advice::Supervisor::unit(self.service.unit))
    }

    fn observe(&self) -> Result<Observed> {
        self.service.observe()
    }

    fn stop(&self, _id: &str) -> Result<()> {
        systemctl(&["stop"], self.service.unit)?;
        // RKE2's etcd is a static pod, which outlives the unit and its kubelet.
        let manifest = self.data_dir.join("agent/pod-manifests/etcd.yaml");
        if self.product == Product::Rke2 && manifest.exists() {
            static_pod::end_processes(&[manifest])?;
        }
        Ok(())
    }

    fn unblock(&self, should_start: bool) -> Result<()> {
        self.service.unblock(should_start)
    }
}
