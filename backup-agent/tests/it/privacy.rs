//! No other account can read a key from a drill's server or from a file, whatever the umask.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use rustix::process::Signal;
use tempfile::TempDir;
use testbed::wait::{Polling, until};

use crate::support::{
    Agent, Cluster, QUORATE, Running, StrictS3, YEARLY, client, get_all, put, server_binary,
    temp_dir, text, write_script,
};

const POLLING: Polling = Polling::secs(60).every_ms(50);

fn start_with_umask_0(agent: &Agent, arguments: &[&str]) -> Running {
    let shell = ["sh", "-c", r#"umask 0; exec "$@""#, "sh"];
    Running::spawn(agent.command_under(&shell, arguments).stdout(Stdio::null()))
}

async fn run_with_umask_0(agent: &Agent, arguments: &[&str]) {
    let mut running = start_with_umask_0(agent, arguments);
    assert_eq!(exit_code(&mut running).await, Some(0), "{arguments:?}");
}

async fn exit_code(running: &mut Running) -> Option<i32> {
    until("the agent's exit", POLLING, async || running.0.try_wait().expect("a child")).await.code()
}

/// `root` and everything below it.
fn tree(root: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(root).into_iter().flatten().flatten();
    entries.flat_map(|entry| tree(&entry.path())).chain([root.to_owned()]).collect()
}

fn is_private(path: &Path) -> bool {
    path.metadata().expect("it exists").permissions().mode() & 0o077 == 0
}

/// A server that runs while its drill is paused, as if the database were large.
struct PausedDrill {
    dir: TempDir,
    agent: Agent,
    server: PathBuf,
    /// Too long for the address of a socket.
    spool: PathBuf,
    cluster: Cluster,
    _s3: StrictS3,
}

impl PausedDrill {
    async fn new(version: &str) -> Self {
        let cluster = Cluster::start(version, 1).await;
        put(&cluster.client().await, "secret", "planted").await;
        let s3 = StrictS3::start().await;
        let dir = temp_dir();
        let spool = dir.path().join("spool".repeat(20));
        let agent = Agent::with_s3_at(&s3.url, "p").at(&cluster);
        let agent = agent.with("--spool-dir", text(&spool));
        agent.backup(&["now"]).await.ok();
        let server = server_binary(version);
        let script = format!(
            "#!/bin/sh\nkill -STOP $PPID\necho $$ >\"$0.pid\"\nexec {} \"$@\"\n",
            server.display()
        );
        let pausing = dir.path().join("pausing");
        write_script(&pausing, &script);
        Self { dir, agent, server, spool, cluster, _s3: s3 }
    }

    /// Returns the agent, and its server's directory in `/proc`.
    async fn start(&self, arguments: &[&str]) -> (Running, PathBuf) {
        let pid_file = self.dir.path().join("pausing.pid");
        let _ = fs::remove_file(&pid_file);
        let pausing = self.dir.path().join("pausing");
        let agent = self.agent.with("--server-binary", text(&pausing));
        let running = start_with_umask_0(&agent, arguments);
        let read_pid = async || fs::read_to_string(&pid_file).ok()?.trim().parse::<u32>().ok();
        let process =
            PathBuf::from(format!("/proc/{}", until("a server", POLLING, read_pid).await));
        let socket = format!("unix://{}/cwd/localhost:0", process.display());
        until("the server to serve", POLLING, async || {
            let status = client(&socket).await.maintenance().status().await;
            status.is_ok_and(|status| status.leader != 0)
        })
        .await;
        assert_eq!(get_all(&client(&socket).await).await.0[&b"secret"[..]].0, b"planted");
        (running, process)
    }

    fn spools(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(&self.spool).expect("a directory").flatten();
        entries.map(|entry| entry.path()).filter(|path| path.is_dir()).collect()
    }
}

/// The local addresses of a process's listeners in one of the kernel's tables, given the columns of the inode and the address.
fn sockets(process: &Path, table: &str, inode: usize, address: usize) -> BTreeSet<String> {
    let descriptors = fs::read_dir(process.join("fd")).expect("it runs").flatten();
    let own = Vec::from_iter(descriptors.filter_map(|entry| entry.path().read_link().ok()));
    let rows = fs::read_to_string(process.join("net").join(table)).unwrap_or_default();
    let address_of = |row: &str| {
        let columns = Vec::from_iter(row.split_whitespace());
        let is_own = own.contains(&format!("socket:[{}]", columns.get(inode)?).into());
        // The state of a TCP socket, or the flags of a Unix socket.
        let is_listening = matches!(columns[3], "0A" | "00010000");
        if !is_own || !is_listening {
            return None;
        }
        columns.get(address).map(ToString::to_string)
    };
    rows.lines().filter_map(address_of).collect()
}

async fn wait_until_gone(process: &Path) {
    // A zombie has no command line.
    let is_gone = async || fs::read(process.join("cmdline")).unwrap_or_default().is_empty();
    until("the server to end", Polling::secs(10).every_ms(50), is_gone).await;
}

async fn the_server_is_private_and_ends_with_its_drill(version: &str) {
    let stage = PausedDrill::new(version).await;
    let member = format!("/proc/{}", stage.cluster.members[0].process.pid().expect("it runs"));
    assert!(!sockets(Path::new(&member), "tcp", 9, 1).is_empty(), "ports would be found");

    let (mut drill, server) = stage.start(&["backup", "drill"]).await;
    for table in ["tcp", "tcp6"] {
        assert_eq!(sockets(&server, table, 9, 1), BTreeSet::new(), "{version}");
    }
    assert!(sockets(&server, "unix", 6, 7).iter().eq(["localhost:0", "localhost:1"]), "{version}");
    assert!(is_private(&server.join("cwd")) && stage.spools().iter().all(|it| is_private(it)));
    drill.signal(Signal::KILL);
    assert_eq!(exit_code(&mut drill).await, None);
    wait_until_gone(&server).await;
    assert_eq!(stage.spools().len(), 1);

    stage.agent.backup(&["drill", "--server-binary", text(&stage.server)]).await.ok();
    assert_eq!(stage.spools(), [""; 0].map(PathBuf::from), "the next run removes the data");
}

#[tokio::test(flavor = "multi_thread")]
async fn etcd_is_private_and_ends_with_its_drill() {
    the_server_is_private_and_ends_with_its_drill("3.7.4").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn other_servers_are_private_and_end_with_their_drill() {
    for version in ["3.4.23", "3.5.1", "3.5.37", "3.6.18", QUORATE] {
        the_server_is_private_and_ends_with_its_drill(version).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_drill_leaves_neither_a_server_nor_data() {
    let stage = PausedDrill::new("3.7.4").await;
    for signal in [Signal::TERM, Signal::INT] {
        let (mut drill, server) = stage.start(&["backup", "drill"]).await;
        drill.signal(signal);
        drill.signal(Signal::CONT);
        assert_eq!(exit_code(&mut drill).await, Some(130));
        assert!(!server.exists() && stage.spools().is_empty());
    }
    let scheduled = ["backup", "run", "--schedule=@every 1s", "--drill-schedule=@weekly"];
    let (agent, server) = stage.start(&scheduled).await;
    agent.signal(Signal::KILL);
    wait_until_gone(&server).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_file_with_keys_is_private() {
    let mut cluster = Cluster::start("3.7.4", 1).await;
    let member = cluster.client().await;
    let dir = temp_dir();
    let path = |name: &str| text(&dir.path().join(name)).to_owned();
    let store = Agent::with_directory(&dir.path().join("stores/first"));
    let store = store.with_variable("TMPDIR", text(dir.path()));
    let agent = store.at(&cluster);
    put(&member, "secret", "1").await;
    run_with_umask_0(&agent, &["backup", "now"]).await;
    let mut recorder =
        start_with_umask_0(&agent, &["backup", "run", YEARLY[0], YEARLY[1], "--delta-every=1s"]);
    let revision = put(&member, "secret", "2").await;
    store.wait_recorded(revision).await;
    recorder.signal(Signal::TERM);
    exit_code(&mut recorder).await;
    cluster.kill(0);

    let revision = revision.to_string();
    let survivor = text(&cluster.members[0].data_dir);
    let commands: [&[&str]; 5] = [
        &["backup", "fetch", "--revision", "2", &path("full.db")],
        &["backup", "fetch", "--revision", &revision, &path("replayed.db")],
        &["backup", "restore", "--revision", &revision, "--data-dir", &path("restored")],
        &["backup", "copy", "--store", &path("stores/second")],
        &["backup", "import", &path("full.db")],
    ];
    for arguments in commands {
        run_with_umask_0(&store, arguments).await;
    }
    // It writes the data directory, and then waits in vain for somebody to start the member.
    let recover = store.with("--data-dir", &path("recovered")).with("--work-dir", &path("work"));
    let arguments = ["recover", "--yes", "--wait=1", "--from-data-dir", survivor];
    exit_code(&mut start_with_umask_0(&recover, &arguments)).await;
    assert!(dir.path().join("recovered/member/snap/db").exists());
    let mut written = tree(dir.path());
    written.pop();
    assert!(written.len() > 30, "{written:#?}");
    written.retain(|path| !is_private(path));
    assert!(written.is_empty(), "{written:#?}");
}
