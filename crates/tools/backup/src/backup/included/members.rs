//! Reads the units, settings and certificates of this host's members.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use quorate_host::installation::syntax::parse_unit;
use quorate_host::installation::{
    Accounts, Control, Installation, Owner, detect, host_root, is_held_by_recovery,
    member_certificates, read_service,
};

use super::archive::is_private;
use crate::format::member_files::{MemberFile, MemberFiles, is_in_unit_directory, is_installable};

const OTHERS_READ: u32 = 0o004;

/// Certificates and keys are read only if `included` has them.
///
/// # Errors
/// A file cannot be read. An incomplete set must not replace a complete one in the store.
pub(super) fn read(included: &[PathBuf]) -> Result<Vec<MemberFiles>, String> {
    // A recovery is editing the settings, or the paths are not those of this host's services.
    if host_root() != Path::new("/") || is_held_by_recovery(&host_root()) {
        return Ok(Vec::new());
    }
    let mut members = Vec::new();
    for member in detect().installations {
        if let Control::Systemd { unit } = &member.control
            && member.container.is_none()
            && !member.has_unknown_settings
        {
            members.push(read_member(&member, unit, included)?);
        }
    }
    Ok(members)
}

fn read_member(
    member: &Installation,
    unit: &str,
    included: &[PathBuf],
) -> Result<MemberFiles, String> {
    let service = read_service(&host_root(), unit).map_err(|problem| problem.to_string())?;
    let program = service.and_then(|service| service.command.into_iter().next());
    let owner = member.owner.unwrap_or(Owner::ROOT);
    let accounts = Accounts::read();
    let (user, group) = accounts.names(owner);

    let mut left_out = Vec::new();
    let mut read_all = |paths: Vec<PathBuf>, is_wanted: &dyn Fn(&Path) -> bool| {
        let mut files = Vec::new();
        for path in paths {
            let path = PathBuf::from_iter(path.components());
            if is_in_unit_directory(&path)
                && path.parent().is_some_and(|it| it.ends_with("service.d"))
            {
                // The system's drop-ins for all services are not the member's.
                continue;
            }
            if !is_wanted(&path) || !is_installable(&path, unit) {
                left_out.push(path);
                continue;
            }
            match read_file(&path, owner, &accounts) {
                Ok(file) => files.push(file),
                // Nobody could check a file that is not text.
                Err(error) if error.kind() == io::ErrorKind::InvalidData => left_out.push(path),
                Err(error) => return Err(format!("{}: {error}", path.display())),
            }
        }
        Ok::<_, String>(files)
    };
    // The rest of the evidence names processes.
    let evidence = member.evidence.iter().map(PathBuf::from).filter(|path| path.is_absolute());
    let settings = read_all(evidence.chain(member.start_script.clone()).collect(), &|_| true)?;
    let is_included = |path: &Path| included.iter().any(|above| path.starts_with(above));
    let certificates = read_all(member_certificates(member), &is_included)?;

    let mut directories = vec![member.data_dir.clone()];
    // The server creates its WAL beside that directory, and renames it.
    directories.extend(member.wal_dir.as_deref().and_then(Path::parent).map(Path::to_owned));
    directories.extend(working_directory(&settings));
    directories.retain(|directory| is_installable(directory, unit));
    directories.sort();
    directories.dedup();
    let files = MemberFiles {
        name: member.name.clone(),
        peer_urls: member.peer_urls.clone(),
        unit: unit.to_owned(),
        user,
        group,
        program: program.unwrap_or_default().into(),
        settings,
        certificates,
        directories,
        left_out,
    };
    files.check().map_err(|reason| format!("{unit} could not be installed again: {reason}"))?;
    Ok(files)
}

fn working_directory(settings: &[MemberFile]) -> Option<PathBuf> {
    let units = settings.iter().filter(|file| is_in_unit_directory(&file.path));
    let directive =
        units.flat_map(|file| parse_unit(&file.text)).rfind(|it| it.key == "WorkingDirectory")?;
    (!directive.value.contains('%')).then(|| Path::new(&directive.value).components().collect())
}

fn read_file(path: &Path, member: Owner, accounts: &Accounts) -> io::Result<MemberFile> {
    let mut metadata = fs::metadata(path)?;
    let mut mode = metadata.mode();
    // A key may be protected only by a directory above it, which a blank host lacks.
    let mut above = path.ancestors().skip(1).filter_map(|directory| fs::metadata(directory).ok());
    if mode & OTHERS_READ != 0
        && let Some(guard) = above.find(|directory| is_private(directory.mode()))
    {
        mode &= guard.mode() & 0o770;
        metadata = guard;
    }
    let (_, group) = accounts.names(Owner { uid: metadata.uid(), gid: metadata.gid() });
    Ok(MemberFile {
        path: path.to_owned(),
        is_members: metadata.uid() == member.uid,
        group,
        mode: mode & 0o777,
        text: fs::read_to_string(path)?,
    })
}
