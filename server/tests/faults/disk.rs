//! Slow, hung and small disks. The first two need no privileges: `disk_shim.c` is preloaded into the members.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The files whose syncs are affected.
#[derive(Clone, Copy)]
pub enum Component {
    Wal,
    Backend,
}

impl Component {
    /// The name that both the shim and the server's log use.
    pub fn name(self) -> &'static str {
        match self {
            Component::Wal => "wal",
            Component::Backend => "backend",
        }
    }
}

/// Builds the shim in `directory` and returns the path of the library.
pub fn compile_shim(directory: &Path) -> PathBuf {
    let (source, library) = (directory.join("disk_shim.c"), directory.join("disk_shim.so"));
    fs::write(&source, include_str!("disk_shim.c")).unwrap();
    let mut compile = Command::new("cc");
    compile.args(["-O1", "-shared", "-fPIC", "-o"]).arg(&library).arg(source);
    let output = compile.output().expect("the disk fault tests need a C compiler, `cc`");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    library
}

/// The disk under one component of one member.
pub struct Disk {
    control: PathBuf,
}

impl Disk {
    pub fn new(root: &Path, member: &str, component: Component) -> Disk {
        Disk { control: root.join(format!("{member}.{}", component.name())) }
    }

    /// Makes every sync take `delay`.
    pub fn slow_down(&self, delay: Duration) {
        fs::write(&self.control, delay.as_millis().to_string()).unwrap();
    }

    /// Blocks every sync until [`Disk::recover`].
    pub fn hang(&self) {
        self.slow_down(Duration::from_secs(3600));
    }

    pub fn recover(&self) {
        fs::remove_file(&self.control).unwrap();
    }

    /// The path of every sync that has been delayed or blocked so far.
    pub fn delayed_syncs(&self) -> Vec<String> {
        let journal = fs::read_to_string(format!("{}.delayed", self.control.display()));
        journal.unwrap_or_default().lines().map(str::to_owned).collect()
    }
}

/// A small file system. It needs root, and is unmounted on drop.
pub struct Tmpfs(PathBuf);

impl Tmpfs {
    /// `size` has the syntax of the mount option, such as `16k`.
    pub fn mount(directory: &Path, size: &str) -> Tmpfs {
        run(Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={size}"), "none"])
            .arg(directory));
        Tmpfs(directory.to_owned())
    }

    /// Like [`Tmpfs::mount`], but keeps the directory's files.
    pub fn mount_with_contents(directory: &Path, size: &str) -> Tmpfs {
        let original = directory.with_extension("original");
        fs::rename(directory, &original).unwrap();
        fs::create_dir(directory).unwrap();
        let mounted = Tmpfs::mount(directory, size);
        run(Command::new("cp").arg("-aT").arg(&original).arg(directory));
        fs::remove_dir_all(original).unwrap();
        mounted
    }

    pub fn resize(&self, size: &str) {
        run(Command::new("mount").args(["-o", &format!("remount,size={size}")]).arg(&self.0));
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        Command::new("umount").arg("-l").arg(&self.0).status().ok();
    }
}

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}
