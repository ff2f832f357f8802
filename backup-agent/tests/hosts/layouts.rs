//! Checks the test hosts themselves: each layout forms a cluster that survives a power cut, and can prepare a replacement.
//!
//! One server is enough for that. The recovery tests start the others.

use std::io::Write;
use std::process::Stdio;

use anyhow::Result;
use testbed::hosts::{Host, Lab, Layout, Plan};
use testbed::{Version, programs, reference, wait_for};

#[test]
#[ignore = "long"]
fn every_layout_runs_quorate() -> Result<()> {
    for layout in [Layout::Systemd, Layout::Podman, Layout::Kubeadm] {
        println!("{layout:?}");
        check(Plan::new(layout, programs::server().to_owned()))?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn every_hand_written_layout_runs_etcd_3_5() -> Result<()> {
    let server = reference(Version::V3_5_1, "etcd");
    for layout in [Layout::DockerScript, Layout::PlainUnit, Layout::CfsslUnit, Layout::TunedUnit] {
        println!("{layout:?}");
        let mut lab = Lab::start(Plan { api_servers: 0, ..Plan::new(layout, server.clone()) })?;
        lab.hosts[2].power_off()?;
        let keys = lab.write_keys(0, 1)?;
        lab.hosts[2].power_on()?;
        assert_eq!(lab.missing_keys(2, &keys)?, [""; 0]);

        let replacement = lab.add_replacement()?;
        for host in [2, replacement] {
            check_particulars(&lab.hosts[host], layout)?;
        }
    }
    Ok(())
}

/// Checks what makes a layout hard to recover, where a mistake in its script would not show.
fn check_particulars(host: &Host, layout: Layout) -> Result<()> {
    let script = match layout {
        Layout::DockerScript => {
            "systemctl is-active k3s
             if ! grep ^CLUSTER=.*$(hostname) /srv/etcd/start.sh; then
                 exec test $(docker inspect --format '{{.RestartCount}}' etcd) -gt 0
             fi
             test -d /var/lib/docker/volumes/etcd-data/_data/etcd/member
             grep start.sh /proc/$(docker inspect --format '{{.State.Pid}}' etcd)/cmdline"
        }
        Layout::PlainUnit => "[[ $(systemctl cat etcd; ps -eww -o args) != *--initia[l]-* ]]",
        Layout::CfsslUnit => "grep 'BEGIN EC PRIVATE' /etc/kubernetes/pki/etcd/client-key.pem",
        _ => return Ok(()),
    };
    wait_for("the layout's particulars", || host.run(script)).map(drop)
}

fn check(plan: Plan) -> Result<()> {
    let has_api_server = plan.api_servers > 0;
    let mut lab = Lab::start(plan)?;
    let informer = has_api_server.then(|| lab.informer()).transpose()?;
    check_commands(&lab)?;

    lab.hosts[2].run("touch /etc/kept /run/lost")?;
    lab.hosts[2].power_off()?;
    assert!(lab.hosts[0].run("ssh -o ConnectTimeout=1 node3 true").is_err());
    let keys = lab.write_keys(0, 3)?;
    lab.hosts[2].power_on()?;
    lab.hosts[2].run("test -e /etc/kept; test ! -e /run/lost; ssh node1 test ! -e /etc/kept")?;
    lab.wait_for_voters(&[0, 1, 2])?;
    assert_eq!(lab.missing_keys(2, &keys)?, [""; 0]);
    if let Some(informer) = informer {
        informer.wait_until_current()?;
        assert!(informer.lists() > 0);
    }

    // A prepared host has no data, and bootstraps a separate cluster with certificates from the same CA.
    lab.hosts[2].power_off()?;
    let replacement = lab.add_replacement()?;
    lab.start_member(replacement)?;
    lab.wait_for_voters(&[replacement])?;
    assert_eq!(lab.missing_keys(replacement, &keys)?, keys);
    lab.wipe(2)?;
    lab.hosts[2].run("test ! -e /etc/kept; ssh node4 true").map(drop)
}

fn check_commands(lab: &Lab) -> Result<()> {
    let host = &lab.hosts[0];
    assert_eq!(host.run("ssh node2 hostname; ssh admin@node3 sudo whoami")?, "node2\nroot\n");
    host.run("quorate --version > /mnt/shared/version")?;
    assert!(lab.hosts[1].run("cat /mnt/shared/version")?.starts_with("quorate"));

    let mut terminal = host.terminal("test -t 0 && read -r answer && echo \"got $answer\"");
    let mut child = terminal.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    child.stdin.as_mut().expect("stdin is piped").write_all(b"yes\n")?;
    assert!(String::from_utf8(child.wait_with_output()?.stdout)?.contains("got yes"));
    Ok(())
}
