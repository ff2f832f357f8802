//! Runs the cases on both servers: at a first start, at a migration and, if a restore takes the flag, after a restore.
//!
//! `QUORATE_TEST_SEED` decides which cases use flags, variables or a config file, and which half of the repeats
//! runs. Six consecutive seeds cover all combinations.
//! `QUORATE_TEST_CASE` selects the cases whose `flag=value` contains it.

use super::cases::{self, Case, Expect, OTHER_FLAGS, Settings, usual_settings};
use super::lab::{Form, Lab, etcd};
use super::outcome::Outcome;
use crate::fixture::TIMEOUT;
use parking_lot::Mutex;
use quorate_server::config::{FLAGS, Kind};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use testbed::programs;

/// A start mostly waits, so this many labs run at a time.
const LABS: usize = 4;
const RESTORE_FLAGS: [&str; 5] =
    ["name", "data-dir", "wal-dir", "initial-cluster", "initial-advertise-peer-urls"];

/// One case in one form.
struct Trial<'a> {
    lab: &'a Lab,
    case: Case,
    form: Form,
    /// The settings as the case spells them.
    written: Settings,
    /// The settings with which etcd does what Quorate must do, if they are others.
    equivalent: Option<Settings>,
}

impl Trial<'_> {
    fn run(&self, program: &Path, settings: &Settings) -> Outcome {
        self.lab.run(program, settings, self.form)
    }

    fn first_start(&self, program: &Path, settings: &Settings) -> Outcome {
        self.lab.reset_for(self.case.flag, settings);
        self.run(program, settings)
    }

    fn check(&self) -> Result<(), String> {
        let (quorate, etcd) = (programs::server(), &etcd("etcd"));
        let ours = self.first_start(quorate, &self.written);
        if let Expect::Refused(message) = self.case.expect {
            let is_stricter = self.first_start(etcd, &self.written).has_started();
            let is_as_listed = is_stricter && !ours.has_started() && ours.log.contains(message);
            return is_as_listed
                .then_some(())
                .ok_or(format!("etcd starts: {is_stricter}; {}", ours.log));
        }
        if self.case.expect == Expect::Accepted {
            let etcd_starts = self.first_start(etcd, &self.written).has_started();
            let is_as_listed = !etcd_starts && ours.has_started();
            return is_as_listed
                .then_some(())
                .ok_or(format!("etcd starts: {etcd_starts}; {}", ours.log));
        }
        let expected = self.first_start(etcd, self.equivalent.as_ref().unwrap_or(&self.written));
        agree("first start", &ours, &[&expected], 0)?;
        if expected.has_started() {
            agree("migration", &self.run(quorate, &self.written), &[&expected], 1)?;
        } else if self.case.flag == "initial-cluster" {
            // The flag was edited after the first start.
            assert!(self.first_start(etcd, &usual_settings()).has_started());
            let restarted = self.run(etcd, &self.written);
            agree("migration after an edit", &self.run(quorate, &self.written), &[&restarted], 1)?;
        }
        if self.equivalent.is_some() {
            // etcd may have started with another meaning of the spelling. Its data must be found all the same.
            let literal = self.first_start(etcd, &self.written);
            if literal.has_started() {
                let migrated = self.run(quorate, &self.written);
                agree("migration as written", &migrated, &[&literal, &expected], 1)?;
            }
        }
        if RESTORE_FLAGS.contains(&self.case.flag) { self.check_restores() } else { Ok(()) }
    }

    fn check_restores(&self) -> Result<(), String> {
        let by_etcdutl = |settings| {
            self.restore(&etcd("etcdutl"), &["snapshot", "restore"], &etcd("etcd"), settings)
        };
        let expected =
            Vec::from_iter([&self.written].into_iter().chain(&self.equivalent).map(by_etcdutl));
        let tools: [(&Path, &[&str]); 2] = [
            (programs::quorate(), &["ctl", "snapshot", "restore"]),
            (programs::server(), &["restore"]),
        ];
        for (tool, command) in tools {
            let ours = self.restore(tool, command, programs::server(), &self.written);
            agree(&command.join(" "), &ours, &Vec::from_iter(&expected), 0)?;
        }
        Ok(())
    }

    fn restore(
        &self,
        tool: &Path,
        command: &[&str],
        server: &Path,
        settings: &Settings,
    ) -> Outcome {
        // Unlike a server, a restore does not derive the initial cluster.
        let urls = settings["initial-advertise-peer-urls"].trim_matches('"').split_terminator(',');
        let members = Vec::from_iter(urls.map(|url| format!("{}={url}", settings["name"])));
        let mut arguments = Vec::from_iter(command.iter().map(ToString::to_string));
        arguments.push(self.lab.snapshot().display().to_string());
        arguments.push(format!("--initial-cluster={}", members.join(",")));
        let flags = settings.iter().filter(|(flag, _)| RESTORE_FLAGS.contains(flag));
        arguments.extend(flags.map(|(flag, value)| format!("--{flag}={value}")));
        self.lab.reset(None);
        let output = self.lab.run_tool(tool, &arguments);
        match output.status.success() {
            true => self.run(server, settings),
            false => Outcome::rejected(String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }
}

/// Quorate's outcome must be one of etcd's, after `n_writes` more.
fn agree(stage: &str, ours: &Outcome, etcds: &[&Outcome], n_writes: i64) -> Result<(), String> {
    let differences = etcds.iter().map(|etcd| ours.difference(etcd, n_writes));
    match differences.collect::<Option<Vec<_>>>() {
        Some(differences) => Err(format!("{stage}\n{}", differences.join("\n"))),
        None => Ok(()),
    }
}

fn form_of(case: &Case, turn: usize) -> Form {
    // etcd's config file has no keys for revocation lists.
    let n_forms = if case.flag.contains("crl") { 2 } else { 3 };
    [Form::Flags, Form::Variables, Form::ConfigFile][turn % n_forms]
}

/// The test that covers a flag.
fn group_of(flag: &str) -> &'static str {
    match flag {
        "listen-client-urls" | "listen-client-http-urls" => "client",
        "listen-peer-urls" | "listen-metrics-urls" => "peer",
        "initial-advertise-peer-urls" => "peer URLs",
        "wal-dir" => "WAL",
        "data-dir" | "name" | "log-outputs" | "config-file" => "directories",
        _ if flag.starts_with("discovery") => "discovery",
        _ if flag.ends_with("-file") || flag == "auth-token" => "files",
        _ => "advertised",
    }
}

