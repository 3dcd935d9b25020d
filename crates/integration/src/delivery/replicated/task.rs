//! The task that drives the [`Consumer`] of a queue: it queries the replica, calls the sink and runs the timers.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use broker::replica::BufferAnswer;
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use mqtt::Now;
use node::SinkBuffersHandle;
use pipeline::{Consumer, ConsumerEffect, Time};
use platform::Clock;
use platform::abort_on_panic::AbortOnPanic;
use tokio::time::{Instant, sleep_until};

use crate::delivery::alarms::{Alarms, QueueSnapshot};
use crate::delivery::attempts::SendAttempts;
use crate::delivery::metrics::age_ms;
use crate::delivery::options::QueueSetup;
use crate::delivery::queue::SharedQueue;

pub(in crate::delivery) struct ConsumerTask {
    shared: Arc<SharedQueue>,
    log: SinkBuffersHandle,
    setup: Arc<QueueSetup>,
    /// The size limit with which the consumer was configured.
    bytes_max: u64,
    started: Instant,
    attempts: SendAttempts,
    /// Queries to the replica that have no answer yet, with their numbers.
    queries: FuturesUnordered<BoxFuture<'static, (u64, BufferAnswer)>>,
    check: Option<BoxFuture<'static, bool>>,
    alarms: Alarms,
}

impl ConsumerTask {
    pub fn new(shared: Arc<SharedQueue>, log: SinkBuffersHandle, alarms: Alarms) -> ConsumerTask {
        ConsumerTask {
            setup: shared.setup(),
            bytes_max: 0,
            shared,
            log,
            started: Instant::now(),
            attempts: SendAttempts::default(),
            queries: FuturesUnordered::new(),
            check: None,
            alarms,
        }
    }

    pub async fn run(mut self) {
        let _guard = AbortOnPanic;
        let (shared, mut timer) = (self.shared.clone(), pin!(sleep_until(self.started)));
        while shared.is_paused() && !shared.is_closed() {
            shared.replicated.wake.notified().await;
        }
        self.configure();
        loop {
            if shared.is_closed() {
                self.with_consumer(|consumer, time, _| consumer.close(time.now));
            } else if !Arc::ptr_eq(&std::mem::replace(&mut self.setup, shared.setup()), &self.setup)
                || self.bytes_max != self.setup.bytes_max()
            {
                self.configure();
            }
            let limits = self.setup.limits();
            let (wake_at, is_closed) = self.with_consumer(|consumer, time, out| {
                consumer.run_due_work(limits, time, out);
                (consumer.wake_at(time), consumer.is_closed())
            });
            self.setup.wake_gate_if_needed(&shared.replicated.consumer.lock().pipeline);
            if is_closed {
                return self.alarms.clear_all();
            }
            let wake_at = wake_at.map(|at| self.started + Duration::from_millis(at.0));
            if let Some(at) = wake_at.filter(|at| *at != timer.deadline()) {
                timer.as_mut().reset(at);
            }
            tokio::select! {
                Some((batch, outcomes)) = self.attempts.next() => {
                    self.with_consumer(|consumer, time, out| consumer.complete_attempt(batch, outcomes, time, out));
                }
                Some((query, answer)) = self.queries.next() => {
                    self.with_consumer(|consumer, time, out| consumer.handle_answer(query, answer, time, out));
                }
                Some(is_up) = OptionFuture::from(self.check.as_mut()) => {
                    self.check = None;
                    self.with_consumer(|consumer, _, _| consumer.handle_sink_check(is_up));
                }
                () = shared.replicated.wake.notified() => {}
                () = &mut timer, if wake_at.is_some() => {}
            }
            tokio::task::consume_budget().await;
        }
    }

    fn configure(&mut self) {
        let options = self.setup.consumer_options();
        self.bytes_max = options.bytes_max;
        self.with_consumer(|consumer, time, out| consumer.configure(options, time, out));
    }

    /// Passes an input to the consumer while it is locked, and then executes the resulting effects without the lock.
    fn with_consumer<T>(&mut self, input: impl FnOnce(&mut Consumer, Time, &mut Vec<ConsumerEffect>) -> T) -> T {
        let time = Time { now: Now(self.started.elapsed().as_millis() as u64), epoch: Clock::epoch() };
        let mut effects = Vec::new();
        let work = |consumer: &mut Consumer| input(consumer, time, &mut effects);
        let result =
            self.shared.traced(&mut *self.shared.replicated.consumer.lock(), |it| &mut it.pipeline, true, work);
        effects.into_iter().for_each(|effect| self.execute_effect(effect, time.now));
        result
    }

    fn execute_effect(&mut self, effect: ConsumerEffect, now: Now) {
        match effect {
            ConsumerEffect::Query(number, query) => {
                let answer = self.log.ask(query).map(|answer| answer.unwrap_or(BufferAnswer::Unavailable));
                self.queries.push(answer.map(move |answer| (number, answer)).boxed());
            }
            ConsumerEffect::Send(batch) => self.attempts.start(&self.setup.sink, batch),
            ConsumerEffect::CancelAttempts => self.attempts.cancel(),
            ConsumerEffect::CheckSink => {
                let sink = self.setup.sink.clone();
                self.check = Some(async move { sink.check().await.is_ok() }.boxed());
            }
            ConsumerEffect::Failed(record, cause) => self.setup.report_failure(&record, &cause),
            ConsumerEffect::RefuseKeys(keys) => self.shared.replicated.refused.add(keys),
            ConsumerEffect::AdmitKeys => self.shared.replicated.refused.clear(),
            ConsumerEffect::UpdateAlarms => {
                let sample = self.queue_snapshot();
                self.alarms.update(&sample, now);
            }
        }
    }

    fn queue_snapshot(&self) -> QueueSnapshot {
        let consumer = self.shared.replicated.consumer.lock();
        let owned = consumer.reported();
        // The limit applies to the sum over all session groups.
        let sum = if owned.is_reporter { consumer.status() } else { owned };
        let ((dropped, drop_cause), stats) = (consumer.drop_count_and_cause(), &consumer.pipeline.stats);
        QueueSnapshot {
            bytes: sum.bytes,
            queued: sum.records,
            oldest_ms: age_ms(owned.oldest),
            batch_time: self.setup.options.batch_time,
            dead_letters: owned.dead_letters,
            refused_keys: if consumer.reports_refused_keys() { self.shared.replicated.refused.count() } else { 0 },
            bytes_max: self.bytes_max,
            dropped,
            drop_cause,
            rejected: stats.rejected,
            retried: stats.retried,
            failing_since: consumer.failing_since(),
            last_error: stats.last_error.clone().unwrap_or_default(),
            ..QueueSnapshot::default()
        }
    }
}
