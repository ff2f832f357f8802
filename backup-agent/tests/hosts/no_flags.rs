//! The tools without flags on real installations: detection, the choice of the cluster, and `setup`.

use age::secrecy::ExposeSecret;
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::hosts::{Host, Lab, Layout, Plan};
use testbed::{Version, programs, reference, wait_for};

fn one_member(layout: Layout, server: std::path::PathBuf) -> Result<Lab> {
    Lab::start(Plan { members: 1, api_servers: 0, ..Plan::new(layout, server) })
}

/// The host's only member.
fn detect(host: &Host) -> Result<Value> {
    let detection: Value = serde_json::from_str(&host.run("quorate ctl detect -w json")?)?;
    ensure!(detection["installations"].as_array().map(Vec::len) == Some(1), "{detection:#}");
    Ok(detection["installations"][0].clone())
}

/// Runs a script, which may fail, and checks its output.
fn shows(host: &Host, script: &str, parts: &[&str]) -> Result<()> {
    let shown = host.run(&format!("({script}) 2>&1 && echo exit 0 || echo exit $?"))?;
    ensure!(
        parts.iter().all(|part| shown.contains(part)),
        "{script}: expected {parts:?} in:\n{shown}"
    );
    Ok(())
}

/// Stops the member, and checks that only its state changes in what is detected.
fn detect_stopped(host: &Host, stop: &str) -> Result<Value> {
    let running = detect(host)?;
    ensure!(running["pid"].is_u64(), "{running:#}");
    host.run(stop)?;
    let stopped = wait_for("the member to stop", || {
        let member = detect(host)?;
        ensure!(member["pid"].is_null(), "{member:#}");
        Ok(member)
    })?;
    for field in ["kind", "name", "endpoints", "tls", "data_dir", "control", "owner"] {
        assert_eq!(running[field], stopped[field], "{field}");
    }
    Ok(stopped)
}

/// Waits until the service's current process has stored a backup.
fn wait_for_scheduled_backup(host: &Host) -> Result<Value> {
    wait_for("a scheduled backup", || {
        let status = host.run("cat /run/quorate-backup-agent/status.json")?;
        let status: Value = serde_json::from_str(&status)?;
        ensure!(status["n_stored"].as_u64() > Some(0), "{status:#}");
        Ok(status)
    })
}

#[test]
#[ignore = "long"]
fn a_kubeadm_node_needs_no_flags() -> Result<()> {
    let lab = one_member(Layout::Kubeadm, reference(Version::V3_6_18, "etcd"))?;
    let host = &lab.hosts[0];
    // The kubelet's package creates these with group write access.
    host.run("chmod 775 /etc/kubernetes /etc/kubernetes/manifests")?;
    let found = "using this host's member node1 (kubeadm, running, data in /var/lib/etcd)";
    shows(
        host,
        "quorate --once --dial-timeout 5s --command-timeout 9s",
        &[found, "leader", "exit 0"],
    )?;
    shows(host, "quorate ctl du", &[found, "exit 0"])?;
    shows(host, "quorate doctor", &[found])?;
    shows(host, "quorate ctl put a b", &["OK\nexit 0"])?;
    // The member's key is not used for endpoints that the operator names.
    shows(host, "quorate ctl --endpoints 127.0.0.1:2379 --command-timeout 1s del a", &["exit 1"])?;
    shows(host, "quorate ctl --local del a", &["1\nexit 0"])?;
    shows(host, "quorate backup now --store file:///root/b", &[found, "exit 0"])?;
    shows(host, "sudo -u admin quorate --once", &["permission denied", "with sudo", "exit 1"])?;

    // A kubelet that has never reached an API server does not stop a pod whose manifest is gone.
    host.run("systemctl stop kubelet; mv /etc/kubernetes/manifests/etcd.yaml /root")?;
    let member = detect_stopped(host, &format!("kill {}", detect(host)?["pid"]))?;
    assert_eq!(member["tls"]["key"], "/etc/kubernetes/pki/etcd/healthcheck-client.key");
    assert_eq!(member["metrics_urls"], json!(["http://127.0.0.1:2381"]));
    assert_eq!(member["parked_manifest"], "/root/etcd.yaml");
    Ok(())
}

