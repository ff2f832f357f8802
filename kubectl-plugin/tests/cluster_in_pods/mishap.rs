//! What can happen to a release, and how the tests cause it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::features::expect_failure;
use crate::parallel::{block_on, wait_for};
use crate::release::image_values;
use crate::{Release, Server, Trial};

const VOTES_AGAIN_WITHIN: Duration = Duration::from_secs(60);
/// How long pods without a quorum are left alone after their event, which itself takes 15 s.
const LEFT_ALONE_FOR: Duration = Duration::from_secs(5);

/// A number is a pod's ordinal, except in `Scale`.
#[derive(Clone, Copy, Debug)]
pub enum Mishap {
    DeletePod(usize),
    DeleteAllPods,
    WipeOne(usize, Wipe),
    /// What `doctor` advises for a member with wrong data.
    RemoveMember(usize),
    /// The claims of removed pods stay, so their old data returns when the release grows again.
    Scale(usize),
    /// A rollout of another tag of the tools image.
    Upgrade,
    UpgradeToEtcd37,
    /// It is refused, so it needs a release of three.
    UpgradeWithOneDown,
    /// An upgrade or sync that changes no value.
    Resync,
    /// An upgrade with a setting on which no server starts, and its rollback.
    RollBack,
    RenewCertificates,
    Reinstall,
    /// Followed by `kubectl quorate recover`.
    WipeAllBut(usize, Survivor, Wipe),
    /// Followed by `kubectl quorate recover`.
    WipeAll(Wipe),
}

#[derive(Clone, Copy, Debug)]
pub enum Wipe {
    /// The claim and the pod are deleted.
    Claim,
    /// The volume is emptied under the running member.
    Directory,
}

/// What the pod with the last volume does while the others lose theirs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Survivor {
    Runs,
    ReturnsBeforeRecovery,
    ReturnsAfterRecovery,
}

impl Mishap {
    pub fn needs_store(self) -> bool {
        matches!(self, Self::WipeAll(_) | Self::WipeAllBut(_, Survivor::ReturnsAfterRecovery, _))
    }
}

