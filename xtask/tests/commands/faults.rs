//! The server under simulated and real faults.

use crate::{server_flag, xtask};

mod the_simulator_finds_every_planted_bug {
    crate::shards!(["simulate", "--planted", "--runs=400"]; part_1 part_2 part_3 part_4);
}

#[test]
#[ignore = "long"]
fn a_soak_loses_no_write() {
    xtask(&["soak", "--rounds=20", &server_flag()]);
}
