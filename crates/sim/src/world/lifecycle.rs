//! Drives the procedures of [`control::lifecycle`]: start, stop, leave and evacuation.

use std::convert::Infallible;
use std::ops::DerefMut;
use std::rc::Rc;
use std::time::Duration;

use broker::Shard;
use broker::replica::Replicas;
use cluster::Command;
use control::lifecycle::{
    self, Availability, FAREWELL, LifecycleDriver, NodeFacts, ServiceState, StartSettings, StartStep, StopProgress,
    StopStep,
};
use control::shard_task::{AskShards, ShardTask};
use control::{CatchUpProgress, PeerHandoffStatus, Timer, delayed, race};
use futures_channel::oneshot;
use futures_util::future::abortable;
use rand::RngExt;

use super::{Handle, Report, World};
use crate::process::Process;
use crate::shard_io::ShardEffects;
use crate::sink_task::SinkInput;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum AfterStop {
    Exit,
    /// The node leaves its cluster, and its process goes on.
    Leave,
}

impl World {
    /// Starts a host's node, unless it runs.
    pub fn start(&mut self, host: usize) {
        if self.hosts[host].process.is_some() {
            return;
        }
        let now = self.clock(host);
        let (shards, rng) = (self.shards, &mut self.rng);
        let known = &mut self.hosts[host];
        known.run += 1;
        known.has_no_power = false;
        known.process = Some(Process::start(known, shards, now, rng));
        self.disturb(format!("n{host} starts"));
        // The host resets the streams of the former run.
        self.break_streams(|end| end.host == host);
        self.apply_settings(host);
        self.apply_acl(host);
        self.serve_declarations(host);
        self.begin_life(host);
        self.drain(host);
    }

    pub fn set_availability(&mut self, host: usize, availability: Availability) {
        if let Some(life) = self.life(host) {
            life.service.borrow_mut().set_availability(availability);
        }
    }

    /// Begins the main procedure of a new process.
    fn begin_life(&mut self, host: usize) {
        let known = &self.hosts[host];
        let Some(node) = known.process.as_ref().map(|process| process.tasks.handle.clone()) else { return };
        // The first process of a host starts like one that has discovery, so that runs do not begin with a wait.
        let may_replace_member = known.run > 1 && known.disk.state.is_none() && node.life().replicates;
        let settings = StartSettings { join_wait: Duration::from_secs(5), may_replace_member };
        let (signal, stop_signal) = oneshot::channel();
        node.life().stop_signal.replace(Some(signal));
        node.spawn(node.clone().live(settings, self.rng.random_range(0..self.shards), stop_signal));
    }

    /// Runs `emqx stop` or `cluster leave`, unless one of them is running. A leave whose hand-over takes too long has no effect.
    pub fn stop_in_steps(&mut self, host: usize, after: AfterStop) {
        let Some(node) = self.wake_tasks(host).filter(|_| !self.is_departing(host)) else { return };
        if after == AfterStop::Exit {
            node.life().stop_signal.take();
            return self.disturb(format!("n{host} begins to stop"));
        }
        self.disturb(format!("n{host} begins to leave"));
        node.life().is_leaving.set(true);
        node.clone().spawn(async move {
            let command = async {
                let id = node.call(|world, host| world.command(host, Command::Leave)).await;
                node.wait_until(move |world, _| world.outcomes.contains_key(&id)).await;
            };
            if lifecycle::leave(&node, command).await.is_none() {
                node.log("the leave is refused");
            }
            node.life().is_leaving.set(false);
        });
    }

    /// Evicts up to so many clients, and then moves up to so many offline sessions. Does nothing while the last call goes on.
    pub fn evacuate(&mut self, host: usize, clients: usize, sessions: usize) {
        let Some(node) = self.wake_tasks(host).filter(|_| !self.is_departing(host)) else { return };
        if node.life().is_evacuating.replace(true) {
            return;
        }
        let (own, will_grace) = (node.clone(), self.hosts[host].stop.will_delay);
        let (task, abort) = abortable(async move {
            lifecycle::evict_clients(&node, clients, will_grace).await;
            let moves = lifecycle::move_sessions(&node, sessions, &[]).await;
            node.call(move |world, _| world.sessions_pushed += moves.moved).await;
            node.life().is_evacuating.set(false);
        });
        own.life().evacuation.set(Some(abort));
        own.spawn(async { _ = task.await });
    }

    /// Lets the procedures of a node go on as soon as its process is not paused.
    pub fn wake_tasks(&mut self, host: usize) -> Option<Handle> {
        self.call_at(self.now, host, None, |_, _| {});
        Some(self.hosts[host].process.as_ref()?.tasks.handle.clone())
    }
}

