//! Reloads a listener's TLS files when they change. The files are checked before each handshake and on a timer.
//!
//! New files apply to new connections. Invalid files are logged once and otherwise ignored. If a certificate and its key
//! are replaced one after the other, they do not match for a moment, so an error is reported only after the files have
//! stopped changing.
//!
//! A dedicated thread reads the files, because a file system can hang and handshakes run on the threads that serve raft
//! and clients.

use super::error::TlsError;
use super::expiry::Expiry;
use super::material::{Contents, Material, read_files};
use super::options::TlsOptions;
use arc_swap::ArcSwap;
use quorate_metrics::Metrics;
use sha2::{Digest, Sha256};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};
use tokio::sync::oneshot;

/// The interval of the periodic check, which reports an invalid file even if no client connects.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A file modified more recently than this may change again without a change in its timestamps.
const SETTLED_AFTER: Duration = Duration::from_secs(2);
/// How long a handshake waits for the file check before it uses the certificates that are already loaded.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of handshakes that can wait for one file check.
const WAITERS_MAX: usize = 1024;

/// Device, inode, size, mtime and ctime, which reveal a change without reading the file.
type Stamp = Option<(u64, u64, u64, i64, i64)>;

/// The state of the files at the last check.
#[derive(Default)]
struct Seen {
    stamps: Vec<Stamp>,
    /// False while a file is so new that it has to be read again.
    is_settled: bool,
    digest_in_use: [u8; 32],
    /// The digest of the contents last reported as invalid.
    rejected_digest: Option<[u8; 32]>,
}

/// The current TLS configuration of the client or the peer listeners.
pub struct TlsReloader {
    options: TlsOptions,
    files: Vec<PathBuf>,
    current: ArcSwap<Material>,
    /// Asks the reload thread for a check. The thread drops the `oneshot::Sender` when the check is done.
    checks: SyncSender<oneshot::Sender<()>>,
    /// Set while a check is overdue, so that further handshakes do not wait for it.
    is_stalled: AtomicBool,
    metrics: Metrics,
}

impl std::fmt::Debug for TlsReloader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "TLS of the {} listener", self.options.listener)
    }
}

impl TlsReloader {
    /// Loads the files and starts the reload thread.
    pub fn open(options: TlsOptions, metrics: Metrics) -> Result<Arc<TlsReloader>, TlsError> {
        let files = options.files();
        let stamps = stamps(&files);
        let contents = read_files(&files);
        let material = Material::read(&options, &contents)?;
        let is_settled = is_settled(&stamps);
        let seen = Seen {
            stamps,
            is_settled,
            digest_in_use: digest(&files, &contents),
            rejected_digest: None,
        };
        let (checks, requests) = sync_channel(WAITERS_MAX);
        let reloader = Arc::new(TlsReloader {
            current: ArcSwap::from_pointee(material),
            checks,
            is_stalled: AtomicBool::new(false),
            options,
            files,
            metrics,
        });
        reloader.report_expiry();
        let weak = Arc::downgrade(&reloader);
        std::thread::Builder::new()
            .name("tls-reload".to_owned())
            .spawn(move || reload_files(&weak, &requests, seen))
            .map_err(|error| TlsError::Setup(format!("cannot start a thread: {error}")))?;
        Ok(reloader)
    }

    pub fn options(&self) -> &TlsOptions {
        &self.options
    }

    pub(super) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Returns the current certificates, after a check for changed files unless the file system hangs.
    pub(super) async fn material(&self) -> Arc<Material> {
        let (waiter, checked) = oneshot::channel();
        if self.checks.try_send(waiter).is_ok()
            && !self.is_stalled.load(Ordering::Relaxed)
            && tokio::time::timeout(CHECK_TIMEOUT, checked).await.is_err()
            && !self.is_stalled.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                door = self.options.listener,
                "reading the TLS files takes too long; using the certificates that are already loaded"
            );
        }
        self.current.load_full()
    }

    /// Reloads the files if their contents have changed. Invalid contents are reported once, after they have settled.
    fn check_files(&self, seen: &mut Seen) {
        let latest = stamps(&self.files);
        if seen.is_settled && seen.stamps == latest {
            return;
        }
        let contents = read_files(&self.files);
        let digest = digest(&self.files, &contents);
        seen.is_settled = is_settled(&latest);
        seen.stamps = latest;
        if digest == seen.digest_in_use {
            seen.rejected_digest = None;
            return;
        }
        if seen.rejected_digest == Some(digest) {
            return;
        }
        match Material::read(&self.options, &contents) {
            Ok(material) => {
                (seen.digest_in_use, seen.rejected_digest) = (digest, None);
                self.current.store(Arc::new(material));
                self.metrics
                    .tls
                    .reloads
                    .with_label_values(&[self.options.listener, "success"])
                    .inc();
                self.report_expiry();
                tracing::info!(
                    door = self.options.listener,
                    certificate_not_after = self.current.load().expiry.certificate,
                    "reloaded TLS files; new connections use them"
                );
            }
            Err(_) if !seen.is_settled => {}
            Err(error) => {
                seen.rejected_digest = Some(digest);
                self.metrics
                    .tls
                    .reloads
                    .with_label_values(&[self.options.listener, "failure"])
                    .inc();
                tracing::error!(
                    door = self.options.listener,
                    %error,
                    "TLS files have changed and cannot be used; keeping the previous certificates until the files are fixed"
                );
            }
        }
    }

    /// Exports the expiry times as metrics, and logs an error if one has passed.
    fn report_expiry(&self) {
        let (metrics, door) = (&self.metrics.tls, [self.options.listener]);
        let Expiry { certificate: not_after, ca } = self.current.load().expiry;
        metrics.certificate_ends.with_label_values(&door).set(not_after);
        match ca {
            Some(ca) => metrics.ca_ends.with_label_values(&door).set(ca),
            None => drop(metrics.ca_ends.remove_label_values(&door)),
        }
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        if u64::try_from(not_after).unwrap_or(0) < now.as_secs() {
            let what = if ca == Some(not_after) { "CA" } else { "certificate" };
            // Serve it anyway, as etcd does: some clients do not verify it, and it must not prevent a restart.
            tracing::error!(
                door = self.options.listener,
                certificate_not_after = not_after,
                "the {what} has expired, so clients and peers that verify it reject this member. Renew it; no restart is needed"
            );
        }
    }
}

