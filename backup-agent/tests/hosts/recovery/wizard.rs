//! `recover` without flags, answered from what a terminal of 80x24 shows.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use testbed::hosts::{Host, Lab, Layout, Plan};
use testbed::{LEAVE, MENU, Version, programs, wait_for};

use super::operator::{
    NONE, STORE, WAIT, confirm_script, converse, dialogue, etcd, fails, power_off, replicated_keys,
    run, start,
};

const DATA: &str = "/var/lib/etcd/default/member";
/// As the backup service's settings have it.
pub const CONFIGURE_STORE: &str =
    "echo QUORATE_BACKUP_STORE=file:///mnt/shared > /etc/default/quorate-backup-agent";

/// Returns the screen as one line. There is never a second confirmation.
pub fn wizard(host: &Host, answers: &[(&str, &str)], code: i32) -> Result<String> {
    let dialogue = dialogue(host, 80, "quorate recover", answers, code)?;
    ensure!(dialogue.n_confirmations <= 1);
    Ok(Vec::from_iter(dialogue.screen.split_whitespace()).join(" "))
}

/// Writes a key before a moment and one after it, both in the deltas only.
pub fn record_a_moment(lab: &Lab) -> Result<(Vec<String>, String, Vec<String>)> {
    let host = &lab.hosts[0];
    run(host, &format!("backup now {STORE}"))?;
    host.run(&format!(
        "systemd-run --unit deltas quorate backup run --schedule @yearly --delta-every 1s {STORE}"
    ))?;
    let recorded = || {
        let keys = replicated_keys(lab, 1)?;
        wait_for("a delta", || host.run(&format!("quorate backup get {} {STORE}", keys[0])))
            .map(|_| keys)
    };
    let (before, moment, after) = (recorded()?, Timestamp::now().to_string(), recorded()?);
    host.run("systemctl stop deltas")?;
    Ok((before, moment, after))
}

pub fn sole_member(server: PathBuf) -> Result<(Lab, Vec<String>)> {
    let lab =
        Lab::start(Plan { members: 1, api_servers: 0, ..Plan::new(Layout::Systemd, server) })?;
    let keys = lab.write_keys(0, 3)?;
    Ok((lab, keys))
}

fn lose_the_data(host: &Host) -> Result<String> {
    host.run(&format!("systemctl stop etcd; rm -r {DATA}"))
}

/// As a power cut can.
fn zero_the_database(host: &Host) -> Result<String> {
    host.run(&format!("systemctl stop etcd; find {DATA}/snap -type f -size +8k ! -name '*.snap' -exec shred -n 0 -zx {{}} +"))
}

#[test]
#[ignore = "long"]
fn a_sole_member_that_serves_without_its_data_is_not_called_down() -> Result<()> {
    let (lab, keys) = sole_member(etcd(Version::V3_6_18))?;
    let host = &lab.hosts[0];
    run(host, &format!("backup now {STORE}"))?;
    host.run(CONFIGURE_STORE)?;
    lose_the_data(host)?;
    host.run("systemctl start etcd")?;
    lab.wait_for_voters(&[0])?;
    let shown = wizard(host, &[], 0)?;
    ensure!(shown.contains("has a quorum, but is empty"));
    ensure!(shown.contains("has lost its data.") && !shown.contains("is down"));
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_blank_host_is_asked_for_its_store() -> Result<()> {
    let (lab, keys) = sole_member(etcd(Version::V3_6_18))?;
    let _s3 = lab.start_s3()?;
    let endpoint = lab.s3_endpoint();
    let host = &lab.hosts[0];
    host.run(&format!(
        "AWS_EC2_METADATA_DISABLED=true AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret quorate backup now \
         --store s3://backups/prod --s3-endpoint {endpoint}"
    ))?;
    lose_the_data(host)?;
    let recover = format!("AWS_EC2_METADATA_DISABLED=true quorate recover {WAIT}");
    let access =
        [("S3 endpoint", &*endpoint), ("Region", ""), ("Access key", "id"), ("Secret", "secret")];
    let answers = [&[("Backup store", "s3://backups/prod")], &access[..]].concat();
    let shown = dialogue(host, 160, &recover, &answers, 0)?.screen;
    ensure!(shown.contains("No host has usable data") && !shown.contains("Cannot continue"));
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);

    // The undo would get the store's keys from the agent that the recovery has set up.
    host.run(
        "systemctl is-active quorate-backup-agent; systemctl disable --now quorate-backup-agent 2>&1
         rm -r /etc/default/quorate-backup-agent /etc/systemd/system/quorate-backup-agent.service.d",
    )?;
    let shown = dialogue(host, 160, &format!("{recover} --undo"), &access, 0)?.screen;
    ensure!(shown.contains("The recovery is rolled back") && !shown.contains("cannot record"));
    Ok(())
}

