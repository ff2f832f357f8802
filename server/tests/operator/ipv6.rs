//! Three members with mutual TLS, the agent and the tools, on a network that has no IPv4.

use super::fixture::{POLLING, TIMEOUT};
use super::network::enter_new_network;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;
use testbed::wait::{block_until, require};
use testbed::{Leaf, Member, Pki, Process, Version, initial_cluster, output, programs, reference};

const ADDRESSES: &str = "for n in 1 2 3 4; do ip address add fd00::$n/64 dev eth0 nodad; done";
const S3: &str = "[fd00::4]:9000";
const AGENT_VARIABLES: [(&str, &str); 5] = [
    ("AWS_ACCESS_KEY_ID", "access"),
    ("AWS_SECRET_ACCESS_KEY", "a-secret-for-tests-only"),
    ("AWS_EC2_METADATA_DISABLED", "true"),
    ("QUORATE_BACKUP_STORE", "s3://backups/ipv6"),
    ("QUORATE_BACKUP_S3_ENDPOINT", "http://[fd00::4]:9000"),
];

struct Site {
    program: PathBuf,
    members: Vec<Member>,
    server_flags: Vec<String>,
    /// The first member's endpoint, and a client certificate.
    client_flags: Vec<String>,
    _store: Process,
    dir: TempDir,
}

impl Site {
    /// The members listen on `0.0.0.0`, as the chart's do, on `[::]`, and on one address.
    fn start(program: PathBuf) -> Site {
        let dir = tempfile::tempdir().unwrap();
        let pki = Pki::new(&dir.path().join("pki")).unwrap();
        let names = &["::1", "fd00::1", "fd00::2", "fd00::3"];
        let pair = pki.issue(&Leaf { file: "server", names, ..Leaf::default() }).unwrap();
        let server_flags = ["", "peer-"].map(|kind| pair.server_flags(&pki, kind)).concat();
        let mut members = Vec::new();
        for (n, listen) in [(1, "0.0.0.0"), (2, "[::]"), (3, "[fd00::3]")] {
            let urls = |host: &str| [79, 80].map(|port| format!("https://{host}:{n}23{port}"));
            let ([client, peer], listen) = (urls(&format!("[fd00::{n}]")), urls(listen));
            let member = Member::at(&program, dir.path(), &format!("m{n}"), &client, &peer)
                .with_flag("listen-client-urls", &listen[0])
                .with_flag("listen-peer-urls", &listen[1]);
            members.push(member.with_arguments(&server_flags));
        }
        let cluster = initial_cluster(&members);
        for member in &mut members {
            member.set("initial-cluster", &cluster);
            member.start();
        }
        let store = start_store(dir.path());
        for member in &mut members {
            member.process.wait_ready(TIMEOUT).unwrap();
        }
        let mut client_flags = pki.client("root").unwrap().client_flags(&pki);
        client_flags.push(format!("--endpoints={}", members[0].client_url));
        Site { program, members, server_flags, client_flags, _store: store, dir }
    }

