//! The global allocator (mimalloc), and the thread that returns free pages to the kernel.
//!
//! By default mimalloc returns pages during a later allocation. That stalls the command thread, and
//! never happens on an idle node. So a thread does it every 10 seconds, and sooner when memory is
//! short (`engine/keyspace/memory/resident.rs`).

use std::alloc::{GlobalAlloc, Layout};
use std::ffi::c_long;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};
use std::thread::Thread;
use std::time::Duration;

use libmimalloc_sys::{
    mi_collect, mi_option_arena_purge_immediate_size, mi_option_arena_purge_min_size,
    mi_option_purge_delay, mi_option_set, mi_thread_init,
};
use mimalloc::MiMalloc;
use rustix::mm::{Advice, madvise};

use crate::base::proc_file::kernel_bytes;
use crate::config::table::Name;
use crate::config::{Config, cpu_affinity};

/// Long enough that mimalloc never purges before the thread does.
const AN_HOUR_MS: c_long = 3_600_000;
/// mimalloc's smallest page.
const SMALL_PAGE_KIB: c_long = 64;
/// As with Redis' jemalloc. Most free pages belong to buffers that are reused immediately, and each
/// returned page costs the command thread a page fault.
const EVERY: Duration = Duration::from_secs(10);

/// Up to 80 KiB, these blocks share pages of 512 KiB, which mimalloc returns only when all their
/// blocks are free. The others have pages of their own, which would wait for the next purge.
const LARGE_BLOCK_BYTES: std::ops::RangeInclusive<usize> = 16 << 10..=512 << 10;
/// A larger block that grows is moved in steps of this size.
const MOVE_STEP_BYTES: usize = 2 << 20;

static GIVER: OnceLock<Thread> = OnceLock::new();
static RELEASES_ON_FREE: AtomicBool = AtomicBool::new(false);

/// mimalloc. While memory is short, a large block is returned to the kernel as it is freed, so
/// that the few values that survive an eviction do not keep megabytes resident each.
#[derive(Debug)]
pub struct Allocator;

impl Allocator {
    /// Lets a purge return every free page. On a host with transparent huge pages, mimalloc would
    /// return only whole ones of 2 MiB, which eviction and compaction seldom free.
    #[allow(unsafe_code)]
    pub fn configure() {
        // SAFETY: it takes no pointer, and stores the option atomically.
        unsafe { mi_option_set(mi_option_arena_purge_min_size, SMALL_PAGE_KIB) };
    }
}

// SAFETY: mimalloc provides every block, with the layout that was asked for.
#[allow(unsafe_code)]
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's contract is mimalloc's.
        unsafe { MiMalloc.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's contract is mimalloc's.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        if layout.size() > MOVE_STEP_BYTES && bytes >= layout.size() + layout.size() / 32 {
            // SAFETY: the caller's contract is the same, and the block grows.
            return unsafe { grow(block, layout, bytes) };
        }
        // SAFETY: the caller's contract is mimalloc's.
        unsafe { MiMalloc.realloc(block, layout, bytes) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if LARGE_BLOCK_BYTES.contains(&layout.size()) && RELEASES_ON_FREE.load(Ordering::Relaxed) {
            // SAFETY: the caller still owns the block, and its contents are dead.
            unsafe { release(block, layout.size()) };
        }
        // SAFETY: the caller's contract is mimalloc's.
        unsafe { MiMalloc.dealloc(block, layout) };
    }
}

/// Returns the whole pages among these bytes to the kernel.
///
/// # Safety
/// The caller must own the bytes, and not read them again.
#[allow(unsafe_code)]
unsafe fn release(start: *mut u8, bytes: usize) {
    let page = rustix::param::page_size();
    let skipped = start.addr().next_multiple_of(page) - start.addr();
    let bytes = bytes.saturating_sub(skipped) / page * page;
    if bytes > 0 {
        // SAFETY: the pages lie inside the range, and stay mapped. A failure leaves them resident.
        let _ = unsafe { madvise(start.add(skipped).cast(), bytes, Advice::LinuxDontNeed) };
    }
}

/// Moves a block to a larger one in steps, so that it is never resident twice.
///
/// # Safety
/// As for [`GlobalAlloc::realloc`], and `bytes` must not be below the block's size.
#[allow(unsafe_code)]
#[cold]
unsafe fn grow(block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
    // SAFETY: the contract of `realloc` makes the layout valid. Each step lies inside both blocks,
    // and is released only after it was copied. On a failure the old block is untouched.
    unsafe {
        let larger = MiMalloc.alloc(Layout::from_size_align_unchecked(bytes, layout.align()));
        if !larger.is_null() {
            for at in (0..layout.size()).step_by(MOVE_STEP_BYTES) {
                let count = MOVE_STEP_BYTES.min(layout.size() - at);
                larger.add(at).copy_from_nonoverlapping(block.add(at), count);
                release(block.add(at), count);
            }
            MiMalloc.dealloc(block, layout);
        }
        larger
    }
}

/// Whether large blocks are returned as they are freed, which costs page faults on their reuse.
pub(crate) fn release_on_free(is_on: bool) {
    RELEASES_ON_FREE.store(is_on, Ordering::Relaxed);
}

/// Starts the thread. Must be called while the process has no other thread.
#[allow(unsafe_code)]
pub(crate) fn start(config: Config) -> std::io::Result<()> {
    // SAFETY: it takes no pointer, and no other thread reads options yet.
    unsafe {
        mi_option_set(mi_option_purge_delay, AN_HOUR_MS);
        // Otherwise the thread that frees a block of 32 MiB or more would wait for the kernel.
        mi_option_set(mi_option_arena_purge_immediate_size, c_long::MAX);
    }
    let giver = std::thread::Builder::new().name("give-back".to_owned()).spawn(move || {
        cpu_affinity::bind(&config, Name::BioCpulist);
        loop {
            std::thread::park_timeout(EVERY);
            give_back_now();
        }
    })?;
    GIVER.get_or_init(|| giver.thread().clone());
    Ok(())
}

/// Returns free pages to the kernel, on the calling thread.
#[allow(unsafe_code)]
pub(crate) fn give_back_now() {
    /// mimalloc would return at once while another thread purges, with the pages still resident.
    static PURGING: Mutex<()> = Mutex::new(());
    let _alone = PURGING.lock();
    // SAFETY: neither takes a pointer, and any thread may call them at any time.
    unsafe {
        mi_thread_init();
        mi_collect(true);
    }
}

/// Wakes the background thread to return free pages now.
pub(crate) fn give_back() {
    if let Some(giver) = GIVER.get() {
        giver.unpark();
    }
}

/// The resident set once filters and sketches have filled. Pages of the program's file are left
/// out: the kernel can drop them.
pub(crate) fn resident_bytes() -> usize {
    kernel_bytes("/proc/self/status", "RssAnon:") as usize + holdfast_types::promised_bytes()
}

/// Whether the resident set can grow by so many bytes, if need be by returning free pages.
pub(crate) fn stays_below(mark: usize, more: usize) -> bool {
    let fits = || resident_bytes().saturating_add(more) <= mark;
    let fits_after_purge = || {
        give_back_now();
        fits()
    };
    more <= mark && (fits() || fits_after_purge())
}
