//! Every mishap on Quorate and on etcd, with the chart's default of mutual TLS.

use anyhow::Result;
use serde_json::json;

use crate::Mishap::{self, *};
use crate::mishap::Survivor::{ReturnsAfterRecovery, ReturnsBeforeRecovery, Runs};
use crate::mishap::Wipe::{Claim, Directory};
use crate::{Node, Release, Server, Trial, in_parallel};

/// A namespace, the initial size, and the mishaps. One release for all would exceed the timeout.
type Leg = (&'static str, usize, &'static [Mishap]);

/// The mishaps that need nobody.
const HEALED: [Leg; 3] = [
    ("pods", 3, &[DeletePod(0), DeletePod(1), DeletePod(2), DeleteAllPods, Upgrade, Reinstall]),
    ("volumes", 3, &[WipeOne(0, Claim), RenewCertificates, WipeOne(1, Directory), RemoveMember(2)]),
    ("sizes", 1, &[Scale(3), Scale(5), Scale(3), Scale(5), Scale(1), Scale(3)]),
];
/// The mishaps that need `kubectl quorate recover`.
const RECOVERED: [Leg; 2] = [
    ("survivor", 3, &[WipeAllBut(2, Runs, Claim), WipeAllBut(1, ReturnsBeforeRecovery, Directory)]),
    ("store", 3, &[WipeAll(Claim), WipeAllBut(0, ReturnsAfterRecovery, Claim)]),
];

#[test]
fn a_lost_quorum_is_recovered() -> Result<()> {
    let node = Node::start(&[Server::Etcd37])?;
    let release = Release::prepare(&node, "short", Server::Etcd37)?;
    Trial::run(release, json!({}), &[WipeAllBut(2, Runs, Claim)])
}

#[test]
#[ignore = "long"]
fn every_mishap_heals_on_quorate() -> Result<()> {
    tour(&Node::start(&[])?, Server::Quorate, &HEALED)
}

#[test]
#[ignore = "long"]
fn every_mishap_heals_on_etcd_3_7() -> Result<()> {
    tour(&Node::start(&[Server::Etcd37])?, Server::Etcd37, &HEALED)
}

#[test]
#[ignore = "long"]
fn every_loss_is_recovered_on_quorate() -> Result<()> {
    tour(&Node::start(&[])?, Server::Quorate, &RECOVERED)
}

#[test]
#[ignore = "long"]
fn every_loss_is_recovered_on_etcd_3_7() -> Result<()> {
    tour(&Node::start(&[Server::Etcd37])?, Server::Etcd37, &RECOVERED)
}

#[test]
#[ignore = "long"]
fn every_loss_is_recovered_on_etcd_3_6() -> Result<()> {
    let upgrade: Leg = ("upgrade", 3, &[UpgradeToEtcd37, WipeOne(2, Claim)]);
    tour(&Node::start(&Server::ALL)?, Server::Etcd36, &[&RECOVERED[..], &[upgrade]].concat())
}

fn tour(node: &Node, server: Server, legs: &[Leg]) -> Result<()> {
    in_parallel(legs, |&(name, size, mishaps)| {
        Trial::run(Release::prepare(node, name, server)?, json!({"replicaCount": size}), mishaps)
    })
}
