//! Returns unused parts of mimalloc pages to the system. A page has up to 4 MiB, and one live block keeps all of it.
#![allow(unsafe_code, reason = "calls of the allocator and of the kernel; each block says why it is sound")]

use std::ffi::c_void;
use std::ops::Range;

use libmimalloc_sys::{mi_collect, mi_free, mi_good_size, mi_malloc};

/// Minimum block size to release: a smaller block has no whole OS page besides the one with mimalloc's free-list link.
const BLOCK_BYTES_MIN: usize = 8 << 10;
/// Maximum block size to release: a larger block has its own mimalloc page.
const BLOCK_BYTES_MAX: usize = 512 << 10;
/// Maximum number of system calls for unused page ends, and also the maximum number for free blocks.
const CALLS_MAX: usize = 256;

/// A mimalloc page: the first fields of `mi_heap_area_t`.
#[repr(C)]
struct HeapArea {
    blocks: *mut c_void,
    /// Bytes of all blocks, and of those that mimalloc has initialised.
    reserved: usize,
    committed: usize,
    /// The number of live blocks.
    used: usize,
    block_size: usize,
}

type Visitor = extern "C" fn(*const c_void, &HeapArea, *mut c_void, usize, &mut HeapGaps) -> bool;

// The two functions below are declared in `mimalloc.h`, but are missing from the Rust bindings.
unsafe extern "C" {
    fn mi_theap_get_default() -> *mut c_void;
    fn mi_theap_visit_blocks(heap: *const c_void, all_blocks: bool, visitor: Visitor, gaps: &mut HeapGaps) -> bool;
}

/// The unused page ends and free blocks found by a heap walk. It has a fixed size, as the walk must not allocate.
#[repr(C)]
struct HeapGaps {
    ends: usize,
    blocks: usize,
    /// The sizes of the last free blocks, in a ring. Pages are visited by ascending size.
    sizes: [usize; CALLS_MAX],
}

/// Returns the unused parts of this thread's heap pages to the system. Using them again causes page faults.
pub fn release_gaps() {
    reclaim_abandoned_pages();
    let mut gaps = HeapGaps { ends: 0, blocks: 0, sizes: [0; CALLS_MAX] };
    // SAFETY: the heap is that of this thread, and the visitor neither allocates nor frees.
    unsafe { mi_theap_visit_blocks(mi_theap_get_default(), false, visit, &mut gaps) };
    // Free blocks belong to mimalloc, so allocate as many blocks as were found before discarding their contents.
    let sizes = gaps.sizes.into_iter().take(gaps.blocks);
    // SAFETY: any size may be allocated.
    let taken: Vec<_> = sizes.map(|size| (unsafe { mi_malloc(size) }, size)).collect();
    for (block, size) in taken.into_iter().filter(|(block, _)| !block.is_null()) {
        // SAFETY: this function owns the block. Its first page stays, as `mi_free` writes to it.
        unsafe {
            discard_pages(block.addr() + 1..block.addr() + size);
            mi_free(block);
        }
    }
}

/// Reclaims pages that were once full. They belong to no thread, so heap walks miss them until a thread allocates that size.
fn reclaim_abandoned_pages() {
    let mut size = BLOCK_BYTES_MIN;
    // SAFETY: each block is freed once and never used. The other calls are always allowed.
    unsafe {
        while size <= BLOCK_BYTES_MAX {
            mi_free(mi_malloc(size));
            size = mi_good_size(size + 1);
        }
        mi_collect(true);
    }
}

extern "C" fn visit(_: *const c_void, area: &HeapArea, _: *mut c_void, _: usize, gaps: &mut HeapGaps) -> bool {
    if area.committed < area.reserved && gaps.ends < CALLS_MAX {
        gaps.ends += 1;
        // SAFETY: the end of the page has no blocks yet, only bytes of a former page. No other thread creates blocks there.
        unsafe { discard_pages(area.blocks.addr() + area.committed..area.blocks.addr() + area.reserved) };
    }
    if area.block_size >= BLOCK_BYTES_MIN {
        for _ in area.used..area.committed / area.block_size {
            gaps.sizes[gaps.blocks % CALLS_MAX] = area.block_size;
            gaps.blocks += 1;
        }
    }
    true
}

/// Frees the OS pages that lie entirely within this address range.
///
/// # Safety
/// The contents of the range must no longer be needed, because they become zeros.
unsafe fn discard_pages(bytes: Range<usize>) {
    let page = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
    let (start, end) = (bytes.start.next_multiple_of(page), bytes.end / page * page);
    if start < end {
        unsafe { libc::madvise(std::ptr::without_provenance_mut(start), end - start, libc::MADV_DONTNEED) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_blocks_are_discarded_and_live_ones_keep_their_bytes() {
        for size in [48, 5_000, 8 << 10, 12 << 10, 256 << 10] {
            // The largest ones fill their page.
            let blocks: Vec<*mut u8> = (0..16).map(|_| unsafe { mi_malloc(size) }.cast()).collect();
            blocks.iter().for_each(|block| unsafe { block.write_bytes(7, size) });
            blocks.iter().skip(1).step_by(2).for_each(|block| unsafe { mi_free(block.cast()) });
            release_gaps();
            if size == 256 << 10 {
                assert_eq!(unsafe { blocks[1].add(size / 2).read_volatile() }, 0);
            }
            for &block in blocks.iter().step_by(2) {
                assert!(unsafe { std::slice::from_raw_parts(block, size) }.iter().all(|byte| *byte == 7));
                unsafe { mi_free(block.cast()) };
            }
        }
    }
}