#[test]
fn setup_leads_to_scheduled_backups_that_survive_a_renewal() -> Result<()> {
    let lab = one_member(Layout::Kubeadm, reference(Version::V3_6_18, "etcd"))?;
    let host = &lab.hosts[0];
    // Otherwise the next backup, three seconds later, could prune the one that `setup` is verifying.
    let setup = "quorate backup setup --store file:///mnt/shared/etcd --schedule '*/3 * * * * *' --jitter 0s --keep-last 100 --yes";
    shows(host, setup, &["stored and verified", "enabled and running", "exit 0"])?;
    let first = wait_for_scheduled_backup(host)?;
    shows(host, "systemctl is-enabled quorate-backup-agent", &["enabled\nexit 0"])?;
    shows(host, &format!("stat -c %U /proc/{}/task", first["pid"]), &["quorate-backup\n"])?;
    shows(host, "quorate backup setup --yes", &["need no changes", "exit 0"])?;

    host.run("kubeadm certs renew etcd-healthcheck-client --kubeconfig /nonexistent")?;
    wait_for("a restart with the new certificate", || {
        host.run("cmp /etc/kubernetes/pki/etcd/healthcheck-client.crt /run/credentials/quorate-backup-agent.service/tls-cert")?;
        ensure!(wait_for_scheduled_backup(host)?["pid"] != first["pid"], "the old process");
        Ok(())
    })?;
    shows(host, "quorate backup verify latest", &["is intact", "exit 0"])
}

#[test]
#[ignore = "long"]
fn the_service_proves_its_settings_and_reads_private_files() -> Result<()> {
    let lab = one_member(Layout::Kubeadm, reference(Version::V3_6_18, "etcd"))?;
    let (host, identity) = (&lab.hosts[0], age::pq::Identity::generate());
    std::fs::write(host.path("/root/age.key"), identity.to_string().expose_secret())?;
    host.run(
        "cp /etc/kubernetes/pki/etcd/ca.crt /root; touch /tmp/hidden; rm -f $(command -v etcd)",
    )?;
    let setup = format!(
        "quorate backup setup --yes --store /mnt/shared/etcd --encrypt-to {} --identity-file /root/age.key \
         --drill-schedule @weekly --delta-every 1s --s3-cacert /root/ca.crt --spool-dir /srv/spool --status-file /srv/status/json \
         --on-success 'cat $QUORATE_BACKUP_S3_CACERT > /srv/spool/seen' --include /etc/kubernetes/pki",
        identity.to_public()
    );
    // etcd exists only in its container.
    let refused = host.run(&format!("! {setup} 2>&1"))?;
    host.run(refused.split_once("sudo ").context(refused.clone())?.1)?;

    // root could back this file up, but the service cannot.
    let broken = format!("{setup} --include /tmp/hidden");
    shows(host, &broken, &["/tmp/hidden", "previous settings were restored", "exit 7"])?;
    let state =
        "systemctl is-enabled quorate-backup-agent; systemctl is-active quorate-backup-agent";
    shows(host, state, &["disabled"])?;

    shows(host, &setup, &["test restore passed", "enabled and running", "exit 0"])?;
    host.run("cmp /srv/spool/seen /root/ca.crt && grep pid /srv/status/json")?;
    shows(host, "stat -c %U /srv/spool/seen", &["quorate-backup\n"])?;
    shows(
        host,
        "quorate backup fetch --included latest /root/t && tar -tf /root/t",
        &["pki/etcd/ca.key"],
    )?;
    shows(host, "quorate backup status", &["OK ", "Last drill      passed"])?;
    let status = "cat /proc/$(systemctl show -P MainPID quorate-backup-agent)/status";
    shows(host, status, &["CapEff:\t0000000000000000"])?;
    shows(host, "stat -c '%U %a' /run/quorate-backup-agent.files", &["quorate-backup 600"])?;

    // A replaced secret restarts the service, except while `setup` waits for its first backup.
    let pid = || host.run("systemctl show --property=MainPID quorate-backup-agent");
    shows(host, &format!("echo >> /root/age.key; {setup}"), &["exit 0"])?;
    let before = pid()?;
    host.run("cp /root/age.key /etc/quorate/age.key")?;
    wait_for("a restart", || {
        ensure!(pid()? != before);
        host.run("systemctl is-active quorate-backup-agent")
    })?;

    let taken_port = format!("{setup} --metrics-address 127.0.0.1:2379");
    shows(host, &taken_port, &["exits with the new settings", "were restored"])?;
    shows(
        host,
        &format!("{setup} --on-failure /root/ca.crt"),
        &["cannot run /root/ca.crt", "exit 2"],
    )?;
    shows(host, state, &["enabled\nactive\nexit 0"])?;
    shows(host, "quorate backup setup --dry-run", &["need no changes"])
}

