//! A running agent that a test can observe and signal, and a webhook receiver.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use rustix::process::Signal;
use serde_json::Value;
use testbed::wait::{Polling, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{Agent, Running, free_ports, temp_dir, text};

const POLLING: Polling = Polling::secs(60).every_ms(50);
/// A schedule that takes only the first backup.
pub const YEARLY: [&str; 2] = ["--schedule", "0 0 1 1 *"];

/// Killed with SIGKILL when it is dropped.
pub struct Observed {
    process: Running,
    port: u16,
    directory: tempfile::TempDir,
}

impl Observed {
    pub fn start(agent: &Agent, arguments: &[&str]) -> Self {
        let (directory, [port]) = (temp_dir(), free_ports());
        let agent = agent.with("--status-file", text(&directory.path().join("status")));
        let agent = agent.with("--metrics-address", &format!("127.0.0.1:{port}"));
        Self { process: Running::start(&agent, arguments), port, directory }
    }

    pub fn status_file(&self) -> std::path::PathBuf {
        self.directory.path().join("status")
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    pub fn status(&self) -> Value {
        let bytes = std::fs::read(self.status_file()).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    pub async fn until(&self, is_reached: impl Fn(&Value) -> bool) -> Value {
        until("the agent's status", POLLING, async || {
            let status = self.status();
            if is_reached(&status) { Ok(status) } else { Err(status) }
        })
        .await
    }

    pub async fn until_problem(&self, part: &str) -> Value {
        self.until(|status| status["problem"].to_string().contains(part)).await
    }

    pub async fn until_healthy(&self, role: &str) -> Value {
        self.until(|status| {
            status["role"] == role
                && status["healthy"] == true
                && status["last_success_at"].is_string()
        })
        .await
    }

    /// The whole response, with its status line.
    pub async fn get(&self, path: &str) -> String {
        self.send(&format!("GET {path} HTTP/1.0\r\n\r\n")).await
    }

    /// The response to the readiness probe of the chart and the DaemonSet.
    pub async fn probe(&self) -> String {
        self.send("GET /health HTTP/1.0\r\nUser-Agent: kube-probe/1.34\r\n\r\n").await
    }

    async fn send(&self, request: &str) -> String {
        let mut socket =
            TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).await.expect("a port");
        socket.write_all(request.as_bytes()).await.expect("sent");
        let mut response = String::new();
        socket.read_to_string(&mut response).await.expect("a response");
        response
    }

    pub async fn assert_metrics(&self, lines: &[&str]) {
        let metrics = self.get("/metrics").await;
        for line in lines {
            assert!(metrics.contains(&format!("\nquorate_backup_{line}")), "{line}: {metrics}");
        }
    }

    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Sends SIGTERM, and returns the last status.
    pub async fn stop(&self) -> Value {
        self.signal(Signal::TERM);
        self.until(|status| status["state"] == "stopped").await
    }
}

/// Collects the JSON documents that are posted to it.
pub struct Inbox {
    posts: Arc<Mutex<Vec<Value>>>,
    pub url_file: tempfile::NamedTempFile,
    /// An agent remembers a failure in its temporary directory, and tests have the same addresses and stores.
    temp_dir: tempfile::TempDir,
}

impl Inbox {
    pub const SECRET: &str = "T0-secret-path";

    pub async fn start() -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
        let url = format!("http://{}/{}\r\n", listener.local_addr().expect("bound"), Self::SECRET);
        let url_file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(url_file.path(), url).expect("written");
        let posts: Arc<Mutex<Vec<Value>>> = Arc::default();
        let received = Arc::clone(&posts);
        let receive = move |body: String| async move {
            received.lock().expect("the lock").push(serde_json::from_str(&body).expect("JSON"));
        };
        let routes =
            axum::Router::new().route(&format!("/{}", Self::SECRET), axum::routing::post(receive));
        tokio::spawn(async move { axum::serve(listener, routes).await });
        Self { posts, url_file, temp_dir: temp_dir() }
    }

    pub fn attach(&self, agent: &Agent) -> Agent {
        agent
            .with("--notify-url-file", text(self.url_file.path()))
            .with_variable("TMPDIR", text(self.temp_dir.path()))
    }

    pub fn events(&self) -> Vec<String> {
        let posts = self.posts.lock().expect("the lock");
        posts.iter().map(|post| post["event"].as_str().expect("a name").to_owned()).collect()
    }

    pub async fn wait_for(&self, event: &str) -> Value {
        until(event, POLLING, async || {
            let posts = self.posts.lock().expect("the lock").clone();
            let post = posts.into_iter().find(|post| post["event"] == event);
            post.ok_or_else(|| format!("{:?}", self.events()))
        })
        .await
    }
}
