//! Keeps the memory of the process close to what the node needs.
//!
//! * **Freed memory.** The allocator, mimalloc, returns it to the system after a delay, but only while it is
//!   called. A node can be idle after FLUSHALL, so a thread calls it regularly.
//! * **Gaps.** It cannot return pages that are partly used, so the store is defragmented. In a cache whose
//!   memory is scarce, threads keep few pages for themselves; see `OWN_PAGES_MAX`.
//! * **Huge pages.** The store is read at random, and with pages of 4 KiB most lookups miss the TLB. So the
//!   allocator requests pages of 2 MiB, and only returns whole ones. With little data they would be mostly
//!   empty, so the process uses them only while the store is large. Buffers for writes leave gaps in them. So
//!   when writes pause, the allocator returns the gaps, too; full huge pages remain.

use std::ffi::c_long;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, io, thread};

use mimalloc::sys::{mi_option_arena_purge_min_size, mi_option_page_max_reclaim, mi_option_purge_delay};
use quorate_base::pool::Pool;
use quorate_base::time::{Instant, Span};
use quorate_node::{Node, Task};
use quorate_store::{ClusterTime, EvictionPolicy, MemoryLimit, Settings};
use quorate_system::process::{allow_huge_pages, has_huge_pages, huge_page_bytes, kernel_file};

use super::defragmenter::Defragmenter;

/// How often the allocator is asked to return memory.
const INTERVAL: Duration = Duration::from_secs(2);

/// How often the thread of the node does that, while the store is small.
const OWN_INTERVAL: Span = Span::milliseconds(10_000);

/// The other threads return their own memory when they have had no work for this long.
pub(super) const IDLE_AFTER: Span = Span::milliseconds(5_000);

/// With more data than this, in bytes, the process uses huge pages.
const HUGE_PAGES_FROM_BYTES: usize = 2 << 20;

/// Larger huge pages would be mostly empty. They have 32 MiB on arm64 with pages of 16 KiB, and 512 MiB with
/// pages of 64 KiB.
const HUGE_PAGE_BYTES_MAX: usize = 2 << 20;

/// After this time without a write, the process gets no new huge pages, and returns the gaps in them.
const QUIET_AFTER: Span = Span::milliseconds(3_000);

/// For this time after deletions and a defragmentation, the process returns small pages even if clients
/// write. The emptied pages are scattered over the huge ones.
const RETURNED_AFTER: Span = Span::milliseconds(10_000);

/// With more data than this, in bytes, the thread of the node would need long to return its own memory.
const COLLECTED_BYTES_MAX: usize = 256 << 20;

/// The allocator returns memory that was unused for four times as long, in milliseconds.
const PURGE_DELAY_MS: c_long = 500;

/// With less spare memory than this, in bytes, large values that were freed during the delay could fill it.
const SCARCE_BYTES: usize = 2 << 30;

/// Blocks from this size on are then returned without the delay, in KiB.
const IMMEDIATE_PURGE_KIB: c_long = 1 << 10;

/// The smallest piece of memory that the allocator returns without and with huge pages, in KiB.
const SMALL_PURGE_KIB: c_long = 64;
const HUGE_PURGE_KIB: c_long = 2 << 10;

/// How many partly used pages of each size of blocks a thread takes back when it frees a block.
///
/// A thread fills its own pages in turn. If it has all of them, a defragmentation refills each one as fast as
/// it empties it, and frees nothing until about a third of the memory is gaps. The other pages are filled in
/// the order of their addresses, so the last ones become empty. But freeing a block in them takes longer, and
/// they are only reused when an eighth is free. The limit must be set before the gaps arise.
const OWN_PAGES_MAX: c_long = 4;
const OWN_PAGES_UNLIMITED: c_long = -1;

/// The steps of a defragmentation in one turn while the gaps threaten the node.
const URGENT_STEPS: usize = 8;

/// Is set when the program has executed itself again, and has forbidden huge pages before.
const IS_RESTARTED: &str = "ALLOCATOR_SET_BY_QUORATE";