/// Each recovery leaves a WAL that starts in the middle of the history, as that of any older member does.
fn every_source(server: PathBuf) -> Result<()> {
    let (lab, mut keys) = sole_member(server)?;
    let host = &lab.hosts[0];
    let file = [
        (MENU, "A snapshot file"),
        ("Snapshot file", "/root/typo"),
        ("Snapshot file", " '/root/last night.db' "),
    ];
    let save = || host.run("quorate ctl --local snapshot save '/root/last night.db'");
    save()?;
    lose_the_data(host)?;
    ensure!(wizard(host, &[(MENU, LEAVE)], 7)?.contains("or --from-file FILE"));
    ensure!(wizard(host, &file, 0)?.contains("node1 is down: it has no data"));
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);

    keys.extend(lab.write_keys(0, 2)?);
    save()?;
    keys.extend(lab.write_keys(0, 2)?);
    zero_the_database(host)?;
    ensure!(wizard(host, &file, 0)?.contains("--with-wal"));
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);

    keys.extend(lab.write_keys(0, 2)?);
    run(host, &format!("backup now {STORE}"))?;
    keys.extend(lab.write_keys(0, 2)?);
    zero_the_database(host)?;
    let shown = wizard(host, &[(MENU, "A backup store"), ("Backup store", "/mnt/shared")], 0)?;
    ensure!(shown.contains("Data loss none") && shown.contains("accepts writes"));
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);

    // The only backup of this cluster is the one that its recovery took.
    host.run(CONFIGURE_STORE)?;
    keys.extend(lab.write_keys(0, 2)?);
    zero_the_database(host)?;
    wizard(host, &[], 0)?;
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);

    let (before, moment, after) = record_a_moment(&lab)?;
    lose_the_data(host)?;
    wizard(
        host,
        &[(MENU, "An earlier"), (MENU, "A point in time"), ("Time", "soon"), ("Time", &moment)],
        0,
    )?;
    assert_eq!(lab.missing_keys(0, &[keys.clone(), before, after.clone()].concat())?, after);

    lose_the_data(host)?;
    let answers = [("A number", "9"), ("A number", "")];
    let shown = dialogue(host, 80, "TERM=dumb quorate recover", &answers, 0)?.screen;
    // Only this menu stays on the screen. The time since the newest state may be all downtime.
    ensure!(shown.contains("loses any later writes"), "{shown}");
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);
    host.check_quiet()
}

#[test]
#[ignore = "long"]
fn every_source_of_etcd() -> Result<()> {
    every_source(etcd(Version::V3_5_37))
}

#[test]
#[ignore = "long"]
fn every_source_of_quorate() -> Result<()> {
    every_source(programs::server().to_owned())
}

#[test]
#[ignore = "long"]
fn gentler_remedies_come_first() -> Result<()> {
    let lab = start(Layout::Systemd)?;
    let (host, keys) = (&lab.hosts[0], replicated_keys(&lab, 2)?);
    ensure!(wizard(host, &[], 0)?.contains("needs no recovery"));
    host.run("systemctl stop etcd")?;
    ensure!(wizard(host, &[], 0)?.contains("Started node1."));
    lose_the_data(host)?;
    ensure!(wizard(host, &[], 0)?.contains("one of 3 voting members"));

    host.run(&format!("{CONFIGURE_STORE}; quorate backup now"))?;
    lab.etcdctl(0, &["del", &keys[0]])?;
    let later = lab.write_keys(0, 1)?;
    wizard(host, &[(MENU, "Bring back some"), (MENU, "A backup"), ("Key or prefix", &keys[0])], 0)?;
    // No backup has this key.
    lab.etcdctl(0, &["del", &later[0]])?;
    let answers = [(MENU, "Bring back some"), ("Key or prefix", &later[0])];
    let shown = converse(host, "recover", &answers)?;
    let undo = shown.lines().find_map(|line| line.trim().strip_prefix("undo: "));
    confirm_script(host, 80, undo.context("no undo command")?, &[])?;
    assert_eq!(lab.missing_keys(1, &[keys, later].concat())?, NONE);
    Ok(())
}

