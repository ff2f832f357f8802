//! The units and settings that 0.4.0's `setup` wrote keep working with today's program. `testing/released/114fa879/README.md`
//! describes them.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::Value;
use testbed::hosts::{Host, Lab, Layout, Plan};
use testbed::{Version, reference, repository, wait_for};

const LINK_THE_AGENT: &str = "ln -s quorate /usr/local/bin/quorate-backup-agent";

fn check_service(archive: &str, install: impl FnOnce(&Host) -> Result<()>) -> Result<()> {
    let plan = Plan::new(Layout::PlainUnit, reference(Version::V3_6_18, "etcd"));
    let lab = Lab::start(Plan { members: 1, api_servers: 0, ..plan })?;
    let host = &lab.hosts[0];
    install(host)?;
    let saved = repository().join("testing/released/114fa879").join(archive);
    fs::copy(saved, host.path("/root/setup.tar.gz"))?;
    host.run(
        "tar -xzf setup.tar.gz -C /
         useradd --system --user-group quorate-backup
         install -d -o quorate-backup /srv/backups
         systemctl daemon-reload
         systemctl enable --now quorate-backup-agent",
    )?;
    let written: Value = serde_json::from_str(&lab.etcdctl(0, &["put", "a", "b", "-w", "json"])?)?;
    wait_for("a backup of that write", || {
        let status = host.run("cat /run/quorate-backup-agent/status.json")?;
        let status: Value = serde_json::from_str(&status)?;
        let has_it = status["last_backup"]["revision"] == written["header"]["revision"];
        ensure!(has_it && status["healthy"] == true, "{status:#}");
        Ok(())
    })?;
    // Commands that are run by hand take the store from the service.
    host.run("quorate backup verify latest").map(drop)
}

#[test]
#[ignore = "long"]
fn the_setup_of_the_package_keeps_working() -> Result<()> {
    check_service("agent-setup.tar.gz", |_| Ok(()))
}

#[test]
#[ignore = "long"]
fn the_setup_of_the_tarball_keeps_working() -> Result<()> {
    check_service("agent-setup-tarball.tar.gz", |host| {
        host.keep_only_quorate()?;
        host.run(LINK_THE_AGENT).map(drop)
    })
}

#[test]
#[ignore = "long"]
fn the_setup_of_one_file_keeps_working() -> Result<()> {
    check_service("agent-setup-one-file.tar.gz", Host::keep_only_quorate)
}
