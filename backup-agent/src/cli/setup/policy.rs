//! What the service does and when. The cluster's policy decides that, and flags and answers change the policy.

use clap::{Args, Command};
use jiff::Timestamp;
use quorate_advice::Flag;
use quorate_advice::text::{is_printable, printable};
use quorate_backup::cluster_policy::{KEEP_RULES, PolicySettings, SETTINGS};
use quorate_backup::error::{BackupError, Result};
use quorate_backup::policy::Schedule;
use quorate_backup::system::local_time_zone;

use super::dialogue::Dialogue;
use super::drills::{self, Drills};
use super::policy_request::{PolicyRequest, PolicyStore, Preview};
use super::settings::{Settings, turns_off};
use crate::cli::print;
use crate::cli::run::RunSettings;
use crate::daemon::DaemonOptions;

const DELTA_EVERY: &str = "10s";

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

/// A host that already has settings keeps them. The policy of a cluster that has one still wins.
pub(super) fn add_defaults(dialogue: &mut Dialogue) {
    for (flag, value) in [(Flag::DeltaEvery, DELTA_EVERY), (Flag::DrillSchedule, drills::WEEKLY)] {
        let is_set = [&dialogue.given, &dialogue.saved, &dialogue.settings]
            .iter()
            .any(|settings| settings.get(flag).is_some());
        if dialogue.installed.get(Flag::Store).is_none() && !is_set {
            dialogue.settings.set(flag, value);
        }
    }
}

/// Reads the policy on a host, and follows it.
pub(super) async fn read(dialogue: &mut Dialogue) -> Result<PolicyStore> {
    add_defaults(dialogue);
    let store = PolicyStore {
        store: dialogue.open_store(&dialogue.settings).await?,
        cluster_id: dialogue.report.cluster_id.clone(),
        place: dialogue.place.clone(),
    };
    let preview = store.preview(&request(dialogue)?).await?;
    follow(dialogue, preview)?;
    Ok(store)
}

/// What the flags and the answers so far ask of the cluster's policy.
pub(super) fn request(dialogue: &Dialogue) -> Result<PolicyRequest> {
    let mut requested = dialogue.given.clone();
    let mut kept = dialogue.settings.clone();
    for flag in SETTINGS.into_iter().filter(|flag| requested.get(*flag).is_some()) {
        kept.set(flag, "");
    }
    // A store's URL may have keep rules.
    let store = kept.get(Flag::Store).unwrap_or_default().to_owned();
    if dialogue.has_copied_settings {
        requested.set(Flag::Store, "");
    } else if requested.get(Flag::Store).is_some()
        || dialogue.installed.get(Flag::Store) != Some(&store)
    {
        requested.set(Flag::Store, store);
        kept.set(Flag::Store, "");
    }
    // An agent does not start with invalid settings, so it has not declared them.
    let previous = dialogue.installed.policy().ok().filter(|_| !dialogue.is_new_store());
    Ok(PolicyRequest {
        requested: requested.policy()?,
        kept: kept.policy()?,
        previous: previous.unwrap_or_default(),
        before: dialogue.policy.current.clone(),
        is_first: dialogue.policy.is_new,
        is_derived: dialogue.policy.is_derived,
    })
}

/// Takes the policy's values for all settings that are not requested, except for the keys.
pub(super) fn follow(dialogue: &mut Dialogue, policy: Preview) -> Result<()> {
    let own = dialogue.settings.policy()?;
    let defaults = defaults()?;
    let mut is_adopted = false;
    for flag in SETTINGS {
        if flag == Flag::EncryptTo || dialogue.given.get(flag).is_some() {
            continue;
        }
        let wanted = policy.wanted.get(flag).filter(|value| !turns_off(flag, value));
        if wanted.or(defaults.get(flag)) == own.get(flag).or(defaults.get(flag)) {
            continue;
        }
        let value = wanted.unwrap_or_default();
        if !value.chars().all(is_printable) {
            return Err(BackupError::refused(
                format!("the cluster's policy has {flag} \"{}\"", printable(value.as_bytes())),
                format!(
                    "Somebody else may be able to write to the store. Pass {flag} to replace the value."
                ),
            ));
        }
        dialogue.settings.set(flag, value);
        is_adopted = true;
    }
    if is_adopted {
        dialogue.report.line("Using the cluster's policy, from the store.");
    }
    dialogue.report.is_new_store = dialogue.is_new_store();
    dialogue.policy = policy;
    reject_idle_rules(dialogue)
}

/// A keep rule that was asked for must apply to at least one store.
fn reject_idle_rules(dialogue: &Dialogue) -> Result<()> {
    let Some(flag) = KEEP_RULES.into_iter().find(|rule| dialogue.given.get(*rule).is_some()) else {
        return Ok(());
    };
    let separate = separate_rules(dialogue);
    let has_urls_rules = request(dialogue)?.requested.has_store_rules();
    match separate.first() {
        Some((store, rules))
            if separate.len() == dialogue.settings.locations().len() && !has_urls_rules =>
        {
            Err(BackupError::refused(
                format!(
                    "{flag} would not apply, because the policy has separate rules for {store}: {rules}"
                ),
                format!("To remove those, pass {} '{store}?keep-last=0' too.", Flag::Store),
            ))
        }
        _ => Ok(()),
    }
}

