//! The whole life of a cluster that was set up by hand: scheduled backups to S3, the loss of two
//! hosts, a recovery without flags, its rollback, and two replacements.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::hosts::{Host, Lab, Layout, Plan};
use testbed::{Process, Version, programs, wait_for};

use super::operator::{
    NONE, confirm_script, etcd, fails, power_off, printed_undo, rejoin_with_edits, replicated_keys,
    run, wait_for_no_quorum,
};

const LOST: [usize; 2] = [0, 1];
const SURVIVOR: usize = 2;
const COLUMNS: usize = 100;
const PLAN_ROWS_MAX: usize = 24;
const ROWS_MAX: usize = 45;
/// The commands get no `--wait`, and would wait for half an hour if a member did not start.
const TIMEOUT: &str = "timeout --foreground 240";
const V2_KEY: &str = "http://127.0.0.1:2379/v2/keys/network/config";

/// A cluster with scheduled backups, and the writes that it has acknowledged.
struct Site {
    _s3: Process,
    lab: Lab,
    layout: Layout,
    keys: Vec<String>,
}

impl Site {
    /// The last keys are newer than the backup, so only the survivor's data has them.
    fn start(layout: Layout, server: PathBuf) -> Result<Self> {
        let lab = Lab::start(Plan { api_servers: 0, ..Plan::new(layout, server) })?;
        if matches!(layout, Layout::TunedUnit | Layout::DockerScript) {
            let object = r#"{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"default"}}"#;
            lab.etcdctl(0, &["put", "/registry/namespaces/default", object])?;
        }
        let mut keys = replicated_keys(&lab, 2)?;
        let s3 = lab.start_s3()?;
        if lab.has_v2_api() {
            lab.hosts[0].run(&format!("curl -fsS -X PUT {V2_KEY} -d value=10.1.0.0/16"))?;
        }
        set_up_backups(&lab, SURVIVOR, &keys)?;
        keys.extend(replicated_keys(&lab, 2)?);
        Ok(Self { _s3: s3, lab, layout, keys })
    }

    fn survivor(&self) -> &Host {
        &self.lab.hosts[SURVIVOR]
    }

    fn lose(&mut self, hosts: &[usize]) -> Result<()> {
        power_off(&mut self.lab, hosts)?;
        wait_for_no_quorum(&self.lab, SURVIVOR)
    }

    /// Everything that tells the survivor's host how to run the member and its client.
    fn settings(&self) -> Result<String> {
        self.survivor().run(match self.layout {
            Layout::DockerScript => {
                "cat /srv/etcd/start.sh; systemctl cat k3s; docker ps --all --no-trunc --quiet
                 docker inspect --format '{{.HostConfig.RestartPolicy.Name}}' etcd"
            }
            Layout::CfsslUnit => "systemctl cat etcd; systemctl is-enabled etcd; cat /etc/etcd.env",
            _ => "systemctl cat etcd; systemctl is-enabled etcd",
        })
    }

    /// Exactly these hosts vote, under their own names and URLs, and each has all the data.
    fn check_voters(&self, voters: &[usize]) -> Result<()> {
        self.lab.wait_for_voters(voters)?;
        voters.iter().try_for_each(|host| self.lab.hosts[*host].check_quiet())?;
        voters.iter().try_for_each(|&host| self.check_data(host))
    }

