//! A container's last attempt, from the `inspect` and `logs` commands of Docker or Podman.

use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::last::{Attempt, Ending, LogLine, MAX_LINES, Restarts, Writer};
use crate::installation::host::Host;
use crate::installation::sources::Runtime;

/// Success, SIGKILL and SIGTERM. `docker stop` ends with SIGKILL if a shell script is the container's first process.
const STOP_CODES: [i64; 3] = [0, 137, 143];
/// Docker waits at least this long before a restart.
const RESTART_DELAY: SignedDuration = SignedDuration::from_millis(100);
/// How much later than the process's first line Docker may note its start.
const START_LAG: SignedDuration = SignedDuration::from_secs(2);

pub(super) fn attempt(host: &Host, runtime: &str, name: &str) -> Attempt {
    let source = format!("the log of container {name}");
    let runtime = Runtime::named(host, runtime);
    let Some((container, runtime)) =
        runtime.and_then(|runtime| Some((runtime.inspect("container", name)?, runtime)))
    else {
        let log = Err("the container cannot be inspected".to_owned());
        return Attempt { ending: Ending::Unknown, started: None, source, log };
    };
    let state = &container["State"];
    let time = |name: &str| state[name].as_str()?.parse::<Timestamp>().ok();
    let (started, ending) = (time("StartedAt"), ending(state));
    let finished = time("FinishedAt").filter(|at| at.as_second() > 0);
    let finished = finished.unwrap_or_else(Timestamp::now);
    // The engine itself failed to start it, so the log is that of an earlier attempt.
    if let Some(error) = state["Error"].as_str().filter(|error| !error.is_empty())
        && ending != Ending::Running
    {
        let ending = Ending::Failed(format!("an error of {}", runtime.name));
        let log = Ok(vec![LogLine::of_supervisor(finished, error)]);
        return Attempt { ending, started, source: format!("the state of container {name}"), log };
    }
    let log = all_lines(&runtime, name).map(|mut lines| {
        let mut lines = lines.split_off(first_line(&lines, started.unwrap_or_default(), &ending));
        if let Ending::Failed(how) = &ending {
            lines.push(LogLine::of_supervisor(finished, format!("the container ended with {how}")));
        }
        lines
    });
    Attempt { ending, started, source, log }
}

/// A start by hand resets the engine's count.
pub(super) fn restarts(host: &Host, runtime: &str, name: &str) -> Option<Restarts> {
    let runtime = Runtime::named(host, runtime)?;
    let container = runtime.inspect("container", name)?;
    let count = usize::try_from(container["RestartCount"].as_u64().filter(|n| *n > 0)?).ok()?;
    let started = container["State"]["StartedAt"].as_str()?.parse().ok()?;
    let log = all_lines(&runtime, name).map(|mut lines| {
        lines.truncate(first_line(&lines, started, &Ending::Running));
        lines
    });
    let source = format!("the log of container {name}");
    Some(Restarts {
        count,
        previous: Attempt { ending: Ending::Unknown, started: None, source, log },
    })
}

fn all_lines(runtime: &Runtime, name: &str) -> Result<Vec<LogLine>, String> {
    let mut lines = Vec::from_iter(runtime.logs(name, MAX_LINES)?.lines().filter_map(line));
    lines.sort_by_key(|line| line.at);
    Ok(lines)
}

/// Where the last attempt begins in a log of all attempts. Its first lines, or all of them, may precede `started`.
fn first_line(lines: &[LogLine], started: Timestamp, ending: &Ending) -> usize {
    let mut first = lines.partition_point(|line| line.at < started);
    while let Some(earlier) = lines[..first].last() {
        let belongs = match lines.get(first) {
            Some(later) => later.at.duration_since(earlier.at) < RESTART_DELAY,
            None => *ending != Ending::Running && started.duration_since(earlier.at) < START_LAG,
        };
        if !belongs {
            break;
        }
        first -= 1;
    }
    first
}

fn ending(state: &Value) -> Ending {
    let code = state["ExitCode"].as_i64().unwrap_or_default();
    let is_restarting = state["Restarting"] == true;
    if (state["Running"] == true || state["Paused"] == true) && !is_restarting {
        Ending::Running
    } else if state["OOMKilled"] == true {
        Ending::Failed("result oom-kill".to_owned())
    } else if STOP_CODES.contains(&code) && !is_restarting {
        Ending::Stopped
    } else {
        Ending::Failed(format!("exit status {code}"))
    }
}

fn line(printed: &str) -> Option<LogLine> {
    let (at, text) = printed.split_once(' ')?;
    Some(LogLine { at: at.parse().ok()?, writer: Writer::Process, text: text.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_attempts_are_cut_off() {
        let at = |ms| Timestamp::from_millisecond(ms).unwrap();
        let lines = [1000, 1010, 1400, 1410].map(|ms| LogLine::of_supervisor(at(ms), ""));
        let failed = Ending::Failed(String::new());
        let first =
            [1300, 1405, 1500, 9000].map(|started| first_line(&lines, at(started), &failed));
        assert_eq!(first, [2, 2, 2, 4]);
        assert_eq!(first_line(&lines, at(1500), &Ending::Running), 4);
    }
}
