//! The memory of a node in the terms of Redis, for INFO and MEMORY STATS.
//!
//! `used_memory` is what `maxmemory` limits: the keys, with their index. So all of it is the data set, and
//! none of it is overhead. The peak and the resident memory are those of the process.

use quorate_base::budget::Consumer;

use super::idle_values;
use crate::context::node_facts::ScriptTotals;
use crate::context::{Call, NodeInfo, ProcessInfo};

/// About the resident memory of a node without keys and clients, in bytes.
const EMPTY_PROCESS_BYTES: u64 = 16 << 20;

/// Sizes in bytes.
pub(crate) struct MemoryReport {
    keys: u64,
    process: ProcessInfo,
    clients: usize,
    replication: usize,
    scripts: ScriptTotals,
}

impl MemoryReport {
    pub(crate) fn new(node: &NodeInfo, process: ProcessInfo) -> MemoryReport {
        let used_by = |consumer: Consumer| {
            node.memory.consumers().find(|it| it.name == consumer.name()).map_or(0, |it| it.used)
        };

        MemoryReport {
            keys: node.keyspace.memory as u64,
            process,
            clients: used_by(Consumer::Clients),
            replication: used_by(Consumer::Replication),
            scripts: node.statistics.borrow().facts.scripts.get(),
        }
    }

    /// The resident memory without fragmentation. The process needs some memory without any key, so little
    /// data must not look like fragmentation.
    fn needed(&self) -> u64 {
        (self.keys + EMPTY_PROCESS_BYTES).min(self.process.resident)
    }

    fn fragmentation(&self) -> f64 {
        self.process.resident as f64 / self.needed().max(1) as f64
    }

    fn percent_of_peak(&self) -> f64 {
        if self.process.peak == 0 { 0.0 } else { 100.0 * self.keys as f64 / self.process.peak as f64 }
    }

    /// The lines of INFO about the memory that is in use.
    pub(crate) fn info(&self) -> String {
        let ScriptTotals { script_bytes, library_bytes, libraries, functions, interpreters } = self.scripts;
        let with_human = [
            ("used_memory", self.keys),
            ("used_memory_rss", self.process.resident),
            ("used_memory_peak", self.process.peak),
            ("total_system_memory", self.process.system_memory),
            ("used_memory_lua", interpreters.scripts as u64),
            ("used_memory_vm_total", (interpreters.scripts + interpreters.functions) as u64),
            ("used_memory_scripts", (script_bytes + library_bytes) as u64),
        ];
        let lines =
            with_human.map(|(name, bytes)| format!("{name}:{bytes}\r\n{name}_human:{}\r\n", human(bytes)));

        format!(
            "{}used_memory_peak_perc:{:.2}%\r\nused_memory_overhead:0\r\nused_memory_startup:0\r\n\
             used_memory_dataset:{}\r\nused_memory_dataset_perc:100.00%\r\nallocator_resident:{}\r\n\
             used_memory_vm_eval:{}\r\nused_memory_vm_functions:{}\r\n\
             used_memory_scripts_eval:{script_bytes}\r\nused_memory_functions:{library_bytes}\r\n\
             number_of_functions:{functions}\r\nnumber_of_libraries:{libraries}\r\n\
             mem_fragmentation_ratio:{:.2}\r\nmem_fragmentation_bytes:{}\r\nmem_clients_normal:{}\r\n\
             mem_total_replication_buffers:{}\r\nmem_allocator:mimalloc\r\n{}",
            lines.concat(),
            self.percent_of_peak(),
            self.keys,
            self.process.resident,
            interpreters.scripts,
            interpreters.functions,
            self.fragmentation(),
            self.process.resident - self.needed(),
            self.clients,
            self.replication,
            idle_values::MEMORY,
        )
    }
}

/// `MEMORY STATS`
pub(crate) fn memory_stats(call: &mut Call<'_, '_>) {
    let report = MemoryReport::new(call.node, (call.node.process.info)());
    let count = call.node.keys() as u64;
    let sizes = [
        ("peak.allocated", report.process.peak),
        ("total.allocated", report.keys),
        ("startup.allocated", 0),
        ("clients.normal", report.clients as u64),
        ("lua.caches", report.scripts.script_bytes as u64),
        ("functions.caches", report.scripts.library_bytes as u64),
        ("overhead.total", 0),
        ("keys.count", count),
        ("keys.bytes-per-key", report.keys / count.max(1)),
        ("dataset.bytes", report.keys),
        ("allocator.resident", report.process.resident),
        ("fragmentation.bytes", report.process.resident - report.needed()),
    ];
    let ratios = [
        ("dataset.percentage", 100.0),
        ("peak.percentage", report.percent_of_peak()),
        ("fragmentation", report.fragmentation()),
    ];

    call.reply.map(sizes.len() + idle_values::MEMORY_STATS.len() + ratios.len());
    for (name, number) in sizes.into_iter().chain(idle_values::MEMORY_STATS.map(|name| (name, 0))) {
        call.reply.bulk(name.as_bytes());
        call.reply.integer(i64::try_from(number).unwrap_or(i64::MAX));
    }
    for (name, ratio) in ratios {
        call.reply.bulk(name.as_bytes());
        call.reply.double(ratio);
    }
}

/// Bytes as Redis prints them for people: in mebibytes with two decimals.
pub(crate) fn human(bytes: u64) -> String {
    format!("{}.{:02}M", bytes >> 20, ((bytes & 0xF_FFFF) * 100) >> 20)
}
