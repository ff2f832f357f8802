//! A unit's last attempt, from `systemctl show` and the journal. Only options that systemd 219 has are used.

use std::collections::BTreeMap;
use std::process::Command;

use jiff::Timestamp;
use serde_json::Value;

use super::last::{Attempt, Ending, LogLine, MAX_LINES, Restarts, Writer};
use crate::installation::host::Host;
use crate::installation::program::{self, Capture};

/// The `MESSAGE_ID`s of systemd's "Starting" and "Stopping", whose texts vary between releases.
const STARTING: &str = "7d4958e842da4a758f6c1cdc7b36dcc5";
const STOPPING: &str = "de5b426a63be47a7b6ac3eaac82e2f6f";
const PROPERTIES: &str = "ActiveState,SubState,Result,ExecMainPID,ExecMainStatus";
/// How systemd announces a restart, since release 235 and before.
const RESTARTING: [&str; 2] = ["Scheduled restart job", "scheduling restart"];

/// The journal's entries for one start of the unit.
#[derive(Default)]
struct Invocation {
    /// Empty before systemd 232.
    id: String,
    lines: Vec<LogLine>,
    /// `Stopped` if a stop was requested before the process failed, and `Failed` the other way round.
    ending: Option<Ending>,
}

pub(super) fn attempt(host: &Host, unit: &str, since: Timestamp) -> Attempt {
    let state = state(host, unit);
    let mut ending = state.as_ref().map_or(Ending::Unknown, ending);
    let main_pid = state.as_ref().and_then(|state| state.get("ExecMainPID")?.parse().ok());
    let log = read(host, unit, main_pid.filter(|pid| *pid != 0)).map(|mut invocations| {
        let mut last = invocations.pop().unwrap_or_default();
        if ending == Ending::Running
            && last.lines.first().is_some_and(|first| first.at > since)
            && let Some(previous) = invocations.pop()
            && previous.ending != Some(Ending::Stopped)
        {
            (last, ending) = (previous, Ending::Unknown);
        }
        // systemd forgets a failure at a reboot. It also takes exit status 143 for one, even if it sent the signal.
        match (&ending, last.ending) {
            (Ending::Running, _) | (Ending::Failed(_), Some(Ending::Failed(_))) | (_, None) => {}
            (_, Some(logged)) => ending = logged,
        }
        last.lines
    });
    let started = log.as_ref().ok().and_then(|lines| Some(lines.first()?.at));
    Attempt { ending, started, source: format!("the journal of {unit}"), log }
}

pub(super) fn restarts(host: &Host, unit: &str) -> Option<Restarts> {
    let mut earlier = read(host, unit, None).ok()?;
    earlier.pop();
    let announces_restart = |line: &LogLine| {
        line.writer == Writer::Supervisor && RESTARTING.iter().any(|it| line.text.contains(it))
    };
    let restarted = earlier.iter().rev().take_while(|one| one.lines.iter().any(announces_restart));
    let count = restarted.count();
    let Invocation { lines, ending, .. } = earlier.pop().filter(|_| count > 0)?;
    let previous = Attempt {
        ending: ending.filter(|it| *it != Ending::Stopped).unwrap_or(Ending::Unknown),
        started: lines.first().map(|line| line.at),
        source: format!("the journal of {unit}"),
        log: Ok(lines),
    };
    Some(Restarts { count, previous })
}

/// When the unit was last told to stop or to restart, at most `n_max` times, oldest first.
pub(crate) fn requested_stops(host: &Host, unit: &str, n_max: usize) -> Vec<Timestamp> {
    let limit = format!("--lines={n_max}");
    let about = format!("UNIT={unit}");
    let kind = format!("MESSAGE_ID={STOPPING}");
    let args = ["--no-pager", "--quiet", "--output=json", &limit, &about, "_UID=0", &kind];
    let printed = run(host, "journalctl", &args).unwrap_or_default();
    printed.lines().filter_map(|text| Some(line(&serde_json::from_str(text).ok()?)?.at)).collect()
}

