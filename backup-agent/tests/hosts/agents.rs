//! `status` and `doctor` name the members whose hosts have no agent.

use anyhow::{Result, ensure};
use testbed::hosts::{Lab, Layout, Plan};
use testbed::{Version, reference, wait_for};

const FLAGS: &str = "--store /mnt/shared/etcd --schedule @yearly --lease-duration 3s \
                     --status-file /run/agent.json";

#[test]
#[ignore = "long"]
fn a_host_is_named_while_it_has_no_agent() -> Result<()> {
    let plan = Plan::new(Layout::Systemd, reference(Version::V3_6_18, "etcd"));
    let lab = Lab::start(Plan { members: 3, api_servers: 0, ..plan })?;
    let start = |host: usize| {
        lab.hosts[host].run(&format!("systemd-run --unit agent quorate backup run {FLAGS} 2>&1"))
    };
    let expect = |names: Option<&str>| {
        wait_for("status and doctor", || {
            let status = lab.hosts[0].run("quorate backup status --store /mnt/shared/etcd")?;
            // A busy test host can have a slow disk, which is a warning.
            let doctor = "quorate doctor --backup-status /run/agent.json || [ $? = 1 ]";
            let doctor = lab.hosts[0].run(doctor)?;
            ensure!(
                status.starts_with("OK") && status.contains("Would lose      nothing"),
                "{status}"
            );
            let is_right = match names {
                Some(names) => {
                    status.contains(&format!("No agent known  on the host of {names};"))
                        && doctor
                            .contains(&format!("no backup agent is known on the host of {names}\n"))
                }
                None => !status.contains("No agent") && !doctor.contains("no backup agent"),
            };
            ensure!(is_right, "{status}\n{doctor}");
            Ok(())
        })
    };
    start(0)?;
    expect(Some("node2, node3"))?;
    start(1)?;
    start(2)?;
    expect(None)?;
    lab.hosts[1].run("systemctl stop agent")?;
    expect(Some("node2"))
}
