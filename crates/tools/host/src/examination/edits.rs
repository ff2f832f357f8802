//! Checks settings as the next start would. Those that a member runs with have been accepted.

use std::path::PathBuf;

use crate::installation::{
    Installation, NextStart, Server, SettingSource, host_root, is_same_file, null_separated,
};
use quorate_advice::text::printable;
use quorate_input::{parse_duration, parse_int, split_list};
use quorate_net::{MemberUrl, is_loopback, is_wildcard};

use crate::examination::fault::Fault;
use crate::examination::listeners;
use crate::examination::reasons::{
    ADVERTISE_URL, CONFLICT, INVALID_SETTING, LISTEN_NAME, NO_CERTIFICATE, Next, UNKNOWN_FLAG,
};
use crate::examination::settings::{self, place_of};

/// People write these with a unit, which no release accepts.
const INTEGERS: [&str; 8] = [
    "election-timeout",
    "heartbeat-interval",
    "max-request-bytes",
    "max-snapshots",
    "max-txn-ops",
    "max-wals",
    "quota-backend-bytes",
    "snapshot-count",
];
/// The server checks these only after it has parsed its flags.
const CHOICES: [(&str, &[&str]); 2] = [
    (COMPACTION_MODE, &["periodic", "revision"]),
    ("log-level", &["debug", "info", "warn", "warning", "error", "dpanic", "panic", "fatal"]),
];
const COMPACTION_MODE: &str = "auto-compaction-mode";
const RETENTION: &str = "auto-compaction-retention";
/// Each listener, with the setting that advertises it and the prefix of its TLS settings.
const LISTENERS: [(&str, &str, &str); 2] = [
    ("listen-client-urls", "advertise-client-urls", ""),
    ("listen-peer-urls", "initial-advertise-peer-urls", "peer-"),
];
const ELECTION_MS_MAX: u64 = 50_000;
/// The election timeout must be at least this many heartbeats.
const HEARTBEATS_MIN: u64 = 5;
/// Far more than any build of a server.
const PROGRAM_BYTES_MAX: u64 = 512 << 20;

/// The edits that the server would reject.
pub(crate) fn rejected(running: &Installation, next: &NextStart) -> Vec<Fault> {
    let member = &next.member;
    let mut faults = Vec::from_iter(unknown_flag(running, next));
    faults.extend(conflict(running, next));
    let is_untried = |name: &str| {
        running.value(name) != member.value(name)
            || (name == COMPACTION_MODE && running.server != member.server)
    };
    faults.extend(invalid(member, is_untried));
    faults
}

/// The values that every release of its server rejects, among the settings that no start has accepted yet.
pub(crate) fn invalid(member: &Installation, is_edited: impl Fn(&str) -> bool) -> Vec<Fault> {
    let has_new_listener = listeners::all(member).any(|(setting, _)| is_edited(setting));
    let mut faults = Vec::from_iter(listeners::overlap(member).filter(|_| has_new_listener));
    faults.extend(
        INTEGERS
            .into_iter()
            .filter(|name| is_edited(name))
            .filter_map(|name| not_a_number(member, name)),
    );
    faults.extend(
        raft_timeouts(member)
            .filter(|_| is_edited("election-timeout") || is_edited("heartbeat-interval")),
    );
    for (name, choices) in CHOICES {
        if is_edited(name) {
            faults.extend(not_a_choice(member, name, choices));
        }
    }
    if is_edited(RETENTION) {
        faults.extend(not_a_retention(member));
    }
    for (name, _, prefix) in LISTENERS {
        faults.extend(host_name(member, name).filter(|_| is_edited(name)));
        let has_new_tls = is_edited(name) || is_edited(&format!("{prefix}cert-file"));
        faults.extend(no_certificate(member, name, prefix).filter(|_| has_new_tls));
    }
    // With a config file, etcd uses its default instead.
    let needs_url =
        !member.value("listen-client-urls").is_empty() && member.value("config-file").is_empty();
    let (listen, advertise, _) = LISTENERS[0];
    if needs_url
        && member.value(advertise).is_empty()
        && (is_edited(listen) || is_edited(advertise))
    {
        faults.push(no_advertised_url(member));
    }
    faults
}

/// The edits with which it would start, and then fail its clients or its peers.
pub(crate) fn consequences(running: &Installation, next: &Installation) -> Vec<Fault> {
    let closed = LISTENERS
        .into_iter()
        .filter_map(|(listen, advertise, _)| closed_url(running, next, listen, advertise));
    closed.map(|fault| Fault { next: Next::Nothing, ..fault }).collect()
}