fn compare(group: &str) {
    let seed: usize = std::env::var("QUORATE_TEST_SEED").map_or(0, |seed| seed.parse().unwrap());
    let selected = std::env::var("QUORATE_TEST_CASE").unwrap_or_default();
    let all = FLAGS.iter().flat_map(|flag| cases::of(flag.name)).zip(seed..);
    let all = all.filter(|(case, turn)| !case.is_repeat() || turn % 2 == 0 || !selected.is_empty());
    let label = |case: &Case| format!("{}={}", case.flag, case.text);
    let cases =
        all.filter(|(case, _)| group_of(case.flag) == group && label(case).contains(&selected));
    let cases = Vec::from_iter(cases);
    println!("seed {seed}, {} cases", cases.len());
    let (queue, failures) = (Mutex::new(cases.into_iter()), Mutex::new(Vec::new()));
    let work = || {
        let (lab, next) = (Lab::enter(), || queue.lock().next());
        while let Some((case, turn)) = next() {
            let (form, written) = (form_of(&case, turn), case.settings(case.text));
            let equivalent = match case.expect {
                Expect::Like(text) => Some(case.settings(text)),
                Expect::Same | Expect::Refused(_) | Expect::Accepted => None,
            };
            if let Err(failure) = (Trial { lab: &lab, case, form, written, equivalent }).check() {
                println!("{:?} in {form:?}: {failure}", label(&case));
                failures.lock().push(label(&case));
            }
        }
    };
    std::thread::scope(|scope| (0..LABS).for_each(|_| drop(scope.spawn(work))));
    assert_eq!(*failures.lock(), [""; 0]);
}

