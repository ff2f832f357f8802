//! Process metrics reported by the operating system.

use super::builder::Builder;
use prometheus::process_collector::ProcessCollector;
use prometheus::{Gauge, IntGauge, Registry};

#[derive(Clone, Debug)]
pub struct ProcessMetrics {
    pub fd_used: IntGauge,
    pub fd_limit: IntGauge,
    pub virtual_memory_max: Gauge,
}

impl ProcessMetrics {
    pub(super) fn new(b: &Builder<'_>, registry: &Registry) -> ProcessMetrics {
        let process = ProcessCollector::for_self();
        registry.register(Box::new(process)).expect("process metrics are registered once");
        ProcessMetrics {
            fd_used: b.gauge("os_fd_used", "Open file descriptors."),
            fd_limit: b.gauge("os_fd_limit", "Maximum number of open file descriptors."),
            virtual_memory_max: b
                .real_gauge("process_virtual_memory_max_bytes", "Maximum virtual memory in bytes."),
        }
    }
}
