//! Installs a member's unit, settings and certificates from the store. It installs no program, and starts nothing.

use std::fs;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};

use quorate_backup::format::member_files::{MemberFile, MemberFiles};
use quorate_control::config_file::{create_parent, rename, with_suffix};
use quorate_control::program;
use quorate_control::state::{self, detect_members};
use quorate_control::supervisor::{enable_stopped, write_hold};
use quorate_etcd_files::datadir::DataDir;
use quorate_files::durable::{create_private_dir, set_mode, write_atomic};
use quorate_host::installation::{Accounts, Installation, Owner, member_certificates};
use quorate_net::{is_local, is_loopback};
use serde::{Deserialize, Serialize};

use crate::error::{RecoveryError, Result};
use crate::survivor::{is_empty, read_live};

/// Nobody else may change a file that the operator has confirmed.
const MODE_MAX: u32 = 0o755;

/// What a host lacks to run a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Needs {
    pub new: Vec<PathBuf>,
    /// These exist with another content, such as a package's default settings.
    pub replaced: Vec<PathBuf>,
    pub directories: Vec<PathBuf>,
    pub account: bool,
    /// If false, the member is installed, and lacks at most its certificates.
    pub unit: bool,
    /// Only the operator can install it.
    pub program: bool,
    /// The disk may have outlasted the system.
    pub has_data: bool,
}

impl Needs {
    pub fn is_empty(&self) -> bool {
        self.new.is_empty() && !self.unit
    }

    pub fn writes(&self, path: &Path) -> bool {
        self.new.iter().chain(&self.replaced).any(|known| known == path)
    }
}

fn is_missing(path: &Path) -> bool {
    path.symlink_metadata().is_err()
}

pub fn lacks_certificates(member: &Installation) -> bool {
    member_certificates(member).iter().any(|path| is_missing(path))
}

/// Changes nothing.
///
/// # Errors
/// This host has another address, or a member that must not be replaced.
pub fn inspect(files: &MemberFiles) -> Result<Needs> {
    let refusal = |what: String| RecoveryError::refused(what, "");
    if !files.peer_urls.iter().any(|url| is_local(url)) {
        return Err(refusal(format!("it lacks the address of {}", files.peer_urls.join(","))));
    }
    let missing = |all: &[MemberFile]| {
        Vec::from_iter(all.iter().map(|file| file.path.clone()).filter(|path| is_missing(path)))
    };
    let has_data = files.directories.iter().any(|directory| directory.join("member").exists());
    let installed = detect_members().installations;
    let differs = |file: &&MemberFile| {
        !is_missing(&file.path)
            && fs::read(&file.path).ok().as_deref() != Some(file.text.as_bytes())
    };
    let has_settings =
        missing(&files.settings).is_empty() && !files.settings.iter().any(|file| differs(&file));
    let is_same = |own: &&Installation| {
        own.peer_urls.iter().any(|url| files.peer_urls.contains(url))
            && (has_settings || !may_be_unconfigured(own))
    };
    if let Some(own) = installed.iter().find(is_same) {
        let new = if lacks_certificates(own) { missing(&files.certificates) } else { Vec::new() };
        return Ok(Needs {
            new,
            has_data: own.data_dir.join("member").exists(),
            ..Needs::default()
        });
    }
    let is_obstacle =
        |own: &&Installation| own.control.unit() != Some(files.unit.as_str()) || has_keys(own);
    if let Some(other) = installed.iter().find(is_obstacle) {
        return Err(refusal(format!("it has another member: {other}")));
    }
    Ok(Needs {
        new: [missing(&files.settings), missing(&files.certificates)].concat(),
        replaced: files.files().filter(differs).map(|file| file.path.clone()).collect(),
        directories: files.directories.iter().filter(|path| is_missing(path)).cloned().collect(),
        account: Accounts::read().owner(&files.user, &files.group).is_none(),
        unit: true,
        program: files.program.is_absolute()
            && !files.program.exists()
            && files.files().all(|file| file.path != files.program),
        has_data,
    })
}

/// A cluster of one member may have the same default peer URL, so that does not show whose settings these are.
pub fn may_be_unconfigured(member: &Installation) -> bool {
    member.peer_urls.iter().all(|url| is_loopback(url)) && !has_keys(member)
}

/// A package starts its member when it is installed, so that one has data, but no keys. Unreadable data may have some.
fn has_keys(member: &Installation) -> bool {
    let data_dir = DataDir::new(&member.data_dir, member.wal_dir.as_deref());
    data_dir.member().exists()
        && !read_live(&data_dir).is_ok_and(|(facts, _)| is_empty(&data_dir, &facts))
}

/// Does only what the operator has confirmed as `needs`. `id` is part of the names under which replaced files are kept.
pub fn install(id: &str, files: &MemberFiles, needs: &Needs) -> Result<()> {
    let _lock = state::lock()?;
    if needs.account {
        create_account(files)?;
    }
    let accounts = Accounts::read();
    let owner = accounts.owner(&files.user, &files.group).unwrap_or(Owner::ROOT);
    for directory in needs.directories.iter().filter(|path| is_missing(path)) {
        create_parent(directory)?;
        create_private_dir(directory)?;
        set_owner(directory, owner)?;
    }
    // Until a recovery has given it data, a reboot would make the member found an empty cluster.
    if needs.unit {
        write_hold(&files.unit)?;
    }
    // The unit comes last, so that an interrupted run leaves no member that looks installed.
    let all = files.certificates.iter().chain(files.settings.iter().rev());
    for file in all.filter(|file| needs.writes(&file.path)) {
        let kept = with_suffix(&file.path, &format!(".before-{id}"));
        if needs.replaced.contains(&file.path) && is_missing(&kept) {
            rename(&file.path, &kept)?;
        }
        if is_missing(&file.path) {
            let uid = if file.is_members { owner.uid } else { Owner::ROOT.uid };
            let group = accounts.owner("0", &file.group).unwrap_or(Owner::ROOT);
            create_parent(&file.path)?;
            write_atomic(&file.path, file.text.as_bytes())?;
            set_owner(&file.path, Owner { uid, gid: group.gid })?;
            set_mode(&file.path, file.mode & MODE_MAX)?;
        }
    }
    if needs.unit {
        enable_stopped(&files.unit)?;
    }
    Ok(())
}

fn create_account(MemberFiles { user, group, .. }: &MemberFiles) -> Result<()> {
    program::run("groupadd", &["--system", "--force", group.as_str()])?;
    if Accounts::read().owner(user, group).is_none() {
        let options = ["--system", "--home-dir=/", "--shell=/usr/sbin/nologin", "--gid"];
        program::run("useradd", &[&options[..], &[group.as_str(), user.as_str()]].concat())?;
    }
    Ok(())
}

fn set_owner(path: &Path, Owner { uid, gid }: Owner) -> Result<()> {
    chown(path, Some(uid), Some(gid)).map_err(RecoveryError::io("set the owner of", path))
}
