//! Runs the container images under a real kubelet with the commands of `docs/kubernetes.md`.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use testbed::hosts::{Lab, Layout, Plan};
use testbed::{
    Version, docs, provide_artifacts, reference, repository, shell_blocks, thorough, wait_for,
};

const GUIDE: &str = "docs/kubernetes.md";
const KUBEADM_IMAGE: &str =
    concat!("docker.io/library/quorate-kubeadm:", env!("CARGO_PKG_VERSION"));
const TOOLS_IMAGE: &str = concat!("quorate-tools:", env!("CARGO_PKG_VERSION"));
const KUBECTL: &str = "kubectl --namespace kube-system";

/// One scenario covers both images, because starting the control plane is most of the cost.
#[test]
#[ignore = "long"]
fn the_images_back_up_and_replace_kubeadms_etcd() -> Result<()> {
    let plan = Plan::new(Layout::Kubeadm, reference(Version::V3_6_18, "etcd"));
    let lab = Lab::start(Plan { members: thorough(1, 3), controllers: true, ..plan })?;
    let all: Vec<usize> = (0..lab.hosts.len()).collect();
    import_images(&lab)?;
    let _store = lab.start_s3()?;
    let keys = lab.write_keys(0, 3)?;

    deploy_agents(&lab)?;
    let in_pod = |command: &str| {
        lab.hosts[0].run(&format!("{KUBECTL} exec daemonset/quorate-backup-agent -- {command}"))
    };
    in_pod("quorate backup check --max-age 1h")?;
    assert!(in_pod("quorate --once")?.contains("node1"));
    let is_active = "curl --silent 127.0.0.1:9379/metrics | grep '^quorate_backup_active 1'";
    assert_eq!(lab.hosts.iter().filter(|host| host.run(is_active).is_ok()).count(), 1);
    // The pod must see a renewed certificate, although it is mounted as a single file.
    lab.hosts[0].run(
        "cd /etc/kubernetes/pki/etcd; old=$(cat healthcheck-client.crt)
         kubeadm certs renew etcd-healthcheck-client --config /root/kubeadm.yaml
         test \"$old\" != \"$(cat healthcheck-client.crt)\"
         mounted=/proc/$(pgrep -f '^quorate-backup-agent run')/root/etc/etcd
         cmp healthcheck-client.crt $mounted/client.crt; cmp healthcheck-client.key $mounted/client.key",
    )?;

    deploy_released_agents(&lab)?;
    in_pod("quorate backup now")?;

    let manifest = |host: usize| {
        fs::read_to_string(lab.hosts[host].path("/etc/kubernetes/manifests/etcd.yaml"))
    };
    let before = manifest(0)?;
    follow(&lab, "Replace kubeadm's etcd image", &format!("IMAGE={KUBEADM_IMAGE}"))?;
    assert_eq!(manifest(0)?, before.replace("localhost/etcd:3.6.18", KUBEADM_IMAGE));
    lab.wait_for_voters(&all)?;
    for &host in &all {
        assert_eq!(lab.missing_keys(host, &keys)?, [""; 0]);
        lab.hosts[host].run("readlink /proc/$(pgrep -f '^etcd ')/exe | grep quorate-server")?;
    }
    lab.kubeconfig().wait_ready()?;
    // The kubelet reports the pod as ready only if kubeadm's probes succeed.
    let status = "{.status.containerStatuses[0].image} {.status.containerStatuses[0].ready}";
    wait_for("the pod to be ready", || {
        let status =
            lab.hosts[0].run(&format!("{KUBECTL} get pod etcd-node1 -o 'jsonpath={status}'"))?;
        ensure!(status == format!("{KUBEADM_IMAGE} true"), "{status}");
        Ok(())
    })?;
    wait_for("a backup of Quorate", || in_pod("quorate backup now")).map(drop)
}

fn import_images(lab: &Lab) -> Result<()> {
    provide_artifacts("images", &lab.dir().join("shared/images"))?;
    let import = "for name in kubeadm tools; do
                      ctr --namespace k8s.io images import /mnt/shared/images/quorate-$name-*-$(dpkg --print-architecture).oci.tar
                  done";
    lab.hosts.iter().try_for_each(|host| host.run(import).map(drop))
}

fn deploy_agents(lab: &Lab) -> Result<()> {
    for host in &lab.hosts {
        host.run("kubeadm init phase mark-control-plane --config /root/kubeadm.yaml")?;
    }
    let (host, manifest) = (&lab.hosts[0], Path::new("packaging/kubernetes/backup-agent.yaml"));
    host.run("mkdir -p packaging/kubernetes; echo id > s3-access-key-id; echo secret > s3-secret-access-key")?;
    fs::copy(repository().join(manifest), host.path("/root").join(manifest))?;
    let variables = format!(
        "IMAGE={TOOLS_IMAGE} STORE=s3://backups/prod S3_REGION=us-east-1 S3_ENDPOINT={}",
        lab.s3_endpoint()
    );
    follow(lab, "Apply the manifest yourself", &variables)?;
    let ready = host.run(&format!(
        "{KUBECTL} get daemonset quorate-backup-agent -o 'jsonpath={{.status.numberReady}}'"
    ))?;
    assert_eq!(ready, lab.hosts.len().to_string());
    Ok(())
}

/// The DaemonSet as 0.4.0's plugin saved it, with today's image and the lab's store.
fn deploy_released_agents(lab: &Lab) -> Result<()> {
    let host = &lab.hosts[0];
    let saved = repository().join("testing/released/114fa879/daemon-set.yaml");
    fs::copy(saved, host.path("/root/released.yaml"))?;
    host.run(&format!(
        "sed -i 's/quorate-tools:0.4.0/{TOOLS_IMAGE}/' released.yaml
         {KUBECTL} set env --local -f released.yaml QUORATE_BACKUP_S3_ENDPOINT={} -o yaml > upgraded.yaml
         {KUBECTL} replace -f upgraded.yaml
         {KUBECTL} rollout status daemonset/quorate-backup-agent --timeout 3m",
        lab.s3_endpoint()
    ))
    .map(drop)
}

/// Runs a section's commands on the first host, or on every host.
fn follow(lab: &Lab, heading: &str, variables: &str) -> Result<()> {
    for block in shell_blocks(&docs::read(GUIDE), heading) {
        let hosts = if block.note == "each" { &lab.hosts[..] } else { &lab.hosts[..1] };
        for host in hosts {
            host.run(&format!("{variables}\n{}", block.commands))?;
        }
    }
    Ok(())
}
