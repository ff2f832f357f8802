//! `versitygw` on loopback: a third-party S3 server that checks signatures, headers and checksums as AWS does.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use aws_sdk_s3::config::{BehaviorVersion, Credentials, Region};
use tempfile::TempDir;
use testbed::wait::until;

use super::{ACCESS_KEY, BUCKET, Running, SECRET_KEY, free_ports, temp_dir};

const START_TIMEOUT: Duration = Duration::from_secs(20);

/// The server; killed when it is dropped.
pub struct StrictS3 {
    pub url: String,
    port: u16,
    command: Command,
    process: Running,
    root: TempDir,
    _versions: TempDir,
}

const REGION: &str = "us-east-1";

impl StrictS3 {
    /// Starts a server with one empty bucket.
    pub async fn start() -> Self {
        Self::start_with(None).await
    }

    /// Like `start`, but serves TLS with this certificate and key, if they are given.
    pub async fn start_with(certificate: Option<(&Path, &Path)>) -> Self {
        Self::serve(root_with_bucket(), certificate, false, REGION).await
    }

    pub async fn start_in(region: &str) -> Self {
        Self::serve(root_with_bucket(), None, false, region).await
    }

    /// A server whose bucket has Object Lock, with or without versioning.
    pub async fn start_with_lock(has_versions: bool) -> Self {
        let root = temp_dir();
        let server = Self::serve(root, None, has_versions, REGION).await;
        let create = server.client().create_bucket().bucket(BUCKET);
        create.object_lock_enabled_for_bucket(true).send().await.expect("a bucket");
        server
    }

    async fn serve(
        root: TempDir,
        certificate: Option<(&Path, &Path)>,
        has_versions: bool,
        region: &str,
    ) -> Self {
        let versions = temp_dir();
        let [port] = free_ports();
        let mut command = Command::new(testbed::versitygw());
        command.args(["--access", ACCESS_KEY, "--secret", SECRET_KEY, "--region", region]);
        command.args(["--port", &format!("127.0.0.1:{port}"), "--health", "/health"]);
        if let Some((certificate, key)) = certificate {
            command.arg("--cert").arg(certificate).arg("--key").arg(key);
        }
        command.arg("posix");
        if has_versions {
            command.arg("--versioning-dir").arg(versions.path());
        }
        command.arg(root.path());
        let log = std::fs::File::create(root.path().with_extension("log")).expect("a log file");
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a handle")).stderr(log);
        let process = Running::spawn(&mut command);
        let scheme = if certificate.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://127.0.0.1:{port}");
        let server = Self { url, port, command, process, root, _versions: versions };
        server.listening().await;
        server
    }

    /// Keeps the objects, and reads the certificate again.
    pub async fn restart(&mut self) {
        self.process.0.kill().and_then(|()| self.process.0.wait()).expect("versitygw exits");
        self.process = Running::spawn(&mut self.command);
        self.listening().await;
    }

    async fn listening(&self) {
        let connect = async || tokio::net::TcpStream::connect(("127.0.0.1", self.port)).await;
        until("versitygw to listen", START_TIMEOUT, connect).await;
    }

    pub fn pid(&self) -> u32 {
        self.process.0.id()
    }

    /// The directory that holds the bucket's objects.
    pub fn bucket(&self) -> PathBuf {
        self.root.path().join(BUCKET)
    }

    /// A separate client, for requests that the agent never sends.
    pub fn client(&self) -> aws_sdk_s3::Client {
        let config = aws_sdk_s3::Config::builder()
            .behavior_version(BehaviorVersion::latest())
            .region(Region::new(REGION))
            .credentials_provider(Credentials::new(ACCESS_KEY, SECRET_KEY, None, None, "test"))
            .http_client(quorate_backup::store::http_client(None).expect("a client"))
            .endpoint_url(&self.url)
            .force_path_style(true);
        aws_sdk_s3::Client::from_conf(config.build())
    }
}

fn root_with_bucket() -> TempDir {
    let root = temp_dir();
    std::fs::create_dir(root.path().join(BUCKET)).expect("a bucket");
    root
}