    fn check_data(&self, host: usize) -> Result<()> {
        assert_eq!(self.lab.missing_keys(host, &self.keys)?, NONE);
        if self.lab.has_v2_api() {
            let node = self.lab.hosts[host].run(&format!("curl -sS {V2_KEY}"))?;
            ensure!(node.contains(r#""value":"10.1.0.0/16""#), "the v2 key is lost: {node}");
        }
        Ok(())
    }

    /// Returns the screen.
    fn recover(&self) -> Result<String> {
        let (settings, earlier) = (self.settings()?, backups(self.survivor())?);
        let script = format!(
            "cd /home/admin
             setpriv --reuid admin --regid admin --init-groups {TIMEOUT} sudo quorate recover"
        );
        let shown = confirm_script(self.survivor(), COLUMNS.try_into()?, &script, &[])?;
        ensure!(printed_undo(&shown)? == "recover --undo");
        self.check_voters(&[SURVIVOR])?;
        check_new_backup(&self.lab, SURVIVOR, &earlier, &self.keys)?;
        if self.layout == Layout::DockerScript {
            assert_eq!(self.settings()?, settings);
            ensure!(shown.contains("systemctl restart k3s"), "k3s is not mentioned");
        }
        Ok(shown)
    }

    fn restart_member_and_host(&mut self) -> Result<()> {
        self.survivor().run(match self.layout {
            // The script does not pass SIGTERM on, so a longer wait would end in SIGKILL too.
            Layout::DockerScript => "docker restart --time 1 etcd",
            _ => "systemctl restart etcd",
        })?;
        self.check_voters(&[SURVIVOR])?;
        self.lab.hosts[SURVIVOR].power_off()?;
        self.lab.hosts[SURVIVOR].power_on()?;
        self.check_voters(&[SURVIVOR])
    }

    /// The old data can be read only with a quorum, so one lost host returns for a while.
    fn undo(&mut self, old_settings: &str) -> Result<()> {
        let discarded = self.lab.write_keys(SURVIVOR, 1)?;
        run(self.survivor(), "recover --undo --yes")?;
        assert_eq!(self.settings()?, old_settings);
        self.lab.hosts[LOST[0]].power_on()?;
        self.check_data(LOST[0])?;
        self.check_data(SURVIVOR)?;
        assert_eq!(self.lab.missing_keys(SURVIVOR, &discarded)?, discarded);
        // The next recovery must not reuse the first one's export, which lacks this key.
        self.keys.extend(self.lab.write_keys(SURVIVOR, 1)?);
        self.lose(&LOST[..1])
    }

    /// Returns the output.
    fn rejoin(&self, host: usize) -> Result<String> {
        let (host, url) = (&self.lab.hosts[host], self.survivor().client_url());
        let command = format!("quorate rejoin --endpoints {url} --yes");
        let needs_edit = self.layout == Layout::DockerScript;
        rejoin_with_edits(&self.lab, host, &format!("{TIMEOUT} {command}"), needs_edit)
    }
}

fn set_up_backups(lab: &Lab, index: usize, keys: &[String]) -> Result<()> {
    let (host, endpoint) = (&lab.hosts[index], lab.s3_endpoint());
    host.run("umask 077; echo id > key-id; echo secret > secret-key")?;
    let store = format!(
        "--store s3://backups/prod --s3-endpoint {endpoint} --s3-region us-east-1 \
         --s3-access-key-id-file key-id --s3-secret-access-key-file secret-key"
    );
    let answer = if lab.has_v2_api() { "--ignore-v2-keys" } else { "" };
    run(host, &format!("backup setup --yes --encrypt-to none --delta-every off {store} {answer}"))?;
    host.run(
        "systemctl is-enabled quorate-backup-agent; systemctl is-active quorate-backup-agent",
    )?;
    check_new_backup(lab, index, &[], keys)
}

/// The manifests in the service's store.
fn backups(host: &Host) -> Result<Vec<Value>> {
    let listing: Value = serde_json::from_str(&host.run("quorate backup list --output json")?)?;
    listing["backups"].as_array().cloned().context("no list of backups")
}

/// The store has a backup of the running cluster that is not in `earlier`, and includes `keys`.
fn check_new_backup(lab: &Lab, host: usize, earlier: &[Value], keys: &[String]) -> Result<()> {
    let last_key = keys.last().context("no keys")?;
    let read: Value = serde_json::from_str(&lab.etcdctl(host, &["get", last_key, "-w", "json"])?)?;
    let cluster_id = read["header"]["cluster_id"].as_u64().context("no cluster ID")?;
    let revision = read["kvs"][0]["mod_revision"].as_u64().context("no revision")?;
    let is_new = |backup: &Value| {
        let source = backup["cluster_id"].as_str().map(|id| u64::from_str_radix(id, 16));
        earlier.iter().all(|old| old["id"] != backup["id"])
            && source == Some(Ok(cluster_id))
            && backup["snapshot"]["revision"].as_u64() >= Some(revision)
    };
    let stored = backups(&lab.hosts[host])?;
    ensure!(stored.iter().any(is_new), "no new backup of {cluster_id:x} in {stored:#?}");
    Ok(())
}

/// How many rows of the terminal the output fills. Text that was overwritten does not count.
fn rows(output: &str) -> usize {
    let rows_of = |line: &str| {
        let visible = line.trim_end_matches('\r').rsplit('\r').next().unwrap_or_default();
        let mut parts = visible.split("\x1b[");
        let start = parts.next().unwrap_or_default().chars().count();
        let after_escape =
            |part: &str| part.chars().skip_while(|c| !c.is_ascii_alphabetic()).skip(1).count();
        (start + parts.map(after_escape).sum::<usize>()).div_ceil(COLUMNS).max(1)
    };
    output.lines().map(rows_of).sum()
}

fn check_lengths(recovery: &str, rejoins: &[String]) -> Result<()> {
    let prompt = recovery.find("\nType ").context("no prompt")?;
    let prompt_end = prompt + recovery[prompt + 1..].find('\n').context("no answer")?;
    let (plan, all) = (rows(&recovery[..=prompt_end]), rows(recovery));
    let rejoins: Vec<_> = rejoins.iter().map(|printed| rows(printed)).collect();
    ensure!(
        plan <= PLAN_ROWS_MAX && all <= ROWS_MAX && rejoins.iter().all(|&n| n <= ROWS_MAX),
        "too many lines: recover has {plan} up to the prompt and {all} in all, rejoin {rejoins:?}"
    );
    Ok(())
}

fn two_hosts_are_lost(layout: Layout, server: PathBuf) -> Result<()> {
    let mut site = Site::start(layout, server)?;
    let settings = site.settings()?;
    fails(site.survivor(), "recover --yes", 7, "the cluster is not lost: node3 has a quorum")?;
    assert_eq!(site.settings()?, settings);
    site.lose(&LOST)?;
    let shown = site.recover()?;
    site.restart_member_and_host()?;
    site.undo(&settings)?;
    site.recover()?;

    // One replacement has the name and address of a lost host, and the other has new ones.
    site.lab.wipe(LOST[0])?;
    let fourth = site.lab.add_replacement()?;
    let rejoins = [site.rejoin(LOST[0])?, site.rejoin(fourth)?];
    site.keys.extend(site.lab.write_keys(fourth, 1)?);
    site.check_voters(&[SURVIVOR, LOST[0], fourth])?;
    check_lengths(&shown, &rejoins)
}

/// Generates one test for each layout and server.
macro_rules! cases {
    ($($(#[$ignore:meta])? $name:ident: $layout:ident, $server:expr;)*) => {
        $(#[test]
        $(#[$ignore])?
        fn $name() -> Result<()> {
            two_hosts_are_lost(Layout::$layout, $server)
        })*
    };
}

cases! {
    docker_script_etcd_3_5: DockerScript, etcd(Version::V3_5_1);
    #[ignore = "long"] docker_script_etcd_3_7: DockerScript, etcd(Version::V3_7_4);
    #[ignore = "long"] docker_script_quorate: DockerScript, programs::server().to_owned();
    #[ignore = "long"] plain_unit_etcd_3_5: PlainUnit, etcd(Version::V3_5_1);
    #[ignore = "long"] plain_unit_etcd_3_7: PlainUnit, etcd(Version::V3_7_4);
    #[ignore = "long"] plain_unit_quorate: PlainUnit, programs::server().to_owned();
    #[ignore = "long"] cfssl_unit_etcd_3_5: CfsslUnit, etcd(Version::V3_5_1);
    #[ignore = "long"] cfssl_unit_etcd_3_7: CfsslUnit, etcd(Version::V3_7_4);
    #[ignore = "long"] cfssl_unit_quorate: CfsslUnit, programs::server().to_owned();
    #[ignore = "long"] tuned_unit_etcd_3_5: TunedUnit, etcd(Version::V3_5_1);
    #[ignore = "long"] tuned_unit_etcd_3_7: TunedUnit, etcd(Version::V3_7_4);
    #[ignore = "long"] tuned_unit_quorate: TunedUnit, programs::server().to_owned();
}

/// No process shows how the member runs, so the container and its script are the only evidence.
#[test]
#[ignore = "long"]
fn a_stopped_container_is_recovered() -> Result<()> {
    let mut site = Site::start(Layout::DockerScript, etcd(Version::V3_5_1))?;
    site.lose(&LOST)?;
    site.survivor().run("docker stop --time 1 etcd")?;
    let shown = site.recover()?;
    site.restart_member_and_host()?;
    check_lengths(&shown, &[])
}

#[test]
#[ignore = "long"]
fn a_recovery_inside_the_container_is_sent_to_the_host() -> Result<()> {
    let mut site = Site::start(Layout::DockerScript, etcd(Version::V3_5_1))?;
    site.lose(&LOST)?;
    // Other tests hard-link the program, which tar takes for a change of the file.
    let plan = site.survivor().run(
        "libraries=$(ldd /usr/bin/quorate | grep -o '/[^ ]*' || true)
         mkdir copy; cp --parents --dereference /usr/bin/quorate $libraries copy
         (cd copy; find * -type f | tar --create --files-from -) | docker cp - etcd:/
         docker exec etcd /usr/bin/quorate recover --dry-run 2>&1",
    )?;
    ensure!(plan.contains("this is a container. If stopping node3"), "{plan}");
    ensure!(!site.recover()?.contains("this is a container"));
    Ok(())
}

/// Runs a command as if it was typed in a login session. The hosts have no logind, which would create that scope.
fn run_in_session(host: &Host, number: usize, command: &str) -> Result<()> {
    fs::write(host.path("root/typed"), command)?;
    let scope = format!("systemd-run --scope --slice user-0.slice --unit session-{number}.scope");
    let name = &host.name;
    host.run(&format!("ssh {name} '{scope} sh /root/typed >> nohup.out 2>&1 < /dev/null'"))
        .map(drop)
}

/// Removes the member's unit, and starts the member with `nohup`.
fn restart_by_hand(host: &Host) -> Result<()> {
    let member = host.run("ps -ww -o args= -C etcd")?;
    host.run(
        "systemctl disable --now etcd
        rm /etc/systemd/system/etcd.service /etc/etcd.env
        systemctl daemon-reload",
    )?;
    run_in_session(host, 1, &format!("nohup {} &", member.trim()))
}

/// `recover` never stops or starts such a member itself, so the operator pastes the commands that it prints.
#[test]
#[ignore = "long"]
fn a_member_under_nohup_is_recovered() -> Result<()> {
    let mut site = Site::start(Layout::CfsslUnit, etcd(Version::V3_5_1))?;
    restart_by_hand(site.survivor())?;
    site.check_data(SURVIVOR)?;
    site.lose(&LOST)?;

    let (host, log) = (site.survivor(), site.lab.dir().join("recover.log"));
    let mut recover = host.command(&format!("exec {TIMEOUT} quorate recover --yes 2>&1"));
    let mut child = recover.stdin(Stdio::null()).stdout(File::create(&log)?).spawn()?;
    for (session, request) in (2..).zip(["whatever would restart it: ", "as before:\n"]) {
        let command = wait_for(request, || {
            let printed = fs::read_to_string(&log)?;
            let line = printed.split_once(request).and_then(|(_, rest)| rest.split_once('\n'));
            line.map(|(command, _)| command.to_owned()).context(printed.clone())
        })?;
        run_in_session(host, session, &command)?;
    }
    ensure!(child.wait()?.success(), "{}", fs::read_to_string(&log)?);
    site.check_voters(&[SURVIVOR])
}

#[test]
#[ignore = "long"]
fn a_member_under_nohup_is_backed_up() -> Result<()> {
    let plan = Plan::new(Layout::CfsslUnit, etcd(Version::V3_5_1));
    let lab = Lab::start(Plan { members: 1, api_servers: 0, ..plan })?;
    restart_by_hand(&lab.hosts[0])?;
    let mut keys = lab.write_keys(0, 1)?;
    let _s3 = lab.start_s3()?;
    set_up_backups(&lab, 0, &keys)?;

    let earlier = backups(&lab.hosts[0])?;
    keys.extend(lab.write_keys(0, 1)?);
    run(&lab.hosts[0], "backup now")?;
    check_new_backup(&lab, 0, &earlier, &keys)
}
