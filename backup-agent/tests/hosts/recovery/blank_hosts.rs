//! Every host is replaced by a blank one at the same address. One `recover` installs the members from the store.

use std::fs;
use std::path::{Path, PathBuf};

use age::secrecy::ExposeSecret;
use anyhow::{Context, Result, ensure};
use testbed::hosts::{Host, Lab, Layout, Plan};
use testbed::{MENU, Process, Version, wait_for};

use super::operator::{NONE, WAIT, dialogue, etcd, replicated_keys, run, start};

const KEYS: &str =
    "AWS_EC2_METADATA_DISABLED=true AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret";
pub const ALL: [usize; 3] = [0, 1, 2];
pub const COPY_ETCD: &str = "bash /opt/lab/server.sh /usr/local/bin";
const INSTALL_PACKAGE: &str =
    "cp /opt/debian-etcd/lib/systemd/system/etcd.service /lib/systemd/system/
    cp /opt/debian-etcd/etc/default/etcd /etc/default/
    useradd --system --user-group etcd
    install --directory --owner etcd --group etcd --mode 700 /var/lib/etcd
    systemctl enable --now etcd 2>&1";

/// Returns the objects in the lab's bucket.
pub fn wait_for_member_files(lab: &Lab, count: usize) -> Result<Vec<PathBuf>> {
    wait_for("the members' files", || {
        let mut find = std::process::Command::new("find");
        find.arg(lab.dir().join("s3/backups")).args(["-name", "member-*.json.age"]);
        let found = Vec::from_iter(testbed::output(&mut find)?.lines().map(PathBuf::from));
        ensure!(found.len() == count, "{found:?}");
        Ok(found)
    })
}

/// A cluster with an agent on each host.
struct Site {
    _s3: Process,
    lab: Lab,
    identity: age::pq::Identity,
    keys: Vec<String>,
    objects: Vec<PathBuf>,
    /// As `recover` gets it.
    store: &'static str,
}

impl Site {
    fn start(layout: Layout) -> Result<Self> {
        Self::protect(start(layout)?)
    }

    fn protect(lab: Lab) -> Result<Self> {
        let s3 = lab.start_s3()?;
        let keys = replicated_keys(&lab, 3)?;
        let identity = age::pq::Identity::generate();
        for host in &lab.hosts {
            host.run(&format!(
                "{KEYS} quorate backup setup --yes --store s3://backups/prod --s3-endpoint {} --encrypt-to {} \
                 --include-certificates --drill-schedule off",
                lab.s3_endpoint(),
                identity.to_public()
            ))?;
        }
        let objects = wait_for_member_files(&lab, lab.hosts.len())?;
        Ok(Self { _s3: s3, lab, identity, keys, objects, store: "s3://backups/prod" })
    }

    fn lose_all_hosts(&mut self) -> Result<()> {
        // An agent that is stopped releases its lease, so the recovery need not wait for that to expire.
        for host in &self.lab.hosts {
            host.run("systemctl stop quorate-backup-agent")?;
        }
        (0..self.lab.hosts.len()).try_for_each(|host| self.lab.replace_with_blank(host))?;
        let key = self.identity.to_string();
        Ok(fs::write(self.operators_host().path("/root/age.key"), key.expose_secret())?)
    }

    /// The second, if there are several.
    fn operators_host(&self) -> &Host {
        self.lab.hosts.get(1).unwrap_or(&self.lab.hosts[0])
    }

    fn on_all(&self, script: &str) -> Result<Vec<String>> {
        self.lab.hosts.iter().map(|host| host.run(script)).collect()
    }

    /// With only the bucket's address, its keys and the age key. Returns the screen as one line, and the
    /// number of answers.
    fn recover(&self, last: &[(&str, &str)], code: i32) -> Result<(String, usize)> {
        let endpoint = self.lab.s3_endpoint();
        let access = [
            ("S3 endpoint", endpoint.as_str()),
            ("Region", ""),
            ("Access key", "id"),
            ("Secret", "secret"),
            ("private key", "age.key"),
        ];
        let script = format!(
            "umask 027; AWS_EC2_METADATA_DISABLED=true quorate recover {WAIT} --store {}",
            self.store
        );
        let done =
            dialogue(self.operators_host(), 160, &script, &[&access[..], last].concat(), code)?;
        ensure!(!done.screen.contains("PRIVATE KEY"));
        let n_menus = done.screen.lines().filter(|line| line.starts_with("> ")).count();
        let shown = Vec::from_iter(done.screen.split_whitespace()).join(" ");
        Ok((shown, access.len() + n_menus + done.n_confirmations))
    }

    fn check_whole(&self) -> Result<()> {
        self.lab.wait_for_voters(&ALL)?;
        for host in ALL {
            assert_eq!(self.lab.missing_keys(host, &self.keys)?, NONE);
        }
        self.on_all("systemctl is-enabled etcd; test ! -e /etc/systemd/system/etcd.service.d/zz-quorate-stopped.conf")
            .map(drop)
    }

