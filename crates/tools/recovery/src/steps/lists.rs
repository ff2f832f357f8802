//! The steps of each mode, in order. A step that does not apply to a request is `None`.

use super::{Step, fence, hook, hosts, join, kubernetes, pods, present, restore, source, store};
use crate::in_place::InPlace;
use crate::in_pods::InPods;
use crate::request::Mode;
use crate::workspace::Workspace;

pub fn steps_of(workspace: &Workspace) -> Vec<Step<'_>> {
    let steps = match workspace.request.mode() {
        Mode::Manual => manual(workspace),
        Mode::InPlace(plan) => in_place(workspace, plan),
        Mode::Embedded(plan) => embedded(workspace, plan),
        Mode::Pods(plan) => in_pods(workspace, plan),
    };
    steps.into_iter().flatten().collect()
}

/// The operator moves the old data, so the survivor's export is stored before anything else changes.
fn manual(workspace: &Workspace) -> Vec<Option<Step<'_>>> {
    let request = &workspace.request;
    let mut steps = vec![
        Some(fence::check_all_stopped(workspace)),
        source::download(workspace),
        source::export_survivor(workspace, None),
        store::compare_and_upload_export(workspace),
        Some(restore::into_new_directory(workspace)),
    ];
    if request.is_online() {
        steps.push(Some(hook::start_first(workspace)));
        steps.extend((1..request.members.len()).map(|index| Some(hook::join(workspace, index))));
        steps.extend([Some(join::confirm(workspace)), store::take_first_backup(workspace)]);
    }
    steps
}

/// A backup is verified before anything is stopped, and uploads wait until the cluster serves again.
fn in_place<'a>(workspace: &'a Workspace, in_place: &'a InPlace) -> Vec<Option<Step<'a>>> {
    let others = 1..workspace.request.members.len();
    let mut steps = vec![
        source::download(workspace),
        Some(fence::check_no_quorum(workspace, in_place)),
        kubernetes::stop(workspace, in_place),
        Some(hosts::stop(workspace, in_place)),
        source::export_survivor(workspace, in_place.source()),
        store::compare_export(workspace),
        present::save(workspace),
        Some(hosts::set_aside(workspace, in_place)),
        Some(restore::in_place(workspace, &in_place.id, in_place.first())),
        Some(hosts::start_first(workspace, in_place)),
    ];
    steps.extend(others.map(|index| Some(hosts::join(workspace, in_place, index))));
    steps.extend([
        Some(join::confirm(workspace)),
        kubernetes::start(workspace, in_place),
        Some(fence::check_old_cluster_is_down(workspace, in_place)),
        store::upload_export(workspace),
        store::take_first_backup(workspace),
    ]);
    steps
}

/// As in place, but the backups do not wait for a pod that may never be scheduled.
fn in_pods<'a>(workspace: &'a Workspace, in_pods: &'a InPods) -> Vec<Option<Step<'a>>> {
    vec![
        source::download(workspace),
        Some(pods::check_no_quorum(workspace)),
        Some(pods::stop(workspace, in_pods)),
        source::export_survivor(workspace, None),
        store::compare_export(workspace),
        present::save(workspace),
        Some(pods::set_aside(workspace, in_pods)),
        Some(restore::in_place(workspace, &in_pods.id, in_pods)),
        Some(pods::start_first(workspace)),
        store::upload_export(workspace),
        store::take_first_backup(workspace),
        Some(pods::wait_for_others(workspace, in_pods)),
    ]
}

/// k3s and RKE2 manage their own members, so this starts none. The operator runs their cluster reset on the snapshot.
fn embedded<'a>(workspace: &'a Workspace, in_place: &'a InPlace) -> Vec<Option<Step<'a>>> {
    vec![
        source::download(workspace),
        Some(fence::check_no_quorum(workspace, in_place)),
        Some(hosts::stop(workspace, in_place).recheck(hosts::reject_restart(workspace, in_place))),
        source::export_survivor(workspace, in_place.source()),
        store::compare_export(workspace),
        present::save(workspace),
        Some(restore::prepare_snapshot(workspace, in_place)),
        store::upload_export(workspace),
    ]
}
