//! Saves the undo file on this computer when `restore-keys` runs in a pod, so that the file outlasts the pod.
//!
//! The agent sends the plan before its first write, and its progress before each further one.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_context::{Error, Result};

pub struct UndoFile {
    /// The value of `--undo-file`.
    typed: Option<PathBuf>,
    file: Option<File>,
}

impl UndoFile {
    pub fn new(typed: Option<&Path>) -> Self {
        Self { typed: typed.map(Path::to_owned), file: None }
    }

    /// Returns the file's full path. The pod only proposes a name: it cannot choose a directory, or replace a file.
    pub fn create(&mut self, proposed: &str) -> Result<String> {
        let path = match (&self.typed, Path::new(proposed).file_name()) {
            (Some(typed), _) => typed.as_path(),
            (None, Some(name)) if proposed.ends_with(".undo") => Path::new(name),
            _ => return Err(Error::failed(format!("{proposed:?} does not name an undo file"))),
        };
        let create = || {
            let path = std::path::absolute(path)?;
            let file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
            // `--resume` and `--undo` reject a locked file.
            file.try_lock()?;
            File::open(path.parent().unwrap_or(&path))?.sync_all()?;
            io::Result::Ok((file, path))
        };
        let (file, path) =
            create().map_err(|error| Error::failed(format!("{}: {error}", path.display())))?;
        self.file = Some(file);
        Ok(path.display().to_string())
    }

    pub fn append(&mut self, base64: &str) -> Result<()> {
        let file = self.file.as_mut().ok_or_else(|| Error::failed("no undo file is open"))?;
        let bytes = STANDARD.decode(base64).map_err(|error| Error::failed(error.to_string()))?;
        let written = file.write_all(&bytes).and_then(|()| file.sync_data());
        written.map_err(|error| Error::failed(error.to_string()))
    }
}
