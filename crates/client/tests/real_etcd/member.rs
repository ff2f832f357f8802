//! A real etcd member for tests, with a temporary directory and free ports. Killed on drop.

use std::path::PathBuf;
use testbed::{Version, free_port, free_url, reference};

/// A single-node etcd cluster.
pub struct Member {
    server: testbed::Member,
    // Declared after `server`, so the directory is removed after the process is killed.
    dir: tempfile::TempDir,
    port: u16,
}

impl Member {
    /// Starts a member and waits until it serves.
    pub fn start() -> Member {
        Member::start_as(false)
    }

    /// Starts a member with a self-signed TLS certificate.
    pub fn start_with_tls() -> Member {
        Member::start_as(true)
    }

    fn start_as(has_tls: bool) -> Member {
        let dir = tempfile::tempdir().unwrap();
        let port = free_port();
        let scheme = if has_tls { "https" } else { "http" };
        let socket = if has_tls { "unixs" } else { "unix" };
        let client = format!("{scheme}://127.0.0.1:{port}");
        let listen = format!("{client},{socket}://{}/client.sock", dir.path().display());
        let etcd = reference(Version::V3_7_4, "etcd");
        let server = testbed::Member::at(&etcd, dir.path(), "m", &client, &free_url())
            .single_node()
            .with_flag("listen-client-urls", listen)
            .with_flag("auto-tls", has_tls)
            .with_arguments(&[
                "--unsafe-no-fsync=true",
                "--heartbeat-interval=20",
                "--election-timeout=200",
            ]);
        Member { server: server.started(), dir, port }
    }

    /// The Unix socket that the member also listens on.
    pub fn socket(&self) -> PathBuf {
        self.dir.path().join("client.sock")
    }

    /// `127.0.0.1:port`.
    pub fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Kills the process as a crash would.
    pub fn kill(&mut self) {
        self.server.kill();
    }

    /// Suspends the process. Its port still accepts connections.
    pub fn pause(&self) {
        self.server.pause();
    }

    /// Continues after [`Member::pause`].
    pub fn resume(&self) {
        self.server.resume();
    }

    /// Starts or restarts the process with the same data and ports.
    pub fn run(&mut self) {
        self.server.restart();
    }
}
