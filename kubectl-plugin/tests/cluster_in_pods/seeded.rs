//! Random sequences of mishaps.

use anyhow::Result;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::json;

use crate::mishap::{Survivor, Wipe};
use crate::parallel::setting;
use crate::release::Tool;
use crate::{Mishap, Node, Release, Server, Trial, in_parallel};

#[test]
#[ignore = "long"]
fn random_mishaps_lose_no_write() -> Result<()> {
    run(Tool::Helm, Server::ALL.len() as u64, Sequence::of)
}

#[test]
#[ignore = "long"]
fn random_mishaps_under_argo_cd_lose_no_write() -> Result<()> {
    run(Tool::ArgoCd, 2, Sequence::with_syncs)
}

fn run(tool: Tool, n_seeds: u64, sequence_of: fn(u64) -> Sequence) -> Result<()> {
    let first = setting("QUORATE_TEST_SEED", 0);
    let seeds = first..first + setting("QUORATE_TEST_SEEDS", n_seeds);
    let node = Node::start(&Server::ALL)?;
    in_parallel(&seeds.map(sequence_of).collect::<Vec<_>>(), |sequence| {
        let Sequence { seed, server, size, mishaps } = sequence;
        // The timing of Milvus's chart, which also saves CPU time.
        let config = json!({"heartbeat-interval": 500, "election-timeout": 2500});
        let values = json!({"replicaCount": size, "config": config});
        let mut release = Release::prepare(&node, &format!("seed-{seed}"), *server)?;
        release.tool = tool;
        Trial::run(release, values, mishaps)
    })
}

#[derive(Debug)]
struct Sequence {
    seed: u64,
    server: Server,
    size: usize,
    mishaps: Vec<Mishap>,
}

impl Sequence {
    fn of(seed: u64) -> Self {
        let random = &mut StdRng::seed_from_u64(seed);
        let (size, length) = (pick(random, &[1, 3, 3, 3, 3]), setting("QUORATE_TEST_MISHAPS", 2));
        let mut current_size = size;
        let mishaps = (0..length).map(|_| next_mishap(random, &mut current_size)).collect();
        Self { seed, server: Server::ALL[seed as usize % Server::ALL.len()], size, mishaps }
    }

    /// The same sequence, with a repeated sync, a rollback and a refused upgrade at random points.
    fn with_syncs(seed: u64) -> Self {
        let (mut sequence, random) = (Self::of(seed), &mut StdRng::seed_from_u64(seed));
        // The refusal needs three members, which the release has until it is first scaled.
        if sequence.size != 3 {
            sequence.mishaps.insert(0, Mishap::Scale(std::mem::replace(&mut sequence.size, 3)));
        }
        for sync in [Mishap::Resync, Mishap::RollBack, Mishap::UpgradeWithOneDown] {
            let mishaps = &mut sequence.mishaps;
            let scaled_at = mishaps.iter().position(|mishap| matches!(mishap, Mishap::Scale(_)));
            let last = scaled_at.filter(|_| matches!(sync, Mishap::UpgradeWithOneDown));
            mishaps.insert(random.random_range(0..=last.unwrap_or(mishaps.len())), sync);
        }
        sequence
    }
}

fn next_mishap(random: &mut StdRng, size: &mut usize) -> Mishap {
    use Survivor::{ReturnsAfterRecovery, ReturnsBeforeRecovery, Runs};

    let (pod, wipe) =
        (random.random_range(0..*size), pick(random, &[Wipe::Claim, Wipe::Directory]));
    let survivor = pick(random, &[Runs, ReturnsBeforeRecovery, ReturnsAfterRecovery]);
    match random.random_range(0..13) {
        0 => Mishap::DeletePod(pod),
        1 => Mishap::DeleteAllPods,
        2 => Mishap::Upgrade,
        3 => Mishap::RenewCertificates,
        4 => Mishap::Reinstall,
        5 => Mishap::WipeAll(wipe),
        6 | 7 if *size > 1 => Mishap::WipeOne(pod, wipe),
        8 | 9 if *size > 1 => Mishap::WipeAllBut(pod, survivor, wipe),
        _ => {
            *size = if *size == 3 { pick(random, &[1, 5, 5]) } else { 3 };
            Mishap::Scale(*size)
        }
    }
}

fn pick<T: Copy>(random: &mut StdRng, choices: &[T]) -> T {
    choices[random.random_range(0..choices.len())]
}
