//! A real S3 server (`s3s-fs`) on loopback that verifies signatures and checksums, and can inject faults.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::service::service_fn;
use hyper::{Method, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use quorate_backup::store::S3Options;
use s3s::Body;
use s3s::auth::SimpleAuth;
use s3s::service::{S3Service, S3ServiceBuilder};
use tempfile::TempDir;
use tokio::net::TcpListener;

/// The bucket that the server starts with.
pub const BUCKET: &str = "backups";
pub const ACCESS_KEY: &str = "AKIAQUORATETEST";
pub const SECRET_KEY: &str = "a-secret-for-tests-only";

/// A second ID and secret, for a rotation. Only this server accepts them.
pub const NEXT_KEYS: (&str, &str) = ("AKIAQUORATENEXT", "the-next-secret-for-tests");

/// An injected fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    None,
    /// Every write after the first part is answered by 403, as when a credential expires.
    WritesRefused,
    /// Every third request is answered by 503 once, as an overloaded store does.
    Flaky,
    /// Every write is answered by 403.
    AllWritesRefused,
    /// The deletion of every tenth manifest is answered by 403.
    SomeManifestsStay,
    /// Every request waits, and is counted meanwhile.
    Distant,
    /// The first 32 deltas are answered by 503 four times each, as in a short outage.
    DeltasBusy,
}

/// For each method, how many requests wait, and the most that have waited at once.
type InFlight = Mutex<HashMap<Method, (usize, usize)>>;

/// The current fault, and how many requests it has counted: in all, and by path.
type Faults = Mutex<(Fault, u32, HashMap<String, u32>)>;

/// The server; stops with the test's runtime.
pub struct S3Server {
    pub url: String,
    root: TempDir,
    faults: Arc<Faults>,
    in_flight: Arc<InFlight>,
}

/// The environment variables with the credentials that all test S3 servers accept.
pub fn credentials() -> Vec<(String, String)> {
    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    vec![
        pair("AWS_ACCESS_KEY_ID", ACCESS_KEY),
        pair("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
        pair("AWS_EC2_METADATA_DISABLED", "true"),
    ]
}

/// Files that hold the same keys.
pub fn key_files(directory: &Path) -> (PathBuf, PathBuf) {
    let files = (directory.join("access-key"), directory.join("secret-key"));
    std::fs::write(&files.0, format!("{ACCESS_KEY}\n")).expect("a file");
    std::fs::write(&files.1, format!("{SECRET_KEY}\n")).expect("a file");
    files
}

/// Options that open a store at `url`, with key files in `directory`.
pub fn s3_options(url: &str, directory: &Path) -> S3Options {
    let key_files = Some(key_files(directory));
    S3Options { endpoint: Some(url.to_owned()), key_files, ..S3Options::default() }
}

impl S3Server {
    /// Starts a server with one empty bucket.
    pub async fn start() -> Self {
        let root = tempfile::tempdir().expect("a temporary directory");
        std::fs::create_dir(root.path().join(BUCKET)).expect("a bucket");
        let file_system = s3s_fs::FileSystem::new(root.path()).expect("a file system");
        let mut builder = S3ServiceBuilder::new(file_system);
        let mut auth = SimpleAuth::from_single(ACCESS_KEY, SECRET_KEY);
        auth.register(NEXT_KEYS.0.to_owned(), NEXT_KEYS.1.into());
        builder.set_auth(auth);
        let service = builder.build();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let faults = Arc::new(Mutex::new((Fault::None, 0, HashMap::new())));
        let in_flight = Arc::default();
        tokio::spawn(serve(listener, service, Arc::clone(&faults), Arc::clone(&in_flight)));
        Self { url, root, faults, in_flight }
    }

    /// Store URL of a prefix.
    pub fn store(&self, prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}")
    }

    /// Injects this fault from now on.
    pub fn set_fault(&self, fault: Fault) {
        *self.faults.lock().expect("the lock") = (fault, 0, HashMap::new());
    }

    /// The most requests that [`Fault::Distant`] has delayed at once since the last call.
    pub fn take_most_in_flight(&self, method: &Method) -> usize {
        let all = std::mem::take(&mut *self.in_flight.lock().expect("the lock"));
        all.get(method).map_or(0, |(_, most)| *most)
    }

    /// The file that holds an object.
    pub fn object_path(&self, key: &str) -> PathBuf {
        self.root.path().join(BUCKET).join(key)
    }
}

async fn serve(
    listener: TcpListener,
    service: S3Service,
    faults: Arc<Faults>,
    in_flight: Arc<InFlight>,
) {
    while let Ok((socket, _)) = listener.accept().await {
        let (service, faults) = (service.clone(), Arc::clone(&faults));
        let in_flight = Arc::clone(&in_flight);
        tokio::spawn(async move {
            let answer = service_fn(move |request: hyper::Request<_>| {
                let (service, faults) = (service.clone(), Arc::clone(&faults));
                let in_flight = Arc::clone(&in_flight);
                async move {
                    if faults.lock().expect("the lock").0 == Fault::Distant {
                        delay(&in_flight, request.method().clone()).await;
                    }
                    if let Some(status) = fault(&faults, &request) {
                        // Drain the request body first. Otherwise the client would see a broken connection
                        // instead of the error response.
                        let _ = request.into_body().collect().await;
                        let mut refused = Response::new(Body::empty());
                        *refused.status_mut() = status;
                        return Ok::<_, Infallible>(refused);
                    }
                    let answer = service.call(request.map(Body::from)).await;
                    Ok(answer.unwrap_or_else(|error| panic!("s3 server: {error:?}")))
                }
            });
            let builder = Builder::new(TokioExecutor::new());
            let _ = builder.serve_connection(TokioIo::new(socket), answer).await;
        });
    }
}

async fn delay(in_flight: &InFlight, method: Method) {
    let count = |change| {
        let mut all = in_flight.lock().expect("the lock");
        let (now, most) = all.entry(method.clone()).or_default();
        *now = now.saturating_add_signed(change);
        *most = (*most).max(*now);
    };
    count(1);
    tokio::time::sleep(Duration::from_millis(200)).await;
    count(-1);
}

fn fault(faults: &Faults, request: &hyper::Request<hyper::body::Incoming>) -> Option<StatusCode> {
    let (fault, n_counted, by_path) = &mut *faults.lock().expect("the lock");
    let is_write = request.method() == Method::PUT;
    let deletes_manifest =
        request.method() == Method::DELETE && request.uri().path().ends_with(".manifest.json");
    match fault {
        Fault::WritesRefused if is_write => {
            *n_counted += 1;
            (*n_counted > 1).then_some(StatusCode::FORBIDDEN)
        }
        Fault::AllWritesRefused if is_write => Some(StatusCode::FORBIDDEN),
        Fault::SomeManifestsStay if deletes_manifest => {
            *n_counted += 1;
            n_counted.is_multiple_of(10).then_some(StatusCode::FORBIDDEN)
        }
        Fault::DeltasBusy if request.uri().path().contains("/deltas/") => {
            let first = if by_path.len() < 32 { 0 } else { 4 };
            let n_requests = by_path.entry(request.uri().path().to_owned()).or_insert(first);
            *n_requests += 1;
            (*n_requests <= 4).then_some(StatusCode::SERVICE_UNAVAILABLE)
        }
        Fault::Flaky => {
            *n_counted += 1;
            (*n_counted % 3 == 2).then_some(StatusCode::SERVICE_UNAVAILABLE)
        }
        _ => None,
    }
}
