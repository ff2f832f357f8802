//! A backup is enough to rebuild from: the operator has only the bucket, its keys and the age key.

use age::secrecy::ExposeSecret;
use anyhow::{Context, Result, ensure};
use testbed::hosts::{Host, Lab, Layout, Plan};
use testbed::{MENU, Version, wait_for};

use super::blank_hosts::wait_for_member_files;
use super::operator::{NONE, STORE, WAIT, dialogue, etcd, replicated_keys, run, start};

const RECOVER: &str = "AWS_EC2_METADATA_DISABLED=true quorate recover";
const KEYS: &str = "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret";

/// Turns on encryption at rest through the kubeadm config, and uploads that as `kubeadm init` does.
const ENCRYPT_SECRETS: &str = r#"mkdir -m 700 /etc/kubernetes/enc
cat > /etc/kubernetes/enc/enc.yaml << END
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers:
  - aescbc: {keys: [{name: key1, secret: "$(head -c 32 /dev/urandom | base64)"}]}
END
volume='{name: enc, hostPath: /etc/kubernetes/enc, mountPath: /enc}'
flag='{name: encryption-provider-config, value: /enc/enc.yaml}'
sed -i "/^imageRepository/a apiServer: {extraArgs: [$flag], extraVolumes: [$volume]}" kubeadm.yaml
kubeadm init phase upload-config kubeadm --config kubeadm.yaml --kubeconfig .kube/config
kubeadm init phase control-plane apiserver --config kubeadm.yaml"#;

/// Returns the private key.
fn set_up_backups(lab: &Lab) -> Result<String> {
    let identity = age::pq::Identity::generate();
    let (public, endpoint) = (identity.to_public(), lab.s3_endpoint());
    let setup = format!(
        "{KEYS} quorate backup setup --store s3://backups/etcd/prod --s3-endpoint {endpoint} --encrypt-to {public} \
         --drill-schedule off"
    );
    let questions = ["Region", "Access key", "Webhook URL"];
    let mut answers = Vec::from(questions.map(|question| (question, "")));
    answers.push(("Save the settings", "yes"));
    dialogue(&lab.hosts[0], 160, &setup, &answers, 0)?;
    Ok(identity.to_string().expose_secret().to_owned())
}

/// Answers how the bucket is reached, without knowing the prefix.
fn recover(lab: &Lab, host: &Host, last: &[(&str, &str)], code: i32) -> Result<String> {
    let endpoint = lab.s3_endpoint();
    let access = [
        ("S3 endpoint", endpoint.as_str()),
        ("Region", ""),
        ("Access key", "id"),
        ("Secret", "secret"),
        (MENU, "s3://backups/etcd/prod"),
        ("private key", "age.key"),
    ];
    let script = format!("{RECOVER} {WAIT} --store s3://backups");
    Ok(dialogue(host, 160, &script, &[&access[..], last].concat(), code)?.screen)
}

#[test]
#[ignore = "long"]
fn a_blank_host_serves_the_same_api_with_its_encrypted_secrets() -> Result<()> {
    let plan = Plan::new(Layout::Kubeadm, etcd(Version::V3_6_18));
    let mut lab = Lab::start(Plan { members: 1, ..plan })?;
    let (_s3, kubeconfig) = (lab.start_s3()?, lab.kubeconfig());
    let kubectl =
        |line: &str| wait_for(line, || kubeconfig.kubectl(&Vec::from_iter(line.split(' '))));
    lab.hosts[0].run(ENCRYPT_SECRETS)?;
    wait_for("the new API server", || lab.hosts[0].run("pgrep -f 'encryption-provide[r]'"))?;
    kubectl("create secret generic db --from-literal=password=hunter2")?;
    ensure!(
        lab.etcdctl(0, &["get", "/registry/secrets/default/db", "-w", "fields"])?
            .contains("k8s:enc:aescbc")
    );
    kubectl("create serviceaccount robot")?;
    let token = kubectl("create token robot")?;
    let identity = set_up_backups(&lab)?;
    lab.hosts[0].power_off()?;

    let new = lab.add_replacement()?;
    let host = &lab.hosts[new];
    host.run("rm -r /etc/kubernetes kubeadm.yaml .kube")?;
    std::fs::write(host.path("/root/age.key"), identity)?;
    let shown = recover(&lab, host, &[(MENU, "Put them back"), (MENU, "Quit")], 7)?;
    let words = Vec::from_iter(shown.split_whitespace()).join(" ");
    ensure!(words.contains("--encryption-provider-config=/etc/kubernetes/enc/enc.yaml"));
    let (_, rest) = words.split_once("a copy of that config: ").context("no config")?;
    let get = rest.split_once(" Addresses ").context("no command")?.0.trim_start_matches("sudo ");
    let address = host.address;
    host.run(&format!(
        "{KEYS} {get} | sed -n '/ClusterConfiguration: /,/^kind/s/^    //p' > kubeadm.yaml
         printf -- '---\\napiVersion: kubeadm.k8s.io/v1beta4\\nkind: InitConfiguration\\nlocalAPIEndpoint: {{advertiseAddress: {address}}}\\n' >> kubeadm.yaml
         for phase in 'certs all' 'kubeconfig all' 'etcd local' 'control-plane apiserver'; do kubeadm init phase $phase --config kubeadm.yaml; done"
    ))?;

    let shown = recover(&lab, host, &[], 0)?;
    ensure!(!shown.contains("other keys") && !shown.contains("Secrets are encrypted"));
    // The administrator's old certificate and the old token are still accepted.
    assert_eq!(kubectl("get secret db -o jsonpath={.data.password}")?, "aHVudGVyMg==");
    let review = format!(
        r#"{{"apiVersion":"authentication.k8s.io/v1","kind":"TokenReview","spec":{{"token":"{}"}}}}"#,
        token.trim()
    );
    let file = lab.dir().join("review.json");
    std::fs::write(&file, review)?;
    let user =
        kubectl(&format!("create -f {} -o jsonpath={{.status.user.username}}", file.display()))?;
    assert_eq!(user, "system:serviceaccount:default:robot");
    Ok(())
}