/// Proposes the listener that reaches furthest. For a wildcard, only the operator knows the address that clients use.
fn no_advertised_url(member: &Installation) -> Fault {
    let (listen, advertise, _) = LISTENERS[0];
    let listener =
        split_list(member.value(listen)).min_by_key(|url| is_loopback(url)).unwrap_or_default();
    let url = match MemberUrl::new(listener).http_parts() {
        Some((scheme, _, port)) if is_wildcard(listener) => format!("{scheme}://ADDRESS:{port}"),
        _ => printable(listener.as_bytes()),
    };
    let places = settings::Places::of(member);
    let place = places.get(listen);
    let fault = Fault::of(&ADVERTISE_URL);
    let line = place.form.assignment(advertise, &url);
    let fix = format!("{} For its listener, add {line} in {}.", fault.fix, place.text);
    fault.fix(fix)
}

fn in_settings(fault: Fault, member: &Installation, setting: &str) -> Fault {
    let fix = format!("{} Its settings are in {}.", fault.fix, place_of(member, setting));
    Fault { next: Next::Edit(setting.to_owned()), ..fault.fix(fix) }
}

/// Only the binary knows its flags, and a container's must not be run on the host. Every release has their names as text.
fn unknown_flag(running: &Installation, next: &NextStart) -> Option<Fault> {
    let process = PathBuf::from(format!("{}/proc/{}/exe", host_root().display(), running.pid?));
    let program = match &next.program {
        Some(program) => program,
        None if running.image == next.member.image => &process,
        None => return None,
    };
    let used = settings::running_flags(running.pid?)?;
    let mut new = next.flags.clone();
    if is_same_file(program, &process) {
        new.retain(|name| used.iter().all(|flag| flag.name != *name));
    }
    if new.is_empty() || program.metadata().ok()?.len() > PROGRAM_BYTES_MAX {
        return None;
    }
    let bytes = std::fs::read(program).ok()?;
    let has = |name: &str| memchr::memmem::find(&bytes, name.as_bytes()).is_some();
    // A wrapper or a compressed binary has none of the names.
    let name = new.iter().find(|name| has("listen-peer-urls") && !has(name))?;
    let fault = Fault::of(&UNKNOWN_FLAG).cause(format!("its release has no flag --{name}"));
    Some(in_settings(fault, &next.member, name))
}

/// etcd 3.3 accepts these, so one that the member runs with is no obstacle.
fn conflict(running: &Installation, next: &NextStart) -> Option<Fault> {
    let environment = null_separated(&host_root().join(format!("proc/{}/environ", running.pid?)))?;
    let flags = settings::running_flags(running.pid?)?;
    let is_new = |flag: &&String| {
        let variable = format!("{}=", settings::Form::Variable.name(flag));
        let has_variable = environment.iter().any(|it| it.starts_with(&variable));
        !has_variable || flags.iter().all(|used| used.name != **flag)
    };
    let flag = next
        .conflicts
        .iter()
        .find(is_new)
        .filter(|_| next.member.value("config-file").is_empty())?;
    let cause = format!("both --{flag} and {} are set", settings::Form::Variable.name(flag));
    Some(in_settings(Fault::of(&CONFLICT).cause(cause), &next.member, flag))
}

fn not_a_number(member: &Installation, name: &str) -> Option<Fault> {
    let value = member.value(name);
    // YAML has more ways to write a number.
    let is_yaml = matches!(member.settings.get(name)?.source, SettingSource::ConfigFile { .. });
    if value.is_empty()
        || parse_int(value).is_ok()
        || (is_yaml && value.replace('_', "").parse::<f64>().is_ok())
    {
        return None;
    }
    let fault = Fault::of(&INVALID_SETTING).cause(format!("--{name} is not a whole number"));
    Some(in_settings(
        fault.fix("Write only digits, without a suffix such as GB or ms."),
        member,
        name,
    ))
}

fn not_a_choice(member: &Installation, name: &str, choices: &[&str]) -> Option<Fault> {
    let value = member.value(name);
    // Quorate and etcd's logging library ignore the case, but etcd itself does not.
    let is_exact = name == COMPACTION_MODE && member.server == Server::Etcd;
    let value = if is_exact { value.to_owned() } else { value.to_ascii_lowercase() };
    if value.is_empty() || choices.contains(&value.as_str()) {
        return None;
    }
    let fault = Fault::of(&INVALID_SETTING)
        .cause(format!("--{name} has an unknown value"))
        .evidence(format!("It takes {}", choices.join(", ")))
        .fix("Choose one of those.");
    Some(in_settings(fault, member, name))
}

fn not_a_retention(member: &Installation) -> Option<Fault> {
    let value = member.value(RETENTION);
    if value.is_empty() || value.parse::<u64>().is_ok() || parse_duration(value).is_ok() {
        return None;
    }
    let fault = Fault::of(&INVALID_SETTING)
        .cause(format!("--{RETENTION} is neither a number nor a duration such as 30m or 72h"))
        .fix("Write a number, or use the unit s, m or h.");
    Some(in_settings(fault, member, RETENTION))
}

