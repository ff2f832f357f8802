//! What the service does and when: the offers of point-in-time recovery and drills, and the summary of the result.

use std::path::{Path, PathBuf};

use jiff::Timestamp;
use quorate_advice::Flag;
use quorate_backup::error::{BackupError, Result};
use quorate_backup::policy::Schedule;
use quorate_backup::restore::drill::SERVERS;
use quorate_backup::system::local_time_zone;
use quorate_host::installation::{detect, is_same_file};

use super::dialogue::Dialogue;
use super::settings::Settings;
use super::{sandbox, systemd};
use crate::cli::service::on_host;
use crate::daemon::DaemonOptions;

/// The PATH that systemd gives a service.
const SERVICE_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin";
/// The flags that make the service delete backups.
const RETENTION_RULES: [Flag; 6] = [
    Flag::KeepLast,
    Flag::KeepHourly,
    Flag::KeepDaily,
    Flag::KeepWeekly,
    Flag::KeepMonthly,
    Flag::KeepWithin,
];

/// Rejects an invalid schedule before any question is asked.
pub(super) fn check_schedules(settings: &Settings) -> Result<()> {
    let schedules = [Flag::Schedule, Flag::DrillSchedule, Flag::DefragSchedule];
    for expression in schedules.into_iter().filter_map(|flag| settings.get(flag)) {
        let expression = quorate_input::tidy(expression).value;
        Schedule::parse(expression, zone(settings))?.next_after(Timestamp::now())?;
    }
    Ok(())
}

fn zone(settings: &Settings) -> &str {
    quorate_input::tidy(settings.get(Flag::TimeZone).unwrap_or("UTC")).value
}

pub(super) fn can_decrypt(settings: &Settings) -> bool {
    settings.get(Flag::EncryptTo).is_none() || settings.get(Flag::IdentityFile).is_some()
}

pub(super) fn configure(dialogue: &mut Dialogue) -> Result<()> {
    let question = "Record every change, for point-in-time recovery?";
    dialogue.offer(Flag::DeltaEvery, question, "10s")?;
    let question = match dialogue.settings.get(Flag::DrillSchedule) {
        Some(_) => "Keep testing restores?",
        None => "Test a restore every week?",
    };
    dialogue.offer(Flag::DrillSchedule, question, "@weekly")?;
    if dialogue.settings.get(Flag::DrillSchedule).is_none() {
        return Ok(());
    }
    let prepared = match dialogue.place.workload() {
        // The image has a server.
        Some(_) => require_private_key(&dialogue.settings),
        None => prepare_drills(&mut dialogue.settings),
    };
    match prepared {
        // Backups are more urgent than drills, and the operator has typed the answers for them.
        Err(error) if dialogue.may_ask(Flag::DrillSchedule) => {
            dialogue.settings.set(Flag::DrillSchedule, "");
            dialogue.report.warn(format!(
                "{error}, so they stay off.\n  {}",
                error.hint().unwrap_or_default().render(&dialogue.place)
            ));
            Ok(())
        }
        result => result,
    }
}

fn require_private_key(settings: &Settings) -> Result<()> {
    if !can_decrypt(settings) {
        return Err(BackupError::refused(
            "drills need the private key of the backups",
            "Run setup again with --identity-file FILE. To keep the key elsewhere, pass --drill-schedule off.",
        ));
    }
    Ok(())
}

