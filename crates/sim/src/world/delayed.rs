//! Drives the procedures of [`control::delayed`].

use broker::delayed::Key;
use broker::replica::PublishOrigin;
use broker::{NodeEffects, Pressure, Shard};
use control::Timer;
use control::delayed::{DelayedDriver, DueBatch};
use futures_channel::oneshot::{self, Receiver};
use mqtt::{Epoch, Message, QoS};

use super::{Handle, World};
use crate::delayed::DelayedStore;
use crate::life::Life;
use crate::shard_io::ShardEffects;

impl World {
    /// Confirms the receipts whose messages the Raft log has, and drops those whose requests are void.
    pub(super) fn confirm_receipts(&self, host: usize) {
        let Some(process) = &self.hosts[host].process else { return };
        let (mut receipts, shard) =
            (process.tasks.handle.life().receipts.borrow_mut(), |n: usize| &process.workers[n].shard);
        receipts.retain(|(n, batch, _)| !batch.is_some_and(|batch| shard(*n).raft_log().is_lost(batch)));
        let confirmed = receipts
            .extract_if(.., |(n, batch, _)| batch.is_none_or(|it| shard(*n).raft_log().is_committed_for_all(it)));
        confirmed.for_each(|(.., reply)| _ = reply.send(()));
    }
}

impl Handle {
    async fn with_store<T: 'static>(&self, step: impl FnOnce(&mut DelayedStore, &Life) -> T + 'static) -> T {
        let life = self.life().clone();
        self.call(move |world, host| step(&mut world.hosts[host].disk.delayed, &life)).await
    }
}

impl DelayedDriver for Handle {
    type Receipt = Receiver<()>;

    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        Handle::spawn(self, task);
    }

    async fn until_enabled(&self) {}

    fn has_copies(&self) -> bool {
        self.life().replicates
    }

    fn is_banned(&self, _: &str) -> bool {
        false
    }

    async fn next_stamp(&self) -> broker::Stamp {
        self.control(|control| control::Driver::stamp(control.driver_mut())).await
    }

    fn first_key(&self) -> Key {
        self.life().first_key.get()
    }

    async fn until_earlier_key(&self) {
        let (signal, woken) = oneshot::channel();
        self.life().earlier_key.set(Some(signal));
        _ = woken.await;
    }

    async fn take_due(&self) -> Option<DueBatch> {
        let now = self.epoch();
        self.with_store(move |store, life| {
            let (batch, next) = store.read_due(life.first_key.get(), now);
            life.first_key.set(next);
            Some(batch)
        })
        .await
    }

    async fn read_from(&self, first: Key) -> Option<(DueBatch, Key)> {
        Some(self.with_store(move |store, _| store.read_due(first, Epoch(u64::MAX))).await)
    }

    async fn missing_keys(&self, keys: Vec<Key>) -> Option<Vec<Key>> {
        Some(self.with_store(|store, _| keys.into_iter().filter(|key| !store.0.contains_key(key)).collect()).await)
    }

    async fn restore(&self, messages: Vec<(Key, Message)>) -> Option<()> {
        let now = self.now().0;
        self.with_store(move |store, life| messages.into_iter().for_each(|(key, it)| store.insert(key, it, now, life)))
            .await;
        Some(())
    }

    async fn remove(&self, keys: Vec<Key>) {
        self.with_store(move |store, _| keys.iter().for_each(|key| _ = store.0.remove(key))).await;
    }

    async fn publish(&self, n: usize, messages: Vec<Message>) -> Option<Receiver<()>> {
        self.shard_input(n, move |shard, _, fx| {
            let qos = messages.iter().map(|message| message.view().qos).fold(QoS::AtMostOnce, Ord::max);
            let (reply, receipt) = has_capacity_for(&messages, shard, fx).then(oneshot::channel)?;
            let publish = |shard: &mut Shard| shard.publish_all(&messages, &mut Vec::new(), fx);
            if let Ok(batch) = shard.with_records_required(PublishOrigin::Feature(qos), publish) {
                fx.control.driver().life.receipts.borrow_mut().push((n, batch, reply));
            }
            Some(receipt)
        })
        .await
    }

    async fn is_confirmed(&self, receipt: Receiver<()>) -> bool {
        receipt.await.is_ok()
    }
}

fn has_capacity_for(messages: &[Message], shard: &Shard, fx: &ShardEffects<'_>) -> bool {
    shard.raft_log().log_has_capacity()
        && fx.pressure() < Pressure::Refuse
        && !messages
            .iter()
            .any(|message| shard.raft_log().lacks_capacity_for_message(message, shard.subscriptions(), fx))
}