#[test]
#[ignore = "long"]
fn the_default_endpoint_is_kept_unless_an_ordinary_user_could_steer_root() -> Result<()> {
    let lab = one_member(Layout::Systemd, programs::server().to_owned())?;
    let host = &lab.hosts[0];
    let backup = "quorate backup now --store file:///root/b";
    let variables = format!(
        "export ETCDCTL_ENDPOINTS={} ETCDCTL_CACERT=/etc/etcd/pki/ca.crt \
         ETCDCTL_CERT=/etc/etcd/pki/server.crt ETCDCTL_KEY=/etc/etcd/pki/server.key",
        host.client_url()
    );
    shows(host, &format!("{variables}; {backup}"), &["(ETCDCTL_ENDPOINTS)", "(node1)", "exit 0"])?;
    let member = detect_stopped(host, "systemctl stop etcd")?;
    assert_eq!((&member["kind"], &member["server"]), (&json!("debian"), &json!("quorate")));
    // Detection assumes that systemd drops an assignment after a byte order mark.
    host.run(r"printf '\357\273\277A=1\nB=2\n' > /root/bom")?;
    let print = "systemd-run --quiet --pipe --property EnvironmentFile=/root/bom printenv A B";
    shows(host, &format!("echo \"[$({print})]\""), &["[2]"])?;

    // An ordinary user's server, on the default endpoint.
    let start = |user: &str| {
        host.run(&format!(
            "cd /tmp; setsid --fork sudo -u {user} etcd --name of-{user} &> /dev/null < /dev/null"
        ))?;
        wait_for("the server", || host.run("quorate ctl --endpoints 127.0.0.1:2379 put a b"))
    };
    start("admin")?;
    let listens = "a process of the ordinary user admin listens at";
    let refused = [listens, "member node1 (Debian package, stopped", "--endpoints", "exit 7"];
    let setup = "quorate backup setup --store file:///mnt/shared/etcd --yes";
    let daemon = "timeout 60 quorate backup run --schedule @daily --store file:///root/b";
    for command in [backup, daemon, setup] {
        shows(host, command, &refused)?;
    }
    shows(host, "quorate ctl del a", &[listens, "exit 2"])?;
    shows(host, "quorate recover --yes", &[listens, "Stop that process", "exit 7"])?;
    shows(host, &format!("{backup} --endpoints 127.0.0.1:2379"), &["(of-admin)", "exit 0"])?;
    let own = "sudo -u admin quorate backup now --store file:///tmp/b";
    shows(host, own, &["(of-admin)", "exit 0"])?;
    shows(host, "quorate --once", &["of-admin", listens])?;
    shows(
        host,
        "quorate ctl detect",
        &["node1 (Debian package, stopped", "belongs neither to root"],
    )?;

    // Without a member, there is nothing to confuse the user's server with.
    host.run(
        "mv /lib/systemd/system/etcd.service /root/; rm /etc/systemd/system/*.wants/etcd.service",
    )?;
    shows(host, backup, &["WARN", listens, "(of-admin)", "exit 0"])?;
    fails_at_the_named_cluster(host, &format!("{variables}; {backup}"))?;
    host.run("mv /root/etcd.service /lib/systemd/system/; kill $(pgrep -u admin -f '^etcd'); pidwait -u admin -f '^etcd' || true")?;

    start("root")?;
    shows(host, backup, &["(of-root)", "exit 0"])?;
    fails_at_the_named_cluster(host, &format!("{variables}; {backup}"))?;
    logs_in_at_the_default_endpoint(host, backup)?;

    // Under another name, the server is not detected as a member. It simulates a tunnel to another cluster.
    host.run("kill $(pgrep -f '^etcd'); pidwait -f '^etcd' || true")?;
    host.run("cd /tmp; cp -L $(command -v etcd) /root/tunnel; setsid --fork /root/tunnel &> /dev/null < /dev/null")?;
    wait_for("the server", || host.run("quorate ctl put a b"))?;
    let taken = "but another process of the user root listens at";
    shows(host, "quorate ctl --local del a", &[taken])?;
    shows(host, setup, &[taken, "exit 7"])
}

fn logs_in_at_the_default_endpoint(host: &Host, backup: &str) -> Result<()> {
    host.run("quorate ctl user add root:pw && quorate ctl user grant-role root root && quorate ctl auth enable")?;
    let with = |endpoints| format!("ETCDCTL_USER=root:pw ETCDCTL_ENDPOINTS={endpoints} {backup}");
    shows(host, &with(""), &["(of-root)", "exit 0"])?;
    shows(host, &with("localhost:2379"), &["(of-root)", "exit 0"])?;
    // The login belongs to the other cluster.
    fails_at_the_named_cluster(host, &with("127.0.0.1:1"))
}

/// `ETCDCTL_ENDPOINTS` names a cluster that is down. The server at the default endpoint must not take its place.
fn fails_at_the_named_cluster(host: &Host, script: &str) -> Result<()> {
    let shown = host.run(&format!("! ({script}) 2>&1"))?;
    ensure!(shown.contains("(ETCDCTL_ENDPOINTS)") && !shown.contains("(of-"), "{shown}");
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_podman_container_is_detected() -> Result<()> {
    let lab = one_member(Layout::Podman, reference(Version::V3_7_4, "etcd"))?;
    let host = &lab.hosts[0];
    shows(host, "quorate ctl put a b", &["OK\nexit 0"])?;
    let member = detect_stopped(host, "podman stop etcd")?;
    assert_eq!(
        member["control"],
        json!({"type": "container", "runtime": "podman", "name": "etcd"})
    );
    assert_eq!(member["data_dir"], "/var/lib/etcd");
    Ok(())
}
