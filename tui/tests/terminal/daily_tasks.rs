//! An operator's everyday tasks, on three hosts with etcd, in a terminal of 80x24. The dashboard gets no flag and no profile, and
//! every key is pressed only while the screen offers it. The test prints the keystrokes of each task.

use anyhow::{Context, Result};
use testbed::hosts::{Lab, Layout, Plan};
use testbed::temporary::Cluster;
use testbed::{Version, reference, wait_for};

use crate::actions::{confirm, type_the_name, wait_for_end};
use crate::scene::Scene;
use crate::tmux::Terminal;
use crate::transfer::contents;

const KEY: &str = "/app/shop/checkout-limit";

struct Operator {
    terminal: Terminal,
    lab: Lab,
}

#[test]
#[ignore = "long"]
fn daily_tasks_need_only_the_keys_on_the_screen() -> Result<()> {
    type Task = fn(&mut Operator) -> Result<()>;
    let tasks: [(&str, Task); 15] = [
        ("find the leader", Operator::find_the_leader),
        ("find what fills the database", Operator::find_what_fills_the_database),
        ("export a prefix, and import it elsewhere", Operator::export_and_import),
        ("rename a prefix, and undo that", Operator::undo_a_rename),
        ("check and take a backup", Operator::back_up),
        ("find a key", Operator::find_a_key),
        ("edit it", Operator::edit_the_key),
        ("delete it, and undo that", Operator::undo_a_deletion),
        ("read five values in turn", Operator::read_five_values),
        ("find a lock's holder", Operator::find_a_locks_holder),
        ("move the leader", Operator::move_the_leader),
        ("read the log", Operator::read_the_log),
        ("clear NOSPACE", Operator::clear_nospace),
        ("replace a member", Operator::replace_a_member),
        ("find a slow disk", Operator::find_a_slow_disk),
    ];
    let mut operator = Operator::start()?;
    for (name, task) in tasks {
        print!("{name}:");
        task(&mut operator).context(name)?;
        println!();
    }
    Ok(())
}

impl Operator {
    fn start() -> Result<Self> {
        let plan = Plan::new(Layout::Systemd, reference(Version::V3_6_18, "etcd"));
        let lab = Lab::start(Plan { api_servers: 0, ..plan })?;
        // Neither a busy host nor the slow disk may cause an election.
        let settings = "ETCD_QUOTA_BACKEND_BYTES=16777216\nETCD_ELECTION_TIMEOUT=4000";
        for host in &lab.hosts {
            host.run(&format!("echo '{settings}' >> /etc/default/etcd; systemctl restart etcd"))?;
        }
        lab.wait_for_voters(&[0, 1, 2])?;
        for (key, value) in
            [(KEY, "100"), ("/app/mode", "on"), ("/images/logo", &"x".repeat(100_000))]
        {
            lab.etcdctl(0, &["put", key, value])?;
        }
        let command = lab.hosts[0].command("TERM=screen EDITOR='sed -i s/100/200/' quorate");
        let words = [command.get_program()].into_iter().chain(command.get_args());
        let terminal = Terminal::open(80, 24);
        terminal.type_line(&shlex::try_join(words.filter_map(|word| word.to_str()))?);
        terminal.wait_for_all(&["3 of 3 alive", "1 members", "? help"]);
        Ok(Self { terminal, lab })
    }

    /// Presses the key that `hint` starts with, once the screen shows that hint.
    fn follow(&self, hint: &str) {
        self.terminal.wait_for(hint);
        let key = hint.split_once(' ').map_or(&hint[..1], |(key, _)| key);
        self.press(key);
    }

    fn press(&self, key: &str) {
        print!(" {key}");
        self.terminal.press(if key == "Esc" { "Escape" } else { key });
    }

    fn enter(&self, text: &str) {
        print!(" {text} Enter");
        self.terminal.type_line(text);
    }

