//! A host's file system in a temporary directory, including `/proc`.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use quorate_host::installation::{Detection, Installation, detect_in};
use tempfile::TempDir;
use testbed::{Leaf, Pki};

pub const HOST_MOUNTS: &str = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n";

pub struct Fixture(TempDir);

/// An entry of `/proc`.
#[derive(Clone, Copy)]
pub struct Running<'a> {
    pub pid: u32,
    pub parent: u32,
    pub uids: [u32; 4],
    pub exe: &'a str,
    /// Separated by spaces, like `environment`.
    pub command: &'a str,
    pub environment: &'a str,
    pub dir: &'a str,
    pub cgroup: &'a str,
    pub mounts: &'a str,
    pub network: u32,
}

impl Default for Running<'_> {
    fn default() -> Self {
        Running {
            pid: 500,
            parent: 1,
            uids: [0; 4],
            exe: "/usr/bin/etcd",
            command: "etcd",
            environment: "",
            dir: "/srv",
            cgroup: "/user.slice/user-0.slice/session-1.scope",
            mounts: HOST_MOUNTS,
            network: 1,
        }
    }
}

impl Fixture {
    pub fn new() -> Self {
        let host = Self(TempDir::new().unwrap());
        host.write("/etc/hostname", "node1\n");
        let passwd = "root:x:0:0::/root:\netcd:x:113:120::/:\nmallory:x:4242:4242::/:\n";
        host.write("/etc/passwd", passwd);
        host.run(Running { pid: 1, exe: "/sbin/init", command: "init", ..Running::default() });
        host
    }

    pub fn running(process: Running<'_>) -> Self {
        let host = Self::new();
        host.run(process);
        host
    }

    pub fn path(&self, path: &str) -> PathBuf {
        self.0.path().join(path.trim_start_matches('/'))
    }

    /// Creates the parent directories, with modes that do not depend on the umask.
    fn place(&self, path: &str) -> PathBuf {
        let file = self.path(path);
        let dirs = Path::new(path).ancestors().skip(1).map(|dir| dir.to_str().unwrap());
        let missing = Vec::from_iter(dirs.filter(|dir| !self.path(dir).exists()));
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        missing.iter().for_each(|dir| self.chmod(dir, 0o755));
        file
    }

    pub fn write(&self, path: &str, text: &str) {
        fs::write(self.place(path), text).unwrap();
        self.chmod(path, 0o644);
    }

    pub fn link(&self, path: &str, target: &str) {
        symlink(target, self.place(path)).unwrap();
    }

    pub fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.place(to)).unwrap();
    }

    pub fn chmod(&self, path: &str, mode: u32) {
        fs::set_permissions(self.path(path), fs::Permissions::from_mode(mode)).unwrap();
    }

    pub fn add_data(&self, data_dir: &str) {
        self.write(&format!("{data_dir}/member/snap/db"), "");
    }

    pub fn enable(&self, unit: &str) {
        let link = format!("/etc/systemd/system/multi-user.target.wants/{unit}");
        self.link(&link, &format!("/lib/systemd/system/{unit}"));
    }

    /// Creates a CA whose certificate is at `path`.
    pub fn ca(&self, path: &str) -> Pki {
        let pki = Pki::new(&self.path("/issuer").join(path.replace('/', "_"))).unwrap();
        self.write(path, &fs::read_to_string(pki.ca()).unwrap());
        pki
    }

    /// Writes `STEM.crt` and `STEM.key`, or `STEM.pem` and `STEM-key.pem`.
    pub fn issue(&self, pki: &Pki, cert: &str, leaf: Leaf<'_>) {
        let pair = pki.issue(&Leaf { file: "leaf", ..leaf }).unwrap();
        let key = cert.replace(".pem", "-key.pem").replace(".crt", ".key");
        self.write(cert, &fs::read_to_string(pair.cert).unwrap());
        self.write(&key, &fs::read_to_string(pair.key).unwrap());
    }

    pub fn run(&self, process: Running<'_>) {
        let file = |name: &str| format!("/proc/{}/{name}", process.pid);
        let words = |text: &str| {
            text.split_whitespace().map(|word| format!("{word}\0")).collect::<String>()
        };
        let ids = process.uids.map(|uid| uid.to_string()).join("\t");
        let status = format!("Name:\tetcd\nPPid:\t{}\nUid:\t{ids}\nGid:\t{ids}\n", process.parent);
        self.write(&file("status"), &status);
        self.write(&file("comm"), "etcd\n");
        self.write(&file("cmdline"), &words(process.command));
        self.write(&file("environ"), &words(process.environment));
        self.write(&file("cgroup"), &format!("0::{}\n", process.cgroup));
        self.write(&file("mountinfo"), process.mounts);
        self.link(&file("exe"), process.exe);
        self.link(&file("cwd"), process.dir);
        self.link(&file("ns/net"), &format!("net:[{}]", process.network));
    }

    pub fn detect(&self) -> Detection {
        detect_in(self.0.path())
    }

    #[track_caller]
    pub fn single(&self) -> Installation {
        self.detect().single().unwrap()
    }

    /// The text of the error of `single`, with host paths.
    #[track_caller]
    pub fn error(&self) -> String {
        let error = self.detect().single().unwrap_err();
        self.shorten(&format!("{error}\nhint: {}", error.hint()))
    }

    /// One problem per line, with host paths.
    pub fn problems(&self) -> String {
        let lines: Vec<_> = self.detect().problems.iter().map(ToString::to_string).collect();
        self.shorten(&lines.join("\n"))
    }

    /// The CA, certificate and key, as host paths.
    #[track_caller]
    pub fn tls(&self) -> [String; 3] {
        let tls = self.single().tls.unwrap();
        [tls.ca, tls.cert, tls.key]
            .map(|file| self.shorten(file.unwrap_or_default().to_str().unwrap()))
    }

    fn shorten(&self, text: &str) -> String {
        text.replace(self.0.path().to_str().unwrap(), "")
    }
}

#[track_caller]
pub fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "expected {part:?} in:\n{text}");
}
