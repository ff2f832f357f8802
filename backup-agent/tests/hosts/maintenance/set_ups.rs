//! `restart`, `set`, `--remove`, `--undo` and `drain` on each way in which users run their members.

use anyhow::{Result, ensure};
use testbed::hosts::Layout;

use super::processes::Process;
use super::servers::{Server, V3_5, V3_6, V3_7};
use super::site::{DEFAULT_QUOTA, FAILED, GIB, INVALID, QUOTA, REFUSED, Site, has_words};
use super::writer::Writer;
use crate::recovery::containers::cells::{Network, Owner, Storage};
use crate::recovery::containers::single_host::compose_up;

/// Runs a command that restarts every member, which then has `quota` and otherwise its old settings. Returns the output.
fn change(site: &Site, host: usize, arguments: &str, quota: u64) -> Result<String> {
    let before = site.processes()?;
    let printed = site.roll(host, arguments)?;
    site.check_quota(quota)?;
    assert_eq!(site.restarted_since(&before)?, Vec::from_iter(site.members()));
    let other_settings = |mut process: Process| {
        process.settings.remove(QUOTA);
        process.settings
    };
    for (old, new) in before.into_iter().zip(site.processes()?) {
        assert_eq!(other_settings(new), other_settings(old), "after {arguments}");
    }
    Ok(printed)
}

/// Returns the output of the first `set`.
fn check(site: &Site) -> Result<String> {
    let ids = site.wait_until_healthy()?.ids;
    let writer = Writer::start(site)?;
    let original = site.definitions()?;
    let quota = site.quota(0)?;
    let last_host = site.lab.hosts.len() - 1;

    change(site, 0, "restart", quota)?;
    assert_eq!(site.definitions()?, original);

    let printed = change(site, 0, "set quota-backend-bytes=3GiB", 3 * GIB)?;
    let with_setting = site.definitions()?;
    change(site, 0, "set quota-backend-bytes=4GiB", 4 * GIB)?;
    change(site, last_host, "set --undo", 3 * GIB)?;
    assert_eq!(site.definitions()?, with_setting);

    change(site, last_host, "set --remove quota-backend-bytes", DEFAULT_QUOTA)?;
    if quota == DEFAULT_QUOTA {
        assert_eq!(site.definitions()?, original);
    }
    assert_eq!(site.wait_until_healthy()?.ids, ids);
    if site.lab.hosts.len() == 3 {
        site.make_leader(0)?;
        site.changes_nothing(0, "drain", 0, "may go down")?;
        assert_ne!(site.wait_until_healthy()?.leader, 0);
        site.succeeds(0, "drain --undo")?;
    }
    writer.check(site)?;
    Ok(printed)
}

fn check_layout(layout: Layout, server: Server) -> Result<()> {
    check(&Site::start(layout, server, 3)?).map(drop)
}

#[test]
#[ignore = "long"]
fn a_unit_without_initial_flags() -> Result<()> {
    check_layout(Layout::PlainUnit, V3_5)
}

#[test]
#[ignore = "long"]
fn a_unit_with_variables_and_no_loopback_listener() -> Result<()> {
    check_layout(Layout::CfsslUnit, V3_5)
}

#[test]
#[ignore = "long"]
fn a_unit_that_has_a_quota() -> Result<()> {
    check_layout(Layout::TunedUnit, V3_7)
}

#[test]
#[ignore = "long"]
fn a_script_in_docker() -> Result<()> {
    check_layout(Layout::DockerScript, V3_5)
}

#[test]
#[ignore = "long"]
fn debians_unit() -> Result<()> {
    check_layout(Layout::Systemd, Server::Quorate)
}

#[test]
#[ignore = "long"]
fn a_podman_container() -> Result<()> {
    let site = Site::start(Layout::Podman, V3_6, 3)?;
    check(&site)?;
    let containers =
        "podman inspect --format '{{.Name}} {{.HostConfig.RestartPolicy.Name}}' $(podman ps -aq)";
    for host in &site.lab.hosts {
        assert_eq!(host.run(containers)?, "etcd always\n");
    }
    site.changes_nothing(0, &format!("upgrade {} --yes", site.provide(V3_7)?), REFUSED, "image")
}

#[test]
#[ignore = "long"]
fn kubeadms_static_pods() -> Result<()> {
    let site = Site::start(Layout::Kubeadm, V3_6, 3)?;
    ensure!(check(&site)?.contains("ClusterConfiguration"));
    let upgrade = format!("upgrade {} --yes", site.provide(V3_7)?);
    site.changes_nothing(0, &upgrade, REFUSED, "kubeadm upgrade")
}