fn raft_timeouts(member: &Installation) -> Option<Fault> {
    let [heartbeat, election] = settings::raft_timeouts_ms(member)?;
    let is_valid = (heartbeat.saturating_mul(HEARTBEATS_MIN)..=ELECTION_MS_MAX).contains(&election);
    let fault = Fault::of(&INVALID_SETTING)
        .cause(format!(
            "an election timeout of {election} ms does not suit a heartbeat of {heartbeat} ms"
        ))
        .fix(format!(
            "Make it at least {HEARTBEATS_MIN} heartbeats, and at most {ELECTION_MS_MAX} ms."
        ));
    (!is_valid).then(|| in_settings(fault, member, "election-timeout"))
}

fn host_name(member: &Installation, setting: &str) -> Option<Fault> {
    let is_name = |url: &&str| {
        let url = MemberUrl::new(url);
        !url.is_unix() && listeners::is_host_name(&url)
    };
    let url = split_list(member.value(setting)).find(is_name)?;
    Some(in_settings(
        Fault::of(&LISTEN_NAME).evidence(format!("It would listen at {url}")),
        member,
        setting,
    ))
}

fn no_certificate(member: &Installation, setting: &str, prefix: &str) -> Option<Fault> {
    let is_set = |name: &str| !["", "false"].contains(&member.value(&format!("{prefix}{name}")));
    let is_lacking =
        member.value(setting).contains("https:") && !is_set("cert-file") && !is_set("auto-tls");
    is_lacking.then(|| in_settings(Fault::of(&NO_CERTIFICATE), member, setting))
}

/// A URL that others use now, and would go on using. Peers keep the registered one, whatever the settings advertise.
fn closed_url(
    running: &Installation,
    next: &Installation,
    listen: &str,
    advertise: &str,
) -> Option<Fault> {
    let serves = |member: &Installation, url: &str| {
        let wanted = MemberUrl::new(url);
        split_list(member.value(listen)).any(|own| {
            let listener = MemberUrl::new(own);
            (listener.scheme, listener.port) == (wanted.scheme, wanted.port)
                && (listener.host == wanted.host || is_wildcard(own) || wanted.ip().is_none())
        })
    };
    let is_peer = advertise.contains("peer");
    let used = if is_peer { &running.peer_urls } else { &running.advertised_client_urls };
    let is_kept = |url: &String| is_peer || next.advertised_client_urls.contains(url);
    let url = used.iter().find(|url| is_kept(url) && serves(running, url) && !serves(next, url))?;
    let fault = Fault::new(listen, format!("after a restart, it would no longer listen at {url}"))
        .evidence(format!("--{listen} is now {}", next.value(listen)))
        .fix(format!(
            "Unless you are moving it, add that URL to --{listen} in {}.",
            place_of(next, listen)
        ));
    Some(Fault { needs_peers: is_peer, ..fault })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::examination::samples::member;

    #[test]
    fn values_that_fail_only_at_the_start_are_invalid() {
        for (name, value, is_valid) in [
            ("log-level", "WARN", true),
            ("log-level", "inf", false),
            ("auto-compaction-mode", "revision", true),
            ("auto-compaction-mode", "periodc", false),
            ("auto-compaction-mode", "Periodic", false),
            (RETENTION, "1000", true),
            (RETENTION, "1h30m", true),
            (RETENTION, "1d", false),
        ] {
            let faults = invalid(&member(&[(name, value)]), |edited| edited == name);
            assert_eq!(faults.is_empty(), is_valid, "{name}={value}");
        }
    }

    #[test]
    fn only_etcd_rejects_a_compaction_mode_in_capitals() {
        let with = |server, mode| Installation { server, ..member(&[(COMPACTION_MODE, mode)]) };
        for (running, next, is_valid) in [
            (with(Server::Etcd, "periodic"), with(Server::Etcd, "Periodic"), false),
            (with(Server::Quorate, "periodic"), with(Server::Quorate, "Periodic"), true),
            (with(Server::Quorate, "periodic"), with(Server::Quorate, "Periodc"), false),
            (with(Server::Quorate, "Periodic"), with(Server::Etcd, "Periodic"), false),
            (with(Server::Quorate, "periodic"), with(Server::Etcd, "periodic"), true),
        ] {
            let case = format!("{:?} to {:?}", running.server, next.server);
            let next =
                NextStart { member: next, program: None, flags: Vec::new(), conflicts: Vec::new() };
            assert_eq!(rejected(&running, &next).is_empty(), is_valid, "{case}");
        }
    }

    #[test]
    fn a_missing_client_url_is_spelled_out() {
        for (listeners, url) in [
            ("http://localhost:4001", "http://localhost:4001"),
            ("http://127.0.0.1:9,http://192.0.2.1:9", "http://192.0.2.1:9"),
            ("http://0.0.0.0:9", "http://ADDRESS:9"),
        ] {
            let fix = no_advertised_url(&member(&[("listen-client-urls", listeners)])).fix;
            assert!(fix.contains(&format!("add --advertise-client-urls={url} in ")), "{fix}");
        }
    }
}
