//! The choices of the container matrix, and a seeded sample that has every pair of them.

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use crate::recovery::pairs::missing_pairs;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    Engine,
    Compose,
    UnitWithRm,
    UnitWithoutRm,
    /// From `podman generate systemd --new`.
    PodmanUnit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Network {
    Host,
    /// A bridge. The members advertise names that only containers resolve.
    Names,
    /// A bridge. The members advertise `0.0.0.0` to clients.
    Wildcard,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    Named,
    Bind,
    Anonymous,
    None,
}

#[derive(Clone, Copy, Debug)]
pub struct Cell {
    pub owner: Owner,
    pub network: Network,
    pub storage: Storage,
    pub has_password: bool,
}

const OWNERS: [Owner; 5] =
    [Owner::Engine, Owner::Compose, Owner::UnitWithRm, Owner::UnitWithoutRm, Owner::PodmanUnit];
const NETWORKS: [Network; 3] = [Network::Host, Network::Names, Network::Wildcard];
const STORAGES: [Storage; 4] = [Storage::Named, Storage::Bind, Storage::Anonymous, Storage::None];

impl Cell {
    pub fn has_unit(self) -> bool {
        !matches!(self.owner, Owner::Engine | Owner::Compose)
    }

    /// Whether the data is on the host after the owner has stopped the container.
    pub fn keeps_data(self) -> bool {
        self.storage != Storage::None && !(self.storage == Storage::Anonymous && self.has_unit())
    }

    fn choices(self) -> [String; 4] {
        let Self { owner, network, storage, has_password } = self;
        [
            format!("{owner:?}"),
            format!("{network:?}"),
            format!("{storage:?}"),
            has_password.to_string(),
        ]
    }
}

/// Every owner with every storage, which is the fewest cells that can have all pairs. The other
/// choices alternate along the diagonals.
pub fn sample(seed: u64) -> Vec<Cell> {
    let mut random = StdRng::seed_from_u64(seed);
    let (mut owners, mut networks, mut storages) = (OWNERS, NETWORKS, STORAGES);
    owners.shuffle(&mut random);
    networks.shuffle(&mut random);
    storages.shuffle(&mut random);
    let rows = owners.into_iter().enumerate().flat_map(|(row, owner)| {
        (row..).zip(storages).map(move |(diagonal, storage)| Cell {
            owner,
            network: networks[diagonal % networks.len()],
            storage,
            has_password: diagonal % 2 == 1,
        })
    });
    rows.collect()
}

#[test]
fn the_sample_has_every_pair() {
    let sizes = [OWNERS.len(), NETWORKS.len(), STORAGES.len(), 2];
    for cells in (0..20).map(sample) {
        let cases = Vec::from_iter(cells.into_iter().map(Cell::choices));
        assert_eq!(missing_pairs(&cases, sizes), [""; 0]);
    }
}
