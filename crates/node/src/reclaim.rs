//! Decides when the threads free the spare memory left by a load peak (decisions/memory.md#memory-returns-after-a-peak). The memory limit is in
//! [`crate::pressure`].

use std::sync::Arc;
use std::time::Duration;

use platform::allocator::RELEASE_EVERY;
use platform::host;
use tokio::time::Instant;

use crate::control::message::{ControlHandle, ControlMessage};
use crate::pressure::MemoryGauge;
use crate::shard::message::BufferPoolPolicy;

const SAMPLE_EVERY: Duration = Duration::from_millis(200);
/// Maximum CPU time between two samples for the node to count as idle.
const QUIET_CPU: Duration = Duration::from_millis(10);
/// Maximum change of resident memory between two samples for the node to count as stable.
const DRIFT_BYTES: u64 = 32 << 10;
/// A change of resident memory counts as a load peak if it exceeds both this many bytes and 1/`LOAD_PARTS` of the size.
const LOAD_BYTES: u64 = 512 << 10;
const LOAD_PARTS: u64 = 32;

/// The resident data of the process, and its CPU time so far.
#[derive(Clone, Copy)]
struct UsageSample {
    bytes: u64,
    cpu: Duration,
}

impl UsageSample {
    async fn take_after_interval() -> UsageSample {
        platform::task::tick(SAMPLE_EVERY).await;
        UsageSample { bytes: host::resident_memory().data, cpu: host::process_cpu_time() }
    }

    fn is_quiet_since(self, last: UsageSample) -> bool {
        self.cpu.saturating_sub(last.cpu) <= QUIET_CPU
    }

    /// Returns whether the node has become idle with a memory size that differs from its previous idle sample `rest`.
    fn is_end_of_load_peak(self, last: UsageSample, rest: UsageSample) -> bool {
        self.is_quiet_since(last)
            && self.bytes.abs_diff(last.bytes) <= DRIFT_BYTES
            && self.bytes.abs_diff(rest.bytes) > LOAD_BYTES.max(rest.bytes / LOAD_PARTS)
    }
}

/// Tells the threads to free spare memory after each load peak. Also does so periodically, because clients that disconnect
/// may leave the resident size unchanged.
pub async fn run(gauge: Arc<MemoryGauge>, control: ControlHandle) {
    let shrink = |pools| {
        control.sender.send(ControlMessage::Shrink(pools));
        Instant::now()
    };
    let mut shrunk_at = shrink(BufferPoolPolicy::Free);
    let mut rest = UsageSample::take_after_interval().await;
    let mut sample = rest;
    loop {
        let last = std::mem::replace(&mut sample, UsageSample::take_after_interval().await);
        if sample.is_end_of_load_peak(last, rest) {
            shrunk_at = shrink(BufferPoolPolicy::Free);
            rest = UsageSample::take_after_interval().await;
            // Near the memory limit, do not page out program code: paging it out and in would make the pressure level
            // oscillate.
            if !gauge.budget().is_near_limit() {
                host::release_code_pages();
            }
            sample = rest;
        } else if shrunk_at.elapsed() >= RELEASE_EVERY {
            shrunk_at =
                shrink(if sample.is_quiet_since(last) { BufferPoolPolicy::Free } else { BufferPoolPolicy::Keep });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_has_ended_when_a_quiet_node_keeps_a_new_size() {
        let sample = |kib: u64, ms| UsageSample { bytes: kib << 10, cpu: Duration::from_millis(ms) };
        // KiB at the last rest, at the last sample and now; CPU time since that sample.
        let cases = [
            (8_000, 14_000, 14_004, 10, true),
            (14_000, 8_000, 8_000, 0, true),
            (8_000, 14_000, 14_000, 50, false),
            (8_000, 13_000, 14_000, 0, false),
            (8_000, 8_400, 8_400, 0, false),
            (800_000, 810_000, 810_000, 0, false),
        ];
        for (rest, last, now, ms, expected) in cases {
            assert_eq!(
                sample(now, ms).is_end_of_load_peak(sample(last, 0), sample(rest, 0)),
                expected,
                "{rest} {last} {now} {ms}"
            );
        }
    }
}
