//! From an outage to a healthy cluster with one key and one confirmation, on real etcd that the user runs by hand.

use std::path::PathBuf;

use rustix::process::{Pid, Signal, kill_process};
use testbed::temporary::Cluster;

use crate::scene::etcdctl;
use crate::start_in;
use crate::tmux::Terminal;

/// Kills the members in this directory on drop. One that the wizard has started is not a child of the test.
struct Restarted(PathBuf);

impl Drop for Restarted {
    fn drop(&mut self) {
        let members = quorate_host::installation::detect().installations;
        let own = members.iter().filter(|member| member.data_dir.starts_with(&self.0));
        for pid in own.filter_map(|member| Pid::from_raw(member.pid?.cast_signed())) {
            kill_process(pid, Signal::KILL).ok();
        }
    }
}

/// Confirms the wizard's plan, and returns to the dashboard. Returns the wizard's last screen.
pub fn confirm(terminal: &Terminal) -> String {
    let id = |screen: &str| {
        let prompt = screen.trim_end().lines().last()?.strip_prefix("Type ")?;
        Some(prompt.split_once(" to continue")?.0.to_owned())
    };
    let screen = terminal.wait_until("the confirmation", |screen| id(screen).is_some());
    terminal.type_line(&id(&screen).expect("a cluster ID"));
    let screen = terminal.wait_until("the wizard to exit", |screen| {
        screen.replace('\n', "").trim_end().ends_with("dashboard.")
    });
    assert!(
        screen.rsplit("finished").next().is_some_and(|end| end.contains("status: 0")),
        "{screen}"
    );
    terminal.press("Enter");
    screen
}

/// The dashboard is opened during the outage. The demo's test covers one that was open before it.
#[test]
fn one_key_recovers_the_survivor() {
    let mut cluster = Cluster::start(3);
    let _restarted = Restarted(cluster.dir().to_owned());
    etcdctl(&cluster.endpoints()[2], &["put", "key", "value"]);
    cluster.kill(0);
    cluster.kill(1);
    let terminal = Terminal::open(80, 24);
    terminal
        .type_line(&format!("export QUORATE_USER_RECOVERY_DIR={}/state", cluster.dir().display()));
    start_in(&terminal, cluster.dir(), &format!("--endpoints {}", cluster.endpoints().join(",")));
    terminal.wait_for_all(&["no quorum", "read-only", "from this host", "R recover"]);
    terminal.press("R");
    confirm(&terminal);
    terminal.wait_for("healthy · 1 of 1 alive");

    terminal.type_line(":recover --undo");
    confirm(&terminal);
    terminal.wait_for("R recover");
}