impl Trial<'_> {
    pub fn cause(&mut self, mishap: Mishap) -> Result<()> {
        let all: Vec<_> = (0..self.release.size()).collect();
        match mishap {
            Mishap::DeletePod(pod) => self.release.delete_pods(&[pod]),
            Mishap::DeleteAllPods => self.release.delete_pods(&all),
            Mishap::WipeOne(pod, wipe) => self.replace(pod, |_| self.wipe(&[pod], wipe)),
            Mishap::RemoveMember(pod) => self.replace(pod, |id| {
                let remove = format!("quorate member remove {id:x} --guarded");
                wait_for("a safe removal", || self.release.namespace.kubectl(&remove)).map(drop)
            }),
            Mishap::Scale(size) => self.release.upgrade(json!({"replicaCount": size})),
            Mishap::Upgrade => {
                let tag =
                    if self.release.values["image"]["tag"] == "next" { "test" } else { "next" };
                self.release.upgrade(json!({"image": {"tag": tag}}))?;
                self.wait_for_image(&format!("localhost/quorate-tools:{tag}"))
            }
            Mishap::UpgradeToEtcd37 => {
                self.release.upgrade(json!({"etcd": {"image": image_values(Server::Etcd37)}}))?;
                self.wait_for_image(Server::Etcd37.image())
            }
            Mishap::UpgradeWithOneDown => self.upgrade_with_one_down(),
            Mishap::Resync => self.resync(),
            Mishap::RollBack => self.roll_back(),
            Mishap::RenewCertificates => self.renew_certificates(),
            Mishap::Reinstall => {
                self.release.uninstall()?;
                self.release.upgrade(json!({}))?;
                self.load.configure(self.release.service_config()?);
                Ok(())
            }
            Mishap::WipeAllBut(pod, survivor, wipe) => self.wipe_all_but(pod, survivor, wipe),
            Mishap::WipeAll(wipe) => {
                let safe_revision = self.back_up()?;
                self.lose_quorum(&all, wipe)?;
                self.recover("")?;
                self.accept_recovery(safe_revision)
            }
        }
    }

    fn wipe(&self, pods: &[usize], wipe: Wipe) -> Result<()> {
        let namespace = &self.release.namespace;
        match wipe {
            Wipe::Claim => {
                namespace
                    .kubectl(&format!("delete --wait=false {}", names("pvc/data-db", pods)))?;
                self.release.delete_pods(pods)
            }
            Wipe::Directory => {
                let volumes = pods.iter().map(|&pod| self.release.volume(pod));
                let volumes = volumes.collect::<Result<Vec<_>>>()?.join(" ");
                // It fails if the member creates a file at that moment.
                let empty = format!("cd /volumes; find {volumes} -mindepth 1 -delete");
                wait_for("empty volumes", || namespace.node.host().run(&empty)).map(drop)
            }
        }
    }

    /// `lose` gets the ID of the pod's member, which must return under a new one.
    fn replace(&self, pod: usize, lose: impl Fn(u64) -> Result<()>) -> Result<()> {
        let old_id = wait_for("the member's ID", || self.release.voter_id(pod))?;
        let start = Instant::now();
        lose(old_id)?;
        wait_for("the new member to vote", || {
            ensure!(self.release.voter_id(pod)? != old_id, "it still has its old ID");
            Ok(())
        })?;
        let time = start.elapsed();
        self.log(&format!("db-{pod} voted again after {time:.1?}"));
        ensure!(time < VOTES_AGAIN_WITHIN, "db-{pod} voted again only after {time:.0?}");
        Ok(())
    }

    fn wait_for_image(&self, image: &str) -> Result<()> {
        self.release.wait_until_whole()?;
        let has_image =
            self.release.pods()?.iter().all(|pod| pod["spec"].to_string().contains(image));
        ensure!(has_image, "not every pod uses {image}");
        Ok(())
    }

    fn resync(&mut self) -> Result<()> {
        let (secrets, pods) = (self.release.secrets()?, self.release.pod_uids()?);
        self.release.upgrade(json!({}))?;
        ensure!(self.release.secrets()? == secrets, "a Secret has changed");
        ensure!(self.release.pod_uids()? == pods, "a pod was replaced");
        Ok(())
    }

    fn upgrade_with_one_down(&mut self) -> Result<()> {
        self.release.take_down(1)?;
        wait_for("a pending pod", || self.release.check_never_started(1))?;
        let pods = self.release.pod_uids()?;
        let upgrade = self.release.upgrade(json!({"podAnnotations": {"restart": "now"}}));
        expect_failure(upgrade, "db-1 is not ready")?;
        // A change that restarts nothing is still possible.
        self.resync()?;
        ensure!(self.release.pod_uids()? == pods, "a pod was replaced");
        self.load.next_write()?;
        self.release.bring_back(1)
    }

    fn roll_back(&mut self) -> Result<()> {
        let (values, secrets) = (self.release.values.clone(), self.release.secrets()?);
        let (pods, last) = (self.release.pod_uids()?, self.release.size() - 1);
        self.release.upgrade(json!({"config": {"election-timeout": 1}}))?;
        wait_for("the server to fail", || {
            let failure = "/status/containerStatuses/0/lastState/terminated/message";
            let message = self.release.namespace.field(&format!("pods/db-{last}"), failure)?;
            ensure!(message.contains("election-timeout"), "{message}");
            Ok(())
        })?;
        self.release.roll_back(values)?;
        self.release.wait_until_whole()?;
        ensure!(self.release.secrets()? == secrets, "a Secret has changed");
        ensure!(self.release.pod_uids()?[..last] == pods[..last], "a healthy pod was replaced");
        Ok(())
    }

    fn renew_certificates(&mut self) -> Result<()> {
        let certificates = |trial: &Self| {
            let read = |secret| trial.release.namespace.secret(secret, "tls.crt");
            anyhow::Ok([read("db-tls")?, read("db-client-tls")?])
        };
        let old = certificates(self)?;
        let unique = self.load.next_write()?.revision.to_string();
        self.release.upgrade(json!({"tls": {"renew": unique}}))?;
        let new = certificates(self)?;
        ensure!(new[0] != old[0] && new[1] != old[1], "a Secret has kept its certificate");
        self.release.wait_until_served(&new[0])?;
        // The load still uses the old client certificate, as applications do for a while.
        self.load.next_write().map(drop)
    }

    /// Takes a backup, and returns a revision that it must contain.
    pub fn back_up(&self) -> Result<i64> {
        let revision = self.load.next_write()?.revision;
        self.release.namespace.kubectl("exec deployment/db-backup -- quorate backup now")?;
        Ok(revision)
    }

    fn wipe_all_but(&mut self, pod: usize, survivor: Survivor, wipe: Wipe) -> Result<()> {
        let others: Vec<_> = (0..self.release.size()).filter(|other| *other != pod).collect();
        let safe_revision;
        match survivor {
            Survivor::Runs => {
                // A login needs a quorum, so the first request comes before its loss.
                let member = self.release.client(pod)?.maintenance();
                let status = || wait_for("a status", || Ok(block_on(member.status())?));
                status()?;
                self.lose_quorum(&others, wipe)?;
                safe_revision = status()?.header.context("no header")?.revision;
                self.recover("")?;
            }
            Survivor::ReturnsBeforeRecovery => {
                safe_revision = self.release.revision(pod)?;
                self.release.take_down(pod)?;
                self.lose_quorum(&others, wipe)?;
                self.release.bring_back(pod)?;
                self.recover("")?;
            }
            Survivor::ReturnsAfterRecovery => {
                safe_revision = self.back_up()?;
                self.release.take_down(pod)?;
                self.lose_quorum(&others, wipe)?;
                self.recover(&format!("--leave-out db-{pod}"))?;
                self.release.bring_back(pod)?;
            }
        }
        self.accept_recovery(safe_revision)
    }

    /// Wipes a majority, and checks that those pods ask for a recovery instead of serving.
    pub fn lose_quorum(&self, pods: &[usize], wipe: Wipe) -> Result<()> {
        // A member that outlived another's new pod could keep the quorum, and let them heal one by one.
        self.release.while_down(pods, || self.wipe(pods, wipe))?;
        for &pod in pods {
            self.release.wait_for_event(pod, "recover")?;
        }
        let start = Instant::now();
        std::thread::sleep(LEFT_ALONE_FOR);
        pods.iter().try_for_each(|&pod| self.release.check_never_started(pod))?;
        let last = self.load.writes().pop().context("no writes")?;
        ensure!(last.at < start, "a write was acknowledged without a quorum: {last:?}");
        Ok(())
    }

    fn recover(&self, flags: &str) -> Result<()> {
        let start = Instant::now();
        let printed = self.release.namespace.kubectl(&format!("quorate recover --yes {flags}"))?;
        self.log(&format!("recover took {:.0?}\n{printed}", start.elapsed()));
        Ok(())
    }

    /// Allows a new cluster ID, and the loss of writes after `safe_revision`.
    pub fn accept_recovery(&mut self, safe_revision: i64) -> Result<()> {
        self.release.wait_until_whole()?;
        let old_id = std::mem::replace(&mut self.cluster_id, self.load.next_write()?.cluster_id);
        ensure!(self.cluster_id != old_id, "the recovered cluster has the old ID");
        let lost = self.load.accept_loss(&self.release.client(0)?, old_id, safe_revision)?;
        self.log(&format!("{lost} writes after revision {safe_revision} were not recovered"));
        Ok(())
    }
}

