//! k3s and RKE2, as fixtures written from k3s's source: their paths, units and generated etcd config around a real etcd.
//!
//! Neither product runs here. A script stands in for the binary. It rejects a reset as `pkg/cli/server/server.go` does, and
//! restores with `etcdutl`, whose code `pkg/etcd/etcd.go` calls. The tests run the printed commands against it.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::hosts::{Host, Lab, Layout, Plan};
use testbed::{Version, reference};

use super::operator::{NONE, STORE, etcd, fails, power_off, replicated_keys, run};

const SERVER_DIR: &str = "/var/lib/rancher/k3s/server";
const TOKEN: &str = "secret-token";

/// Replaces the host's etcd unit with the product. Needs `$product`, `$unit`, `$flags` and `$address`.
const INSTALL: &str = r#"
systemctl disable --now etcd; rm /lib/systemd/system/etcd.service /etc/default/etcd
server=/var/lib/rancher/$product/server
mkdir -p /etc/rancher/$product
cat > /usr/local/bin/$product <<END
#!/bin/bash
product=$product server=$server peer=https://$address:2380
END
cat >> /usr/local/bin/$product <<'END'
url=$(sed -n 's/^server: //p' /etc/rancher/$product/config.yaml 2>/dev/null)
for arg; do
  case $previous in --server) url=$arg;; esac
  case $arg in --server=*) url=${arg#*=};; --cluster-reset-restore-path=*) snapshot=${arg#*=};; esac
  previous=$arg
done
if [ -n "$snapshot" ]; then
  [ -z "$url" ] || { echo "cannot perform cluster-reset while server URL is set" >&2; exit 1; }
  [ -e $server/token ] || { echo "$server/token does not exist" >&2; exit 1; }
  mkdir -p $server/db/etcd; mv $server/db/etcd $server/db/etcd-old
  /mnt/shared/etcdutl snapshot restore "$snapshot" --data-dir $server/db/etcd --name node1 \
    --initial-advertise-peer-urls $peer --initial-cluster node1=$peer || exit
  # The real product generates its config at every start.
  cp $server/db/etcd-old/config $server/db/etcd/
  exit 0
fi
# The real product is a binary, so detection must not be able to read this as a start script.
etcd=$(type -P etcd)
if [ $product = k3s ]; then
  $etcd --config-file=$server/db/etcd/config
else
  # RKE2 runs etcd as a static pod, which keeps running when the service stops.
  systemd-run --collect --scope --slice=kubepods $etcd --config-file=$server/db/etcd/config &
  exec sleep infinity
fi
END
chmod +x /usr/local/bin/$product
printf '[Service]\nExecStart=/usr/local/bin/%s server %s\n[Install]\nWantedBy=multi-user.target\n' $product "$flags" > /etc/systemd/system/$unit.service
systemctl enable $unit
"#;

/// Moves the host's member to where the product keeps its own, and starts it. Needs `$initial` too.
const ADOPT: &str = r#"
mkdir -p $server/db $server/tls/etcd; echo token > $server/token
mv /var/lib/etcd/default $server/db/etcd
cp /etc/etcd/pki/ca.crt $server/tls/etcd/server-ca.crt
for name in client server-client; do for end in crt key; do cp /etc/etcd/pki/server.$end $server/tls/etcd/$name.$end; done; done
tls="{cert-file: $server/tls/etcd/server-client.crt, key-file: $server/tls/etcd/server-client.key, client-cert-auth: true,
  trusted-ca-file: $server/tls/etcd/server-ca.crt}"
cat > $server/db/etcd/config <<END
name: node1
data-dir: $server/db/etcd
listen-client-urls: https://127.0.0.1:2379,https://$address:2379
advertise-client-urls: https://$address:2379
listen-peer-urls: https://127.0.0.1:2380,https://$address:2380
client-transport-security: $tls
peer-transport-security: $tls
$initial
END
if [ $product = rke2 ]; then
  mkdir -p /var/lib/rancher/rke2/agent/pod-manifests
  cat > /var/lib/rancher/rke2/agent/pod-manifests/etcd.yaml <<END
apiVersion: v1
kind: Pod
metadata: {name: etcd, namespace: kube-system}
spec:
  hostNetwork: true
  containers:
  - {name: etcd, command: [etcd], args: [--config-file=$server/db/etcd/config]}
END
fi
systemctl start $unit
"#;

fn install(host: &Host, product: &str, flags: &str, then: &str) -> Result<()> {
    let unit = if product == "k3s" { "k3s" } else { "rke2-server" };
    // The install script quotes each argument.
    let flags = Vec::from_iter(flags.split_whitespace().map(|flag| format!("'{flag}'"))).join(" ");
    let variables =
        format!("product={product} unit={unit} flags=\"{flags}\" address={}", host.address);
    host.run(&[&variables, INSTALL, then].concat()).map(drop)
}

/// Three members, of which the product runs the first. Returns the keys that they hold.
fn start(product: &str, flags: &str) -> Result<(Lab, Vec<String>)> {
    let plan = Plan::new(Layout::Systemd, etcd(Version::V3_6_18));
    let lab = Lab::start(Plan { api_servers: 0, ..plan })?;
    std::fs::copy(reference(Version::V3_7_4, "etcdutl"), lab.dir().join("shared/etcdutl"))?;
    let keys = replicated_keys(&lab, 3)?;
    let (own, other) = (lab.hosts[0].peer_url(), lab.hosts[1].peer_url());
    // Only the server that founded the cluster has `initial-advertise-peer-urls`.
    let initial = match flags.contains("--server") {
        true => {
            format!("initial-cluster: node2={other},node1={own}\ninitial-cluster-state: existing")
        }
        false => format!(
            "initial-advertise-peer-urls: {own}\ninitial-cluster: node1={own}\ninitial-cluster-state: new"
        ),
    };
    install(&lab.hosts[0], product, flags, &format!("initial='{initial}'{ADOPT}"))?;
    lab.wait_for_voters(&[0, 1, 2])?;
    lab.hosts[0].check_quiet()?;
    fails(&lab.hosts[0], "recover --yes", 7, "the cluster is not lost: node1 has a quorum")?;
    Ok((lab, keys))
}

