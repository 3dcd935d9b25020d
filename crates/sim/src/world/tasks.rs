//! Runs the procedures of `control` in simulated time. They reach the world through calls, which are events like all others.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use broker::Shard;
use futures_channel::oneshot;
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;

use super::{Input, World};
use crate::life::Life;
use crate::shard_io::ShardEffects;

/// A step of a procedure. It gets the world and the number of its host.
pub type Call = Box<dyn FnOnce(&mut World, usize)>;

/// The procedures of one process. They end with it.
#[derive(Default)]
pub struct Tasks {
    running: FuturesUnordered<LocalBoxFuture<'static, ()>>,
    pub handle: Handle,
}

/// The driver of the procedures of one process.
#[derive(Clone, Default)]
pub struct Handle(Rc<Requests>);

#[derive(Default)]
struct Requests {
    life: Rc<Life>,
    now: Cell<cluster::Now>,
    is_divided: Cell<bool>,
    calls: RefCell<Vec<(Turn, Call)>>,
    spawned: RefCell<Vec<LocalBoxFuture<'static, ()>>>,
    woken: Arc<WakeFlag>,
}

/// The moment at which a call runs.
#[derive(PartialEq)]
enum Turn {
    After(Duration),
    /// In a shard, behind the earlier messages of the control thread to it.
    OfShard(usize),
}

#[derive(Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Tasks {
    pub fn new(life: Rc<Life>) -> Tasks {
        Tasks { handle: Handle(Rc::new(Requests { life, ..Requests::default() })), ..Tasks::default() }
    }
}

impl Handle {
    pub fn life(&self) -> &Rc<Life> {
        &self.0.life
    }

    pub(super) fn has_divided_journals(&self) -> bool {
        self.0.is_divided.get()
    }

    /// Starts a procedure in the next [`World::drain`].
    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.0.spawned.borrow_mut().push(Box::pin(task));
        self.0.woken.wake_by_ref();
    }

    /// Runs a step on the control thread.
    pub async fn call<T: 'static>(&self, step: impl FnOnce(&mut World, usize) -> T + 'static) -> T {
        self.call_in(Turn::After(Duration::ZERO), step).await
    }

    /// Runs a step on the thread of a shard.
    pub async fn call_shard<T: 'static>(&self, shard: usize, step: impl FnOnce(&mut World, usize) -> T + 'static) -> T {
        self.call_in(Turn::OfShard(shard), step).await
    }

    /// Gives an input to a shard, on its thread.
    pub(super) async fn shard_input<T: 'static>(
        &self,
        n: usize,
        input: impl FnOnce(&mut Shard, mqtt::Now, &mut ShardEffects<'_>) -> T + 'static,
    ) -> T {
        let step = move |world: &mut World, host| world.shard_input(host, n, input);
        self.call_shard(n, step).await.expect("a call runs only in its process")
    }

    /// The same without a wait.
    pub(super) fn send_input(
        &self,
        n: usize,
        input: impl FnOnce(&mut Shard, mqtt::Now, &mut ShardEffects<'_>) + 'static,
    ) {
        self.tell_shard(n, move |world, host| _ = world.shard_input(host, n, input));
    }

    /// Queues a step for the thread of a shard, and does not wait for it.
    pub fn tell_shard(&self, shard: usize, step: impl FnOnce(&mut World, usize) + 'static) {
        self.0.calls.borrow_mut().push((Turn::OfShard(shard), Box::new(step)));
        self.0.woken.wake_by_ref();
    }

    async fn call_in<T: 'static>(&self, turn: Turn, step: impl FnOnce(&mut World, usize) -> T + 'static) -> T {
        let (reply, answer) = oneshot::channel();
        self.0.calls.borrow_mut().push((turn, Box::new(move |world, host| drop(reply.send(step(world, host))))));
        answer.await.expect("a call is dropped only with its process")
    }
}

impl control::Timer for Handle {
    fn now(&self) -> mqtt::Now {
        mqtt::Now(self.0.now.get().at)
    }

    fn epoch(&self) -> mqtt::Epoch {
        mqtt::Epoch(self.0.now.get().unix)
    }

    async fn sleep(&self, time: Duration) {
        self.call_in(Turn::After(time), |_, _| {}).await;
    }
}

impl World {
    /// Lets the procedures of a node go on, and schedules their calls. Returns true if any was ready.
    pub(super) fn poll_tasks(&mut self, host: usize) -> bool {
        let is_divided = self.hosts[host].disk.journals.is_divided;
        let Some((process, now)) = self.process(host) else { return false };
        let Tasks { running, handle: Handle(requests) } = &mut process.tasks;
        if !requests.woken.0.swap(false, Ordering::Relaxed) {
            return false;
        }
        requests.now.set(now);
        requests.is_divided.set(is_divided);
        running.extend(requests.spawned.take());
        let waker = Waker::from(requests.woken.clone());
        while running.poll_next_unpin(&mut Context::from_waker(&waker)) == Poll::Ready(Some(())) {}
        let mut calls = requests.calls.take().into_iter().peekable();
        while let Some((turn, mut call)) = calls.next() {
            // A shard takes the messages that were sent together in one turn.
            while let Some((_, next)) = calls.next_if(|(next, _)| *next == turn && matches!(turn, Turn::OfShard(_))) {
                call = Box::new(|world, host| [call, next].into_iter().for_each(|step| step(world, host)));
            }
            let (at, shard) = match turn {
                Turn::After(time) => (self.now.saturating_add(time.as_micros().div_ceil(1_000) as u64), None),
                Turn::OfShard(shard) => (self.queue_time(host, self.shards, shard), Some(shard)),
            };
            self.push_input(at, host, Input::Call(shard, call));
        }
        true
    }
}
