//! Talks to systemd, or whatever started this program and named a socket for it (`sd_notify`, section "Notes").
//! The crate `sd-notify` knows no abstract sockets, which container runtimes name.

use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// The service manager, if there is one. Without one nothing happens, and that is no error.
#[derive(Clone, Debug, Default)]
pub struct ServiceManager {
    socket: Option<String>,
}

impl ServiceManager {
    /// The one that `NOTIFY_SOCKET` names.
    pub fn of_the_environment() -> ServiceManager {
        let socket = std::env::var("NOTIFY_SOCKET").ok().filter(|name| !name.is_empty());
        ServiceManager { socket }
    }

    /// Whether anybody listens.
    pub fn is_there(&self) -> bool {
        self.socket.is_some()
    }

    /// The program does its work; `status` is what `systemctl status` shows.
    ///
    /// # Errors
    /// The socket does not take it.
    pub fn ready(&self, status: &str) -> io::Result<()> {
        match status {
            "" => self.send("READY=1"),
            status => self.send(&format!("READY=1\nSTATUS={}", one_line(status))),
        }
    }

    /// What the program does now.
    pub fn status(&self, status: &str) {
        self.mention(&format!("STATUS={}", one_line(status)));
    }

    /// The program ends by itself, so that a slow end is no fault.
    pub fn stopping(&self) {
        self.mention("STOPPING=1");
    }

    /// A sign of life; see [`ServiceManager::watchdog_time`].
    ///
    /// # Errors
    /// The socket does not take it.
    pub fn alive(&self) -> io::Result<()> {
        self.send("WATCHDOG=1")
    }

    /// Time within which a sign of life is wanted from this very process, if any is.
    pub fn watchdog_time(&self) -> Option<Duration> {
        let variable = |name: &str| std::env::var(name).ok()?.parse::<u64>().ok();
        let is_ours =
            variable("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
        let time = variable("WATCHDOG_USEC").filter(|time| *time > 0 && is_ours);
        time.filter(|_| self.is_there()).map(Duration::from_micros)
    }

    /// Sends what the program goes on without.
    fn mention(&self, message: &str) {
        if let Err(error) = self.send(message) {
            tracing::debug!(%error, "failed to notify init daemon");
        }
    }

    fn send(&self, message: &str) -> io::Result<()> {
        let Some(name) = &self.socket else { return Ok(()) };
        UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address(name)?).map(drop)
    }
}

/// A path, or behind `@` a name that no file has: those are Linux's.
fn address(name: &str) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(abstract_name) = name.strip_prefix('@') {
        return <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(
            abstract_name,
        );
    }
    SocketAddr::from_pathname(name)
}

/// A second line would be a message of its own.
fn one_line(status: &str) -> String {
    status.replace(['\n', '\r'], " ")
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::os::linux::net::SocketAddrExt;

    /// The manager's socket gets the lines it expects, whether it has a path or only a name.
    #[test]
    fn the_manager_is_told() {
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