impl Handle {
    /// `shard` publishes the delayed messages. Features and discovery are not simulated, so their steps are empty.
    async fn live(self, settings: StartSettings, shard: usize, mut stop_signal: oneshot::Receiver<()>) {
        let run = async |step| {
            match step {
                StartStep::OpenListeners => self.life().is_listening.set(true),
                StartStep::Announce => self.log("the node serves"),
                _ => {}
            }
            Ok::<_, Infallible>(())
        };
        let node = Rc::new(self.clone());
        let (background, abort) = abortable(async move {
            race(delayed::publish_when_due(node.clone(), shard), delayed::sync_copies(&*node)).await
        });
        if lifecycle::start(&self, settings, &mut stop_signal, run).await == Ok(true) {
            self.spawn(async { _ = background.await });
            _ = stop_signal.await;
        }
        let run = async |step| match step {
            StopStep::EndAdminTasks => self.life().evacuation.take().iter().for_each(|task| task.abort()),
            StopStep::EndBackgroundTasks => abort.abort(),
            StopStep::AbandonOutput => {
                for n in 0..self.shard_count() {
                    self.shard_input(n, |shard, _, fx| shard.abandon_group_backlog(fx)).await;
                }
            }
            StopStep::CloseSinks => self.call(|world, host| world.sink_task_input(host, SinkInput::Close)).await,
            StopStep::AwaitSinks => {
                self.wait_until(|world, host| {
                    let task = world.hosts[host].replicated().and_then(|own| own.sink_task.as_ref());
                    task.is_none_or(|task| task.consumer.is_closed())
                })
                .await;
            }
            StopStep::TellMembers => {
                self.await_inboxes().await;
                self.control(|control| control.input(|node, now, fx| node.stop(now, fx))).await;
                self.life().has_control_ended.set(true);
                self.sleep(FAREWELL).await;
            }
            StopStep::CloseDisk(_) => self.call(|world, host| world.hosts[host].disk.delayed.sync()).await,
            StopStep::Announce | StopStep::StopDiscovery | StopStep::StopGateways => {}
        };
        let show = |progress| {
            if let StopProgress::WaitsFor(what) = progress {
                self.log(format!("the stop waits for {what}"));
            }
        };
        let outcome = lifecycle::stop(&self, show, run).await;
        self.call(move |world, host| {
            world.log(|| format!("n{host}: {outcome:?}"));
            world.hosts[host].last_stop = Some(outcome);
            world.crash(host, false);
            world.reports.push_back(Report::Stopped { host });
        })
        .await;
    }

    fn log(&self, line: impl std::fmt::Display + 'static) {
        self.tell_shard(0, move |world, host| world.log(|| format!("n{host}: {line}")));
    }

    async fn wait_until(&self, holds: impl Fn(&mut World, usize) -> bool + Copy + 'static) {
        while !self.call(holds).await {
            self.sleep(Duration::from_millis(10)).await;
        }
    }

    /// Waits until the earlier messages between the threads have arrived. A real inbox has them before any later message, while each
    /// pair of simulated threads has its own queue.
    async fn await_inboxes(&self) {
        self.sleep(Duration::from_millis(1)).await;
    }
}

impl AskShards for Handle {
    fn shard_count(&self) -> usize {
        self.life().shards
    }

    fn send_task(&self, n: usize, task: ShardTask) {
        self.send_input(n, |shard, now, fx| task.run(shard, now, fx));
    }
}

impl LifecycleDriver for Handle {
    fn service(&self) -> impl DerefMut<Target = ServiceState> {
        self.life().service.borrow_mut()
    }

    async fn facts(&self) -> NodeFacts {
        let replicates = self.life().replicates;
        self.call(move |world, host| {
            let host = &world.hosts[host];
            NodeFacts {
                stop: host.stop,
                replicates,
                is_divided: host.replicas().is_some_and(Replicas::is_divided),
                has_peers: host.process.as_ref().is_some_and(|process| process.control.has_peers()),
                has_delayed_copies: replicates,
                delayed_count: host.disk.delayed.count(),
            }
        })
        .await
    }

    async fn will_replicate(&self) -> bool {
        self.call(|world, host| world.hosts[host].replication.is_quorum()).await
    }

    async fn catch_up_progress(&self) -> CatchUpProgress {
        self.control(|control| control.catch_up_progress()).await
    }

    async fn handoff_statuses(&self) -> Vec<PeerHandoffStatus> {
        self.control(control::Control::ask_handoff_statuses).await.await
    }

    async fn has_queued_handoffs(&self) -> bool {
        self.await_inboxes().await;
        self.control(|control| control.has_queued_handoffs()).await
    }

    async fn close_listeners(&self) {
        self.life().is_listening.set(false);
    }

    async fn drain_shard(&self, n: usize) {
        self.shard_input(n, |shard, now, fx| shard.drain(now, fx)).await;
        self.await_inboxes().await;
    }

    async fn has_unflushed_output(&self) -> bool {
        let is_unflushed = |shard: &mut Shard, _, fx: &mut ShardEffects<'_>| {
            fx.io.lanes.has_unacknowledged_messages() || shard.has_pending_redispatch(fx)
        };
        let asked = (0..self.shard_count()).map(|n| self.shard_input(n, is_unflushed));
        futures_util::future::join_all(asked).await.contains(&true)
    }
}
