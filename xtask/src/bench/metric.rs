//! The metrics that the report derives from a sample.

use serde::{Serialize, Serializer};
use testbed::outages::Scenario;

use super::phase::Phase;
use super::sample::{LightRequest, Sample};
use super::statistics::rounded;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Metric {
    Seconds,
    Throughput,
    P50,
    P99,
    Cpu,
    Read,
    Written,
    Syncs,
    DeviceWritten,
    DeviceWrites,
    DeviceFlushes,
    PeakRss,
    DatabaseSize,
    SlowestGet,
    SlowestPut,
    LongestGap,
    FailedPuts,
    Snapshots,
    MembersCpu,
    CommandCpu,
    CommandRead,
    CommandRss,
    Stored,
    Startup,
    /// The p99 of the light client's requests.
    #[serde(untagged)]
    Light(LightRequest),
    /// The time until the cluster serves again.
    #[serde(untagged, serialize_with = "scenario_name")]
    Delay(Scenario),
}

fn scenario_name<S: Serializer>(scenario: &Scenario, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(scenario)
}

use Metric::*;

impl Metric {
    /// The metrics that are meaningful for a phase.
    pub fn of(phase: Phase) -> Vec<Self> {
        const REQUESTS: &[Metric] = &[Throughput, P50, P99, Cpu];
        const DISK: &[Metric] = &[Written, Syncs, DeviceWritten, DeviceWrites, DeviceFlushes];
        const AVAILABILITY: &[Metric] = &[Throughput, LongestGap, SlowestPut, FailedPuts];
        const COMMAND: &[Metric] = &[Seconds, CommandCpu, CommandRead];
        const LIGHT_CLIENT: &[Metric] = &[
            Light(LightRequest::Get),
            Light(LightRequest::List),
            Light(LightRequest::Put),
            Light(LightRequest::Event),
            Light(LightRequest::Renewal),
        ];
        let groups: &[&[Self]] = match phase {
            Phase::Create | Phase::Update | Phase::Steady | Phase::Churn => {
                &[REQUESTS, DISK, &[DatabaseSize]]
            }
            Phase::SlowDisk | Phase::ApiCreate => &[REQUESTS, DISK],
            Phase::List
            | Phase::KeysOnly
            | Phase::Scattered
            | Phase::ApiList
            | Phase::ApiListUnpaged => &[REQUESTS, &[Read]],
            Phase::Compact => &[&[Seconds, SlowestGet, SlowestPut, Cpu, Read], DISK],
            Phase::Idle => &[&[Cpu], DISK],
            Phase::Snapshot => &[&[Seconds, Cpu, Read, DatabaseSize]],
            Phase::Restart => &[&[Seconds, Cpu]],
            Phase::Replace => &[&[Seconds, Snapshots], AVAILABILITY],
            Phase::RollingRestart => &[AVAILABILITY],
            Phase::Renew | Phase::RenewOneMember => &[REQUESTS],
            Phase::LargeWrites
            | Phase::Deletions
            | Phase::LargeLists
            | Phase::BulkRenewals
            | Phase::Logins
            | Phase::Connections
            | Phase::SlowWatcher => &[&[P50], LIGHT_CLIENT],
            Phase::SnapshotUnderWrites => &[&[Seconds, SlowestPut, DatabaseSize]],
            Phase::ManualRecovery => &[&[Seconds, Startup]],
            Phase::Outages => {
                let scenarios =
                    Scenario::ELECTION_TIMEOUTS.into_iter().flat_map(Scenario::all_with);
                return scenarios.map(Delay).collect();
            }
            Phase::Backup | Phase::BackupSmallKeys => &[COMMAND, &[Stored, MembersCpu, SlowestPut]],
            Phase::Restore
            | Phase::RestoreSmallKeys
            | Phase::RestoreDeltas
            | Phase::RestoreDeltasSmallKeys => &[COMMAND],
        };
        let memory = if phase.compares_tools() { CommandRss } else { PeakRss };
        [groups.concat(), vec![memory]].concat()
    }

