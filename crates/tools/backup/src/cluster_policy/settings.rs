//! The settings that belong to a cluster and not to a host. They are kept as text, by flag name, so that a release carries
//! along those that it does not know.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Command, FromArgMatches, ValueEnum};
use jiff::{SignedDuration, Timestamp};
use quorate_advice::Flag;
use quorate_advice::text::printable;
use quorate_input::{split_list, tidy};
use serde::{Deserialize, Serialize};

use crate::error::{BackupError, Result};
use crate::format::encryption::{Keys, NO_ENCRYPTION};
use crate::policy::{RetentionPolicy, Schedule, is_off, parse_delta_interval, parse_with_unit};
use crate::store::{LOCK_DAYS_MAX, LockMode, ObjectLock, Replica, StoreList, StoreSpec};

pub const SETTINGS: [Flag; 15] = [
    Flag::Schedule,
    Flag::TimeZone,
    Flag::KeepLast,
    Flag::KeepHourly,
    Flag::KeepDaily,
    Flag::KeepWeekly,
    Flag::KeepMonthly,
    Flag::KeepWithin,
    Flag::KeepDeltas,
    Flag::KeepDisputedDays,
    Flag::DeltaEvery,
    Flag::DrillSchedule,
    Flag::EncryptTo,
    Flag::ObjectLockDays,
    Flag::ObjectLockMode,
];

/// Without any of them, every backup is kept.
pub const KEEP_RULES: [Flag; 6] = [
    Flag::KeepLast,
    Flag::KeepHourly,
    Flag::KeepDaily,
    Flag::KeepWeekly,
    Flag::KeepMonthly,
    Flag::KeepWithin,
];

/// Starts the name of the keep rules in one store's URL. The store follows.
const STORE_RULES: &str = "keep in ";
const NO_STORE_RULES: &str = "keep-last=0";
const OFF: &str = "off";
/// How many runs of two schedules are compared.
const RUNS_COMPARED: usize = 50;

/// Equal settings have equal text. A setting that is absent is undecided, and has its flag's default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicySettings(pub(super) BTreeMap<String, String>);

/// The settings as values.
#[derive(Clone, Debug)]
pub struct Rules {
    pub schedule: Schedule,
    /// An empty one prunes nothing.
    pub retention: RetentionPolicy,
    pub delta_every: Option<Duration>,
    pub drills: Option<Schedule>,
    pub lock: Option<ObjectLock>,
    /// By store. `None` is the decision that it has no separate rules.
    store_rules: BTreeMap<String, Option<RetentionPolicy>>,
}

impl Rules {
    /// The retention of one store. This host's URL counts only if the policy says nothing about that store.
    pub fn retention_in(&self, replica: &Replica) -> RetentionPolicy {
        let own = self.store_rules.get(&replica.store.describe()).unwrap_or(&replica.keep);
        self.retention.with_keep_rules_of(own.as_ref())
    }
}

impl PolicySettings {
    /// Takes flags by name, with their values. Ignores empty values, and the flags that belong to a host.
    pub fn of<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<Self> {
        let mut settings = Self::default();
        for (name, value) in pairs {
            let value = tidy(value).value;
            if value.is_empty() {
                continue;
            }
            if let Some(flag) = flag_named(name) {
                settings.set(flag, value)?;
            } else if name == Flag::Store.name() {
                settings.add_store_rules(&value.parse::<StoreList>()?.0);
            }
        }
        Ok(settings)
    }