/// Forbids huge pages, and executes this program again. Must be called before anything else. The allocator
/// gets its first page before `main` begins, and an idle node would use only a small part of a huge one.
pub fn restart_with_small_pages() {
    let mut arguments = env::args_os();
    if env::var_os(IS_RESTARTED).is_none()
        && let (Some(name), Ok(program)) = (arguments.next(), env::current_exe())
        // If an emulator or the dynamic linker runs this program, `current_exe` returns the path of the
        // emulator or the linker. Do not execute that.
        && Path::new(&name).file_name() == program.file_name()
        && has_huge_pages()
        && allow_huge_pages(false)
    {
        // `exec` returns only if it has failed. Then the node needs a little more memory.
        let _ = Command::new(program).arg0(name).args(arguments).env(IS_RESTARTED, "1").exec();
        allow_huge_pages(true);
    }
}

/// For commands that load the data of a node. They must not need more memory for that than the node.
pub fn avoid_gaps() {
    let mut pages = Pages { is_managed: true, may_be_huge: true, ..Pages::unmanaged() };
    pages.save_memory();
    pages.limit_own_pages(true);
    mimalloc::option_set(mi_option_purge_delay, 0);
}

/// Returns memory that the calling thread has freed, and that it would otherwise keep for itself. Only a
/// forced collection returns the empty page for each size through which a buffer has grown.
pub(super) fn return_own_memory() {
    mimalloc::collect(true);
}

/// The size of the memory pages of a node.
pub struct Pages {
    /// Whether the node controls the allocator. Inside another program, it does not.
    is_managed: bool,
    /// Whether the process may use huge pages. An administrator can forbid them.
    may_be_huge: bool,
    /// From which size on blocks are returned without a delay, in KiB.
    immediate_kib: Option<c_long>,
    /// The `maxmemory` and the eviction policy in the configuration of the node.
    configured: MemoryLimit,
    /// Whether [`OWN_PAGES_MAX`] applies.
    limits_own_pages: bool,
    is_store_large: bool,
    /// Whether the store is large, and was written recently.
    wants_huge: bool,
    /// The clock of the store, which every write advances, and when writes count as paused if it stays.
    written: ClusterTime,
    quiet_at: Instant,
    /// When the thread of the node returns its own unused memory next.
    next_collection: Instant,
    defragmenter: Defragmenter,
    /// When the pages that the last defragmentation has emptied count as returned.
    returned_at: Instant,
}

impl Pages {
    /// Configures the allocator, and starts the thread that regularly returns freed memory to the system.
    /// Should be called before the store is loaded. `data_bytes`: the expected size of the store.
    ///
    /// # Errors
    ///
    /// If the thread cannot be started.
    pub fn start(data_bytes: usize) -> io::Result<Pages> {
        mimalloc::option_set(mi_option_purge_delay, PURGE_DELAY_MS);
        let may_be_huge = has_huge_pages() || env::var_os(IS_RESTARTED).is_some();
        let mut pages = Pages { is_managed: true, may_be_huge, ..Pages::unmanaged() };
        if huge_page_bytes().is_some_and(|bytes| bytes > HUGE_PAGE_BYTES_MAX) {
            pages.forbid_huge();
        }
        pages.choose_size(data_bytes > HUGE_PAGES_FROM_BYTES);
        quorate_runtime::spawn("memory", || -> io::Result<()> {
            loop {
                thread::sleep(INTERVAL);
                mimalloc::collect(false);
            }
        })?;
        Ok(pages)
    }

    /// Sets the limit that applies unless the settings in the store have another one.
    pub(super) fn with_memory_limit(self, configured: MemoryLimit) -> Pages {
        Pages { configured, ..self }
    }

    /// For a process with little memory: forbids huge pages, whose gaps are resident, and returns large
    /// blocks without a delay. A size that [`Pages::adapt_to_pool`] has chosen stays.
    pub(super) fn save_memory(&mut self) {
        if self.is_managed {
            self.forbid_huge();
            self.return_at_once(self.immediate_kib.unwrap_or(IMMEDIATE_PURGE_KIB));
        }
    }

    /// A replay does not measure after each long entry. So a node that may use only `total` bytes returns all
    /// blocks without a delay until its first turn. A larger node can fill up during the replay, too, so each
    /// one limits its own pages.
    pub(super) fn prepare_replay(&mut self, total: u64) {
        self.limit_own_pages(true);
        if (1..=SCARCE_BYTES as u64).contains(&total) {
            self.return_at_once(SMALL_PURGE_KIB);
        }
    }