#[test]
#[ignore = "long"]
fn an_installed_member_gets_its_certificates_back() -> Result<()> {
    let plan = Plan::new(Layout::Systemd, etcd(Version::V3_6_18));
    let mut lab = Lab::start(Plan { members: 1, api_servers: 0, ..plan })?;
    let _s3 = lab.start_s3()?;
    let keys = replicated_keys(&lab, 3)?;
    let identity = set_up_backups(&lab)?;
    wait_for_member_files(&lab, 1)?;
    lab.wipe(0)?;
    let host = &lab.hosts[0];
    let remove_service = "systemctl disable --now quorate-backup-agent 2>&1
         rm -rf /etc/quorate /etc/default/quorate-backup-agent /etc/systemd/system/quorate-backup-agent.service*";
    host.run(remove_service)?;
    host.run("rm -r /etc/etcd/pki")?;
    std::fs::write(host.path("/root/age.key"), identity)?;
    let access = format!("--store s3://backups/etcd/prod --s3-endpoint {}", lab.s3_endpoint());
    let answers = [("private key", "age.key"), (MENU, "Show what this host lacks")];
    let shown =
        dialogue(host, 160, &format!("{KEYS} {RECOVER} {WAIT} {access}"), &answers, 0)?.screen;
    ensure!(shown.contains("create ca.crt, server.crt, server.key in /etc/etcd/pki"));
    ensure!(!shown.contains("REPLACE"), "an installed member keeps its settings");
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);

    // This host has no --encrypt-to, and still stores nothing in the clear.
    host.run(remove_service)?;
    let get = format!("{KEYS} quorate backup fetch latest new.db {access}");
    let refused = host.run(&format!("{get} 2>&1 || true"))?;
    ensure!(refused.contains("is encrypted"), "{refused}");
    let setup = format!("{KEYS} quorate backup setup --dry-run {access}");
    let refused = host.run(&format!("! {setup} 2>&1"))?;
    ensure!(refused.contains("does not know that their public key is yours"), "{refused}");
    let kept = host.run(&format!("{setup} --identity-file age.key"))?;
    ensure!(kept.contains("Encryption to 1 age key"), "{kept}");
    Ok(())
}

#[test]
#[ignore = "long"]
fn hosts_without_data_are_not_said_to_have_newer_data() -> Result<()> {
    let lab = start(Layout::Systemd)?;
    replicated_keys(&lab, 3)?;
    run(&lab.hosts[0], &format!("backup now {STORE}"))?;
    for host in &lab.hosts {
        host.run("systemctl stop etcd; rm -r /var/lib/etcd/default")?;
    }
    lab.hosts[1].run("rm -r /etc/etcd/pki")?;
    lab.hosts[2].run(
        "systemctl disable etcd; rm /etc/default/etcd $(systemctl show -P FragmentPath etcd); systemctl daemon-reload",
    )?;
    let script = format!("{RECOVER} {WAIT} {STORE}");
    let shown = dialogue(&lab.hosts[0], 160, &script, &[("to cancel", "no")], 130)?.screen;
    let (_, later) =
        shown.split_once("node2 has no data, and cannot join yet").context("no reason")?;
    ensure!(later.contains("Recover from") && !later.contains("newer data"));
    ensure!(!later.contains("may be enough"));
    Ok(())
}