    fn add_store_rules(&mut self, stores: &[StoreSpec]) {
        for store in stores {
            // Buckets of the same name at two providers cannot be told apart.
            let n_namesakes = stores.iter().filter(|it| it.location == store.location).count();
            if let Some(rules) = store.keep_options()
                && n_namesakes == 1
            {
                self.0.insert(format!("{STORE_RULES}{}", store.location), rules);
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, flag: Flag) -> Option<&str> {
        self.0.get(&flag.name()).map(String::as_str)
    }

    pub fn set(&mut self, flag: Flag, value: &str) -> Result<()> {
        self.0.insert(flag.name(), canonical(flag, tidy(value).value)?);
        Ok(())
    }

    /// Takes over every value that `other` has.
    pub fn extend(&mut self, other: &Self) {
        self.0.extend(other.0.clone());
    }

    /// Takes over those values of `other` that protect the cluster at least as well.
    pub fn strengthen(&mut self, other: &Self) {
        for (name, value) in &other.0 {
            if self.is_no_loss(name, value) {
                self.0.insert(name.clone(), value.clone());
            }
        }
        let names = self.0.keys().chain(other.0.keys()).filter(|name| is_store_rule(name));
        for name in Vec::from_iter(names.cloned()) {
            let store = &name[STORE_RULES.len()..];
            if self.rules_of_store(store).or(other.rules_of_store(store)).is_none() {
                // A copy of the common rules would not follow a later change of them.
                self.0.entry(name).or_insert_with(|| NO_STORE_RULES.to_owned());
            } else if let Some(rules) = other.keep_rules_under(&name) {
                self.0.insert(name.clone(), self.with_keep_rules(&name, &rules));
            }
        }
    }

    /// The keep rules that replace the common ones in this store, as in its URL.
    pub fn rules_of_store(&self, store: &str) -> Option<&str> {
        let options = self.0.get(&format!("{STORE_RULES}{store}"))?;
        matches!(parse_store_rules(options), Ok(Some(_))).then_some(options)
    }

    /// Makes this store's rules the common ones, so that flags can be added to them.
    pub fn narrow_to_store(&mut self, store: &str) -> Result<()> {
        let Some(options) = self.rules_of_store(store).map(str::to_owned) else { return Ok(()) };
        self.0.retain(|name, _| !is_keep_rule(name) && !is_store_rule(name));
        self.extend(&Self::of(options.split('&').filter_map(|rule| rule.split_once('=')))?);
        Ok(())
    }

    /// Returns whether it was set.
    pub fn remove(&mut self, flag: Flag) -> bool {
        self.0.remove(&flag.name()).is_some()
    }

    pub fn has_keep_rules(&self) -> bool {
        self.0.keys().any(|name| is_keep_rule(name))
    }

    pub fn has_store_rules(&self) -> bool {
        self.0.keys().any(|name| is_store_rule(name))
    }

    pub fn rules(&self) -> Result<Rules> {
        let zone = self.get(Flag::TimeZone).unwrap_or("UTC");
        let drills = self.get(Flag::DrillSchedule).filter(|cron| !is_off(cron));
        let delta_every = parse_delta_interval(self.get(Flag::DeltaEvery).unwrap_or(OFF));
        let mut store_rules = BTreeMap::new();
        for (name, options) in &self.0 {
            if let Some(store) = name.strip_prefix(STORE_RULES) {
                store_rules.insert(store.to_owned(), parse_store_rules(options)?);
            }
        }
        Ok(Rules {
            schedule: Schedule::parse(self.get(Flag::Schedule).unwrap_or(Schedule::HOURLY), zone)?,
            retention: self.retention()?,
            delta_every: delta_every.map_err(|why| invalid(Flag::DeltaEvery, why))?,
            drills: drills.map(|cron| Schedule::parse(cron, zone)).transpose()?,
            lock: self.lock()?,
            store_rules,
        })
    }

    /// Parsed as the flags are, so that their defaults and limits apply.
    fn retention(&self) -> Result<RetentionPolicy> {
        let command = RetentionPolicy::augment_args(Command::new("policy").no_binary_name(true));
        let command = command.mut_args(|arg| arg.env(None::<&str>));
        let names = command.get_arguments().filter_map(|arg| arg.get_long());
        let words = names.filter_map(|name| Some(format!("--{name}={}", self.0.get(name)?)));
        let words = Vec::from_iter(words);
        let matches = command.try_get_matches_from(words);
        matches.and_then(|matches| RetentionPolicy::from_arg_matches(&matches)).map_err(|error| {
            let text = error.to_string();
            let first = text.lines().next().unwrap_or_default().trim_start_matches("error: ");
            BackupError::configuration(printable(first.as_bytes()), "Correct the value.")
        })
    }

    pub fn lock(&self) -> Result<Option<ObjectLock>> {
        let days = self.get(Flag::ObjectLockDays).map_or(Ok(0), lock_days)?;
        let mode = self.get(Flag::ObjectLockMode).map_or(Ok(LockMode::default()), lock_mode)?;
        Ok((days > 0).then_some(ObjectLock { days, mode }))
    }

    /// The rules of a store's URL, raised so that they keep what that store keeps now. `name` is that of the store's rules.
    pub(super) fn widened(&self, name: &str, options: &str) -> String {
        match parse_store_rules(options) {
            Ok(Some(own)) => self.with_keep_rules(name, &own),
            _ => NO_STORE_RULES.to_owned(),
        }
    }

    /// The store's own rules, or else the common ones. `None` if it keeps everything.
    fn keep_rules_under(&self, name: &str) -> Option<RetentionPolicy> {
        let own = self.0.get(name).and_then(|options| parse_store_rules(options).ok()?);
        own.or_else(|| self.retention().ok()).filter(|rules| !rules.is_empty())
    }

    fn with_keep_rules(&self, name: &str, added: &RetentionPolicy) -> String {
        let Some(kept) = self.keep_rules_under(name) else { return NO_STORE_RULES.to_owned() };
        let counts =
            added.counts().into_iter().zip(kept.counts()).map(|(one, other)| one.max(other));
        let counts = KEEP_RULES.iter().zip(counts).filter(|(_, count)| *count > 0);
        let mut rules = Vec::from_iter(counts.map(|(rule, n)| format!("{}={n}", rule.name())));
        if let Some(within) = added.keep_within.max(kept.keep_within) {
            rules.push(format!("{}={}", Flag::KeepWithin.name(), duration_text(within)));
        }
        rules.join("&")
    }

    /// Whether the cluster would be protected at least as well with this value. False if that cannot be told.
    pub(super) fn is_no_loss(&self, name: &str, value: &str) -> bool {
        let mut changed = self.clone();
        changed.0.insert(name.to_owned(), value.to_owned());
        let (Ok(old), Ok(new)) = (self.rules(), changed.rules()) else { return false };
        match flag_named(name) {
            Some(Flag::Schedule) => longest_pause(&new.schedule) <= longest_pause(&old.schedule),
            Some(Flag::DrillSchedule) => {
                let pause = |drills: Option<Schedule>| {
                    drills.as_ref().map_or(SignedDuration::MAX, longest_pause)
                };
                pause(new.drills) <= pause(old.drills)
            }
            Some(Flag::DeltaEvery) => {
                new.delta_every.unwrap_or(Duration::MAX) <= old.delta_every.unwrap_or(Duration::MAX)
            }
            Some(Flag::TimeZone) => false,
            Some(Flag::EncryptTo) => value != NO_ENCRYPTION,
            Some(Flag::ObjectLockDays | Flag::ObjectLockMode) => {
                let strength = |lock: Option<ObjectLock>| lock.map(|lock| (lock.days, lock.mode));
                strength(new.lock) >= strength(old.lock)
            }
            Some(_) => new.retention.keeps_all_of(&old.retention),
            None => false,
        }
    }
}

fn flag_named(name: &str) -> Option<Flag> {
    SETTINGS.into_iter().find(|flag| flag.name() == name)
}

pub(super) fn is_keep_rule(name: &str) -> bool {
    KEEP_RULES.iter().any(|rule| rule.name() == name)
}

pub(super) fn is_store_rule(name: &str) -> bool {
    name.starts_with(STORE_RULES)
}

fn parse_store_rules(options: &str) -> Result<Option<RetentionPolicy>> {
    format!("file:///?{options}").parse::<StoreSpec>()?.keep()
}

fn longest_pause(schedule: &Schedule) -> SignedDuration {
    let next = |at: &Timestamp| schedule.next_after(*at).ok();
    let runs = std::iter::successors(next(&Timestamp::UNIX_EPOCH), next);
    let runs = Vec::from_iter(runs.take(RUNS_COMPARED));
    let pauses = runs.windows(2).map(|pair| pair[1].duration_since(pair[0]));
    pauses.max().unwrap_or(SignedDuration::MAX)
}

fn canonical(flag: Flag, value: &str) -> Result<String> {
    let duration = || parse_with_unit(value).map(duration_text).map_err(|why| invalid(flag, why));
    match flag {
        Flag::Schedule | Flag::TimeZone => Ok(value.to_owned()),
        Flag::DrillSchedule | Flag::DeltaEvery if is_off(value) => Ok(OFF.to_owned()),
        Flag::DrillSchedule => Ok(value.to_owned()),
        Flag::DeltaEvery => {
            let every = parse_delta_interval(value).map_err(|why| invalid(flag, why))?;
            let every = SignedDuration::try_from(every.unwrap_or_default());
            every.map(duration_text).map_err(|why| invalid(flag, why))
        }
        Flag::KeepWithin if value.eq_ignore_ascii_case(OFF) => Ok(OFF.to_owned()),
        Flag::KeepWithin | Flag::KeepDeltas => duration(),
        Flag::EncryptTo => {
            let keys = Keys::new(split_list(value).map(str::parse).collect::<Result<_>>()?, None)?;
            Ok(if keys.encrypts() { key_list(&keys.recipients()) } else { NO_ENCRYPTION.into() })
        }
        Flag::ObjectLockDays => Ok(lock_days(value)?.to_string()),
        Flag::ObjectLockMode => lock_mode(value).map(|_| value.to_lowercase()),
        _ => value.parse::<u32>().map(|count| count.to_string()).map_err(|why| invalid(flag, why)),
    }
}

/// The value of `encrypt-to` for these public keys.
pub(super) fn key_list(keys: &[String]) -> String {
    let mut keys = keys.to_vec();
    keys.sort();
    keys.dedup();
    keys.join(",")
}

pub(super) fn duration_text(duration: SignedDuration) -> String {
    let days = duration.as_hours() / 24;
    if days > 0 && duration == SignedDuration::from_hours(days * 24) {
        format!("{days}d")
    } else {
        format!("{duration:#}")
    }
}

fn lock_days(value: &str) -> Result<u32> {
    let days = value.parse().ok().filter(|days| *days <= LOCK_DAYS_MAX);
    days.ok_or_else(|| invalid(Flag::ObjectLockDays, format!("expected 0 to {LOCK_DAYS_MAX}")))
}

fn lock_mode(value: &str) -> Result<LockMode> {
    LockMode::from_str(value, true).map_err(|why| invalid(Flag::ObjectLockMode, why))
}

fn invalid(flag: Flag, why: impl ToString) -> BackupError {
    let why = printable(why.to_string().as_bytes());
    BackupError::configuration(format!("invalid value for {flag}: {why}"), "Correct the value.")
}