    /// Once the spare memory of the node has been scarce, large blocks are returned without a delay. While
    /// hardly any is free, all are: otherwise, what the entries of a turn need one after the other adds up.
    pub(super) fn adapt_to_pool(&mut self, pool: &Pool) {
        if pool.free() < pool.reserve() {
            self.return_at_once(SMALL_PURGE_KIB);
        } else if pool.spare() < SCARCE_BYTES || self.immediate_kib.is_some() {
            self.return_at_once(IMMEDIATE_PURGE_KIB);
        }
    }

    /// Once its memory has been scarce, a cache limits its own pages: it takes writes for the keys that it
    /// evicts, so their gaps must be closed. Other stores refuse writes instead.
    pub(super) fn adapt_to_settings(&mut self, settings: &Settings) {
        let limit = settings.memory_limit(self.configured);
        let is_cache = limit.bytes > 0 && limit.policy != EvictionPolicy::NoEviction;
        self.limit_own_pages(is_cache && self.immediate_kib.is_some());
    }

    fn limit_own_pages(&mut self, is_limited: bool) {
        if self.is_managed && std::mem::replace(&mut self.limits_own_pages, is_limited) != is_limited {
            let count = if is_limited { OWN_PAGES_MAX } else { OWN_PAGES_UNLIMITED };
            mimalloc::option_set(mi_option_page_max_reclaim, count);
        }
    }

    fn return_at_once(&mut self, kib: c_long) {
        if self.is_managed && self.immediate_kib.replace(kib) != Some(kib) {
            mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_immediate_size, kib);
        }
    }

    /// Leaves the allocator and the page size as they are.
    pub(super) fn unmanaged() -> Pages {
        Pages {
            is_managed: false,
            may_be_huge: false,
            immediate_kib: None,
            configured: MemoryLimit::default(),
            limits_own_pages: false,
            is_store_large: true,
            wants_huge: true,
            written: ClusterTime(0),
            quiet_at: Instant(0),
            next_collection: Instant(0),
            defragmenter: Defragmenter::default(),
            returned_at: Instant(0),
        }
    }

    /// Chooses the page size for the store, and regularly returns the node thread's unused memory while the
    /// store is small. To be called after each turn, with the size of the keys and values, in bytes, and the
    /// clock of the store.
    pub(super) fn adapt(&mut self, now: Instant, data_bytes: usize, clock: ClusterTime) {
        if !self.is_managed {
            return;
        }
        if std::mem::replace(&mut self.written, clock) != clock {
            self.quiet_at = now + QUIET_AFTER;
        }
        self.is_store_large = data_bytes > HUGE_PAGES_FROM_BYTES;
        let wanted_huge = self.wants_huge;
        self.choose_size(self.is_store_large && (self.returned_at..self.quiet_at).contains(&now));
        if wanted_huge && !self.wants_huge && data_bytes <= COLLECTED_BYTES_MAX {
            return_own_memory();
        }
        // Each thread keeps some memory that only it can return. With a large store, that would take long.
        if !self.is_store_large && self.next_collection <= now {
            self.next_collection = now + OWN_INTERVAL;
            return_own_memory();
        }
    }

    /// Begins or continues a defragmentation of the store, if that is needed. To be called after each turn.
    pub(super) fn defragment(&mut self, now: Instant, node: &mut Node) {
        if !self.is_managed {
            return node.group.end_defragmentation();
        }
        let is_urgent = node.group.memory_task() == Some(Task::Defragmentation);
        if is_urgent {
            self.save_memory();
            self.defragmenter.begin(now);
        }
        let databases = node.group.store().databases();
        let data_bytes = databases.memory();
        self.defragmenter.observe(now, data_bytes, databases.clock(), resident_bytes);
        let steps = if is_urgent { URGENT_STEPS } else { 1 };
        let has_ended = self.defragmenter.work(now, |progress| node.group.defragment(progress, steps));
        if has_ended {
            node.group.end_defragmentation();
        }
        if has_ended && self.defragmenter.follows_deletions() {
            self.returned_at = now + RETURNED_AFTER;
            self.choose_size(false);
            if data_bytes <= COLLECTED_BYTES_MAX {
                return_own_memory();
            }
        }
    }

    /// When the next turn is needed, even if the node is idle. Without followers, an idle node has no other
    /// turns, and would keep what it has freed last.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.collection_deadline().into_iter().chain(self.defragmenter.deadline()).min()
    }

    fn collection_deadline(&self) -> Option<Instant> {
        if self.is_store_large {
            (self.is_managed && self.wants_huge).then_some(self.quiet_at)
        } else {
            Some(self.next_collection)
        }
    }

    fn forbid_huge(&mut self) {
        self.choose_size(false);
        self.may_be_huge = false;
    }

    /// Chooses the size of new pages and of those that are returned.
    fn choose_size(&mut self, wants_huge: bool) {
        if std::mem::replace(&mut self.wants_huge, wants_huge) != wants_huge {
            let are_huge = self.may_be_huge && allow_huge_pages(wants_huge) && wants_huge;
            let purge_kib = if are_huge { HUGE_PURGE_KIB } else { SMALL_PURGE_KIB };
            mimalloc::option_set(mi_option_arena_purge_min_size, purge_kib);
        }
    }
}

