//! Stops, configures and starts a member, in the way that its installation requires.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorate_cluster::plan::shell_word;
use quorate_installation::{Control, Product};

use super::container::Container;
use super::static_pod::KUBELET;
use super::survey::MemberSetup;
use super::{files, state, static_pod, systemd};
use crate::error::{AgentError, Result};
use crate::recover::edit::{FileEdit, Reconfiguration};
use crate::recover::survivor::is_in_use;
use crate::system::durable::{create_private_dir, write_atomic};

/// How long a stopped member may take to release its data.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

pub fn stop(id: &str, member: &MemberSetup) -> Result<String> {
    let installation = &member.installation;
    // Record that this recovery keeps the member stopped. Skip that for k3s and RKE2, which the operator restarts.
    if !matches!(installation.control, Control::Embedded { .. }) {
        state::hold(id, installation)?;
    }
    match &installation.control {
        Control::StaticPod { manifest } => {
            let current = location(member, manifest);
            if current != static_pod::location(manifest) {
                files::move_file(&current, &static_pod::parked(manifest))?;
            }
            static_pod::stop_member(manifest)?;
        }
        Control::Systemd { unit } => systemd::stop(unit)?,
        Control::Container { .. } => container(member).iter().try_for_each(|it| it.stop(id))?,
        Control::Embedded { product, unit, data_dir } => {
            systemd::systemctl(&["stop"], unit)?;
            // RKE2's etcd is a static pod, which outlives the unit and its kubelet.
            let manifest = data_dir.join("agent/pod-manifests/etcd.yaml");
            if *product == Product::Rke2 && manifest.exists() {
                static_pod::end_processes(&[manifest])?;
            }
        }
        Control::Unmanaged => {}
    }
    // The member has stopped only once its database lock is released, whatever the supervisor reports.
    let began = Instant::now();
    while is_in_use(&member.data_dir()) {
        if began.elapsed() >= RELEASE_TIMEOUT {
            return Err(AgentError::host(
                format!("a process still has {} open", installation.data_dir.display()),
                "Stop that process, then run this command again.",
            ));
        }
        std::thread::sleep(POLL);
    }
    Ok(format!("{} is stopped", installation.name))
}

fn container(member: &MemberSetup) -> Option<Container<'_>> {
    let Control::Container { runtime, name } = &member.installation.control else { return None };
    Some(Container { runtime, name, spec: member.container.as_deref()? })
}

/// Lets the member run again.
pub fn release(member: &MemberSetup, should_start: bool) -> Result<String> {
    match &member.installation.control {
        Control::StaticPod { manifest } => {
            // If the operator had stopped the member by moving its manifest, it returns to where they put it.
            let moved = member.installation.parked_manifest.as_ref().filter(|_| !should_start);
            static_pod::unpark(manifest, moved.unwrap_or(manifest))?;
            // A kubelet that has not reached an API server since it started never finishes deleting the old pod. That
            // blocks the start of the edited pod. On a replacement host, the kubelet may not be running at all.
            let restarted = should_start.then(|| systemd::systemctl(&["restart"], KUBELET));
            if let Some(Err(error)) = restarted {
                tracing::warn!(%error, "if the member does not start, restart the kubelet");
            }
        }
        Control::Systemd { unit } | Control::Embedded { unit, .. } => {
            systemd::release(unit, should_start)?
        }
        Control::Container { .. } => {
            container(member).iter().try_for_each(|it| it.release(should_start))?
        }
        Control::Unmanaged => {}
    }
    state::release()?;
    let name = &member.installation.name;
    Ok(if should_start { format!("{name} is started") } else { format!("{name} stays stopped") })
}

