//! The fault of each round, derived from the seed.

use std::fmt;
use std::time::Duration;

use anyhow::Result;
use rustix::process::Signal;

use crate::random::Random;
use testbed::Cluster;

const READY_MAX: Duration = Duration::from_secs(60);
const STOP_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL, then a restart.
    Kill,
    /// SIGKILL to all members at once.
    KillAll,
    /// SIGSTOP, and SIGCONT a little later.
    Pause,
    /// SIGTERM, then a restart.
    Stop,
}

/// A fault with its target and duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Injection {
    pub fault: Fault,
    pub victim: usize,
    pub duration: Duration,
}

impl fmt::Display for Injection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let n = self.victim + 1;
        match self.fault {
            Fault::Kill => write!(formatter, "kill -9 of m{n}"),
            Fault::KillAll => formatter.write_str("kill -9 of all members"),
            Fault::Pause => write!(formatter, "pause of m{n} for {:.1?}", self.duration),
            Fault::Stop => write!(formatter, "SIGTERM to m{n}"),
        }
    }
}

impl Injection {
    /// Kills are the most likely, because they are what can lose data.
    pub fn draw(seed: u64, round: u64, members: usize) -> Self {
        let mut random = Random(seed ^ round.wrapping_mul(0x2545_f491_4f6c_dd1d));
        let fault = match random.below(10) {
            0..6 => Fault::Kill,
            6 => Fault::KillAll,
            7 => Fault::Stop,
            _ => Fault::Pause,
        };
        let victim = usize::try_from(random.below(members as u64)).unwrap_or(0);
        Self { fault, victim, duration: Duration::from_millis(100 + random.below(2_000)) }
    }

    /// Injects the fault and then recovers from it. All members are ready when this returns.
    pub fn inject(self, cluster: &mut Cluster) -> Result<()> {
        let is_hit = |n: &usize| *n == self.victim || self.fault == Fault::KillAll;
        let victims: Vec<usize> = (0..cluster.members.len()).filter(is_hit).collect();
        for &n in &victims {
            let process = &mut cluster.members[n].process;
            match self.fault {
                Fault::Kill | Fault::KillAll => process.kill()?,
                Fault::Stop => drop(process.stop(STOP_MAX)?),
                Fault::Pause => process.signal(Signal::STOP)?,
            }
        }
        std::thread::sleep(self.duration);
        for &n in &victims {
            let process = &mut cluster.members[n].process;
            match self.fault {
                Fault::Pause => process.signal(Signal::CONT)?,
                Fault::Kill | Fault::KillAll | Fault::Stop => process.start()?,
            }
        }
        if self.fault != Fault::Pause {
            for n in victims {
                cluster.members[n].process.wait_ready(READY_MAX)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_repeatable_and_cover_all_kinds_and_members() {
        let injections: Vec<Injection> =
            (0..200).map(|round| Injection::draw(7, round, 3)).collect();
        assert_eq!(injections[5], Injection::draw(7, 5, 3));
        for fault in [Fault::Kill, Fault::KillAll, Fault::Pause, Fault::Stop] {
            assert!(injections.iter().any(|injection| injection.fault == fault));
        }
        assert!((0..3).all(|n| injections.iter().any(|injection| injection.victim == n)));
        assert!(injections.iter().all(|injection| injection.victim < 3));
    }
}