/// The stores that have separate keep rules, each with those in words.
fn separate_rules(dialogue: &Dialogue) -> Vec<(String, String)> {
    let with_rules = |store: String| {
        let options = dialogue.policy.wanted.rules_of_store(&store)?;
        let words = options.replace("keep-", "").replace('=', " ").replace('&', ", ");
        Some((store, printable(words.as_bytes())))
    };
    dialogue.settings.locations().iter().map(ToString::to_string).filter_map(with_rules).collect()
}

/// The values that the flags have if they are not set.
fn defaults() -> Result<PolicySettings> {
    let command = RunSettings::augment_args(Command::new("run"));
    PolicySettings::of(
        command
            .get_arguments()
            .filter_map(|arg| Some((arg.get_long()?, arg.get_default_values().first()?.to_str()?))),
    )
}

/// The plan's lines about what the request does to the cluster's other hosts, and to its backups.
pub(super) fn describe_changes(dialogue: &Dialogue) -> Result<Vec<String>> {
    let policy = &dialogue.policy;
    let requested = request(dialogue)?.requested;
    let defaults = defaults()?;
    let mut lines = Vec::new();
    for flag in SETTINGS.into_iter().filter(|_| !policy.is_new) {
        // The others are edits of this host's settings that its agent has not declared yet.
        let is_stored = !policy.is_derived && flag != Flag::EncryptTo;
        let edited = if is_stored { policy.wanted.get(flag) } else { None };
        let Some(new) = requested.get(flag).or(edited) else { continue };
        let old = policy.value(flag).or(defaults.get(flag).map(str::to_owned));
        if old.as_deref().map_or_else(|| turns_off(flag, new), |old| old == new) {
            continue;
        }
        lines.push(match flag {
            Flag::EncryptTo if turns_off(flag, new) => {
                "stop encrypting, which every host must be told".to_owned()
            }
            Flag::EncryptTo => "encrypt to a new key, which every host must get".to_owned(),
            _ => {
                let old = printable(old.as_deref().unwrap_or("off").as_bytes());
                format!("change {flag} from {old} to {new}, for every host")
            }
        });
    }
    let counts = [(policy.n_expiring_backups, "backup"), (policy.n_expiring_deltas, "delta")];
    for (count, what) in counts.into_iter().filter(|(count, _)| *count > 0) {
        let plural = if count == 1 { "" } else { "s" };
        lines.push(format!("DELETE {count} {what}{plural} that the current rules keep"));
    }
    if let Some(until) = policy.keep_before {
        lines.push(format!(
            "keep all backups up to {}, until you pass a --keep flag: their rules are unknown",
            print::time(until)
        ));
    }
    Ok(lines)
}

pub(super) fn configure(dialogue: &mut Dialogue) -> Result<()> {
    let question = "Record every change, for point-in-time recovery?";
    dialogue.offer(Flag::DeltaEvery, question, DELTA_EVERY)?;
    dialogue.drills = drills::configure(dialogue)?;
    Ok(())
}

fn describe_retention(dialogue: &Dialogue) -> String {
    let settings = &dialogue.settings;
    let rules = KEEP_RULES.iter().filter_map(|rule| {
        let value = settings.get(*rule).filter(|count| *count != "0")?;
        Some(format!("{} {value}", rule.name().trim_start_matches("keep-")))
    });
    let in_words = |rules: &str| match rules {
        "" => "keep all backups".to_owned(),
        rules => format!("keep {rules}, and delete the store's other backups"),
    };
    let separate = separate_rules(dialogue);
    let mut parts = Vec::new();
    if separate.len() < settings.locations().len() {
        parts.push(in_words(&Vec::from_iter(rules).join(", ")));
    }
    parts.extend(separate.iter().map(|(store, rules)| format!("in {store}, {}", in_words(rules))));
    parts.join("; ")
}

/// The lines of the plan, each with its label.
pub(super) fn describe(
    dialogue: &Dialogue,
    options: &DaemonOptions,
) -> Result<[(&'static str, String); 4]> {
    let settings = &dialogue.settings;
    let retention = describe_retention(dialogue);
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
    let drills = match (&options.rules.drills, &dialogue.drills) {
        (Some(schedule), Drills::Here { server, .. }) => format!(
            "{}, with {}; each waits for the next backup",
            in_words(schedule),
            server.display()
        ),
        (Some(schedule), Drills::Elsewhere(reason)) => format!(
            "{}, but not here: {reason}\n{:11}{}",
            in_words(schedule),
            "",
            reason.hint().unwrap_or_default().render(&dialogue.place)
        ),
        _ => "off (to test restores, pass --drill-schedule @weekly)".to_owned(),
    };
    let next = options.rules.schedule.next_delayed(Timestamp::now(), options.jitter)?;
    let next = next.to_zoned(local_time_zone()).strftime("%Y-%m-%d %H:%M %Z");
    let schedule = format!("{}, next at {next}", in_words(&options.rules.schedule));
    Ok([("Schedule", schedule), ("Retention", retention), ("Deltas", deltas), ("Drills", drills)])
}
