//! The `sd_notify` protocol of systemd and compatible service managers.
//!
//! The `sd-notify` crate is not used because it lacks abstract sockets, which container runtimes use.

use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// Without a service manager, all notifications succeed and do nothing.
#[derive(Clone, Debug, Default)]
pub struct ServiceManager {
    socket: Option<String>,
}

impl ServiceManager {
    /// Uses the socket in `NOTIFY_SOCKET`.
    pub fn from_env() -> ServiceManager {
        let socket = std::env::var("NOTIFY_SOCKET").ok().filter(|name| !name.is_empty());
        ServiceManager { socket }
    }

    pub fn is_present(&self) -> bool {
        self.socket.is_some()
    }

    /// Reports that startup is complete. `systemctl status` shows `status`.
    pub fn ready(&self, status: &str) -> io::Result<()> {
        match status {
            "" => self.send("READY=1"),
            status => self.send(&format!("READY=1\nSTATUS={}", one_line(status))),
        }
    }

    /// Updates the text that `systemctl status` shows.
    pub fn status(&self, status: &str) {
        self.send_best_effort(&format!("STATUS={}", one_line(status)));
    }

    /// Reports that shutdown has begun, so that a slow exit is not treated as a failure.
    pub fn stopping(&self) {
        self.send_best_effort("STOPPING=1");
    }

    /// Pings the watchdog. See [`ServiceManager::watchdog_timeout`].
    pub fn alive(&self) -> io::Result<()> {
        self.send("WATCHDOG=1")
    }

    /// The interval within which this process must ping the watchdog, if one is enabled.
    pub fn watchdog_timeout(&self) -> Option<Duration> {
        let variable = |name: &str| std::env::var(name).ok()?.parse::<u64>().ok();
        let is_ours =
            variable("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
        let time = variable("WATCHDOG_USEC").filter(|time| *time > 0 && is_ours);
        time.filter(|_| self.is_present()).map(Duration::from_micros)
    }

    /// Sends a message whose loss is harmless.
    fn send_best_effort(&self, message: &str) {
        if let Err(error) = self.send(message) {
            tracing::debug!(%error, "failed to notify init daemon");
        }
    }

    fn send(&self, message: &str) -> io::Result<()> {
        let Some(name) = &self.socket else { return Ok(()) };
        UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address(name)?).map(drop)
    }
}

/// A path, or on Linux an abstract socket name after `@`.
fn address(name: &str) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(abstract_name) = name.strip_prefix('@') {
        return <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(
            abstract_name,
        );
    }
    SocketAddr::from_pathname(name)
}

/// A newline would start another assignment in the protocol.
fn one_line(status: &str) -> String {
    status.replace(['\n', '\r'], " ")
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::os::linux::net::SocketAddrExt;

    #[test]
    fn notifies_path_and_abstract_sockets() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let named = format!("quorate-test-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&named).unwrap();
        let managers = [
            (path.to_str().unwrap().to_owned(), UnixDatagram::bind(&path).unwrap()),
            (format!("@{named}"), UnixDatagram::bind_addr(&address).unwrap()),
        ];
        for (socket, listener) in managers {
            let manager = ServiceManager { socket: Some(socket) };
            manager.ready("waiting\nSTOPPING=1").unwrap();
            let mut buffer = [0; 64];
            let n_read = listener.recv(&mut buffer).unwrap();
            assert_eq!(&buffer[..n_read], b"READY=1\nSTATUS=waiting STOPPING=1");
        }
        ServiceManager::default().ready("").unwrap();
    }
}
