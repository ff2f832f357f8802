//! Runs a client program against three members with TLS. On the program's request, it kills and starts members and restores
//! snapshots into etcd.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use testbed::{Client, Cluster, Member, Pki, Plan, Process, Version, reference};

/// Timeout for a member to serve again on a loaded host.
const READY_MAX: Duration = Duration::from_secs(60);

/// Flags that shorten waits and make password hashing cheap. They do not change any response.
const FLAGS: [&str; 3] =
    ["--watch-progress-notify-interval=500ms", "--bcrypt-cost=4", "--logger=zap"];

/// Flags for client programs that use the v2 API.
const FLAGS_OF_V2: [&str; 2] = ["--enable-v2=true", "--logger=zap"];

/// A program's output.
#[derive(Debug)]
pub struct ProgramOutput {
    /// A line per check.
    pub lines: Vec<String>,
    /// Its standard error.
    pub errors: String,
    pub is_success: bool,
}

impl ProgramOutput {
    /// The last lines of its standard error.
    pub fn end(&self) -> String {
        let lines: Vec<&str> = self.errors.lines().collect();
        lines[lines.len().saturating_sub(20)..].join("\n")
    }
}

/// Starts three members of `server`, runs the program to its end, and stops everything.
pub fn run(client: Client, server: &Path) -> ProgramOutput {
    let dir = tempfile::tempdir().unwrap();
    let pki = Pki::new(&dir.path().join("pki")).unwrap();
    for name in ["machine", "root"] {
        pki.client(name).unwrap();
    }
    let flags = if client == Client::PythonV2 { &FLAGS_OF_V2[..] } else { &FLAGS };
    let extra: Vec<String> = flags.iter().map(|&flag| flag.to_owned()).collect();
    let plan = Plan { program: server, members: 3, dir: dir.path(), extra: &extra };
    let mut fixture = Fixture {
        cluster: Cluster::start_tls(&plan, &pki).unwrap(),
        restored: Vec::new(),
        dir: dir.path(),
    };
    let mut command = client.command();
    command.arg(format!("--endpoints={}", fixture.cluster.client_urls().join(",")));
    command.arg(format!("--pki={}", dir.path().join("pki").display()));
    command.arg(format!("--folder={}", dir.path().display()));
    if let Some(only) = std::env::var_os("CLIENTS_ONLY") {
        command.arg("--only").arg(only);
    }
    fixture.serve(command)
}

struct Fixture<'a> {
    cluster: Cluster,
    /// etcd members started from restored snapshots.
    restored: Vec<Process>,
    dir: &'a Path,
}

impl Fixture<'_> {
    /// Serves the program's requests until it exits.
    fn serve(&mut self, mut command: Command) -> ProgramOutput {
        let errors = self.dir.join("program.err");
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        command.stderr(std::fs::File::create(&errors).unwrap());
        let mut program = command.spawn().unwrap();
        let (mut input, output) = (program.stdin.take().unwrap(), program.stdout.take().unwrap());
        let mut lines = Vec::new();
        for line in BufReader::new(output).lines() {
            let line = line.unwrap();
            if let Some(question) = line.strip_prefix("ask ") {
                let answer = self.answer(question).unwrap_or_else(|why| format!("cannot: {why:#}"));
                writeln!(input, "{}", answer.replace('\n', " ")).unwrap();
            } else {
                lines.push(line);
            }
        }
        let is_success = program.wait().unwrap().success();
        let mut errors = std::fs::read_to_string(errors).unwrap();
        if !is_success {
            let logs = self.cluster.members.iter().map(|member| member.process.log_end());
            errors.extend(logs.map(|log| format!("\n{log}")));
        }
        ProgramOutput { lines, errors, is_success }
    }

    fn answer(&mut self, question: &str) -> anyhow::Result<String> {
        match question.split_once(' ') {
            Some(("kill", url)) => self.cluster.by_url(url)?.process.kill()?,
            Some(("start", url)) => {
                let process = &mut self.cluster.by_url(url)?.process;
                process.start_and_wait(READY_MAX)?;
            }
            Some(("restore", file)) => return self.restore(file),
            _ => anyhow::bail!("unknown request: {question}"),
        }
        Ok("done".to_owned())
    }

    /// Restores a snapshot with etcd's own tool and starts etcd on it.
    fn restore(&mut self, file: &str) -> anyhow::Result<String> {
        let name = format!("restored-{}", self.restored.len());
        let etcd = reference(Version::V3_7_4, "etcd");
        let Member { mut process, client_url, peer_url: peer, data_dir, .. } =
            Member::new(&etcd, self.dir, &name).single_node();
        let common = [
            format!("--name={name}"),
            format!("--data-dir={}", data_dir.display()),
            format!("--initial-cluster={name}={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
        ];
        let mut etcdutl = Command::new(reference(Version::V3_7_4, "etcdutl"));
        let restore_output = etcdutl.args(["snapshot", "restore", file]).args(&common).output()?;
        anyhow::ensure!(
            restore_output.status.success(),
            "{}",
            String::from_utf8_lossy(&restore_output.stderr)
        );
        process.start_and_wait(READY_MAX)?;
        self.restored.push(process);
        Ok(client_url)
    }
}