    /// Moves the selection to the row with this text, among the rows below `heading`.
    fn select(&self, heading: &str, text: &str) {
        self.move_marker("▸", heading, text);
    }

    /// In the key tree, a collapsed folder has the same sign as the selection.
    fn select_in_tree(&self, text: &str) {
        self.move_marker("│ ▸", "KEY ", text);
    }

    fn move_marker(&self, marker: &str, heading: &str, text: &str) {
        let rows_to_go = |screen: &str| {
            let rows = || screen.lines().skip_while(|row| !row.contains(heading)).skip(1);
            let position = |text| rows().position(|row| row.contains(text));
            Some(position(text)?.cast_signed() - position(marker)?.cast_signed())
        };
        let screen = self.terminal.wait_until(text, |screen| rows_to_go(screen).is_some());
        let distance = rows_to_go(&screen).unwrap_or_default();
        (0..distance.abs()).for_each(|_| self.press(if distance > 0 { "Down" } else { "Up" }));
        self.terminal.wait_until("the selection", |screen| rows_to_go(screen) == Some(0));
    }

    fn choose(&self, menu: &str, entry: &str) {
        // An entry that is not available has a dash before it.
        self.terminal.wait_for(&format!("  {entry}"));
        self.select(&format!("╭ {menu}"), entry);
        self.follow("Enter choose");
    }

    fn confirm(&self) {
        print!(" y");
        confirm(&self.terminal);
        wait_for_end(&self.terminal);
    }

    fn type_the_name(&self) {
        print!(" NAME Enter");
        type_the_name(&self.terminal);
        wait_for_end(&self.terminal);
    }

    fn close(&self) {
        self.follow("Esc close");
        self.terminal.wait_for("? help");
    }

    fn value(&self) -> Result<String> {
        Ok(self.lab.etcdctl(0, &["get", "--print-value-only", KEY])?.trim().to_owned())
    }

    fn leader(&self) -> Result<usize> {
        let leads = |host: &usize| {
            let status =
                self.lab.etcdctl(*host, &["endpoint", "status", "-w", "json"]).unwrap_or_default();
            let status = &serde_json::from_str::<serde_json::Value>(&status).unwrap_or_default()[0]
                ["Status"];
            status["leader"].is_u64() && status["leader"] == status["header"]["member_id"]
        };
        (0..self.lab.hosts.len())
            .filter(|host| self.lab.hosts[*host].is_on())
            .find(leads)
            .context("no leader")
    }

    fn find_the_leader(&mut self) -> Result<()> {
        self.terminal.wait_for(&format!("LEADER {}", self.lab.hosts[self.leader()?].name));
        Ok(())
    }

    fn find_what_fills_the_database(&mut self) -> Result<()> {
        ["4 keys", "Tab space usage", "Enter measure"].iter().for_each(|hint| self.follow(hint));
        let screen = self.terminal.wait_for_all(&["/images/", "/app/", "KiB"]);
        assert!(screen.find("/images/") < screen.find("/app/"), "{screen}");
        self.follow("Tab key tree");
        Ok(())
    }

    fn export_and_import(&mut self) -> Result<()> {
        self.select("TREE", "app/");
        self.follow("a actions");
        self.choose("/app/", "export to a file");
        let screen = self.terminal.wait_for("saved ");
        let name = screen.split_whitespace().find(|word| word.starts_with("quorate-keys-"));
        let file = self.lab.hosts[0]
            .run(&format!("cat {}", name.context("no file")?.trim_end_matches(',')))?;
        let mut other = Scene::new(Cluster::start(1), 80, 24);
        other.write("app.json", file);
        other.connect("--write");
        std::mem::swap(&mut self.terminal, &mut other.terminal);
        self.follow("4 keys");
        self.follow("a actions");
        self.choose("keys", "import from a file");
        self.terminal.wait_for("type the name of a file");
        self.enter("app.json");
        self.type_the_name();
        std::mem::swap(&mut self.terminal, &mut other.terminal);
        let get = ["get", "--prefix", "/app/", "-w", "json"];
        let imported = other.etcdctl(&get.join(" "));
        assert_eq!(contents(&imported), contents(&self.lab.etcdctl(0, &get)?));
        Ok(())
    }