/// The end of the journal, across restarts. Empty if it cannot be read.
pub(crate) fn unit_journal(host: &Host, unit: &str) -> Vec<LogLine> {
    read(host, unit, None).into_iter().flatten().flat_map(|invocation| invocation.lines).collect()
}

/// False if that is unknown.
pub(super) fn is_down(host: &Host, unit: &str) -> bool {
    state(host, unit).is_some_and(|state| ending(&state) != Ending::Running)
}

fn state(host: &Host, unit: &str) -> Option<BTreeMap<String, String>> {
    unit_properties(host, unit, PROPERTIES)
}

/// `names` are separated by commas.
pub(crate) fn unit_properties(
    host: &Host,
    unit: &str,
    names: &str,
) -> Option<BTreeMap<String, String>> {
    let printed =
        run(host, "systemctl", &["show", &format!("--property={names}"), "--", unit]).ok()?;
    let pairs = printed.lines().filter_map(|line| line.split_once('='));
    Some(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

fn ending(state: &BTreeMap<String, String>) -> Ending {
    let get = |name| state.get(name).map_or("", String::as_str);
    let is_between_attempts = get("SubState").contains("auto-restart");
    match (get("ActiveState"), get("Result")) {
        ("active" | "activating" | "deactivating" | "reloading", _) if !is_between_attempts => {
            Ending::Running
        }
        ("inactive", "success") => Ending::Stopped,
        (_, "signal" | "core-dump") => Ending::Failed(format!("signal {}", get("ExecMainStatus"))),
        (_, "exit-code" | "success") => {
            Ending::Failed(format!("exit status {}", get("ExecMainStatus")))
        }
        (_, result) => Ending::Failed(format!("result {result}")),
    }
}

fn read(host: &Host, unit: &str, main_pid: Option<u32>) -> Result<Vec<Invocation>, String> {
    // journald cannot name the unit of a process that has already exited, so `--unit` can miss the fatal line.
    let by_pid = main_pid.map(|pid| format!("_PID={pid}"));
    let (own, about) = (format!("_SYSTEMD_UNIT={unit}"), format!("UNIT={unit}"));
    let limit = format!("--lines={MAX_LINES}");
    let mut args = vec!["--no-pager", "--quiet", "--all", "--output=json", &limit];
    args.extend([&own, "+", &about, "_UID=0"]);
    args.extend(by_pid.iter().flat_map(|by_pid| ["+", by_pid]));
    match run(host, "journalctl", &args).map(|printed| invocations(&printed, unit)) {
        Ok(found) if !found.is_empty() => Ok(found),
        _ if !host.is_caller_root() => Err("permission denied; run this with sudo".to_owned()),
        Ok(_) => Err("it has no entries".to_owned()),
        Err(reason) => Err(reason),
    }
}

fn run(host: &Host, name: &str, args: &[&str]) -> Result<String, String> {
    let mut command = Command::new(program::find(host, name).ok_or(format!("{name} is missing"))?);
    command.args(args).env("SYSTEMD_COLORS", "0");
    let output = program::run(command, Capture::Stdout).map_err(|why| format!("{name} {why}"))?;
    output.succeeded.then_some(output.text).ok_or(format!("{name} failed"))
}

/// Splits the output of `journalctl --output=json` at each start of the unit.
fn invocations(printed: &str, unit: &str) -> Vec<Invocation> {
    let mut all: Vec<Invocation> = Vec::new();
    for entry in printed.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
        let field = |name: &str| entry[name].as_str();
        // Another process may have had the same ID.
        let is_foreign = field("_SYSTEMD_UNIT").is_some_and(|other| other != unit)
            && field("UNIT") != Some(unit);
        let Some(line) = line(&entry).filter(|_| !is_foreign) else { continue };
        let id = field("INVOCATION_ID").or(field("_SYSTEMD_INVOCATION_ID"));
        // A process's last lines can arrive after the next attempt's first.
        let known = match id {
            Some(id) => all.iter().rposition(|known| known.id == id),
            None if field("MESSAGE_ID") == Some(STARTING) => None,
            None => all.len().checked_sub(1),
        };
        let at = known.unwrap_or_else(|| {
            all.push(Invocation { id: id.unwrap_or_default().to_owned(), ..Invocation::default() });
            all.len() - 1
        });
        if line.writer == Writer::Supervisor && all[at].ending.is_none() {
            let exit = line.text.split_once("process exited, ").map(|(_, how)| how.to_owned());
            let is_stop = field("MESSAGE_ID") == Some(STOPPING);
            all[at].ending = if is_stop { Some(Ending::Stopped) } else { exit.map(Ending::Failed) };
        }
        all[at].lines.push(line);
    }
    // Old releases announce a start before the rate limit rejects it.
    all.retain(|one| {
        let is_rejected = one.lines.iter().any(|line| line.text.contains("repeated too quickly"));
        !is_rejected || !one.id.is_empty() || one.ending.is_some()
    });
    all
}

fn line(entry: &Value) -> Option<LogLine> {
    let text = match &entry["MESSAGE"] {
        // Text with control characters is printed as a list of bytes.
        Value::Array(_) => {
            let bytes: Vec<u8> = serde_json::from_value(entry["MESSAGE"].clone()).ok()?;
            String::from_utf8_lossy(&bytes).into_owned()
        }
        message => message.as_str()?.to_owned(),
    };
    let writer = match entry["PRIORITY"].as_str().and_then(|priority| priority.parse().ok()) {
        _ if entry["UNIT"].is_string() => Writer::Supervisor,
        Some(priority) if entry["_TRANSPORT"] == "journal" => Writer::Journal { priority },
        _ => Writer::Process,
    };
    let at = Timestamp::from_microsecond(entry["__REALTIME_TIMESTAMP"].as_str()?.parse().ok()?);
    Some(LogLine { at: at.ok()?, writer, text })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Entries as systemd 219 writes them: without invocation IDs, and without a unit once the process is gone.
    fn last_of(entries: &[(&str, &str)]) -> Invocation {
        let entry = |(writer, text): &(&str, &str)| {
            let mut entry = match *writer {
                "systemd" if text.starts_with("Starting") => json!({"MESSAGE_ID": STARTING}),
                "systemd" if text.starts_with("Stopping") => json!({"MESSAGE_ID": STOPPING}),
                "systemd" => json!({}),
                "" => json!({"_TRANSPORT": "journal", "PRIORITY": "2"}),
                unit => json!({"_SYSTEMD_UNIT": unit}),
            };
            entry["UNIT"] = json!((*writer == "systemd").then_some("etcd.service"));
            (entry["MESSAGE"], entry["__REALTIME_TIMESTAMP"]) = (json!(text), json!("1"));
            format!("{entry}\n")
        };
        invocations(&String::from_iter(entries.iter().map(entry)), "etcd.service").pop().unwrap()
    }

    #[test]
    fn an_old_journal_is_split_at_each_start() {
        let failure = [
            ("systemd", "Starting Etcd Server..."),
            ("cron.service", "a process with the same ID"),
            ("", "listen tcp 10.0.0.1:2380: bind: cannot assign requested address"),
            ("systemd", "etcd.service: main process exited, code=exited, status=1/FAILURE"),
            ("systemd", "Stopping Etcd Server..."),
            ("systemd", "Starting Etcd Server..."),
            ("systemd", "etcd.service start request repeated too quickly, refusing to start."),
        ];
        let last = last_of(&failure);
        assert_eq!(last.ending, Some(Ending::Failed("code=exited, status=1/FAILURE".into())));
        assert_eq!((last.lines.len(), last.lines[1].writer), (4, Writer::Journal { priority: 2 }));

        let stop = [
            ("systemd", "Starting Etcd Server..."),
            ("etcd.service", "ready to serve client requests"),
            ("systemd", "Stopping Etcd Server..."),
            ("systemd", "etcd.service: main process exited, code=exited, status=143/n/a"),
        ];
        let last = last_of(&[&failure[..], &stop].concat());
        assert_eq!((last.ending, last.lines.len()), (Some(Ending::Stopped), 4));
    }
}