#[test]
#[ignore = "long"]
fn one_member_has_a_config_file() -> Result<()> {
    let site = Site::start(Layout::PlainUnit, V3_6, 3)?;
    let host = &site.lab.hosts[1];
    let client = host.client_url();
    let peer = host.peer_url();
    host.run(&format!(
        r"cat > /etc/etcd.yaml << END
# Written by hand.
name: node2
data-dir: /opt/etcd
listen-client-urls: {client}
advertise-client-urls: {client}
listen-peer-urls: {peer}
initial-advertise-peer-urls: {peer}
END
        sed -i '/^    --/d; s|^ExecStart=.*|ExecStart=/usr/local/bin/etcd --config-file /etc/etcd.yaml|' /lib/systemd/system/etcd.service
        systemctl daemon-reload; systemctl restart etcd"
    ))?;
    ensure!(check(&site)?.contains("/etc/etcd.yaml"));

    // etcd does not start with `1h` in its config file.
    site.roll(0, "set grpc-keepalive-interval=1h")?;
    host.run("grep -x 'grpc-keepalive-interval: 3600000000000' /etc/etcd.yaml")?;
    assert_eq!(site.processes()?[0].settings["grpc-keepalive-interval"], "1h");
    Ok(())
}

fn check_without_fault_tolerance(n_members: usize) -> Result<()> {
    let site = Site::start(Layout::Systemd, V3_6, n_members)?;
    ensure!(has_words(&check(&site)?, "writes will pause"));
    site.changes_nothing(0, "drain", REFUSED, "lose its quorum")
}

#[test]
#[ignore = "long"]
fn one_member_restarts_but_is_not_drained() -> Result<()> {
    check_without_fault_tolerance(1)
}

#[test]
#[ignore = "long"]
fn two_members_restart_but_are_not_drained() -> Result<()> {
    check_without_fault_tolerance(2)
}

#[test]
#[ignore = "long"]
fn compose_with_container_names_and_a_password() -> Result<()> {
    let mut site = Site::deploy(Owner::Compose, Network::Names, Storage::Named, 3)?;
    site.changes_nothing(0, "restart --yes", FAILED, "--ssh")?;
    site.enable_authentication()?;
    let login = std::mem::take(&mut site.flags);
    site.changes_nothing(0, "restart --yes --ssh node2,node3", INVALID, "--user")?;
    // One list serves on every host.
    site.flags = format!("--ssh node1,node2,node3 {login}");
    let printed = check(&site)?;
    ensure!(!printed.contains("secret"), "the password is printed");
    Ok(())
}

#[test]
#[ignore = "long"]
fn three_compose_services_in_one_file() -> Result<()> {
    let mut site = Site::start(Layout::Engines, V3_6, 1)?;
    compose_up(&site.lab, 3, true)?;
    let address = site.lab.hosts[0].address;
    site.endpoints = (1..=3).map(|number| format!("http://{address}:{number}2379")).collect();
    check(&site)?;
    site.changes_nothing(0, "drain", REFUSED, "lose its quorum")
}

#[test]
#[ignore = "long"]
fn a_compose_service_without_a_volume_restarts_but_is_not_changed() -> Result<()> {
    let site = Site::deploy(Owner::Compose, Network::Host, Storage::None, 1)?;
    let writer = Writer::start(&site)?;
    change(&site, 0, "restart", DEFAULT_QUOTA)?;
    site.changes_nothing(0, "set quota-backend-bytes=3GiB --yes", REFUSED, "not on a volume")?;

    // Applying this edit would need a new container.
    site.lab.hosts[0].run(
        r"sed -i 's/^    environment:/&\n      - ETCD_QUOTA_BACKEND_BYTES=3221225472/' /srv/etcd/compose.yaml",
    )?;
    change(&site, 0, "restart", DEFAULT_QUOTA)?;
    writer.check(&site).map(drop)
}

#[test]
#[ignore = "long"]
fn a_unit_that_runs_docker_with_rm() -> Result<()> {
    check(&Site::deploy(Owner::UnitWithRm, Network::Wildcard, Storage::Named, 3)?).map(drop)
}

#[test]
#[ignore = "long"]
fn a_unit_that_runs_docker_without_rm() -> Result<()> {
    check(&Site::deploy(Owner::UnitWithoutRm, Network::Host, Storage::Bind, 3)?).map(drop)
}

#[test]
#[ignore = "long"]
fn a_unit_that_podman_has_generated() -> Result<()> {
    check(&Site::deploy(Owner::PodmanUnit, Network::Host, Storage::Named, 3)?).map(drop)
}
