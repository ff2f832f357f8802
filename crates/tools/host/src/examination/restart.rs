//! For a program that restarts a member: what would go wrong, with its files as they are and some settings changed.

use crate::examination::certificates::Checker;
use crate::examination::fault::{Fault, Weight};
use crate::examination::reasons::UNKNOWN_FLAG;
use crate::examination::{boot, erasure, outlook};
use crate::installation::{
    Host, Installation, NextStart, Server, Setting, SettingSource, next_start,
};

/// `changes` has the new values by flag name. `None` removes a setting. `new_server` replaces the member's binary.
pub fn restart_obstacles(
    running: &Installation,
    changes: &[(&str, Option<&str>)],
    new_server: Option<Server>,
) -> Vec<Fault> {
    let mut next = match next_start(running) {
        Ok(Some(next)) => next,
        Ok(None) => NextStart {
            member: Installation { pid: None, ..running.clone() },
            program: None,
            flags: Vec::new(),
            conflicts: Vec::new(),
        },
        Err(problem) => return vec![outlook::unreadable(&problem).at_next_start()],
    };
    next.member.server = new_server.unwrap_or(next.member.server);
    for (name, value) in changes {
        let old = next.member.settings.remove(*name);
        let Some(value) = value else {
            next.flags.retain(|flag| flag != name);
            continue;
        };
        let source = old.map_or(SettingSource::Flag { file: None }, |old| old.source);
        let setting = Setting { value: (*value).to_owned(), source };
        next.member.settings.insert((*name).to_owned(), setting);
    }
    let tls = Checker::new(running);
    // The member has this fault already, and a restart does not make it worse.
    let present = tls.lacks_client_usage();
    let mut faults = Vec::from_iter(erased_at_start(running));
    let volatile = outlook::volatile_data(running);
    faults.extend(outlook::at_next_start(running, Some(next), &tls, volatile.is_some(), &[]));
    faults.extend(volatile.filter(|fault| fault.weight != Weight::Note));
    faults.retain(|fault| Some(fault) != present.as_ref());
    faults
}

/// What would keep it from coming back with its data after a reboot of its host.
pub fn reboot_obstacles(running: &Installation) -> Vec<Fault> {
    let mut faults = restart_obstacles(running, &[], None);
    faults.extend(boot::unmounted_disk(running));
    faults.extend(boot::stays_down(running).filter(|fault| fault.weight != Weight::Note));
    faults
}

/// Whether a server says with this message that it does not have a flag.
pub fn is_about_unknown_flag(message: &str) -> bool {
    UNKNOWN_FLAG.matches(message)
}

/// Whether its unit or its script deletes its data before each start.
pub fn erased_at_start(member: &Installation) -> Option<Fault> {
    erasure::check(&Host::current(), member)
}