    fn decrypt(&self, object: &Path) -> Result<String> {
        Ok(String::from_utf8(age::decrypt(&self.identity, &fs::read(object)?)?)?)
    }
}

#[test]
#[ignore = "long"]
fn cfssl_units_are_rebuilt_with_their_renewed_certificates() -> Result<()> {
    const STATE: &str =
        "cd /etc/kubernetes/pki/etcd; sha256sum * /etc/etcd.env; stat -c '%n %U %a' *";
    let mut site = Site::start(Layout::CfsslUnit)?;
    // Each host's file is different now, and at least two of the agents are standbys.
    site.on_all("cd /etc/kubernetes/pki/etcd; echo \"renewed on $(hostname)\" | tee -a peer.pem >> client.pem")?;
    wait_for("the renewed certificates", || {
        for object in &site.objects {
            ensure!(site.decrypt(object)?.matches("renewed on").count() == 2);
        }
        Ok(())
    })?;
    let before = site.on_all(STATE)?;
    site.lose_all_hosts()?;

    site.lab.hosts[0].run(COPY_ETCD)?;
    site.lab.hosts[1].run(COPY_ETCD)?;
    let (shown, _) = site.recover(&[(MENU, "Quit, to fix")], 130)?;
    ensure!(shown.contains("node3 needs etcd 3.6.18, as /usr/local/bin/etcd"));
    site.lab.hosts[2].run(COPY_ETCD)?;
    site.recover(&[("to cancel", "no")], 130)?;
    site.on_all("test ! -e /etc/etcd.env; test ! -e /etc/kubernetes/pki/etcd")?;

    let (shown, n_answers) = site.recover(&[], 0)?;
    ensure!(n_answers < 10, "{n_answers} answers");
    ensure!(!shown.contains("newer data"));
    ensure!(
        shown.matches("ExecStart=/usr/local/bin/etcd").count() == 1
            && shown.contains("PEER_NAME=node3")
    );
    assert_eq!(site.on_all(STATE)?, before);
    site.check_whole()?;

    // The new cluster could be rebuilt in turn.
    for object in wait_for_member_files(&site.lab, 2 * ALL.len())? {
        ensure!(site.decrypt(&object)?.contains("PRIVATE KEY"), "{}", object.display());
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn plain_units_are_rebuilt_and_a_reboot_starts_no_empty_cluster() -> Result<()> {
    let mut site = Site::start(Layout::PlainUnit)?;
    site.lose_all_hosts()?;
    site.on_all(COPY_ETCD)?;
    site.recover(&[("or no to cancel", "no")], 130)?;
    site.lab.hosts[0].power_off()?;
    site.lab.hosts[0].power_on()?;
    site.on_all("systemctl start etcd; test ! -e /opt/etcd/member")?;
    site.recover(&[], 0)?;
    site.check_whole()
}

#[test]
#[ignore = "long"]
fn tuned_units_are_rebuilt_unless_their_files_have_a_foreign_path() -> Result<()> {
    let mut site = Site::start(Layout::TunedUnit)?;
    site.lose_all_hosts()?;
    site.on_all(COPY_ETCD)?;
    let is_own =
        |object: &&PathBuf| site.decrypt(object).is_ok_and(|text| text.contains("--name=node2"));
    let object = site.objects.iter().find(is_own).context("no files of node2")?;
    let original = fs::read(object)?;
    let changed = site.decrypt(object)?.replace("/etc/kubernetes/ssl/ca.pem", "/etc/cron.d/job");
    fs::write(object, age::encrypt(&site.identity.to_public(), changed.as_bytes())?)?;
    let (shown, _) = site.recover(&[(MENU, "Continue without them"), (MENU, "Quit")], 7)?;
    ensure!(shown.contains("is invalid: it has the path /etc/cron.d/job"));
    site.on_all("test ! -e /etc/systemd/system/etcd.service")?;

    fs::write(object, original)?;
    site.recover(&[], 0)?;
    site.on_all("grep quota-backend-bytes=8589934592 /etc/systemd/system/etcd.service")?;
    site.check_whole()
}

/// The hosts are blank, and the store's policy has lost its key. Returns that key too.
fn site_without_a_key() -> Result<(Site, String)> {
    let mut site = Site::start(Layout::PlainUnit)?;
    site.lose_all_hosts()?;
    site.on_all(COPY_ETCD)?;
    let public = site.identity.to_public().to_string();
    let policy = site.objects[0].with_file_name("policy.json");
    let text = fs::read_to_string(&policy)?;
    ensure!(text.contains(&public));
    fs::write(&policy, text.replace(&public, "none"))?;
    Ok((site, public))
}

#[test]
#[ignore = "long"]
fn encryption_stays_off_if_the_operator_has_turned_it_off() -> Result<()> {
    let (site, _) = site_without_a_key()?;
    let refusal =
        site.lab.hosts[0].run("quorate rejoin --yes --endpoints 127.0.0.1:1 2>&1 || true")?;
    let refusal = Vec::from_iter(refusal.split_whitespace()).join(" ");
    ensure!(
        refusal.contains("If systemd ran the member and the backups are encrypted"),
        "{refusal}"
    );
    site.recover(&[("Did you do that", "yes")], 0)?;
    site.on_all("systemctl is-active quorate-backup-agent; ! grep '^[^#]*ENCRYPT_TO=.*age1' /etc/default/quorate-backup-agent")?;
    site.check_whole()
}

#[test]
#[ignore = "long"]
fn a_changed_policy_does_not_turn_off_encryption() -> Result<()> {
    let (mut site, public) = site_without_a_key()?;
    // Only the key is a request. The rules in an old note of the store's URL are not.
    site.store = "'s3://backups/prod?keep-last=1'";
    let (shown, _) = site.recover(&[("Did you do that", "")], 0)?;
    ensure!(shown.contains("and turn encryption on again"));
    let mut newest = std::process::Command::new("sh");
    newest.current_dir(site.lab.dir().join("s3/backups/prod"));
    let policy = testbed::output(newest.args(["-c", "cat $(ls -t */policy.json | head -1)"]))?;
    let policy: serde_json::Value = serde_json::from_str(&policy)?;
    let rules = &policy["policy"]["settings"]["keep in s3://backups/prod"];
    ensure!(rules.as_str().is_some_and(|rules| rules.contains("keep-daily=7")), "{policy}");
    site.on_all(&format!("grep 'ENCRYPT_TO=.*{public}' /etc/default/quorate-backup-agent"))?;
    let mut find = std::process::Command::new("find");
    find.arg(site.lab.dir().join("s3/backups/prod"));
    let plain = testbed::output(find.args(["-name", "*.db*", "!", "-name", "*.age"]))?;
    ensure!(plain.trim().is_empty(), "{plain}");
    site.check_whole()
}

/// The package has its own settings, and has started an empty cluster on each host that has it.
#[test]
#[ignore = "long"]
fn a_packages_settings_are_replaced_and_kept() -> Result<()> {
    let mut site = Site::start(Layout::Systemd)?;
    site.lose_all_hosts()?;
    site.on_all("bash /opt/lab/server.sh /usr/bin")?;
    for host in &site.lab.hosts[..2] {
        host.run(INSTALL_PACKAGE)?;
    }
    let (shown, _) = site.recover(&[], 0)?;
    ensure!(shown.matches("REPLACE /etc/default/etcd").count() == 2);
    ensure!(shown.matches("create the account etcd").count() == 1);
    site.lab.hosts[1].run("cmp /etc/default/etcd.before-* /opt/debian-etcd/etc/default/etcd")?;
    site.check_whole()
}

/// Its peer URL is the default one, which the package's empty member has too.
#[test]
#[ignore = "long"]
fn a_sole_member_gets_its_settings_back_from_under_a_package() -> Result<()> {
    let plan = Plan::new(Layout::Systemd, etcd(Version::V3_6_18));
    let lab = Lab::start(Plan { members: 1, api_servers: 0, ..plan })?;
    lab.hosts[0].run(
        "systemctl stop etcd; rm -r /var/lib/etcd/default
         sed -i '/^ETCD_.*PEER/d; /^ETCD_INITIAL/d; s|https://127.0.0.1:2379,||' /etc/default/etcd
         systemctl start etcd",
    )?;
    let settings = lab.hosts[0].run("grep ^ETCD_LISTEN_CLIENT_URLS /etc/default/etcd")?;
    let mut site = Site::protect(lab)?;
    site.lose_all_hosts()?;
    site.on_all(&format!("bash /opt/lab/server.sh /usr/bin; {INSTALL_PACKAGE}"))?;

    let (shown, _) = site.recover(&[], 0)?;
    ensure!(shown.contains("REPLACE /etc/default/etcd"));
    ensure!(site.on_all("cat /etc/default/etcd")?[0].contains(settings.trim()));
    assert_eq!(site.lab.missing_keys(0, &site.keys)?, NONE);
    Ok(())
}

#[test]
#[ignore = "long"]
fn after_an_undo_no_reboot_founds_an_empty_cluster() -> Result<()> {
    let mut site = Site::start(Layout::CfsslUnit)?;
    site.lose_all_hosts()?;
    site.on_all(COPY_ETCD)?;
    site.recover(&[], 0)?;
    ensure!(run(site.operators_host(), "recover --undo --yes")?.contains("rolled back"));
    site.on_all("systemctl start --no-block etcd; sleep 2; ! pgrep -x etcd")?;

    let again = format!("recover --yes {WAIT} --ssh node1,node3 --identity-file age.key");
    run(site.operators_host(), &again)?;
    site.check_whole()
}