    fn undo_a_rename(&mut self) -> Result<()> {
        self.enter(":write");
        self.follow("a lists actions");
        self.choose("/app/", "rename");
        self.terminal.wait_for("type the new name");
        self.press("BSpace");
        self.enter("2/");
        self.type_the_name();
        assert_eq!(self.value()?, "");
        let renamed = KEY.replace("/app/", "/app2/");
        assert_eq!(self.lab.etcdctl(0, &["get", "--print-value-only", &renamed])?.trim(), "100");
        self.follow("a undo");
        self.type_the_name();
        self.close();
        assert_eq!(self.value()?, "100");
        assert_eq!(self.lab.etcdctl(0, &["get", "--prefix", "/app2/"])?, "");
        self.enter(":write");
        self.terminal.wait_for("read-only mode");
        Ok(())
    }

    fn back_up(&mut self) -> Result<()> {
        let host = &self.lab.hosts[0];
        self.follow("1 members");
        self.terminal.wait_for("BACKUP none here: run setup");
        host.run("quorate backup setup --yes --store /mnt/shared/etcd --schedule @yearly --delta-every off")?;
        let list = || host.run("quorate backup list");
        let before = list()?;
        self.lab.etcdctl(0, &["put", "/app/mode", "off"])?;
        self.terminal.wait_for("BACKUP loses");
        ["backup", "a back up now", "Enter choose", "y confirm"]
            .iter()
            .for_each(|hint| self.follow(hint));
        self.terminal.wait_for("(exit status: 0)");
        self.follow("Enter to return");
        self.terminal.wait_for("RESTORE POINTS");
        assert!(list()?.lines().count() > before.lines().count(), "{}", list()?);
        Ok(())
    }

    fn find_a_key(&mut self) -> Result<()> {
        self.follow("4 keys");
        self.follow("/ search");
        self.enter("checkout");
        self.terminal.wait_for_all(&[KEY, "1 found among 3 keys"]);
        self.follow("Enter open");
        self.terminal.wait_for("│ 100");
        Ok(())
    }

    fn edit_the_key(&mut self) -> Result<()> {
        self.follow("a actions");
        self.terminal.wait_for("type :write first");
        self.enter(":write");
        self.follow("a lists actions");
        self.choose(KEY, "edit the current value");
        self.confirm();
        self.close();
        assert_eq!(self.value()?, "200");
        Ok(())
    }

    fn undo_a_deletion(&mut self) -> Result<()> {
        self.follow("a actions");
        self.choose(KEY, "delete the key");
        self.confirm();
        assert_eq!(self.value()?, "");
        self.follow("a undo");
        self.confirm();
        self.close();
        assert_eq!(self.value()?, "200");
        Ok(())
    }

    fn read_five_values(&mut self) -> Result<()> {
        for number in 1..=5 {
            self.lab
                .etcdctl(0, &["put", &format!("/0-flags/f{number}"), &format!("value-{number}")])?;
        }
        self.follow("4 keys");
        self.follow("Esc tree");
        self.select_in_tree("/0-flags/");
        self.follow("Enter open");
        self.terminal.wait_for(" f5 ");
        for number in 1..=5 {
            self.press("Down");
            self.terminal.wait_for(&format!("│ value-{number}"));
        }
        self.lab.etcdctl(0, &["del", "--prefix", "/0-flags/"]).map(drop)
    }

