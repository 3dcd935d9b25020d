//! Registers the observers of features on the shard threads. A shard applies each change before it reads its next input.

use std::any::Any;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::mpsc;

use super::Node;
use crate::shard::message::{ShardCommand, ShardHandle, ShardMessage, send_to_all_shards};
use crate::shard::observers::{Observer, Observers};

/// Handle for an observer, of which each shard runs one instance. Dropping the handle removes all instances.
#[must_use]
pub struct ObserverHandle<O: Observer> {
    id: u64,
    shards: Vec<ShardHandle>,
    observer: PhantomData<fn(O)>,
}

impl Node {
    /// Gives each shard a copy of an observer.
    pub fn add_observer<O: Observer + Clone>(&self, observer: O) -> ObserverHandle<O> {
        ObserverHandle::new(self.shards.clone(), observer)
    }

    /// Puts an observer on one shard, where it can subscribe to the messages of the whole cluster.
    pub fn add_subscriber<O: Observer + Clone>(&self, observer: O) -> Subscriber<O> {
        Subscriber(ObserverHandle::new(vec![self.next_shard().clone()], observer))
    }
}

/// A subscriber without a session (decisions/rules.md#bridges-and-sources): no ACL, no mailbox and no retained messages. Dropping it unsubscribes.
#[must_use]
pub struct Subscriber<O: Observer>(ObserverHandle<O>);

impl<O: Observer + Clone> Subscriber<O> {
    /// Replaces the observer and its filters without losing messages. Returns when all nodes know the new filters.
    pub async fn subscribe(&self, observer: O, filters: Vec<String>) {
        self.0.update(|old| *old = observer);
        let _ = self.0.shards[0].ask(|routed| ShardCommand::Subscribe { id: self.0.id, filters, routed }).await;
    }
}

impl<O: Observer> Drop for Subscriber<O> {
    fn drop(&mut self) {
        drop(self.0.shards[0].ask(|routed| ShardCommand::Subscribe { id: self.0.id, filters: Vec::new(), routed }));
    }
}

impl<O: Observer> ObserverHandle<O> {
    fn new(shards: Vec<ShardHandle>, observer: O) -> ObserverHandle<O>
    where
        O: Clone,
    {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let observation = ObserverHandle { id, shards, observer: PhantomData };
        observation.change_observers(move |all| all.list.push((id, Box::new(observer))));
        observation
    }

    /// Runs `query` on the observer's copy on each shard. Shards that are stopping do not answer.
    pub async fn ask<T: Send + 'static>(&self, query: fn(&O) -> T) -> Vec<T> {
        let (id, (reply, mut replies)) = (self.id, mpsc::channel(self.shards.len()));
        self.run_on_shards(move |all| drop(reply.try_send(query(Self::find_observer(all, id)))));
        let mut answers = Vec::new();
        while replies.recv_many(&mut answers, self.shards.len()).await > 0 {}
        answers
    }

    /// Applies `change` to the observer's instance on each shard, and then reloads the observer's event selection.
    pub fn update(&self, change: impl FnOnce(&mut O) + Clone + Send + 'static) {
        let id = self.id;
        self.change_observers(move |all| change(Self::find_observer(all, id)));
    }

    /// Lets the observer run until the node stops.
    pub fn detach(mut self) {
        self.shards.clear();
    }

    fn change_observers(&self, change: impl FnOnce(&mut Observers) + Clone + Send + 'static) {
        self.run_on_shards(|all| {
            change(all);
            all.has_changed = true;
        });
    }

    fn run_on_shards(&self, task: impl FnOnce(&mut Observers) + Clone + Send + 'static) {
        send_to_all_shards(&self.shards, || ShardMessage::Observers(Box::new(task.clone())));
    }

    fn find_observer(all: &mut Observers, id: u64) -> &mut O {
        let found = all.list.iter_mut().find(|(other, _)| *other == id);
        let observer = found.and_then(|(_, observer)| (&mut **observer as &mut dyn Any).downcast_mut());
        observer.expect("the first task of an observation adds its observer, and the last one removes it")
    }
}

impl<O: Observer> Drop for ObserverHandle<O> {
    fn drop(&mut self) {
        let id = self.id;
        self.change_observers(move |all| all.list.retain(|(other, _)| *other != id));
    }
}
