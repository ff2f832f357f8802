//! Times bursts of heavy requests, and a light client beside them.

use anyhow::Result;

use crate::bench::action::{Action, Burst};
use crate::bench::deployment::{Deployment, Layout};
use crate::bench::generator::Generator;
use crate::bench::phase::Phase;
use crate::bench::round::Round;
use crate::bench::sample::Sample;

/// The sizes below are for this many objects. A run with fewer has smaller bursts.
const FULL_SIZE_OBJECTS: u32 = 40_000;
/// Each phase's burst, and how many keys, leases or clients it has.
const CASES: [(Phase, Burst, u32); 7] = [
    (Phase::LargeWrites, Burst::LargeWrites, 16),
    (Phase::Deletions, Burst::Deletions, 20_000),
    (Phase::LargeLists, Burst::Lists, 2_000),
    (Phase::BulkRenewals, Burst::Renewals, 1_000),
    (Phase::Logins, Burst::Logins, 24),
    (Phase::Connections, Burst::Connections, 500),
    (Phase::SlowWatcher, Burst::SlowWatcher, 2_000),
];

pub fn run(round: &mut Round<'_>) -> Result<()> {
    let count = round.options.seconds.div_ceil(3);
    for (phase, kind, full_size) in CASES {
        let size = (full_size * round.options.measured_objects()).div_ceil(FULL_SIZE_OBJECTS);
        round
            .measure(phase, |round| measure(round, &Action::PrepareBursts { kind, count, size }))?;
    }
    Ok(())
}

fn measure(round: &Round<'_>, preparation: &Action) -> Result<Sample> {
    let mut deployment = Deployment::start(round, Layout::Production)?;
    let mut light =
        Generator::connect(round.generator, &deployment.cluster, &deployment.tls_flags)?;
    deployment.generator.perform(preparation)?;
    light.perform(&Action::StartLightClient)?;
    let bursts = deployment.generator.perform(&Action::SendBursts)?;
    let light_p99_ms = light.perform(&Action::StopLightClient)?.light_p99_ms;
    let peak_rss_bytes = deployment.cluster.usage()?.peak_rss_bytes as f64;
    Ok(Sample { light_p99_ms, peak_rss_bytes, ..bursts })
}
