//! Defines the standard Prometheus process metrics, and the JVM metrics that Apache ZooKeeper
//! dashboards and alerts expect. The JVM metrics report their process equivalents.

use crate::admin::metric_family::{Labels, MetricFamily, MetricType, Sample};
use crate::admin::metrics::{MetricsSnapshot, files_allowed, open_files};
use crate::platform;
use crate::resources::memory_limit;

/// The operating system's statistics for this process. Values that it does not report are absent.
struct ProcessStats {
    start_s: f64,
    cpu_s: Option<f64>,
    resident: Option<f64>,
    virtual_size: Option<f64>,
    threads: Option<f64>,
    memory: f64,
    open_files: f64,
    files_allowed: f64,
}

/// A process metric.
pub struct ProcessMetric {
    pub name: &'static str,
    pub kind: MetricType,
    pub help: &'static str,
    /// Returns each sample's name suffix, label name, label value and value.
    #[allow(clippy::type_complexity)]
    samples: fn(&ProcessStats) -> Vec<(&'static str, &'static str, &'static str, Option<f64>)>,
}

macro_rules! process_metrics {
    ($($kind:ident $name:ident, |$of:pat_param| [$(($suffix:literal, $label:literal, $text:literal, $value:expr)),*], $help:literal;)*) => {
        /// All process metrics.
        pub const FIGURES: &[ProcessMetric] = &[$(ProcessMetric {
            name: stringify!($name),
            kind: MetricType::$kind,
            help: $help,
            samples: |$of| vec![$(($suffix, $label, $text, $value)),*],
        }),*];
    };
}

const ZERO: Option<f64> = Some(0.0);

process_metrics! {
    Counter process_cpu_seconds_total, |of| [("", "", "", of.cpu_s)], "User and system CPU time.";
    Gauge process_start_time_seconds, |of| [("", "", "", Some(of.start_s))], "Process start time, as Unix time.";
    Gauge process_open_fds, |of| [("", "", "", Some(of.open_files))], "Open file descriptors.";
    Gauge process_max_fds, |of| [("", "", "", Some(of.files_allowed))], "File descriptor limit.";
    Gauge process_resident_memory_bytes, |of| [("", "", "", of.resident)], "Resident memory.";
    Gauge process_virtual_memory_bytes, |of| [("", "", "", of.virtual_size)], "Virtual memory size.";
    Gauge jvm_memory_bytes_used, |of| [("", "area", "heap", of.resident), ("", "area", "nonheap", ZERO)], "Resident memory.";
    Gauge jvm_memory_bytes_committed, |of| [("", "area", "heap", of.resident), ("", "area", "nonheap", ZERO)], "Resident memory.";
    Gauge jvm_memory_bytes_max, |of| [("", "area", "heap", Some(of.memory)), ("", "area", "nonheap", Some(-1.0))], "The machine's memory, or the container's limit.";
    Gauge jvm_memory_pool_bytes_used, |of| [("", "pool", "process", of.resident)], "Resident memory.";
    Gauge jvm_memory_pool_bytes_committed, |of| [("", "pool", "process", of.resident)], "Resident memory.";
    Gauge jvm_memory_pool_bytes_max, |of| [("", "pool", "process", Some(of.memory))], "The machine's memory, or the container's limit.";
    Counter jvm_memory_pool_allocated_bytes_total, |_| [("", "pool", "process", ZERO)], "Always 0: no JVM.";
    Gauge jvm_buffer_pool_capacity_bytes, |_| [("", "pool", "direct", ZERO), ("", "pool", "mapped", ZERO)], "Always 0: no JVM.";
    Gauge jvm_buffer_pool_used_bytes, |_| [("", "pool", "direct", ZERO), ("", "pool", "mapped", ZERO)], "Always 0: no JVM.";
    Gauge jvm_classes_loaded, |_| [("", "", "", ZERO)], "Always 0: no JVM.";
    Summary jvm_gc_collection_seconds, |_| [("_count", "gc", "none", ZERO), ("_sum", "gc", "none", ZERO)], "Always 0: no garbage collector.";
    Gauge jvm_threads_current, |of| [("", "", "", of.threads)], "Threads of the process.";
    Gauge jvm_threads_daemon, |_| [("", "", "", ZERO)], "Always 0: no JVM.";
    Gauge jvm_threads_peak, |of| [("", "", "", of.threads)], "Threads of the process.";
    Gauge jvm_threads_deadlocked, |_| [("", "", "", ZERO)], "Always 0: no JVM.";
    Gauge jvm_threads_state, |of| [("", "state", "RUNNABLE", of.threads), ("", "state", "BLOCKED", ZERO), ("", "state", "WAITING", ZERO), ("", "state", "TIMED_WAITING", ZERO)], "Threads of the process, all as runnable.";
}

/// Samples all process metrics.
pub fn families(at: &MetricsSnapshot<'_>) -> Vec<MetricFamily> {
    let process = ProcessStats::sample(at);
    let families = FIGURES.iter().filter_map(|metric| {
        let samples = (metric.samples)(&process).into_iter();
        let samples = samples.filter_map(|(suffix, label, text, value)| {
            let labels: Labels = match label {
                "" => Vec::new(),
                label => vec![(label, text.into())],
            };
            Some(Sample::new(suffix, labels, value?))
        });
        let samples: Vec<_> = samples.collect();
        (!samples.is_empty()).then_some(MetricFamily {
            name: metric.name,
            help: metric.help,
            kind: metric.kind,
            samples,
        })
    });
    families.collect()
}

/// The resident memory alone, without the cost of counting open files.
pub(super) fn resident() -> Option<MetricFamily> {
    let metric = (FIGURES.iter()).find(|metric| metric.name == "process_resident_memory_bytes")?;
    let bytes = platform::process_size().resident_bytes?;
    Some(MetricFamily {
        name: metric.name,
        help: metric.help,
        kind: metric.kind,
        samples: vec![Sample::new("", Vec::new(), bytes)],
    })
}

impl ProcessStats {
    fn sample(at: &MetricsSnapshot<'_>) -> ProcessStats {
        let size = platform::process_size();
        let started = at.server.started;
        ProcessStats {
            start_s: (started.wall_ms - started.mono_ms) as f64 / 1000.0,
            cpu_s: platform::cpu_seconds(),
            resident: size.resident_bytes,
            virtual_size: size.virtual_bytes,
            threads: size.threads,
            memory: memory_limit::at_most(usize::MAX, 1) as f64,
            open_files: open_files() as f64,
            files_allowed: files_allowed() as f64,
        }
    }
}
