//! A machine's disk: in memory, with seeded latency, and able to hang, fill up and lose unsynced writes.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use quorate_etcd_files::disk::{Disk, File};
use quorate_etcd_files::lossy_disk::{LossyDisk, PowerLoss};

use super::random;
use super::threads::require_worker_thread;

/// How often a hung sync checks whether the disk is back.
const HANG_POLL: Duration = Duration::from_millis(50);

/// The files of the log and of the backend can be on different devices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Device {
    Wal,
    Backend,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    Slow,
    Hung,
    Full,
}

/// Clones share one disk.
#[derive(Clone, Debug, Default)]
pub struct SimulatedDisk {
    files: LossyDisk,
    /// The number of active faults, by device and kind.
    faults: Arc<[[AtomicU64; 3]; 2]>,
}

impl SimulatedDisk {
    /// The same files without latency and faults, for setting a machine up.
    pub fn direct(&self) -> Arc<dyn Disk> {
        Arc::new(self.files.clone())
    }

    pub fn inject(&self, device: Device, fault: DiskFault) {
        self.faults[device as usize][fault as usize].fetch_add(1, Relaxed);
    }

    pub fn repair(&self, device: Device, fault: DiskFault) {
        self.faults[device as usize][fault as usize].fetch_sub(1, Relaxed);
    }

    pub fn is_full(&self) -> bool {
        self.has(Device::Wal, DiskFault::Full) || self.has(Device::Backend, DiskFault::Full)
    }

    /// Loses all unsynced blocks, or a random part of them.
    pub fn lose_power(&self) {
        self.files
            .power_loss(random::pick(&[PowerLoss::All, PowerLoss::RandomBlocks(random::next())]));
    }

    fn has(&self, device: Device, fault: DiskFault) -> bool {
        self.faults[device as usize][fault as usize].load(Relaxed) > 0
    }

    /// Blocks the calling thread for the duration of a sync. If the machine crashes meanwhile, the writes are still unsynced.
    fn wait_for_sync(&self, device: Device) {
        require_worker_thread("synced the disk");
        let latency = if self.has(device, DiskFault::Slow) { 20..=200 } else { 0..=3 };
        quorate_threads::sleep(Duration::from_millis(random::between(latency)));
        while self.has(device, DiskFault::Hung) {
            quorate_threads::sleep(HANG_POLL);
        }
    }

    /// On a full disk, fails only some writes, because others overwrite blocks that are already allocated.
    fn allocate(&self, device: Device) -> io::Result<()> {
        require_worker_thread("wrote to the disk");
        match self.has(device, DiskFault::Full) && random::chance(30) {
            true => Err(io::ErrorKind::StorageFull.into()),
            false => Ok(()),
        }
    }

    fn wrap(&self, path: &Path, file: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(SimulatedFile { disk: self.clone(), device: device(path), file })
    }
}

fn device(path: &Path) -> Device {
    if path.iter().any(|part| part == "wal") { Device::Wal } else { Device::Backend }
}

impl Disk for SimulatedDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        require_worker_thread("opened a file");
        Ok(self.wrap(path, self.files.open(path)?))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.allocate(device(path))?;
        Ok(self.wrap(path, self.files.create(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.allocate(device(to))?;
        self.files.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        require_worker_thread("removed a file");
        self.files.remove_file(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.allocate(device(path))?;
        self.files.create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        require_worker_thread("listed a directory");
        self.files.list(path)
    }

    fn exists(&self, path: &Path) -> bool {
        require_worker_thread("looked for a file");
        self.files.exists(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.wait_for_sync(device(path));
        self.files.sync_dir(path)
    }
}

#[derive(Debug)]
struct SimulatedFile {
    disk: SimulatedDisk,
    device: Device,
    file: Arc<dyn File>,
}

impl File for SimulatedFile {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        require_worker_thread("read the disk");
        self.file.read_exact_at(buffer, offset)
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> bool {
        random::chance(50) && self.file.read_exact_at(buffer, offset).is_ok()
    }

    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        if let Err(error) = self.disk.allocate(self.device) {
            // A write that runs out of space can be partial.
            let written = random::between(0..=data.len() as u64) as usize / 512 * 512;
            self.file.write_all_at(&data[..written], offset)?;
            return Err(error);
        }
        self.file.write_all_at(data, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.wait_for_sync(self.device);
        self.file.sync_data()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.disk.allocate(self.device)?;
        self.file.set_len(length)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}