pub fn configure(id: &str, member: &MemberSetup, changes: &Reconfiguration) -> Result<String> {
    for edit in &changes.files {
        let (path, backup) = (location(member, &edit.path), backup_path(id, edit));
        let current = files::read(&path)?;
        if !backup.exists() {
            if current != edit.before {
                return Err(AgentError::refused(
                    format!("{} has changed since the plan was made", path.display()),
                    "Revert that change and run this command again, or roll back with --undo and start over.",
                ));
            }
            backup.parent().map(create_private_dir).transpose()?;
            write_atomic(&backup, edit.before.as_deref().unwrap_or_default().as_bytes())?;
        } else if current != edit.before {
            // Already edited. The operator may have corrected it since.
            continue;
        }
        files::write(&path, &edit.after)?;
    }
    if let Some((container, new)) = container(member).zip(changes.container.as_deref()) {
        container.replace(id, new)?;
    }
    Ok(format!("{} is configured", member.installation.name))
}

pub fn revert(id: &str, member: &MemberSetup, changes: &Reconfiguration) -> Result<()> {
    for edit in &changes.files {
        let (path, backup) = (location(member, &edit.path), backup_path(id, edit));
        if !backup.exists() {
            continue;
        }
        // Save the file before overwriting it, because the operator may have edited the file since.
        if let Some(current) = files::read(&path)?.filter(|it| Some(it) != edit.before.as_ref()) {
            write_atomic(&files::with_suffix(&backup, ".undone"), current.as_bytes())?;
        }
        match &edit.before {
            Some(before) => files::write(&path, before)?,
            None => files::remove(&path)?,
        }
    }
    container(member).iter().try_for_each(|it| it.revert(id))
}

/// The current path of a config file. A recovery or the operator may have moved a manifest.
pub fn location(member: &MemberSetup, path: &Path) -> PathBuf {
    match &member.installation.control {
        Control::StaticPod { manifest } if manifest == path => {
            let usual = static_pod::location(manifest);
            member.installation.parked_manifest.clone().filter(|_| !usual.exists()).unwrap_or(usual)
        }
        _ => path.to_owned(),
    }
}

/// The copy of a file from before the edit. It also records that the edit has begun.
fn backup_path(id: &str, edit: &FileEdit) -> PathBuf {
    state::path(&format!("before-{id}")).join(edit.path.strip_prefix("/").unwrap_or(&edit.path))
}

fn word(text: impl AsRef<Path>) -> String {
    shell_word(text.as_ref().as_os_str().as_encoded_bytes())
}

/// The manual equivalent of [`stop`].
pub fn describe_stop(control: &Control) -> String {
    match control {
        Control::StaticPod { manifest } => {
            format!("mv {} {}", word(manifest), word(static_pod::parked(manifest)))
        }
        Control::Systemd { unit } => format!(
            "systemctl stop {}   # {} keeps it stopped",
            word(unit),
            systemd::hold_drop_in(unit).display()
        ),
        Control::Embedded { unit, .. } => format!("systemctl stop {}", word(unit)),
        Control::Container { runtime, name } => {
            format!("{runtime} update --restart=no {0} && {runtime} stop {0}", word(name))
        }
        Control::Unmanaged => String::new(),
    }
}

/// The manual equivalent of [`release`].
pub fn describe_start(control: &Control) -> String {
    match control {
        Control::StaticPod { manifest } => {
            format!("mv {} {}", word(static_pod::parked(manifest)), word(manifest))
        }
        Control::Systemd { unit } | Control::Embedded { unit, .. } => {
            format!("systemctl start {}", word(unit))
        }
        Control::Container { runtime, name } => format!("{runtime} start {}", word(name)),
        Control::Unmanaged => String::new(),
    }
}

/// The command that shows why a member does not start.
pub fn log_command(control: &Control) -> String {
    match control {
        Control::StaticPod { .. } => "tail /var/log/pods/*etcd*/*/*.log".to_owned(),
        Control::Systemd { unit } | Control::Embedded { unit, .. } => {
            format!("journalctl -u {}", word(unit))
        }
        Control::Container { runtime, name } => format!("{runtime} logs {}", word(name)),
        Control::Unmanaged => String::new(),
    }
}
