//! Process metrics reported by the operating system.

use super::builder::Builder;
use prometheus::core::{Collector, Desc};
use prometheus::process_collector::ProcessCollector;
use prometheus::proto::{Counter, MetricFamily};
use prometheus::{Gauge, IntGauge, Registry};

/// Linux's `USER_HZ`, the unit of the CPU times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

#[derive(Clone, Debug)]
pub struct ProcessMetrics {
    pub fd_used: IntGauge,
    pub fd_limit: IntGauge,
    pub virtual_memory_max: Gauge,
}

impl ProcessMetrics {
    pub(super) fn new(b: &Builder<'_>, registry: &Registry) -> ProcessMetrics {
        let process = FractionalCpuTime(ProcessCollector::for_self());
        registry.register(Box::new(process)).expect("process metrics are registered once");
        ProcessMetrics {
            fd_used: b.gauge("os_fd_used", "Open file descriptors."),
            fd_limit: b.gauge("os_fd_limit", "Maximum number of open file descriptors."),
            virtual_memory_max: b.float_gauge(
                "process_virtual_memory_max_bytes",
                "Maximum virtual memory in bytes.",
            ),
        }
    }
}

/// The library rounds the CPU time down to whole seconds, which makes its rate over a short window useless.
struct FractionalCpuTime(ProcessCollector);

impl Collector for FractionalCpuTime {
    fn desc(&self) -> Vec<&Desc> {
        self.0.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut families = self.0.collect();
        let cpu = families.iter_mut().find(|family| family.name() == "process_cpu_seconds_total");
        let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
        if let Some(metric) = cpu.and_then(|family| family.mut_metric().first_mut())
            && let Some(seconds) = cpu_seconds(&stat)
        {
            let mut counter = Counter::default();
            counter.set_value(seconds);
            metric.set_counter(counter);
        }
        families
    }
}

/// The sum of `utime` and `stime`. They are counted from the end of the command name, which may contain spaces.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    let ticks: Option<f64> = times.map(|ticks| ticks.parse::<f64>().ok()).sum();
    Some(ticks? / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_has_fractions_of_a_second() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194560 900 0 3 0 120 5 70 80 20 0 9 0";
        assert_eq!(cpu_seconds(stat), Some(1.25));
    }
}