    /// The name and the unit.
    pub fn label(self) -> (String, &'static str) {
        let (name, unit) = match self {
            Seconds => ("duration", "s"),
            Throughput => ("throughput", "op/s"),
            P50 => ("p50", "ms"),
            P99 => ("p99", "ms"),
            Cpu => ("CPU", "µs/op"),
            Read => ("read from disk", "kB/op"),
            Written => ("written", "kB/op"),
            Syncs => ("syncs", "per op"),
            DeviceWritten => ("device written", "kB/op"),
            DeviceWrites => ("device writes", "per op"),
            DeviceFlushes => ("device flushes", "per op"),
            PeakRss | CommandRss => ("peak RSS", "MB"),
            DatabaseSize => ("dbSize", "MB"),
            SlowestGet => ("slowest get", "ms"),
            SlowestPut => ("slowest put", "ms"),
            LongestGap => ("longest write gap", "ms"),
            FailedPuts => ("failed puts", "in total"),
            Snapshots => ("snapshots sent", "in total"),
            MembersCpu => ("members' CPU", "s"),
            CommandCpu => ("CPU", "s"),
            CommandRead => ("read", "MB"),
            Stored => ("stored", "MB"),
            Startup => ("server's startup", "s"),
            Light(request) => return (format!("light client's {request} p99"), "ms"),
            Delay(scenario) => return (scenario.to_string(), "s"),
        };
        (name.to_owned(), unit)
    }

    pub fn value(self, sample: &Sample) -> Option<f64> {
        let per_operation = |total: f64| total / sample.operations;
        Some(match self {
            Seconds => sample.seconds,
            Throughput => sample.operations / sample.seconds,
            P50 => sample.p50_ms,
            P99 => sample.p99_ms,
            Cpu => per_operation(sample.cpu_seconds * 1e6),
            Read => per_operation(sample.read_bytes / 1e3),
            Written => per_operation(sample.write_bytes / 1e3),
            Syncs => per_operation(sample.syncs),
            DeviceWritten => per_operation(sample.device_bytes / 1e3),
            DeviceWrites => per_operation(sample.device_writes),
            DeviceFlushes => per_operation(sample.device_flushes),
            PeakRss => sample.peak_rss_bytes / 1e6,
            DatabaseSize => sample.database_bytes / 1e6,
            SlowestGet => sample.slowest_get_ms,
            SlowestPut => sample.slowest_put_ms,
            LongestGap => sample.longest_gap_ms,
            FailedPuts => sample.failed_puts,
            Snapshots => sample.snapshots,
            MembersCpu => sample.cpu_seconds,
            CommandCpu => sample.command_cpu_seconds?,
            CommandRead => sample.command_read_bytes? / 1e6,
            CommandRss => sample.command_rss_bytes? / 1e6,
            Stored => sample.stored_bytes? / 1e6,
            Startup => sample.startup_seconds?,
            Light(request) => *sample.light_p99_ms.get(&request)?,
            Delay(scenario) => *sample.delay_seconds.get(&scenario.to_string())?,
        })
    }

    /// All metrics of a phase on one line.
    pub fn summary(phase: Phase, sample: &Sample) -> String {
        Self::of(phase)
            .iter()
            .filter_map(|metric| metric.shown(sample))
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// For example, `p99 12.3 ms`.
    fn shown(self, sample: &Sample) -> Option<String> {
        let (name, unit) = self.label();
        Some(format!("{name} {} {unit}", rounded(self.value(sample)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_are_divided_by_operations() {
        let sample = Sample {
            operations: 2_000.0,
            seconds: 4.0,
            cpu_seconds: 0.5,
            write_bytes: 128e6,
            syncs: 50.0,
            peak_rss_bytes: 1.5e9,
            ..Sample::default()
        };
        assert_eq!(
            [Throughput, Cpu, Written, Syncs, DeviceFlushes, PeakRss]
                .map(|m| m.shown(&sample).unwrap()),
            [
                "throughput 500 op/s",
                "CPU 250 µs/op",
                "written 64.0 kB/op",
                "syncs 0.0250 per op",
                "device flushes 0 per op",
                "peak RSS 1500 MB",
            ]
        );
    }
}
