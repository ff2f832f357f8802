//! Measures how long a cluster takes to serve again after each of the testbed's network faults.

use anyhow::Result;
use testbed::outages::{Scenario, Trial, run_side_by_side};

use super::contenders::Contender;
use super::phase::Phase;
use super::round::Round;
use super::sample::Sample;

/// The trials mostly wait, but more clusters at a time would delay each other on a small host.
const CLUSTERS_MAX: usize = 5;

pub fn run(round: &mut Round<'_>) -> Result<()> {
    round.measure(Phase::Outages, |round| {
        let Contender { program, flags, .. } = round.contender;
        let mut sample = Sample::default();
        let scenarios = Scenario::ELECTION_TIMEOUTS.into_iter().flat_map(Scenario::all_with);
        let trials: Vec<_> = scenarios.map(|scenario| Trial { scenario, program, flags }).collect();
        for batch in trials.chunks(CLUSTERS_MAX) {
            let names: Vec<_> = batch.iter().map(|trial| trial.scenario.to_string()).collect();
            round.announce(names.join(", "))?;
            for (name, recovery) in names.into_iter().zip(run_side_by_side(batch)?) {
                let seconds = recovery.map_or(f64::INFINITY, |delay| delay.as_secs_f64());
                sample.delay_seconds.insert(name, seconds);
            }
        }
        Ok(sample)
    })
}