/// Prepares the snapshot, and returns the lines of the reset procedure.
fn prepare(host: &Host, arguments: &str) -> Result<Vec<String>> {
    let printed = host.run(&format!("quorate recover --yes --output json {arguments}"))?;
    let printed: Value = serde_json::from_str(&printed)?;
    ensure!(printed["report"]["needs_cluster_reset"] == true, "{printed:#}");
    let steps: Vec<String> = serde_json::from_value(printed["plan"]["afterwards"].clone())?;
    let procedure = steps.join("\n");
    println!("{procedure}");
    ensure!(!procedure.contains(TOKEN), "{procedure}");
    host.run("! pgrep -x etcd")?;
    Ok(procedure.lines().map(str::to_owned).collect())
}

fn position(procedure: &[String], text: &str) -> Result<usize> {
    let found = procedure.iter().position(|line| line.contains(text));
    found.with_context(|| format!("no {text:?} in {procedure:#?}"))
}

/// Runs the printed reset command on the first host, and checks its data and the order of the other steps.
fn reset(lab: &Lab, procedure: &[String], port: u16, keys: &[String]) -> Result<()> {
    let reset = position(procedure, "--cluster-reset ")?;
    let url = position(procedure, &format!("https://{}:{port}", lab.hosts[0].address))?;
    ensure!(reset < url && url < position(procedure, "server/db.before-")?, "{procedure:#?}");
    lab.hosts[0].run(&procedure[reset])?;
    assert_eq!(lab.missing_keys(0, keys)?, NONE);
    let stale = lab.etcdctl(0, &["get", "--rev=1000000000", &keys[0]]).expect_err("compacted");
    ensure!(format!("{stale:#}").contains("has been compacted"), "{stale:#}");
    lab.hosts[0].check_quiet()
}

#[test]
#[ignore = "long"]
fn the_first_k3s_server_is_reset_with_its_flags_but_not_its_token() -> Result<()> {
    let (mut lab, keys) = start("k3s", &format!("--cluster-init -t {TOKEN} --node-name node1"))?;
    power_off(&mut lab, &[1, 2])?;
    let procedure = prepare(&lab.hosts[0], "")?;
    position(&procedure, "k3s server --node-name=node1 ")?;
    reset(&lab, &procedure, 6443, &keys)
}

#[test]
#[ignore = "long"]
fn rke2_is_reset_after_its_pod_is_stopped_despite_a_server_url_in_its_config() -> Result<()> {
    let (mut lab, keys) = start("rke2", "")?;
    lab.hosts[0].run("echo 'server: https://balancer:9345' > /etc/rancher/rke2/config.yaml")?;
    power_off(&mut lab, &[1, 2])?;
    reset(&lab, &prepare(&lab.hosts[0], "")?, 9345, &keys)
}

#[test]
#[ignore = "long"]
fn a_k3s_server_that_joined_is_reset_without_its_server_url() -> Result<()> {
    let (mut lab, keys) = start("k3s", &format!("--server https://node2:6443 --token {TOKEN}"))?;
    power_off(&mut lab, &[1, 2])?;
    reset(&lab, &prepare(&lab.hosts[0], "")?, 6443, &keys)
}

#[test]
#[ignore = "long"]
fn a_host_where_k3s_never_ran_gets_a_snapshot_from_the_store() -> Result<()> {
    let (mut lab, _) = start("k3s", "--cluster-init")?;
    run(&lab.hosts[0], &format!("backup now {STORE}"))?;
    power_off(&mut lab, &[0, 1, 2])?;
    let new = lab.add_replacement()?;
    let host = &lab.hosts[new];
    install(host, "k3s", &format!("--cluster-init --node-ip {}", host.address), "")?;

    let procedure = prepare(host, &format!("--in-place --from-backup latest {STORE}"))?;
    position(&procedure, &format!("https://{}:6443", host.address))?;
    let token = &procedure[position(&procedure, "OLD_TOKEN_FILE")?];
    let reset = &procedure[position(&procedure, "--cluster-reset ")?];
    host.run(&format!(
        "echo {TOKEN} > /root/token; {}",
        token.replace("OLD_TOKEN_FILE", "/root/token")
    ))?;
    host.run(&format!("{reset}\ntest -s {SERVER_DIR}/db/etcd/member/snap/db")).map(drop)
}

#[test]
#[ignore = "long"]
fn k3ss_own_snapshot_is_offered_when_the_database_is_destroyed() -> Result<()> {
    let (mut lab, keys) = start("k3s", "--cluster-init")?;
    let saved = lab.dir().join("shared/saved");
    lab.etcdctl(0, &["snapshot", "save", &saved.to_string_lossy()])?;
    power_off(&mut lab, &[1, 2])?;
    let host = &lab.hosts[0];
    let snapshot = format!("{SERVER_DIR}/db/snapshots/etcd-snapshot-node1-1700000000");
    host.run(&format!(
        "install -D -m 600 /mnt/shared/saved {snapshot}; systemctl stop k3s
        cd {SERVER_DIR}/db/etcd/member; truncate -s 0 snap/db wal/*.wal"
    ))?;
    let plan = host.run("quorate recover --dry-run --output json")?;
    ensure!(plan.contains(&snapshot), "{plan}");
    reset(&lab, &prepare(host, "")?, 6443, &keys)
}