/// Checks the files on request and periodically, until the reloader is dropped.
fn reload_files(
    reloader: &Weak<TlsReloader>,
    requests: &Receiver<oneshot::Sender<()>>,
    mut seen: Seen,
) {
    loop {
        let first = match requests.recv_timeout(CHECK_INTERVAL) {
            Err(RecvTimeoutError::Disconnected) => return,
            received => received.ok(),
        };
        // Collect the waiting handshakes before the check. One that arrives later must wait for the next check, because
        // the files may have changed in between.
        let waiters: Vec<_> =
            first.into_iter().chain(requests.try_iter().take(WAITERS_MAX)).collect();
        let Some(reloader) = reloader.upgrade() else { return };
        reloader.check_files(&mut seen);
        reloader.is_stalled.store(false, Ordering::Relaxed);
        drop(waiters);
    }
}

fn stamps(files: &[PathBuf]) -> Vec<Stamp> {
    let stamp = |path: &PathBuf| {
        let meta = std::fs::metadata(path).ok()?;
        let nanos = |seconds: i64, nanos: i64| seconds.wrapping_mul(1_000_000_000) + nanos;
        let modified = nanos(meta.mtime(), meta.mtime_nsec());
        Some((meta.dev(), meta.ino(), meta.len(), modified, nanos(meta.ctime(), meta.ctime_nsec())))
    };
    files.iter().map(stamp).collect()
}

/// Whether the files are old enough that any further change would alter their timestamps. If the clock jumps back, the
/// only effect is that the files are read more often.
fn is_settled(stamps: &[Stamp]) -> bool {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let limit = now.saturating_sub(SETTLED_AFTER).as_nanos() as i64;
    stamps.iter().flatten().all(|(.., changed)| *changed < limit)
}

fn digest(files: &[PathBuf], contents: &Contents) -> [u8; 32] {
    let mut sha = Sha256::new();
    for path in files {
        let (kind, bytes) = match contents.get(path) {
            Some(Ok(bytes)) => (0_u8, &bytes[..]),
            Some(Err(cause)) => (1, cause.as_bytes()),
            None => (2, &[][..]),
        };
        sha.update([kind]);
        sha.update((bytes.len() as u64).to_be_bytes());
        sha.update(bytes);
    }
    sha.finalize().into()
}

#[cfg(test)]
mod unit {
    use super::*;
    use crate::{Allowed, Pair, Version};
    use testbed::{Leaf, Pki};

    fn open(pair: &testbed::Pair) -> Arc<TlsReloader> {
        let options = TlsOptions {
            listener: "client",
            pair: Pair { cert: pair.cert.clone(), key: pair.key.clone() },
            client_pair: None,
            trusted_ca: None,
            client_cert_auth: false,
            crl: None,
            allowed: Allowed::Any,
            cipher_suites: Vec::new(),
            min_version: Version::Tls12,
            max_version: Version::Tls13,
            is_self_signed: false,
            checks_address: false,
            server_name: None,
        };
        TlsReloader::open(options, Metrics::new(false)).unwrap()
    }

    #[tokio::test]
    async fn the_next_handshake_sees_a_change() {
        let dir = tempfile::tempdir().unwrap();
        let pki = Pki::new(dir.path()).unwrap();
        let leaf = Leaf { file: "server", ..Leaf::default() };
        let reloader = open(&pki.issue(&leaf).unwrap());
        let before = reloader.material().await;
        assert!(Arc::ptr_eq(&before, &reloader.material().await), "nothing has changed");
        pki.issue(&leaf).unwrap();
        assert!(!Arc::ptr_eq(&before, &reloader.material().await));
        let reloads = &reloader.metrics.tls.reloads;
        assert_eq!(reloads.with_label_values(&["client", "success"]).get(), 1);
    }

    /// Invalid files are counted once, however often they are checked, and the next valid ones are loaded.
    #[tokio::test]
    async fn bad_files_change_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let pki = Pki::new(dir.path()).unwrap();
        let leaf = Leaf { file: "server", ..Leaf::default() };
        let pair = pki.issue(&leaf).unwrap();
        let reloader = open(&pair);
        let before = reloader.material().await;
        std::fs::write(&pair.key, "no key").unwrap();
        assert!(Arc::ptr_eq(&before, &reloader.material().await));
        let failures =
            || reloader.metrics.tls.reloads.with_label_values(&["client", "failure"]).get();
        let start = std::time::Instant::now();
        while failures() == 0 {
            assert!(start.elapsed() < Duration::from_secs(60), "the failure was never counted");
            assert!(Arc::ptr_eq(&before, &reloader.material().await));
            std::thread::sleep(Duration::from_millis(50));
        }
        for _ in 0..10 {
            reloader.material().await;
        }
        assert_eq!(failures(), 1);
        pki.issue(&leaf).unwrap();
        assert!(!Arc::ptr_eq(&before, &reloader.material().await));
    }
}
