//! The same flags give the same recovery, however the command is run.

use anyhow::{Result, ensure};
use testbed::Version;

use super::operator::{NONE, STORE, WAIT, dialogue, etcd, run};
use super::wizard::{record_a_moment, sole_member};

#[test]
#[ignore = "long"]
fn a_file_is_recovered_in_place_with_and_without_a_terminal() -> Result<()> {
    let (lab, keys) = sole_member(etcd(Version::V3_6_18))?;
    let host = &lab.hosts[0];
    host.run(
        "quorate ctl --local snapshot save saved.db
         systemctl stop etcd; rm -r /var/lib/etcd/default/member",
    )?;
    let recover = format!("recover --from-file saved.db {WAIT}");
    let plans = [
        dialogue(host, 160, &format!("quorate {recover} --dry-run"), &[], 0)?.screen,
        dialogue(host, 160, &format!("quorate {recover}"), &[("to cancel", "no")], 130)?.screen,
        run(host, &format!("{recover} --dry-run"))?,
        run(host, &format!("{recover} --yes"))?,
    ];
    ensure!(plans.iter().all(|plan| plan.contains("stop the unit etcd.service")));
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_rollback_to_latest_includes_the_deltas() -> Result<()> {
    let (lab, keys) = sole_member(etcd(Version::V3_6_18))?;
    let (before, _, after) = record_a_moment(&lab)?;
    let unrecorded = lab.write_keys(0, 1)?;
    run(&lab.hosts[0], &format!("recover --yes {WAIT} {STORE} --roll-back --from-backup latest"))?;
    let all = [keys, before, after, unrecorded.clone()].concat();
    assert_eq!(lab.missing_keys(0, &all)?, unrecorded);
    Ok(())
}
