//! The beginning and the end of a run with streams and a declared queue. `patrons.rs` has its clients.

use std::collections::BTreeSet;

use broker::streams::declaration::{Kind, home_of};
use broker::streams::log::{Audience, Log, Wanted};
use futures_channel::oneshot;
use mqtt::{QoS, Version};

use super::check::declared as check;
use super::patrons::{AUDITOR, PARTS, Part, Patron, declarations, number_of};
use super::{Phase, Run, Timer};
use crate::client::Client;
use crate::violation::Check;

impl Run<'_> {
    pub(super) fn add_patrons(&mut self) {
        while self.ask_log(async |log| declared_count(&log).await) < Some(declarations().len()) {
            self.expect(self.world.now < 2 * super::PATIENCE_MS, Check::Progress, "the Raft log has the declarations");
        }
        for (n, (part, is_persistent)) in PARTS.into_iter().enumerate() {
            let client = Client::new(format!("p{n}{}", self.plan.id_suffix), Version::V5, is_persistent);
            self.patrons.all.push(Patron { part, client, is_subscribed: false, readings: Vec::new() });
            self.after(1..100, Timer::Patron(n));
        }
        let is_ready = |it: &Patron| it.is_subscribed || it.part.subscription().is_none();
        self.run_until("the readers have subscribed", |run| run.patrons.all[..AUDITOR].iter().all(is_ready));
    }

    /// Runs a procedure on the first node. Returns `None` if it takes more than a second.
    fn ask_log<T: 'static>(&mut self, ask: impl AsyncFnOnce(crate::world::Handle) -> T + 'static) -> Option<T> {
        let ((reply, mut answer), log) = (oneshot::channel(), self.world.wake_tasks(0)?);
        log.clone().spawn(async move { drop(reply.send(ask(log).await)) });
        self.run_for(1_000);
        answer.try_recv().ok()?
    }

    /// Publishes a last message. Each reader has to reach it, and each job has to be done or a dead letter.
    pub(super) fn recover_patrons(&mut self) {
        self.phase = Phase::Recovery;
        self.run_until("all messages are answered and imported", |run| {
            let is_settled = |it: &Patron| it.client.is_connected() && it.client.pending.is_empty();
            let has_import = run.world.hosts.iter().any(|host| !host.disk.journals.set_aside.is_empty());
            !has_import && run.patrons.all[..AUDITOR].iter().all(|it| it.part == Part::Worker || is_settled(it))
        });
        for _ in 0..10 {
            self.patron_publishes(0, "s/0/0".into(), QoS::AtLeastOnce);
            self.run_until("the last message is answered", |run| run.patrons.all[0].client.pending.is_empty());
            if self.patrons.sent.last().is_some_and(|it| it.is_acknowledged) {
                self.patrons.last = Some(self.patrons.sent.len() as u64 - 1);
                break;
            }
        }
        let last = self.patrons.last.expect("a whole cluster takes messages");
        self.run_until_it_holds(|run| check::all_reach(&run.patrons, last));
        let has_merged = self.history.counts.merges > 0;
        check::promises(&self.patrons, has_merged).into_iter().for_each(|verdict| self.judge(verdict));
        let end = self.world.now + 4 * super::PATIENCE_MS;
        loop {
            let letters = self.ask_log(async |log| dead_letters(&log).await).unwrap_or_default();
            self.history.counts.dead_letters = letters.len() as u64;
            let verdict = check::jobs_are_settled(&self.patrons, &letters);
            if verdict.is_ok() || self.world.now >= end {
                return self.judge(verdict);
            }
        }
    }
}

async fn declared_count(log: &impl Log) -> usize {
    let mut count = 0;
    for group in log.groups().iter() {
        let all = log.survey(group, Audience::Operator).await.map_or_else(Vec::new, |it| it.all);
        count += all.iter().filter(|it| home_of(&it.declaration.id(), log.is_divided()) == group).count();
    }
    count
}

async fn dead_letters(log: &impl Log) -> BTreeSet<u64> {
    let mut all = BTreeSet::new();
    for group in log.groups().iter() {
        let excerpt = log.read(group, &Kind::Queue.id("jobs"), Wanted::From(0, 8_192)).await.flatten();
        let stored = excerpt.into_iter().flat_map(|it| it.items).filter_map(|item| item.bytes);
        all.extend(stored.map(|it| number_of(mqtt::message::decode(&it.0).expect("it is a message").payload)));
    }
    all
}
