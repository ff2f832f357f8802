//! Runs the selected cases. The list without pages is in `api_server`, because it shares that cluster.

use anyhow::Result;

use super::{bursts, recovery};
use crate::bench::action::Action;
use crate::bench::deployment::{Deployment, Layout};
use crate::bench::phase::Phase;
use crate::bench::round::Round;

pub fn run(round: &mut Round<'_>) -> Result<()> {
    let renewals = Action::Renew { count: round.options.updates };
    for (phase, layout) in
        [(Phase::Renew, Layout::Production), (Phase::RenewOneMember, Layout::Single)]
    {
        round.measure(phase, |round| {
            Deployment::start(round, layout)?.generator.perform(&renewals)
        })?;
    }
    bursts::run(round)?;
    recovery::run(round)
}
