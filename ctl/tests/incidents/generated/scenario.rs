//! Turns a seed into a cluster, its faults and a vantage point. Members are numbered from 0.

use crate::lab::Server;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Kill(usize),
    /// Nothing responds at its address any more, not even with a refusal.
    PowerOff(usize),
    Pause(usize),
    Restart(usize),
    /// Kills all members, and starts this one.
    PowerCut(usize),
    /// Restarts it with another peer port, without `member update`.
    MovePort(usize),
    /// Restarts it with another IP address, without `member update`.
    MoveHost(usize),
    /// Drops all its traffic with the other members.
    Isolate(usize),
    Cut(usize, usize),
    /// Drops the connections that the first opens to the peer port of the second.
    CutOneWay(usize, usize),
    /// Drops the packets above 1,300 bytes between all members.
    NarrowNetwork,
    /// Drops them only on the links of one follower.
    NarrowFollower,
    /// Delays each of its syncs by 600 ms.
    SlowDisk(usize),
    /// Restarts it without its data, and with another cluster token.
    WrongId(usize),
    /// Restarts it with certificates from a CA that no other host trusts.
    ForeignCa(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vantage {
    /// A host that reaches every member.
    Outside,
    /// The same host, with a user that has no permissions.
    NonRootUser,
    Host(usize),
    /// The host of the member that the last fault was aimed at, without any flag. Only that member is installed there.
    SickHost {
        at: usize,
        /// Operators remove the `--initial-*` flags after the first start, so that only the data names the peers.
        has_initial_flags: bool,
    },
    /// A host that reaches only this member.
    Tunnel(usize),
    /// A host that reaches only a load balancer.
    Balancer,
}

#[derive(Debug)]
pub struct Scenario {
    pub server: Server,
    pub size: usize,
    pub steps: Vec<Step>,
    pub vantage: Vantage,
}

/// SplitMix64, so that a seed does not depend on a library.
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % limit as u64) as usize
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }
}

impl Scenario {
    pub fn of(seed: u64) -> Self {
        let mut random = Random(seed);
        let size = random.pick(&[3, 5]);
        let mut powered: Vec<usize> = (0..size).collect();
        let (mut steps, mut sick) = (Vec::new(), None);
        for _ in 0..random.pick(&[0, 1, 1, 1, 2, 2, 2, 2, 3, size - 1]) {
            let one = random.pick(&powered);
            let other = (one + 1 + random.below(size - 1)) % size;
            let step = match random.below(24) {
                0..=2 => Step::Kill(one),
                3 if powered.len() > 1 => Step::PowerOff(one),
                3..=5 => Step::Pause(one),
                6 => Step::Restart(one),
                7 => Step::PowerCut(one),
                8..=9 => Step::MovePort(one),
                10 => Step::MoveHost(one),
                11 => Step::Isolate(one),
                12..=13 => Step::Cut(one, other),
                14..=15 => Step::CutOneWay(one, other),
                16 => Step::NarrowNetwork,
                17 => Step::NarrowFollower,
                18..=19 => Step::SlowDisk(one),
                20..=21 => Step::WrongId(one),
                _ => Step::ForeignCa(one),
            };
            powered.retain(|member| step != Step::PowerOff(*member));
            steps.push(step);
            sick = Some(one).filter(|one| powered.contains(one));
        }
        let member = random.pick(&powered);
        let sick_host = Vantage::SickHost {
            at: sick.unwrap_or(member),
            has_initial_flags: random.pick(&[true, false]),
        };
        let vantage = random.pick(&[
            sick_host,
            sick_host,
            Vantage::Outside,
            Vantage::NonRootUser,
            Vantage::Host(member),
            Vantage::Tunnel(member),
            Vantage::Balancer,
        ]);
        Self { server: Server::ALL[(seed % 3) as usize], size, steps, vantage }
    }

    pub fn has_tls(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::ForeignCa(_)))
    }
}
