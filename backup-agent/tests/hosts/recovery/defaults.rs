//! Three hosts with mutual TLS, and an operator who accepts every default of `setup`.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::hosts::{Lab, Layout};
use testbed::{Dialogue, Process, SHOWN_KEY, shown_key, wait_for};

use super::blank_hosts::{ALL, COPY_ETCD, wait_for_member_files};
use super::operator::{NONE, WAIT, dialogue, replicated_keys, start};
use super::webhook::Webhook;

const QUORATE: &str = "AWS_EC2_METADATA_DISABLED=true quorate";
const STORE: &str = "s3://backups/prod";
const ANSWERS_MAX: usize = 9;
/// Sets the length of the healthy run.
const QUIET_MINUTES: &str = "QUORATE_TEST_QUIET_MINUTES";

struct Site {
    _s3: Process,
    lab: Lab,
    webhook: Webhook,
    private_key: String,
}

impl Site {
    fn set_up() -> Result<Self> {
        let lab = start(Layout::CfsslUnit)?;
        let s3 = lab.start_s3()?;
        let webhook = Webhook::start(&lab)?;
        let rest = [
            ("Encrypt", ""),
            ("Paste the private key", SHOWN_KEY),
            ("Webhook URL", &webhook.url),
            ("Save the settings", "yes"),
        ];
        let done = talk(&lab, 0, &format!("backup setup --store {STORE}"), &rest)?;
        let private_key = shown_key(&done.screen).context("no key")?.to_owned();
        wait_for_member_files(&lab, ALL.len())?;
        let tests = webhook.take();
        ensure!(!tests.is_empty() && tests.iter().all(|it| it.contains("test")), "{tests:#?}");
        Ok(Self { _s3: s3, lab, webhook, private_key })
    }

    /// Returns the settings of the policy that `status` names, once every host has a working agent.
    fn wait_for_agents(&self) -> Result<Value> {
        let mut clusters = Vec::new();
        for host in &self.lab.hosts {
            host.run("systemctl is-enabled quorate-backup-agent")?;
            clusters.push(wait_for("three agents", || {
                let shown = host.run("quorate backup status")?;
                ensure!(shown.starts_with("OK") && !shown.contains("No agent"), "{shown}");
                let status = host.run("quorate backup status --output json")?;
                let status: Value = serde_json::from_str(&status)?;
                let timeline = status["timeline"].as_str().and_then(|it| it.split_once('.'));
                Ok(timeline.context("no timeline")?.0.to_owned())
            })?);
        }
        clusters.dedup();
        let [cluster] = &clusters[..] else { anyhow::bail!("{clusters:?}") };
        let file = self.lab.dir().join(format!("s3/backups/prod/{cluster}/policy.json"));
        Ok(serde_json::from_slice::<Value>(&fs::read(file)?)?["policy"]["settings"].clone())
    }
}

/// Gives the bucket's address and keys, and then `rest`. Checks the number of answers.
fn talk(lab: &Lab, host: usize, arguments: &str, rest: &[(&str, &str)]) -> Result<Dialogue> {
    let endpoint = lab.s3_endpoint();
    let access =
        [("S3 endpoint", &*endpoint), ("Region", ""), ("Access key", "id"), ("Secret", "secret")];
    let answers = [&access[..], rest].concat();
    let done = dialogue(&lab.hosts[host], 160, &format!("{QUORATE} {arguments}"), &answers, 0)?;
    let n_menus = done.screen.lines().filter(|line| line.starts_with("> ")).count();
    let n_answers = answers.len() + n_menus + done.n_confirmations;
    println!("{n_answers} answers");
    ensure!(n_answers <= ANSWERS_MAX);
    Ok(done)
}

#[test]
#[ignore = "long"]
fn one_setup_and_one_recover_survive_the_loss_of_every_host() -> Result<()> {
    let mut site = Site::set_up()?;
    let policy = site.wait_for_agents()?;
    ensure!(policy["encrypt-to"].as_str().is_some_and(|key| key.starts_with("age1")), "{policy}");
    // The backups have the private keys, although the service can read no more than any account.
    site.lab.hosts[1].run(
        "cd /proc/$(systemctl show --value --property MainPID quorate-backup-agent)
         grep -x 'CapEff:.0*' status; grep '^Uid:.[1-9]' status
         ! runuser --user quorate-backup cat /etc/kubernetes/pki/etcd/peer-key.pem",
    )?;
    let keys = replicated_keys(&site.lab, 3)?;
    wait_for("a delta", || {
        site.lab.hosts[0].run("quorate backup status | grep 'Would lose  *nothing'")
    })?;

    ALL.into_iter().try_for_each(|host| site.lab.hosts[host].power_off())?;
    for host in ALL {
        site.lab.replace_with_blank(host)?;
        site.lab.hosts[host].run(COPY_ETCD)?;
    }
    let recover = format!("recover {WAIT} --store {STORE}");
    let done = talk(&site.lab, 1, &recover, &[("private key", &site.private_key)])?;
    ensure!(shown_key(&done.screen).is_none());
    site.lab.hosts[1].run("! grep --recursive --files-with-matches AGE-SECRET-KEY /tmp")?;

    site.lab.wait_for_voters(&ALL)?;
    for host in ALL {
        assert_eq!(site.lab.missing_keys(host, &keys)?, NONE);
    }
    assert_eq!(site.wait_for_agents()?, policy);
    Ok(())
}

#[test]
#[ignore = "long"]
fn rolling_restarts_and_reboots_send_nothing() -> Result<()> {
    let minutes = std::env::var(QUIET_MINUTES).map_or(Ok(3), |minutes| minutes.parse())?;
    let end = Instant::now() + Duration::from_mins(minutes);
    let mut site = Site::set_up()?;
    let write_for = |lab: &Lab, time: Duration| -> Result<()> {
        let until = Instant::now() + time;
        while Instant::now() < until {
            lab.write_keys(0, 1)?;
            sleep(Duration::from_secs(5));
        }
        Ok(())
    };
    let pause = Duration::from_mins(minutes) / 12;
    for host in ALL {
        write_for(&site.lab, pause)?;
        site.lab.hosts[host].run("systemctl restart etcd")?;
        site.lab.wait_for_voters(&ALL)?;
        let status = "systemctl restart quorate-backup-agent; quorate backup status";
        let shown = site.lab.hosts[host].run(status)?;
        ensure!(shown.starts_with("OK"), "{shown}");
    }
    for host in ALL {
        write_for(&site.lab, pause)?;
        site.lab.hosts[host].power_off()?;
        sleep(Duration::from_secs(15));
        site.lab.hosts[host].power_on()?;
        site.lab.wait_for_voters(&ALL)?;
    }
    // An outage would be reported by then.
    let rest = end.saturating_duration_since(Instant::now()).max(Duration::from_secs(100));
    write_for(&site.lab, rest)?;
    site.wait_for_agents()?;
    assert_eq!(site.webhook.take(), NONE);
    Ok(())
}
