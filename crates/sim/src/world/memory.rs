//! Measures the memory of a node, and drives its monitor.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::{ConnId, Victim};
use config::MemoryLimit;
use control::Timer;
use control::memory::{MemoryBudget, MemoryDriver, MemoryUse, monitor_memory, pauses_publisher};
use futures_channel::oneshot;
use mqtt::{Packet, QoS};

use super::{Handle, World};
use crate::memory::MemoryGauge;
use crate::process::{Host, Worker};

impl World {
    /// Measures the use, applies a new limit, and wakes the monitor if its check is due.
    pub(super) fn watch_memory(&self, host: usize) {
        let known @ Host { process: Some(process), memory, .. } = &self.hosts[host] else { return };
        let gauge = &process.memory;
        if memory.limit.is_none() && !gauge.is_monitored.get() {
            return;
        }
        gauge.peak_ends_at.set(Some(gauge.started_at + memory.start_peak_ms).filter(|at| *at > self.now));
        let used = memory.base
            + gauge.peak_ends_at.get().map_or(0, |_| memory.start_peak)
            + known.replicas().map_or(0, |replicas| replicas.size().memory)
            + process.workers.iter().map(|worker| top_memory_users(worker, 0).1 as u64).sum::<u64>();
        gauge.used.set(used);
        gauge.peak.set(gauge.peak().max(used));
        let new =
            || MemoryBudget::new(memory.limit.map_or(MemoryLimit::Off, MemoryLimit::Bytes), 0, None, gauge.measure());
        if !gauge.is_monitored.replace(true) {
            gauge.budget.set(new());
            let monitor = Monitor { handle: process.tasks.handle.clone(), gauge: gauge.clone(), shards: self.shards };
            process.tasks.handle.spawn(async move { monitor_memory(&monitor).await });
        } else if gauge.budget().used_and_limit().map(|(_, limit)| limit) != memory.limit {
            gauge.budget.set(gauge.budget().with_limits_of(new()));
        }
        gauge.was_short.set(gauge.was_short() || gauge.budget().limits_queues());
        // The end of the signal wakes the monitor.
        gauge.check.borrow_mut().take_if(|(at, _)| *at <= self.now);
    }

    /// Returns true if a packet has to wait until the memory is less short.
    pub(super) fn awaits_memory(&mut self, host: usize, shard: usize, conn: ConnId, packet: &Packet<'_>) -> bool {
        let (Some(process), Packet::Publish(publish)) = (&mut self.hosts[host].process, packet) else { return false };
        let Worker { shard, io, .. } = &mut process.workers[shard];
        let Some(socket) = &mut io.sockets[conn.0 as usize] else { return false };
        socket.flow.awaits_memory =
            pauses_publisher(|| io.memory.budget().pressure(), socket.version, publish.qos > QoS::AtMostOnce)
                && !shard.allow_publish_in_shortage(conn);
        socket.flow.awaits_memory
    }
}

fn top_memory_users(Worker { shard, io, .. }: &Worker, count: usize) -> (Vec<(Arc<str>, usize)>, usize) {
    shard
        .directory()
        .top_memory_users(count, |conn| io.sockets[conn.0 as usize].as_ref().map_or(0, |socket| socket.out.len()))
}

struct Monitor {
    handle: Handle,
    gauge: Rc<MemoryGauge>,
    shards: usize,
}

impl Timer for Monitor {
    fn now(&self) -> mqtt::Now {
        self.handle.now()
    }

    fn epoch(&self) -> mqtt::Epoch {
        self.handle.epoch()
    }

    async fn sleep(&self, time: Duration) {
        let (signal, woken) = oneshot::channel();
        self.gauge.check.replace(Some((self.after(time).0, signal)));
        _ = woken.await;
    }
}

impl MemoryDriver for Monitor {
    fn measure(&self) -> MemoryUse {
        self.gauge.measure()
    }

    fn budget(&self) -> MemoryBudget {
        self.gauge.budget()
    }

    fn update_budget(&self, used: MemoryUse) -> MemoryBudget {
        let (before, budget) = (self.budget(), self.budget().updated(used));
        if (before.pressure(), before.limits_queues()) != (budget.pressure(), budget.limits_queues()) {
            self.handle.tell_shard(0, move |world, host| world.log(|| format!("n{host}: {budget:?}")));
        }
        self.gauge.budget.set(budget);
        budget
    }

    fn set_memory_alarm(&self, shortage: Option<(u64, u64)>) {
        self.gauge.has_alarm.set(shortage.is_some());
    }

    fn is_starting(&self) -> bool {
        self.handle.life().service.borrow().phase() == control::lifecycle::LifecyclePhase::Starting
    }

    fn since_session_arrival(&self) -> Option<Duration> {
        self.gauge.arrival_at.get().map(|at| self.since(mqtt::Now(at)))
    }

    async fn top_memory_users(&self, count: usize) -> Vec<(Vec<(Arc<str>, usize)>, usize)> {
        let mut all = Vec::new();
        for shard in 0..self.shards {
            let ask =
                move |world: &mut World, host| Some(top_memory_users(&world.process(host)?.0.workers[shard], count));
            all.extend(self.handle.call_shard(shard, ask).await);
        }
        all
    }

    async fn evict(&self, shard: usize, client: Arc<str>) {
        self.gauge.evicted.borrow_mut().push(client.clone());
        let evict = move |world: &mut World, host| {
            world.log(|| format!("n{host} evicts {client}"));
            world.shard_input(host, shard, |shard, now, fx| shard.evict(Victim::Client(&client), now, fx));
        };
        self.handle.call_shard(shard, evict).await;
    }

    fn end_abandoned_sessions(&self, reserve: u64) {
        let reserve = reserve / self.shards as u64;
        for shard in 0..self.shards {
            self.handle.send_input(shard, move |shard, now, fx| shard.evict(Victim::Abandoned(reserve), now, fx));
        }
    }

    /// The simulated memory is free as soon as nothing uses it.
    fn release_memory(&self) {}
}
