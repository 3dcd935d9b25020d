//! Counts the allocations of the hot path for each message, independent of the number of receivers: none with QoS 0, one with QoS
//! 1 and 2. With QoS 2 the set of packet ids sometimes allocates too. A frame from another node costs two more, for its look-up. So
//! does the only message in a window, as an idle client has none.

#![allow(clippy::unwrap_used, reason = "a test may panic")]
#![allow(unsafe_code, reason = "a counting allocator has to implement an unsafe trait")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use bench::hot::{CASES, Cluster};

thread_local! {
    static COUNT: Cell<u64> = const { Cell::new(0) };
}

struct Counting;

// SAFETY: every call is passed on unchanged to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        COUNT.set(COUNT.get() + 1);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        unsafe { System.dealloc(place, layout) }
    }

    unsafe fn realloc(&self, place: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        COUNT.set(COUNT.get() + 1);
        unsafe { System.realloc(place, layout, bytes) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[test]
fn a_message_costs_no_allocation_at_qos_0_and_one_above() {
    let mut wrong = Vec::new();
    for case in CASES {
        let mut cluster = Cluster::new(*case);
        cluster.run(4000);
        let before = COUNT.get();
        let deliveries = cluster.run(4000);
        let messages = deliveries / case.receivers() as u64;
        let each = (COUNT.get() - before) as f64 / messages as f64;
        // The tolerance covers buffers that still grow.
        let opens_window = case.single && case.qos > 0;
        let allowed = [0.01, 1.01, 1.15][usize::from(case.qos)] + if case.across || opens_window { 2.0 } else { 0.0 };
        if each > allowed {
            wrong.push(format!("{}: {each:.2} allocations a message", case.name));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