    /// A tool without connection flags.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(programs::quorate());
        command.args(line.split(' ')).envs(AGENT_VARIABLES).current_dir(&self.dir);
        command
    }

    /// Repeats a command until it succeeds, because a busy host can cause an election or a warning.
    fn run(&self, line: &str) -> String {
        block_until(line, POLLING.every_ms(1000), || {
            let output = self.command(line).args(&self.client_flags).output().unwrap();
            let printed =
                String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            if output.status.success() { Ok(printed) } else { Err(printed) }
        })
    }

    /// Given one endpoint, the tools reach all members.
    fn inspect(&self) {
        let health = self.run("ctl endpoint health --cluster");
        assert_eq!(health.matches("is healthy").count(), 3, "{health}");
        for line in ["doctor", "--check"] {
            let report = self.run(line);
            assert!(report.contains("3 of 3 alive"), "{report}");
        }
    }

    fn back_up(&self) {
        let agent = programs::quorate();
        let run = ["backup", "run", "--schedule=0 0 1 1 *", "--metrics-address=0.0.0.0:9379"]
            .map(String::from);
        let process =
            Process::new("agent", self.dir.path(), agent, &[&run, &self.client_flags[..]].concat());
        let mut process = AGENT_VARIABLES
            .iter()
            .fold(process, |process, (name, value)| process.with_variable(name, value));
        process.start().unwrap();
        block_until("a backup", POLLING.every_ms(500), || {
            let listed = output(&mut self.command("backup list --output json")).ok();
            let listed = listed.and_then(|listed| serde_json::from_str::<Value>(&listed).ok());
            require(
                listed.is_some_and(|listed| listed["backups"][0].is_object()),
                process.log_end(),
            )
        });
        let curl = ["--fail", "--globoff", "--noproxy", "*", "http://[fd00::1]:9379/metrics"];
        let metrics = output(Command::new("curl").args(curl)).unwrap();
        assert!(metrics.contains("quorate_backup_"), "{metrics}");
        process.stop(TIMEOUT).unwrap();
        let drill = format!("backup drill --server-binary={}", self.program.display());
        output(self.command(&drill).args(&self.client_flags)).unwrap();
    }

    /// Loses all members, and recovers the first from its directory. The tools then find it without flags.
    fn recover(&mut self) {
        self.members.iter_mut().for_each(Member::kill);
        let (program, flags) = (self.program.display(), self.server_flags.join(" "));
        let hook = format!(
            r#"{program} {flags} --name m1 --data-dir "$QUORATE_RECOVER_DATA_DIR" \
            --listen-client-urls https://0.0.0.0:12379 --advertise-client-urls "$QUORATE_RECOVER_CLIENT_URLS" \
            --listen-peer-urls "$QUORATE_RECOVER_PEER_URLS" >recovered.log 2>&1 & echo $! >pid"#
        );
        let line = format!(
            "recover --yes --from-data-dir=m1 --data-dir=recovered --work-dir=work --server-binary={program} \
             --initial-cluster=m1={}",
            self.members[0].peer_url
        );
        let mut recover = self.command(&line);
        let certificates = self.client_flags.iter().filter(|flag| !flag.starts_with("--endpoints"));
        output(recover.args(certificates).arg("--start-hook").arg(hook)).unwrap();
        let value = output(&mut self.command("ctl --local get k --print-value-only"));
        assert_eq!(value.unwrap().trim(), "written");
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        let recovered = std::fs::read_to_string(self.dir.path().join("pid")).unwrap_or_default();
        if let Some(pid) = recovered.trim().parse().ok().and_then(Pid::from_raw) {
            kill_process(pid, Signal::KILL).ok();
        }
    }
}

fn start_store(dir: &Path) -> Process {
    let root = dir.join("store");
    std::fs::create_dir_all(root.join("backups")).unwrap();
    let [(_, access), (_, secret), ..] = AGENT_VARIABLES;
    let words =
        ["--access", access, "--secret", secret, "--port", S3, "posix", root.to_str().unwrap()];
    let mut store = Process::new("store", dir, &testbed::versitygw(), &words.map(String::from));
    store.start().unwrap();
    block_until("the store", POLLING, || require(TcpStream::connect(S3).is_ok(), store.log_end()));
    store
}

fn everything_works(program: PathBuf) {
    let mut site = Site::start(program);
    site.run("ctl put k written");
    site.inspect();
    site.back_up();
    site.recover();
}

#[test]
#[ignore = "long"]
fn quorate_works_without_ipv4() {
    enter_new_network(&format!("{ADDRESSES}; ip address del 127.0.0.1/8 dev lo"));
    assert!(TcpListener::bind("127.0.0.1:0").is_err());
    everything_works(programs::server().into());
}

#[test]
#[ignore = "long"]
fn etcd_works_without_ipv4() {
    // 127.0.0.1 stays, because without it Go binds every wildcard to IPv4 only.
    enter_new_network(ADDRESSES);
    everything_works(reference(Version::V3_7_4, "etcd"));
}