impl Release<'_> {
    /// Returns when the old pods are gone. kubectl's own wait can mistake a pod's successor for it.
    fn delete_pods(&self, pods: &[usize]) -> Result<()> {
        let uids = || {
            let all = self.pods()?.into_iter().map(|mut pod| pod["metadata"].take());
            let named = all.filter(|pod| pods.iter().any(|n| pod["name"] == format!("db-{n}")));
            anyhow::Ok(Vec::from_iter(named.map(|mut pod| pod["uid"].take())))
        };
        let (old, names) = (uids()?, names("pod/db", pods));
        self.namespace.kubectl(&format!("delete --ignore-not-found --wait=false {names}"))?;
        wait_for("the old pods to be gone", || {
            ensure!(uids()?.iter().all(|uid| !old.contains(uid)), "one of {names} remains");
            Ok(())
        })
    }

    /// Keeps a pod pending, as if its node had failed.
    pub fn take_down(&self, pod: usize) -> Result<()> {
        self.label_unreachable(&[self.volume(pod)?], "=")?;
        self.delete_pods(&[pod])
    }

    pub fn bring_back(&self, pod: usize) -> Result<()> {
        self.label_unreachable(&[self.volume(pod)?], "-")
    }

    /// Runs `action` after all of these pods have stopped, and before any starts again.
    fn while_down(&self, pods: &[usize], action: impl FnOnce() -> Result<()>) -> Result<()> {
        let volumes = pods.iter().map(|&pod| self.volume(pod)).collect::<Result<Vec<_>>>()?;
        self.label_unreachable(&volumes, "=")?;
        self.delete_pods(pods)?;
        action()?;
        self.label_unreachable(&volumes, "-")
    }

    /// kubectl sets a label with the `suffix` `=`, and removes it with `-`.
    fn label_unreachable(&self, volumes: &[String], suffix: &str) -> Result<()> {
        let labels = volumes.iter().map(|volume| format!(" unreachable/{volume}{suffix}"));
        self.namespace.kubectl(&format!("label nodes --all{}", String::from_iter(labels))).map(drop)
    }
}

fn names(prefix: &str, pods: &[usize]) -> String {
    pods.iter().map(|pod| format!("{prefix}-{pod}")).collect::<Vec<_>>().join(" ")
}
