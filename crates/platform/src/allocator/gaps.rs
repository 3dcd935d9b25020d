//! Returns the unused parts of pages of mimalloc. Such a page has up to 4 MiB, and mimalloc keeps all of it for one live block.
#![allow(unsafe_code, reason = "calls of the allocator and of the kernel; each block says why it is sound")]

use std::ffi::c_void;
use std::ops::Range;

use libmimalloc_sys::{mi_collect, mi_free, mi_good_size, mi_malloc};

/// A smaller block has no whole page of the system beside the one in which mimalloc links it.
const BLOCK_BYTES_MIN: usize = 8 << 10;
/// A larger block has a page of its own.
const BLOCK_BYTES_MAX: usize = 512 << 10;
/// Most system calls for the ends of pages, and for free blocks.
const CALLS_MAX: usize = 256;

/// A page: the first fields of `mi_heap_area_t`.
#[repr(C)]
struct Area {
    blocks: *mut c_void,
    /// Bytes of all blocks, and of those that mimalloc has initialised.
    reserved: usize,
    committed: usize,
    /// The number of live blocks.
    used: usize,
    block_size: usize,
}

type Visitor = extern "C" fn(*const c_void, &Area, *mut c_void, usize, &mut Gaps) -> bool;

// These are in `mimalloc.h`, but not in the bindings.
unsafe extern "C" {
    fn mi_theap_get_default() -> *mut c_void;
    fn mi_theap_visit_blocks(
        heap: *const c_void,
        all_blocks: bool,
        visitor: Visitor,
        gaps: &mut Gaps,
    ) -> bool;
}

/// The findings of a visit, which must not allocate.
#[repr(C)]
struct Gaps {
    ends: usize,
    blocks: usize,
    /// The sizes of the last free blocks, in a ring. Pages are visited by ascending size.
    sizes: [usize; CALLS_MAX],
}

/// Returns the gaps in the pages of this thread to the system. Their next use costs page faults.
pub fn release_gaps() {
    adopt_pages();
    let mut gaps = Gaps { ends: 0, blocks: 0, sizes: [0; CALLS_MAX] };
    // SAFETY: the heap is that of this thread, and the visitor neither allocates nor frees.
    unsafe { mi_theap_visit_blocks(mi_theap_get_default(), false, visit, &mut gaps) };
    // A free block belongs to mimalloc, so this thread takes as many as there are.
    let sizes = gaps.sizes.into_iter().take(gaps.blocks);
    // SAFETY: any size may be allocated.
    let taken: Vec<_> = sizes.map(|size| (unsafe { mi_malloc(size) }, size)).collect();
    for (block, size) in taken.into_iter().filter(|(block, _)| !block.is_null()) {
        // SAFETY: this function owns the block. Its first page stays, as `mi_free` writes to it.
        unsafe {
            discard(block.addr() + 1..block.addr() + size);
            mi_free(block);
        }
    }
}

/// A page that has been full belongs to no thread, and no visit finds it, until a thread needs a block of its size.
fn adopt_pages() {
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

extern "C" fn visit(_: *const c_void, area: &Area, _: *mut c_void, _: usize, gaps: &mut Gaps) -> bool {
    if area.committed < area.reserved && gaps.ends < CALLS_MAX {
        gaps.ends += 1;
        // SAFETY: the end of the page has no blocks yet, only bytes of a former page. No other thread makes blocks there.
        unsafe { discard(area.blocks.addr() + area.committed..area.blocks.addr() + area.reserved) };
    }
    if area.block_size >= BLOCK_BYTES_MIN {
        for _ in area.used..area.committed / area.block_size {
            gaps.sizes[gaps.blocks % CALLS_MAX] = area.block_size;
            gaps.blocks += 1;
        }
    }
    true
}

/// Frees the pages of the system that lie wholly within these addresses.
///
/// # Safety
/// Nothing needs their contents, which become zeros.
unsafe fn discard(bytes: Range<usize>) {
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
