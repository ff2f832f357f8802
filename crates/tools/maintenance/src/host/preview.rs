//! Checks a change against a member's files and its release, and says what it would touch. Nothing is changed.

use std::path::{Path, PathBuf};

use quorate_advice::Hint;
use quorate_advice::text::printable;
use quorate_control::edit::{Change, Reconfiguration};
use quorate_control::state::state_dir;
use quorate_control::{MemberSetup, is_mount_point};
use quorate_host::examination::settings::{self, Form};
use quorate_host::examination::{is_about_unknown_flag, is_ephemeral, restart_obstacles};
use quorate_host::installation::{
    Control, Installation, NextStart, Server, SettingSource, next_start,
};
use quorate_recovery::host::check_restore_space;
use serde::{Deserialize, Serialize};

use super::ownership::{check_binary, check_files};
use super::pending::{Pending, pending};
use super::turn::describe;
use crate::release::{Binary, Release};
use crate::{Error, Result};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Wanted {
    pub changes: Vec<Change>,
    /// What replaces its binary.
    pub new_server: Option<Server>,
    /// The size of its database, if that is to be converted for etcd.
    pub converted_bytes: Option<u64>,
    pub is_alone: bool,
    /// The members of its cluster on its host, including itself.
    pub neighbours: Vec<Installation>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Preview {
    /// As this member's files need them.
    pub changes: Vec<Change>,
    pub previous: Vec<Change>,
    /// It runs with all of them, and would start with them again.
    pub is_in_effect: bool,
    /// The settings to remove that neither it nor its release has.
    pub unknown: Vec<String>,
    /// What is edited.
    pub places: Vec<String>,
    /// What its next start would change anyway, such as a setting that was edited by hand.
    pub pending: Vec<String>,
    /// The binary that its supervisor runs, if that is a file on the host.
    pub binary: Option<PathBuf>,
    pub binary_release: Option<Release>,
    /// The command-line flags of its next start.
    pub flags: Vec<String>,
    pub note: Option<String>,
}

pub(super) fn preview(member: &Installation, wanted: &Wanted) -> Result<Preview> {
    check_supervisor(member)?;
    let setup = MemberSetup::read(member.clone())?;
    let changes = Vec::from_iter(wanted.changes.iter().map(|change| setup.adapted(change)));
    let edits = edits_for(&setup, &changes)?;
    let next = next_start(member).ok().flatten();
    let binary = next.as_ref().and_then(|next| next.program.clone());
    check_release_accepts(member, binary.as_deref(), &wanted.changes)?;
    check_files(&edits, &wanted.neighbours)?;
    let pending = pending(&setup, next.as_ref())?;
    check_pending(member, &pending, &changes)?;
    check_next_start(member, &pending.settings, &changes, wanted)?;
    if let Some(server) = wanted.new_server {
        check_binary(member, binary.as_ref(), server, &wanted.neighbours)?;
    }
    if let Some(n_bytes) = wanted.converted_bytes {
        check_conversion(&setup, n_bytes)?;
    }
    let previous = Vec::from_iter(changes.iter().map(|change| Change {
        name: change.name.clone(),
        value: setup.setting(&change.name).map(str::to_owned),
    }));
    let mut places = Vec::from_iter(edits.files.iter().map(|edit| edit.path.display().to_string()));
    places.extend(edits.container.iter().map(|_| "a new container".to_owned()));
    let is_asked = |edit: &&Change| changes.iter().any(|change| change.name == edit.name);
    let others = pending.settings.iter().filter(|edit| !is_asked(edit));
    let mut applied = Vec::from_iter(others.map(|edit| {
        let kind = if edit.value.is_some() { "" } else { "the removal of " };
        format!("{kind}--{}", printable(edit.name.as_bytes()))
    }));
    applied.extend(pending.image.iter().map(|(image, _)| format!("the image {image}")));
    let installed = binary.as_ref().and_then(|path| Binary::Installed(path, member).release().ok());
    let name = &member.name;
    Ok(Preview {
        // A process does not show what its config file had when it started.
        is_in_effect: member.pid.is_some()
            && previous == changes
            && places.is_empty()
            && !has_config_file(member),
        binary_release: installed.or(pending.image.and_then(|(_, release)| release)),
        flags: next.as_ref().map(flags_of).unwrap_or_default(),
        note: pending.unapplied.map(|reason| {
            format!("Edits of the Compose files of {name} are not applied: {reason}.")
        }),
        pending: applied,
        unknown: unknown_settings(&setup, &changes),
        changes,
        previous,
        places,
        binary,
    })
}

fn check_pending(member: &Installation, pending: &Pending, changes: &[Change]) -> Result<()> {
    let name = &member.name;
    match (&pending.image, &pending.unapplied) {
        _ if changes.is_empty() => Ok(()),
        // A failure could not be taken back.
        (Some((image, _)), _) => Err(Error::refused(
            format!("{name} would also start with another image, the present {image}"),
            "Apply that with `restart` first, or name the old image again.",
        )),
        (None, Some(reason)) if member.start_script.is_none() => Err(Error::refused(
            format!("cannot create the container of {name} again: {reason}"),
            "Correct its Compose files, and run this command again.",
        )),
        _ => Ok(()),
    }
}

fn check_supervisor(member: &Installation) -> Result<()> {
    if member.control != Control::Unmanaged || member.is_user_process() {
        return Ok(());
    }
    Err(Error::refused(
        format!("{} was started by hand, or by an unknown supervisor", member.name),
        "Restart it yourself. If the cluster has three voters or more, run `drain` on its host first.",
    ))
}

/// Whether its data would go with its container.
pub(super) fn has_no_volume(member: &Installation) -> bool {
    member.container.is_some()
        && (!member.has_data_on_host() || is_ephemeral(member, &member.data_dir))
}

fn has_config_file(member: &Installation) -> bool {
    let mut settings = member.settings.values();
    settings.any(|setting| matches!(setting.source, SettingSource::ConfigFile { .. }))
}

pub(super) fn edits_for(setup: &MemberSetup, changes: &[Change]) -> Result<Reconfiguration> {
    let member = &*setup.installation;
    let name = &member.name;
    if setup.is_embedded() && !changes.is_empty() {
        let kind = member.kind;
        let each = changes.iter().map(|change| match &change.value {
            Some(value) => format!("add `{}={value}` to", change.name),
            None => format!("remove `{}` from", change.name),
        });
        return Err(Error::refused(
            format!("{kind} writes the settings of {name}"),
            format!(
                "On each server, {} the list `etcd-arg` in the config.yaml of {kind}. Then use `restart`.",
                Vec::from_iter(each).join(", and ")
            ),
        ));
    }
    let edits = setup.edits_for(changes).map_err(|reason| {
        let each = Vec::from_iter(changes.iter().map(|change| change.written_for(setup)));
        let all = settings::of(member);
        let place = all.iter().find(|setting| setting.name == "data-dir").or(all.first());
        let place = place.map_or("its settings".to_owned(), |it| settings::place(member, it));
        Error::refused(
            format!("cannot edit the settings of {name}: {reason}"),
            format!(
                "Make this change in {place}, on each host: {}. Then use `restart`.",
                each.join(", ")
            ),
        )
    })?;
    let needs_new_container = edits.container.is_some()
        || (setup.compose().is_some() && member.start_script.is_none() && !changes.is_empty());
    if needs_new_container && has_no_volume(member) {
        return Err(Error::refused(
            format!("{name} would need a new container, but its data is not on a volume"),
            "Run `doctor` on its host, which shows how to give it one.",
        ));
    }
    Ok(edits)
}

/// Only the binary knows its flags and their syntax.
fn check_release_accepts(
    member: &Installation,
    installed: Option<&Path>,
    changes: &[Change],
) -> Result<()> {
    let assignments = changes.iter().filter(|change| change.value.is_some());
    let flags = Vec::from_iter(assignments.map(ToString::to_string));
    if flags.is_empty() {
        return Ok(());
    }
    let binary = match installed {
        Some(path) => Binary::Installed(path, member),
        // A stopped member goes first, and gets its old settings again if it does not start.
        None if member.pid.is_none() => return Ok(()),
        None => Binary::Running(member),
    };
    let name = &member.name;
    let release = binary.release().map_err(|reason| {
        let what = format!("cannot ask the binary of {name} about its flags: {reason}");
        Error::host(what, "Edit its settings yourself. Then use `restart`.")
    })?;
    binary.parse(&flags).map(drop).map_err(|reason| {
        let what = format!("{release} on {name} rejects the change: {reason}");
        Error::refused(what, "Correct the name or the value. Nothing was changed.")
    })
}

fn unknown_settings(setup: &MemberSetup, changes: &[Change]) -> Vec<String> {
    let member = &*setup.installation;
    let is_unknown = |name: &&String| {
        let parsed = || Binary::Running(member).parse(&[format!("--{name}=0")]);
        setup.setting(name).is_none()
            && !member.settings.contains_key(*name)
            && parsed().is_err_and(|reason| is_about_unknown_flag(&reason))
    };
    let removed = changes.iter().filter(|change| change.value.is_none());
    removed.map(|change| &change.name).filter(is_unknown).cloned().collect()
}

/// `pending` includes the edits of a Compose file, which the member's container does not show yet.
fn check_next_start(
    member: &Installation,
    pending: &[Change],
    changes: &[Change],
    wanted: &Wanted,
) -> Result<()> {
    let obstacles = |changes: &[Change]| {
        let all = pending.iter().chain(changes);
        restart_obstacles(
            member,
            &Vec::from_iter(all.map(|it| (it.name.as_str(), it.value.as_deref()))),
            wanted.new_server,
        )
    };
    let mut faults = obstacles(changes).into_iter();
    let Some(fault) = faults.find(|fault| !(fault.needs_peers && wanted.is_alone)) else {
        return Ok(());
    };
    let hint = if obstacles(&[]).contains(&fault) {
        Hint::template(&fault.fix).then(" Then run this command again.")
    } else {
        "Correct this command. Nothing was changed.".into()
    };
    Err(Error::refused(format!("cannot restart {}: {}", member.name, describe(&fault)), hint))
}

pub(crate) fn serves_v2(member: &Installation) -> bool {
    quorate_input::parse_bool(member.value("enable-v2")) == Some(true)
}

fn check_conversion(setup: &MemberSetup, n_bytes: u64) -> Result<()> {
    if serves_v2(&setup.installation) {
        return Err(Error::refused(
            format!("{} serves the v2 API, whose keys etcd would not get", setup.name()),
            "Save them (GET /v2/keys/?recursive=true), and run `set --remove enable-v2`. Then run this command again.",
        ));
    }
    let data_dir = setup.data_dir();
    let paths = [data_dir.member(), data_dir.snap(), data_dir.wal()];
    if let Some(path) = paths.iter().find(|path| path.is_symlink() || is_mount_point(path)) {
        return Err(Error::refused(
            format!(
                "cannot convert the data of {}: {} is a mount point or a link",
                setup.name(),
                path.display()
            ),
            "Point the member's --data-dir and --wal-dir at ordinary directories.",
        ));
    }
    check_restore_space(data_dir.root(), n_bytes)?;
    check_restore_space(&state_dir(), n_bytes)
}

pub(super) fn flags_of(next: &NextStart) -> Vec<String> {
    let known = next.flags.iter().filter_map(|name| Some((name, next.member.settings.get(name)?)));
    known.map(|(name, setting)| Form::Flag.assignment(name, &setting.value)).collect()
}
