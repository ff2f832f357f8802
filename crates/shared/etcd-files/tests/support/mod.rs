//! Real etcd for tests: finds the reference binaries, starts servers on free ports, runs the
//! command-line tools.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

pub use testbed::reference_by_name as binary_path;
use testbed::wait::block_until;
use testbed::{Member, Process, free_url};

/// A tool with longer timeouts than the default 5 s, because the host may be busy.
pub fn tool(version: &str, name: &str) -> Command {
    let mut command = Command::new(binary_path(version, name));
    command.env("ETCDCTL_COMMAND_TIMEOUT", "60s").env("ETCDCTL_DIAL_TIMEOUT", "30s");
    command
}

/// Runs a tool and returns its stdout. Panics with its stderr if it fails.
pub fn run(version: &str, name: &str, args: &[&str]) -> String {
    let output = tool(version, name).args(args).env("ETCD_VERIFY", "all").output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{name} {args:?}: {stderr}");
    String::from_utf8(output.stdout).unwrap()
}

/// A single-node etcd, killed on drop.
pub struct Etcd {
    version: &'static str,
    process: Process,
    pub client_url: String,
}

/// Peer URL that every test member advertises. Nothing listens there: a single member needs no
/// peers.
pub const PEER_URL: &str = "http://127.0.0.1:2380";

impl Etcd {
    /// Starts a server on `data_dir` and waits until it responds.
    pub fn start(version: &'static str, data_dir: &Path, extra: &[&str]) -> Etcd {
        Etcd::start_as(version, data_dir, extra, &[])
    }

    /// Starts a server whose data has authentication enabled. `user` is `name:password`.
    #[allow(dead_code, reason = "not every test binary has passwords")]
    pub fn start_with_auth(version: &'static str, data_dir: &Path, user: &str) -> Etcd {
        Etcd::start_as(version, data_dir, &[], &["--user", user])
    }

    fn start_as(
        version: &'static str,
        data_dir: &Path,
        extra: &[&str],
        credentials: &[&str],
    ) -> Etcd {
        let Member { mut process, client_url, .. } =
            Member::at(&binary_path(version, "etcd"), data_dir, "m1", &free_url(), PEER_URL)
                .with_data_dir(data_dir)
                .with_flag("listen-peer-urls", free_url())
                .single_node()
                .with_flag("logger", "zap")
                .with_arguments(extra)
                .with_variable("ETCD_VERIFY", "all")
                .with_variable("ETCD_UNSUPPORTED_ARCH", std::env::consts::ARCH);
        process.log = data_dir.with_extension("log");
        process.start().unwrap();
        block_until(&format!("etcd {version} to listen"), Duration::from_secs(60), || {
            assert!(process.is_running(), "etcd {version} has exited: {}", process.log_text());
            TcpStream::connect(client_url.trim_start_matches("http://"))
                .map_err(|_| process.log_end())
        });
        let etcd = Etcd { version, process, client_url };
        // A linearizable read waits for the leader.
        etcd.ctl(&[credentials, &["get", "is-there-a-leader"]].concat());
        etcd
    }

    /// Runs `etcdctl` of the same release against this server.
    pub fn ctl(&self, args: &[&str]) -> String {
        let mut all = vec!["--endpoints", &self.client_url];
        all.extend(args);
        run(self.version, "etcdctl", &all)
    }

    /// Runs `etcdctl` and returns whether it succeeded.
    #[allow(dead_code, reason = "not every test binary expects failures")]
    pub fn try_ctl(&self, args: &[&str]) -> bool {
        let mut command = tool(self.version, "etcdctl");
        command.args(["--endpoints", &self.client_url]).args(args);
        command.output().unwrap().status.success()
    }

    /// Puts a key through `etcdctl`.
    pub fn put(&self, key: &str, value: &str) {
        self.ctl(&["put", key, value]);
    }

    /// Kills the server as a crash would.
    #[allow(dead_code, reason = "not every test binary kills")]
    pub fn kill(mut self) {
        self.process.kill().unwrap();
    }
}
