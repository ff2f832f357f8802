//! The only pod of a Helm release, without Kubernetes. `pod.py` runs its commands, cut off from the test's servers.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use testbed::wait::{Polling, until};
use testbed::{Leaf, Pki, Process, programs, repository};

use super::text;

const COMMAND_TIMEOUT: Polling = Polling::secs(120).every_ms(100);

pub struct Pod {
    dir: TempDir,
}

impl Pod {
    pub fn install() -> Self {
        let pod = Self { dir: tempfile::tempdir().expect("a directory") };
        let pki = Pki::new(pod.dir.path()).expect("a CA");
        pki.issue(&Leaf { file: "api", ..Leaf::default() }).expect("a certificate");
        for name in ["volume", "store"] {
            fs::create_dir(pod.path(name)).expect("created");
        }
        pod.reinstall();
        pod
    }

    /// Loses the volume's data and the release's record. The store remains.
    pub fn reinstall(&self) {
        fs::remove_dir_all(self.path("volume")).expect("removed");
        fs::create_dir(self.path("volume")).expect("created");
        fs::write(self.path("record.json"), "{}").expect("written");
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn data_dir(&self) -> PathBuf {
        self.path("volume/data")
    }

    /// Starts the agent in the pod, with the store in `self.path("store")`.
    pub fn start(&self, arguments: &[&str]) -> Process {
        let script = repository().join("backup-agent/tests/it/support/pod.py");
        let store = self.path("store");
        let mut words = vec!["--net", "--pid", "--fork", "--kill-child", "--mount-proc"];
        words.extend(["python3", text(&script), text(self.dir.path()), text(programs::quorate())]);
        words.extend(arguments);
        words.extend(["--store", text(&store)]);
        let words: Vec<_> = words.into_iter().map(str::to_owned).collect();
        let mut process = Process::new("pod", self.dir.path(), Path::new("unshare"), &words);
        process.start().expect("started");
        process
    }

    /// Asserts the exit code, and returns what the command has printed.
    pub async fn run(&self, arguments: &[&str], code: i32) -> String {
        let mut process = self.start(arguments);
        until("the command to exit", COMMAND_TIMEOUT, async || !process.is_running()).await;
        let printed = process.log_text();
        assert_eq!(process.wait().expect("exited").code(), Some(code), "{printed}");
        printed
    }

    /// Runs the init container until it logs `message`, and returns that line. It must not let a server start.
    pub async fn wait_for_refusal(&self, flags: &[&str], message: &str) -> String {
        let process = self.start(&[&["backup", "pod", "prepare"], flags].concat());
        until(message, COMMAND_TIMEOUT, async || process.has_logged(message)).await;
        assert!(!self.data_dir().join("member").exists());
        assert!(!self.path("volume/member.yaml").exists());
        let log = process.log_text();
        log.lines().find(|line| line.contains(message)).expect("a line").to_owned()
    }
}
