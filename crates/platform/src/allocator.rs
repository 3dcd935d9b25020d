//! The allocator of the program: mimalloc, called in a way that wastes no memory.
//!
//! The crate `mimalloc` passes an alignment with every allocation. The aligned functions of mimalloc 3 then return 192 bytes
//! for a request of 160, and 96 for 80: if no page of the right size exists, they add the alignment to the size, and so never
//! create such a page. The plain functions align every block to 8 bytes anyway.

use std::alloc::{GlobalAlloc, Layout};
use std::time::Duration;

use libmimalloc_sys::{
    mi_collect, mi_free, mi_malloc, mi_malloc_aligned, mi_realloc, mi_realloc_aligned, mi_zalloc, mi_zalloc_aligned,
};

/// The allocator, for `#[global_allocator]`.
pub struct Allocator;

/// Alignment of every block of mimalloc, in bytes.
const ALIGNED: usize = 8;

#[allow(unsafe_code, reason = "an allocator consists of unsafe calls")]
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        unsafe { if align <= ALIGNED { mi_malloc(size) } else { mi_malloc_aligned(size, align) } }.cast()
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        unsafe { if align <= ALIGNED { mi_zalloc(size) } else { mi_zalloc_aligned(size, align) } }.cast()
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, _: Layout) {
        unsafe { mi_free(block.cast()) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let (block, align) = (block.cast(), layout.align());
        unsafe { if align <= ALIGNED { mi_realloc(block, size) } else { mi_realloc_aligned(block, size, align) } }
            .cast()
    }
}

/// Returns memory that this thread has freed to the operating system.
#[allow(unsafe_code, reason = "a function of the allocator, which may be called at any time")]
pub fn release_free_memory() {
    unsafe { mi_collect(true) }
}

/// Interval at which a thread returns its freed memory. Only the thread that has allocated a block can return it.
pub const RELEASE_EVERY: Duration = Duration::from_secs(5);

/// Periodically returns the freed memory of the polling thread to the operating system.
pub async fn release_periodically() {
    loop {
        tokio::time::sleep(RELEASE_EVERY).await;
        release_free_memory();
    }
}

/// Returns memory that C libraries have freed on any thread to the system. They use libc's allocator, e.g. for TLS keys.
#[allow(unsafe_code, reason = "a function of the allocator, which may be called at any time")]
pub fn release_free_memory_of_libc() {
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::malloc_trim(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[allow(unsafe_code, reason = "the test calls the allocator")]
    #[test]
    fn blocks_are_aligned_and_have_exactly_the_requested_size() {
        // A page of that size may exist already and hide the fault; many blocks need new pages.
        for (size, align) in [(80, 8), (160, 8), (192, 1), (160, 16), (4, 4), (1, 1), (64, 64), (100, 4096)] {
            let layout = Layout::from_size_align(size, align).unwrap();
            let blocks: Vec<_> = (0..1000).map(|_| unsafe { Allocator.alloc(layout) }).collect();
            for &block in &blocks {
                assert!(!block.is_null() && block.addr() % align == 0, "{size} {align}");
                if align <= ALIGNED && size >= 80 {
                    assert_eq!(unsafe { libmimalloc_sys::mi_usable_size(block.cast()) }, size);
                }
            }
            for block in blocks {
                unsafe {
                    block.write_bytes(1, size);
                    let larger = Allocator.realloc(block, layout, 3 * size);
                    assert!(larger.addr() % align == 0);
                    assert_eq!(larger.add(size - 1).read(), 1);
                    Allocator.dealloc(larger, Layout::from_size_align(3 * size, align).unwrap());
                }
            }
        }
    }

    #[allow(unsafe_code, reason = "the test calls the allocator")]
    #[test]
    fn zeroed_blocks_are_clear_after_their_reuse_and_a_release_spares_live_ones() {
        for (size, align) in [(80, 8), (160, 64), (100_000, 8), (100_000, 4096)].repeat(3) {
            let (layout, of_libc) = (Layout::from_size_align(size, align).unwrap(), vec![1; size]);
            // SAFETY: the block has this size, and is freed after its last use.
            unsafe {
                let block = Allocator.alloc_zeroed(layout);
                assert!(!block.is_null() && block.addr() % align == 0);
                let bytes = std::slice::from_raw_parts_mut(block, size);
                assert!(bytes.iter().all(|byte| *byte == 0));
                bytes.fill(1);
                release_free_memory();
                release_free_memory_of_libc();
                assert!(*bytes == *of_libc);
                Allocator.dealloc(block, layout);
            }
        }
    }
}
