//! Translates a process's mounts to host paths, by comparing its `mountinfo` with the host's (proc_pid_mountinfo(5)).

use std::path::{Path, PathBuf};

use crate::installation::host::Host;
use crate::installation::installed::Mount;

pub(crate) struct MountTable(Vec<Entry>);

struct Entry {
    device: String,
    /// Which of the device's directories is mounted.
    root: PathBuf,
    mount_point: PathBuf,
    file_system: String,
}

/// Others, such as ZFS and network file systems, have their own ways to be mounted at boot.
const DISK_FILE_SYSTEMS: [&str; 3] = ["ext3", "ext4", "xfs"];

impl MountTable {
    pub fn read(process_dir: &Path) -> MountTable {
        let bytes = std::fs::read(process_dir.join("mountinfo")).unwrap_or_default();
        let path = |field: &str| {
            let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
            escapes.iter().fold(field.to_owned(), |text, (from, to)| text.replace(from, to)).into()
        };
        let entry = |line: &str| {
            let mut fields = line.split(' ').skip(2);
            let device = fields.next()?.to_owned();
            let root = path(fields.next()?);
            let mount_point = path(fields.next()?);
            let file_system = fields.skip_while(|field| *field != "-").nth(1).unwrap_or_default();
            Some(Entry { device, root, mount_point, file_system: file_system.to_owned() })
        };
        MountTable(String::from_utf8_lossy(&bytes).lines().filter_map(entry).collect())
    }

    /// A later mount hides an earlier one.
    fn entry_of(&self, path: &Path) -> Option<&Entry> {
        let containing = self.0.iter().filter(|entry| path.starts_with(&entry.mount_point));
        containing.max_by_key(|entry| entry.mount_point.components().count())
    }

    /// The mount point of a path that is on another local disk than the root directory.
    pub fn disk_of(&self, path: &Path) -> Option<PathBuf> {
        let entry = self.entry_of(path)?;
        let is_disk = DISK_FILE_SYSTEMS.contains(&entry.file_system.as_str());
        let root = Path::new("/");
        (is_disk && entry.root == root && entry.mount_point != root)
            .then(|| entry.mount_point.clone())
    }

    /// The device and the directory on it that a path leads to.
    fn locate(&self, path: &Path) -> Option<(&str, PathBuf)> {
        let entry = self.entry_of(path)?;
        Some((&entry.device, entry.root.join(path.strip_prefix(&entry.mount_point).ok()?)))
    }

    /// Whether this process has a different root file system than the host.
    pub fn is_container(&self, host_table: &MountTable) -> bool {
        let root = Path::new("/");
        self.locate(root).zip(host_table.locate(root)).is_some_and(|(ours, theirs)| ours != theirs)
    }

    /// The mounts that the host can reach. Outside a container, those that change no path are left out.
    pub fn translate(&self, host_table: &MountTable, host: &Host) -> Vec<Mount> {
        let is_container = self.is_container(host_table);
        // Find a host path for the same directory on the same device. Try the identical path first.
        let mount = |entry: &Entry| {
            let target = self.locate(&entry.mount_point)?;
            let leads_there = |path: &PathBuf| host_table.locate(path).as_ref() == Some(&target);
            let (device, directory) = &target;
            let on_device = host_table.0.iter().filter(|on_host| on_host.device == *device);
            let host_paths = on_device.filter_map(|on_host| {
                Some(on_host.mount_point.join(directory.strip_prefix(&on_host.root).ok()?))
            });
            let mut candidates = [entry.mount_point.clone()].into_iter().chain(host_paths);
            let path = candidates.find(leads_there)?;
            (is_container || path != entry.mount_point)
                .then(|| Mount { host: host.path(path), container: entry.mount_point.clone() })
        };
        self.0.iter().filter_map(mount).collect()
    }
}
