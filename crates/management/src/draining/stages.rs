//! The sequence of stages that an evacuation and a rebalance share. Each stage ends, whatever the clients and other nodes do.

use std::time::{Duration, Instant};

use super::options::Timing;
use super::progress::{DonorInstructions, Progress};

/// Time without progress after which an eviction is given up.
const STALL_LIMIT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    HealthCheck,
    Connections,
    Takeover,
    Sessions,
    Done,
}

pub struct StageTracker {
    timing: Timing,
    stage: Stage,
    /// The time at which a waiting stage began, or at which an eviction stage last made progress.
    since: Instant,
    /// The lowest number of remaining connections or sessions that was seen in this stage.
    left_min: u64,
}

impl StageTracker {
    pub fn new(timing: Timing, stage: Stage, now: Instant) -> StageTracker {
        StageTracker { timing, stage, since: now, left_min: u64::MAX }
    }

    pub fn stage(&self) -> Stage {
        self.stage
    }

    /// Moves to the next stage if the current stage is over. `left` is the number of connections or sessions that remain.
    /// One call moves at most one stage, so that the draining nodes act on every stage.
    pub fn next_stage_if_done(&mut self, left: u64, now: Instant) {
        let is_over = match self.remaining_wait(now) {
            Some(rest) => rest.is_zero(),
            None => {
                if left < self.left_min {
                    (self.left_min, self.since) = (left, now);
                }
                left == 0 || now - self.since >= STALL_LIMIT
            }
        };
        let next = match self.stage {
            Stage::HealthCheck => Stage::Connections,
            Stage::Connections => Stage::Takeover,
            Stage::Takeover => Stage::Sessions,
            Stage::Sessions | Stage::Done => Stage::Done,
        };
        if is_over {
            *self = StageTracker::new(self.timing, next, now);
        }
    }

    /// Returns the donor instructions that depend only on the stage. `names` has the name of each stage.
    pub fn base_instructions(&self, names: [&str; 5], now: Instant) -> DonorInstructions {
        DonorInstructions {
            refuses_clients: self.stage > Stage::HealthCheck,
            server_reference: None,
            will_grace: self.timing.wait_takeover,
            keep_connections: None,
            keep_absent: None,
            progress: Progress {
                state: names[self.stage as usize].into(),
                seconds_left: self.remaining_wait(now).map(|rest| rest.as_secs_f64().ceil() as u64),
                connection_eviction_rate: self.timing.conn_evict_rate,
                session_eviction_rate: self.timing.sess_evict_rate,
                ..Progress::default()
            },
        }
    }

    /// Returns the remaining time of a waiting stage; `None` in other stages.
    fn remaining_wait(&self, now: Instant) -> Option<Duration> {
        let seconds = match self.stage {
            Stage::HealthCheck => self.timing.wait_health_check,
            Stage::Takeover => self.timing.wait_takeover,
            Stage::Connections | Stage::Sessions | Stage::Done => return None,
        };
        Some(Duration::from_secs(seconds.into()).saturating_sub(now - self.since))
    }
}