    fn find_a_locks_holder(&mut self) -> Result<()> {
        let mut leases = Vec::new();
        for _ in 0..2 {
            let granted = self.lab.etcdctl(0, &["lease", "grant", "600"])?;
            leases.push(granted.split_whitespace().nth(1).context("a lease ID")?.to_owned());
        }
        // The keys that etcd's lock service writes. The one that sorts last is the older.
        for lease in leases.iter().rev() {
            let key = format!("/0-lock/{}", lease.trim_start_matches('0'));
            self.lab.etcdctl(0, &["put", &key, "", "--lease", lease])?;
        }
        let holder = leases[1].trim_start_matches('0');
        self.terminal.wait_until("the new keys", |screen| {
            screen.contains("/0-lock/") && !screen.contains("/0-flags/")
        });
        self.select_in_tree("/0-lock/");
        self.follow("Enter open");
        self.select_in_tree(&format!("{holder}   holder"));
        self.follow("L lease");
        self.terminal.wait_for_all(&["left of 10m", &format!("/0-lock/{holder}")]);
        Ok(())
    }

    fn move_the_leader(&mut self) -> Result<()> {
        let next = usize::from(self.leader()? == 0);
        let name = &self.lab.hosts[next].name;
        self.follow("1 members");
        self.select("MEMBERS", name);
        self.follow("a actions");
        self.choose(name, "make leader");
        self.confirm();
        self.close();
        assert_eq!(self.leader()?, next);
        Ok(())
    }

    fn read_the_log(&mut self) -> Result<()> {
        self.select("MEMBERS", "node1");
        self.follow("l log");
        self.terminal.wait_for_all(&["LOG of node1", "the journal of etcd.service"]);
        self.lab.etcdctl(0, &["role", "add", "reader\x1b[2J"])?;
        self.terminal.wait_for(r"INFO created a role  role-name=reader\x1b[2J");
        self.follow("/ search");
        // This was logged before the restart.
        self.enter("received signal");
        self.terminal.wait_for_all(&["INFO received signal; shutting down", "paused"]);
        Ok(())
    }

    fn clear_nospace(&mut self) -> Result<()> {
        let fill = "while head -c 1000000 /dev/zero | quorate ctl --local put /images/big; do :; done 2>&1";
        assert!(self.lab.hosts[0].run(fill)?.contains("space exceeded"));
        self.follow("1 members");
        self.terminal.wait_for("ALARMS NOSPACE");
        self.follow("a actions");
        self.terminal.wait_for("▸   reclaim space and disarm");
        self.follow("Enter choose");
        self.confirm();
        self.close();
        self.lab.etcdctl(0, &["put", "/app/mode", "on"]).map(drop)
    }

    fn replace_a_member(&mut self) -> Result<()> {
        let lost = if self.leader()? == 2 { 1 } else { 2 };
        self.lab.hosts[lost].power_off()?;
        let new = self.lab.add_replacement()?;
        let name = &self.lab.hosts[lost].name;
        self.terminal.wait_for("2 of 3 alive");
        self.select("MEMBERS", name);
        self.follow("a actions");
        self.choose(name, "replace, if its data is lost");
        print!(" NAME Enter");
        type_the_name(&self.terminal);
        self.follow("c copy the command");
        let command = self.terminal.copied("quorate rejoin");
        self.lab.hosts[new].run(&format!("{} --yes", command.trim()))?;
        self.close();
        self.lab.wait_for_voters(&[0, 3 - lost, new])?;
        self.terminal.wait_for("3 of 3 alive");
        Ok(())
    }

    fn find_a_slow_disk(&mut self) -> Result<()> {
        let _tracer = self.lab.delay_syncs(0, 600)?;
        wait_for("one finding for the slow disk", || {
            _ = self.lab.etcdctl(0, &["put", "/app/mode", "on"]);
            let screen = self.terminal.screen();
            let is_folded =
                screen.lines().any(|row| row.contains("also: ") && row.contains("slow "));
            anyhow::ensure!(is_folded && screen.contains("slow WAL fsync on node1"), "{screen}");
            Ok(())
        })
    }
}