#[test]
#[ignore = "long"]
fn it_starts_only_what_can_finish() -> Result<()> {
    let (lab, keys) = sole_member(etcd(Version::V3_6_18))?;
    let host = &lab.hosts[0];
    host.run("cp /etc/default/etcd good; echo DAEMON_ARGS=--no-such-flag >> /etc/default/etcd; ! systemctl restart etcd")?;
    fails(host, "recover --yes", 7, "no flag --no-such-flag")?;
    host.run("! ls -d /var/lib/etcd/default.before*")?;

    // No start has shown this fault yet. Without the examination, the wait would end with code 5.
    host.run("cp good /etc/default/etcd; echo ETCD_HEARTBEAT_INTERVAL=often >> /etc/default/etcd; systemctl stop etcd")?;
    ensure!(
        fails(host, "recover --yes --wait 120", 8, "node1 has failed to start")?.contains("often")
    );

    host.run("cp good /etc/default/etcd")?;
    ensure!(wizard(host, &[(MENU, "Resume")], 0)?.contains("The cluster accepts writes"));
    assert_eq!(lab.missing_keys(0, &keys)?, NONE);
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_member_that_does_not_stop_is_killed() -> Result<()> {
    let (lab, keys) = sole_member(etcd(Version::V3_5_37))?;
    let host = &lab.hosts[0];
    host.run(
        "quorate ctl --local snapshot save old.db
         printf '[Service]\\nKillSignal=SIGWINCH\\nTimeoutStopSec=infinity\\n' |
             install -D /dev/stdin /run/systemd/system/etcd.service.d/deaf.conf",
    )?;
    let later = lab.write_keys(0, 1)?;
    let interrupted =
        host.run("! timeout -s INT 12 quorate recover --roll-back --from-file old.db --yes 2>&1")?;
    // The signal reaches `systemctl` too, whose failure may be reported first.
    let advice = ["until you run `recover` again", "Run `quorate recover` to resume it"];
    ensure!(advice.iter().any(|advice| interrupted.contains(advice)), "{interrupted}");
    run(host, "recover --roll-back --from-file old.db --yes")?;
    assert_eq!(lab.missing_keys(0, &[keys, later.clone()].concat())?, later);
    run(host, "recover --undo --yes")?;
    assert_eq!(lab.missing_keys(0, &later)?, NONE);
    Ok(())
}

/// The member listens on every address, and advertises one that its host no longer has.
#[test]
#[ignore = "long"]
fn writes_are_not_promised_to_clients_that_cannot_connect() -> Result<()> {
    let mut lab = Lab::start(Plan {
        members: 2,
        api_servers: 0,
        ..Plan::new(Layout::PlainUnit, etcd(Version::V3_6_18))
    })?;
    replicated_keys(&lab, 1)?;
    power_off(&mut lab, &[1])?;
    let (host, gone) = (&lab.hosts[0], lab.hosts[1].client_url());
    host.run(&format!("systemctl stop etcd; sed -Ei 's#(--advertise-client-urls.)[^ ]*#\\1{gone}#' /lib/systemd/system/etcd.service; systemctl daemon-reload"))?;
    let shown = wizard(host, &[], 0)?;
    ensure!(
        shown.contains(&format!("cannot connect to the advertised URL {gone}"))
            && !shown.contains("cluster accepts writes")
    );
    Ok(())
}

#[test]
#[ignore = "long"]
fn one_compose_file_for_three_hosts() -> Result<()> {
    let mut lab = start(Layout::Engines)?;
    let cluster =
        Vec::from_iter(lab.hosts.iter().map(|host| format!("{0}=http://{0}:2380", host.name)))
            .join(",");
    let services = String::from_iter(lab.hosts.iter().map(|Host { name, .. }| {
        format!(
            "
  {name}:
    image: {}
    network_mode: host
    volumes: [/var/lib/etcd:/data]
    command: etcd --name {name} --data-dir /data --initial-cluster {cluster}
      --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://{name}:2380
      --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://{name}:2379",
            lab.image()
        )
    }));
    for host in &lab.hosts {
        host.run(&format!(
            "echo 'services:{services}' > compose.yaml; docker compose up -d {}",
            host.name
        ))?;
    }
    replicated_keys(&lab, 1)?;
    power_off(&mut lab, &[1, 2])?;
    let shown = wizard(&lab.hosts[0], &[], 0)?;
    ensure!(
        shown.contains("If the lost hosts return")
            && shown.contains("On each replacement host")
            && !shown.contains("--member node2")
    );
    Ok(())
}