/// A new flag must get its spellings, or be listed as neither an address nor a path.
#[test]
fn every_flag_with_an_address_or_a_path_has_cases() {
    for flag in FLAGS.iter().filter(|flag| flag.kind == Kind::Text && flag.group != "Retired") {
        let is_other = OTHER_FLAGS.split_whitespace().any(|other| other == flag.name);
        assert_eq!(cases::of(flag.name).is_empty(), is_other, "--{}", flag.name);
    }
}

#[test]
#[ignore = "long"]
fn client_listeners_match_etcd() {
    compare("client");
}

#[test]
#[ignore = "long"]
fn peer_and_metrics_listeners_match_etcd() {
    compare("peer");
}

#[test]
#[ignore = "long"]
fn advertised_and_allowed_addresses_match_etcd() {
    compare("advertised");
}

#[test]
#[ignore = "long"]
fn advertised_peer_urls_match_etcd() {
    compare("peer URLs");
}

#[test]
#[ignore = "long"]
fn wal_directories_match_etcd() {
    compare("WAL");
}

#[test]
#[ignore = "long"]
fn directories_match_etcd() {
    compare("directories");
}

#[test]
#[ignore = "long"]
fn key_and_certificate_paths_match_etcd() {
    compare("files");
}

#[test]
#[ignore = "long"]
fn discovery_matches_etcd() {
    compare("discovery");
}

/// `doctor --upgrade-to quorate` objects to exactly those paths of etcd that Quorate then refuses to migrate.
#[test]
#[ignore = "long"]
fn doctor_predicts_which_paths_are_migrated() {
    let lab = Lab::enter();
    for (flag, value, refusal) in [
        ("wal-dir", "data", Some("is not in a dedicated directory")),
        ("wal-dir", "data/member", Some("is not in a dedicated directory")),
        ("wal-dir", "x/", None),
        ("data-dir", "link/../x", None),
        ("listen-metrics-urls", "unix://$PWD/missing/s", Some("No such file or directory")),
        ("listen-metrics-urls", "unix://$PWD/x/s", None),
    ] {
        let can_migrate = refusal.is_none();
        let mut settings = usual_settings();
        settings.insert(flag, value.to_owned());
        lab.reset(None);
        std::fs::create_dir(lab.work.join("x")).unwrap();
        // If the WAL's directory contains the database, etcd's first start deletes that and fails. Its second rebuilds it.
        lab.run(&etcd("etcd"), &settings, Form::Flags);
        let mut running = lab.start(&etcd("etcd"), &settings, Form::Flags).unwrap();
        let doctor = ["doctor", "--upgrade-to=quorate", "--write-out=json"];
        let report = lab.run_tool(programs::quorate(), &doctor).stdout;
        let report: serde_json::Value = serde_json::from_slice(&report).unwrap();
        let has_rule = |list: &str| report[list].to_string().contains("upgrade-migration");
        assert!(
            has_rule("findings") != can_migrate && !has_rule("not_checked"),
            "{value}: {report}"
        );
        running.stop(TIMEOUT).unwrap();
        let migrated = lab.run(programs::server(), &settings, Form::Flags);
        assert_eq!(migrated.has_started(), can_migrate, "{value}: {}", migrated.log);
        assert!(migrated.log.contains(refusal.unwrap_or_default()), "{value}: {}", migrated.log);
    }
}

#[test]
#[ignore = "long"]
fn doctor_predicts_that_a_value_must_be_utf_8() {
    let lab = Lab::enter();
    lab.reset(None);
    let with_latin_1 = |program: &Path| {
        let (script, program) = (lab.work.join("start"), program.display());
        let text = format!("#!/bin/sh\nexec {program} \"$@\" --log-outputs=$(printf 'gr\\366sse')");
        std::fs::write(&script, text).unwrap();
        std::fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
        lab.start(&script, &usual_settings(), Form::Flags)
    };
    let mut running = with_latin_1(&etcd("etcd")).unwrap();
    let doctor = ["doctor", "--upgrade-to=quorate"];
    let report = lab.run_tool(programs::quorate(), &doctor).stdout;
    let report = String::from_utf8(report).unwrap();
    assert!(report.contains("--log-outputs is not UTF-8"), "{report}");
    running.stop(TIMEOUT).unwrap();
    assert!(with_latin_1(programs::server()).is_err_and(|log| log.contains("is not UTF-8")));
}