/// The resident memory of this process, in bytes; 0 if the operating system does not provide it.
fn resident_bytes() -> usize {
    let status = kernel_file(Path::new("/proc/self/status"));
    let kilobytes = super::process_info::kilobytes(&status, "VmRSS:").unwrap_or(0);
    usize::try_from(kilobytes * 1024).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use quorate_base::pool::Account;

    use super::*;

    #[test]
    fn a_node_asks_for_a_turn_when_writes_pause_and_after_its_store_has_become_small() {
        let mut pages = Pages { is_managed: true, ..Pages::unmanaged() };
        pages.adapt(Instant(1), HUGE_PAGES_FROM_BYTES + 1, ClusterTime(1));
        let quiet_at = Instant(1) + QUIET_AFTER;
        assert_eq!(pages.deadline(), Some(quiet_at));
        pages.adapt(quiet_at, HUGE_PAGES_FROM_BYTES + 1, ClusterTime(1));
        assert_eq!(pages.deadline(), None);
        pages.adapt(quiet_at, 0, ClusterTime(2));
        let deadline = quiet_at + OWN_INTERVAL;
        assert_eq!(pages.deadline(), Some(deadline));
        pages.adapt(deadline, 0, ClusterTime(2));
        assert_eq!(pages.deadline(), Some(deadline + OWN_INTERVAL), "a past deadline would be a busy loop");
    }

    #[test]
    fn after_the_replay_only_a_cache_whose_memory_has_been_scarce_limits_its_own_pages() {
        let cache = MemoryLimit { bytes: 8 << 30, policy: EvictionPolicy::AllKeysLru };
        let mut pages = Pages { is_managed: true, ..Pages::unmanaged() }.with_memory_limit(cache);
        let (pool, mut settings) = (Pool::new(8 << 30), Settings::default());
        pages.prepare_replay(8 << 30);
        assert!(pages.limits_own_pages);

        for (keys, is_limited) in [(1 << 30, false), (7 << 30, true), (0, true)] {
            pool.hold(Account::Keys, keys);
            pages.adapt_to_pool(&pool);
            pages.adapt_to_settings(&settings);
            assert_eq!(pages.limits_own_pages, is_limited, "{keys}");
        }

        settings.set("maxmemory-policy", "noeviction").unwrap();
        pages.adapt_to_settings(&settings);
        assert!(!pages.limits_own_pages);
    }

    #[test]
    fn an_urgent_defragmentation_does_not_delay_the_return_of_small_blocks() {
        let mut pages = Pages { is_managed: true, ..Pages::unmanaged() };
        let pool = Pool::new(64 << 20);
        for (held, kib) in [(64 << 20, SMALL_PURGE_KIB), (0, IMMEDIATE_PURGE_KIB)] {
            pool.hold(Account::RedisBuffers, held);
            pages.adapt_to_pool(&pool);
            pages.save_memory();
            assert_eq!(pages.immediate_kib, Some(kib));
        }
    }
}
