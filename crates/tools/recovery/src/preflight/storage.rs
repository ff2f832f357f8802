//! Checks that a member's data is still there once its supervisor has stopped it.

use std::path::{Path, PathBuf};

use quorate_advice::shell::quote;
use quorate_control::config_file::with_suffix;
use quorate_control::{MemberSetup, is_mount_point};
use quorate_host::examination::{is_ephemeral, mount_of};

use crate::error::{RecoveryError, Result};

/// Fails if the data is in a container's own file system, or in a volume that does not outlast it.
pub fn check_storage(member: &MemberSetup) -> Result<()> {
    let own = &*member.installation;
    for (path, suffix) in [(Some(&own.data_dir), ""), (own.wal_dir.as_ref(), "-wal")] {
        let Some(path) = path else { continue };
        let Some((mount, below)) = mount_of(own, path) else { continue };
        // The engine mounts a volume with options, such as one on NFS, only while it is in use.
        let is_mounted_on_demand = mount.host.ends_with("_data") && is_mount_point(&mount.host);
        if !is_ephemeral(own, path) && !is_mounted_on_demand {
            continue;
        }
        let mut target =
            Path::new("/var/lib").join(format!("etcd-{}{suffix}", own.name.replace('/', "-")));
        while target.exists() {
            target = with_suffix(&target, "-new");
        }
        let (from, to) = (quote(path), quote(&target));
        let inside =
            quote(mount.container.components().chain(below.components()).collect::<PathBuf>());
        let place = member.settings_files().first().map(|file| format!(" in {}", file.display()));
        return Err(RecoveryError::refused(
            format!(
                "cannot stop {} safely: its data is not on a volume that outlasts its container",
                own.name
            ),
            format!(
                "Do not stop it yet. First copy its data:\n  sudo cp -a {from} {to}\n\
                 Then give it this volume{}, in place of any other at that path:\n  {to}:{inside}\n\
                 Start it with that volume, and run this command again.",
                place.unwrap_or_default()
            ),
        ));
    }
    Ok(())
}