fn prepare_drills(settings: &mut Settings) -> Result<()> {
    require_private_key(settings)?;
    let own_path = std::env::var("PATH").unwrap_or_default();
    let current_dir = std::env::current_dir().unwrap_or_default();
    let is_usable =
        |file: &PathBuf| file.is_file() && (sandbox::can_read(file) || !systemd::is_running());
    let find = |name: &str, path: &str| {
        which::which_in_all(name, Some(path), &current_dir).ok()?.find(is_usable)
    };
    let server = match settings.get(Flag::ServerBinary) {
        Some(name) => {
            find(name, &format!("{own_path}:{SERVICE_PATH}")).ok_or_else(|| {
                BackupError::refused(
                    format!("drills need {name}, which the service cannot run"),
                    "Install it in /usr/local/bin with mode 755, and pass that path as --server-binary.",
                )
            })?
        }
        None if let Some(default) = SERVERS.iter().find_map(|name| find(name, SERVICE_PATH)) => {
            // A drill should show that the member's own server starts from the backup. The tarball installs a second one.
            let installed = SERVERS.iter().filter_map(|name| find(name, SERVICE_PATH));
            let mut others = installed.filter(|file| *file != default);
            let Some(own) = others.find(|file| is_running_server(file)) else { return Ok(()) };
            own
        }
        None => {
            let on_own_path = SERVERS.iter().find_map(|name| find(name, &own_path));
            let running = running_server();
            let installed =
                running.as_ref().and_then(|link| link.read_link().ok()).filter(is_usable);
            installed.or(on_own_path).ok_or_else(|| no_server(running.as_deref()))?
        }
    };
    settings.set_path(Flag::ServerBinary, Some(&server));
    Ok(())
}

fn is_running_server(file: &Path) -> bool {
    running_server().is_some_and(|link| is_same_file(file, &link))
}

/// The kernel's link to the binary of this host's member. It also leads into a container.
fn running_server() -> Option<PathBuf> {
    let pids = detect().installations.into_iter().filter_map(|member| member.pid);
    let mut links = pids.map(|pid| on_host(&format!("/proc/{pid}/exe")));
    links.find(|link| {
        link.read_link().is_ok_and(|file| SERVERS.iter().any(|name| file.ends_with(name)))
    })
}

fn no_server(running: Option<&Path>) -> BackupError {
    let hint = match running {
        Some(link) => format!(
            "Copy the member's, then run setup again: sudo install {} /usr/local/bin/etcd",
            link.display()
        ),
        None => {
            "Install the quorate-server package, or etcd in /usr/local/bin. Then run setup again."
                .to_owned()
        }
    };
    BackupError::refused("drills need a server binary on this host", hint)
}

/// The lines of the plan, each with its label.
pub(super) fn describe(
    settings: &Settings,
    options: &DaemonOptions,
) -> Result<[(&'static str, String); 4]> {
    let rules = RETENTION_RULES.iter().filter_map(|rule| {
        let value = settings.get(*rule).filter(|count| *count != "0")?;
        Some(format!("{} {value}", rule.name().trim_start_matches("keep-")))
    });
    let retention = match Vec::from_iter(rules).join(", ").as_str() {
        "" => "keep all backups".to_owned(),
        rules => format!("keep {rules}, and delete the store's other backups"),
    };
    let deltas = match settings.get(Flag::DeltaEvery) {
        Some(interval) if options.rules.delta_every.is_some() => format!("every {interval}"),
        _ => "off (for point-in-time recovery, pass --delta-every 10s)".to_owned(),
    };
    let in_words = |schedule: &Schedule| match schedule.expression() {
        "0 * * * *" | "@hourly" => "every hour".to_owned(),
        "@weekly" => "every week".to_owned(),
        expression if settings.get(Flag::TimeZone).is_none() => {
            format!("{expression} (UTC; see --time-zone)")
        }
        expression => format!("{expression} ({})", zone(settings)),
    };
    let drills = match &options.rules.drills {
        Some(schedule) => format!(
            "{}, with {}; each waits for the next backup",
            in_words(schedule),
            options.server_binary.display()
        ),
        None => "off (to test restores, pass --drill-schedule @weekly)".to_owned(),
    };
    let next = options.rules.schedule.next_delayed(Timestamp::now(), options.jitter)?;
    let next = next.to_zoned(local_time_zone()).strftime("%Y-%m-%d %H:%M %Z");
    let schedule = format!("{}, next at {next}", in_words(&options.rules.schedule));
    Ok([("Schedule", schedule), ("Retention", retention), ("Deltas", deltas), ("Drills", drills)])
}
