//! A real S3 server, versitygw, behind a proxy that delays every request.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tempfile::TempDir;
use testbed::{Process, free_port, versitygw};

/// Typical of the time until the first byte of a cloud's object store.
const DELAY: Duration = Duration::from_millis(50);
const START_TIMEOUT: Duration = Duration::from_secs(30);
const BUFFER_BYTES: usize = 256 << 10;
const BUCKET: &str = "backups";
const ACCESS_KEY: &str = "id";
const SECRET_KEY: &str = "secret";
const REGION: &str = "us-east-1";

pub struct Store {
    address: SocketAddr,
    is_closed: Arc<AtomicBool>,
    _server: Process,
    dir: TempDir,
}

impl Store {
    pub fn start() -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("quorate-bench-").tempdir()?;
        let root = dir.path().join("s3");
        fs::create_dir_all(root.join(BUCKET))?;
        let origin = SocketAddr::from(([127, 0, 0, 1], free_port()));
        let flags = format!("--access {ACCESS_KEY} --secret {SECRET_KEY} --port {origin} -q posix");
        let mut arguments = Vec::from_iter(flags.split(' ').map(str::to_owned));
        arguments.push(root.display().to_string());
        let mut server = Process::new("s3", dir.path(), &versitygw(), &arguments);
        server.start()?;
        let start = Instant::now();
        while TcpStream::connect(origin).is_err() {
            let may_start = server.is_running() && start.elapsed() < START_TIMEOUT;
            ensure!(may_start, "the S3 server did not start\n{}", server.log_end());
            thread::sleep(Duration::from_millis(10));
        }

        let listener = TcpListener::bind("127.0.0.1:0")?;
        let is_closed = Arc::new(AtomicBool::new(false));
        let store = Self { address: listener.local_addr()?, is_closed, _server: server, dir };
        let is_closed = Arc::clone(&store.is_closed);
        thread::spawn(move || {
            let clients = listener.incoming().take_while(|_| !is_closed.load(Ordering::SeqCst));
            for client in clients.flatten() {
                thread::spawn(move || relay(&client, origin));
            }
        });
        Ok(store)
    }

    /// `$STORE` has the flags of `quorate`. `$CURL` is curl with credentials, and `$BUCKET` the URL for it.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        let url = format!("http://{}", self.address);
        let curl = format!(
            "curl -q --fail --no-progress-meter --aws-sigv4 aws:amz:{REGION}:s3 --user {ACCESS_KEY}:{SECRET_KEY} \
             -H x-amz-content-sha256:UNSIGNED-PAYLOAD -H Expect:"
        );
        vec![
            ("STORE", format!("--store s3://{BUCKET}/etcd --s3-endpoint {url}")),
            ("CURL", curl),
            ("BUCKET", format!("{url}/{BUCKET}")),
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET_KEY.to_owned()),
            ("AWS_REGION", REGION.to_owned()),
            ("AWS_EC2_METADATA_DISABLED", "true".to_owned()),
            ("NO_PROXY", "127.0.0.1".to_owned()),
            ("no_proxy", "127.0.0.1".to_owned()),
        ]
    }

    /// The directory in which every object is a file.
    pub fn bucket(&self) -> PathBuf {
        self.dir.path().join("s3").join(BUCKET)
    }

    /// The files of the objects whose names end with `suffix`, sorted.
    pub fn objects(&self, suffix: &str) -> Result<Vec<PathBuf>> {
        let mut files = files_below(&self.bucket())?;
        files.retain(|file| file.to_string_lossy().ends_with(suffix));
        files.sort();
        Ok(files)
    }

    pub fn clear(&self) -> Result<()> {
        fs::remove_dir_all(self.bucket())?;
        Ok(fs::create_dir(self.bucket())?)
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::SeqCst);
        // Wakes the thread that accepts connections.
        TcpStream::connect(self.address).ok();
    }
}

fn files_below(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        files.extend(if path.is_dir() { files_below(&path)? } else { vec![path] });
    }
    Ok(files)
}

/// In HTTP/1.1, a request begins with the first bytes that follow a response. The delay limits no bandwidth.
fn relay(client: &TcpStream, origin: SocketAddr) -> io::Result<()> {
    let server = &TcpStream::connect(origin)?;
    let has_responded = &AtomicBool::new(true);
    thread::scope(|scope| {
        scope.spawn(|| copy(server, client, || has_responded.store(true, Ordering::SeqCst)));
        copy(client, server, || {
            if has_responded.swap(false, Ordering::SeqCst) {
                thread::sleep(DELAY);
            }
        })
    })
}

fn copy(mut from: &TcpStream, mut to: &TcpStream, before_write: impl Fn()) -> io::Result<()> {
    to.set_nodelay(true)?;
    let mut buffer = vec![0; BUFFER_BYTES];
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        before_write();
        if to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    to.shutdown(Shutdown::Both)
}
