//! The topic ids of a persistent session at several nodes.

use std::sync::mpsc::{Receiver, Sender, channel};

use super::*;
use crate::sn::TopicStore;

type Record = Option<Vec<u8>>;

struct Store {
    record: Record,
    is_complete: bool,
    writes: Sender<Record>,
    unfinished: usize,
}

impl TopicStore for Store {
    fn read(&self, _: &str) -> Option<Arc<[u8]>> {
        self.record.as_deref().map(Arc::from)
    }

    fn write(&mut self, _: &str, record: Record) {
        self.unfinished += 1;
        self.writes.send(record).unwrap();
    }

    fn poll_written(&mut self) -> bool {
        self.unfinished.checked_sub(1).map(|left| self.unfinished = left).is_some()
    }

    fn has_capacity(&self) -> bool {
        true
    }

    fn is_complete(&self) -> bool {
        self.is_complete
    }
}

fn node(record: Record, is_complete: bool) -> (World, Receiver<Record>) {
    let (mut world, (writes, written)) = (World::with(Sn { subs_resume: true, ..Sn::default() }), channel());
    world.gateway = world.gateway.with_store(Box::new(Store { record, is_complete, writes, unfinished: 0 }));
    (world, written)
}

fn resume(world: &mut World) -> &mut World {
    world.send(connect("dev", 0)).verdict(Event::Connected { session_present: true, assigned_id: None, mountpoint: "" })
}

/// Registers `own` as 3, and subscribes `one` as 4 and `two` as 5.
fn first_session() -> Record {
    let (mut world, written) = node(None, true);
    world.send(connect("dev", 0)).admit().wait(2).gets(&[ACCEPTED]);
    world.send(register(0, 1, "own")).gets(&[]).wait(2).gets(&[regack(3, 1, 0)]);
    for topic in [b"one", b"two"] {
        world.send(Subscribe { flags: Flags(0), id: 2, topic });
        world.event(Event::Subscribed { packet_id: 2, outcome: Ok(QoS::AtMostOnce) }).gets(&[]).wait(2).fx.sent.clear();
    }
    written.try_iter().last().unwrap()
}

#[test]
fn a_resumed_session_has_its_ids_and_registers_its_subscriptions() {
    let (mut world, _written) = node(first_session(), true);
    resume(&mut world).ack(AckKind::Pubrel, 9).deliver("one", 0, 0, b"").gets(&[ACCEPTED, register(4, 0xFFFF, "one")]);
    world
        .send(publish(0, 3, 0, b"x"))
        .published(&["own x"])
        .send(regack(4, 0xFFFF, 0))
        .gets(&[register(5, 0xFFFF, "two")]);
    world.send(regack(5, 0xFFFF, 3)).gets(&[Pubrel { id: 9 }, publish(0, 4, 0, b"")]);
    world.send(register(0, 1, "new")).wait(2).send(BYE).gets(&[regack(6, 1, 0), BYE]);
    resume(&mut world).fx.sent.clear();
    world.wait(19_999).gets(&[register(4, 0xFFFF, "one"); 3]).wait(1).gets(&[BYE]);
}

#[test]
fn an_old_id_gets_no_other_topic_unless_the_device_asks_for_a_clean_session() {
    for (flags, topic_id) in [(0, 6), (Flags::CLEAN, 3)] {
        let (mut world, written) = node(first_session(), true);
        world.send(connect("dev", flags)).admit().send(publish(0x20, 3, 1, b"")).send(register(0, 1, "new")).wait(4);
        world.gets(&[ACCEPTED, puback(3, 1, 2), regack(topic_id, 1, 0)]);
        assert_eq!(written.try_iter().last().unwrap().is_some(), flags == 0);
    }
    let cut = first_session().map(|record| record[..record.len() - 1].into());
    for (record, is_complete) in [(first_session(), false), (None, true), (cut, true)] {
        let (mut world, _written) = node(record, is_complete);
        let (_, last) = resume(&mut world).send(register(0, 1, "new")).wait(2).fx.sent.pop().unwrap();
        assert!(matches!(Packet::decode(&last), Some(Regack { topic_id: 4_099.., code: 0, .. })), "{last:?}");
    }
}

const WAKE: Packet<'_> = Pingreq { client_id: b"dev" };

fn verdict(session_present: bool) -> Event<'static> {
    Event::Connected { session_present, assigned_id: None, mountpoint: "" }
}

/// The record of [`first_session`], after a sleep of 100 s with a will.
fn slept() -> Record {
    let (mut world, written) = node(first_session(), true);
    resume(&mut world).send(WillTopicUpd { flags: Some(Flags(0)), topic: b"gone" });
    world.send(WillMsgUpd { payload: b"1" }).fx.sent.clear();
    world.send(sleep(100)).gets(&[]).wait(2).gets(&[BYE]);
    let record = written.try_iter().last().unwrap();
    world.send(sleep(100)).send(sleep(50)).gets(&[BYE, BYE]);
    assert!(written.try_recv().is_err(), "a similar sleep is not written");
    record
}

#[test]
fn a_sleeper_wakes_up_at_another_node_with_its_ids_its_will_and_its_duration() {
    let (mut world, _written) = node(slept(), true);
    world.send(WAKE).send(WAKE).gets(&[]);
    let gone = Some(("gone".to_owned(), b"1".to_vec()));
    assert!(matches!(&world.fx.calls[..], [(_, Call::Open { is_persistent: true, will, .. })] if *will == gone));
    world.verdict(verdict(true)).deliver("one", 1, 7, b"x").gets(&[publish(0x20, 4, 7, b"x")]);
    world.send(puback(4, 7, 0)).event(Event::Pong).event(Event::Pong).gets(&[Pingresp]).fx.calls.clear();
    world.wait(109_999).calls(&[]).wait(1).calls(&[Call::Close(EndReason::Overslept)]);
}

#[test]
fn a_sleeper_without_a_session_is_told_so() {
    node(first_session(), true).0.send(WAKE).gets(&[BYE]).calls(&[]);
    let (mut world, _written) = node(slept(), true);
    world.send(WAKE).verdict(verdict(false)).gets(&[BYE]).calls(&[Call::Close(EndReason::Unwanted)]);
    world.send(WAKE).verdict(Event::Ended(Reason::ClientIdNotValid)).gets(&[BYE]);
}

#[test]
fn a_device_that_has_connected_again_is_no_sleeper_after_a_crash() {
    let (mut world, written) = node(slept(), true);
    world.send(connect("dev", 0)).verdict(verdict(true)).wait(2);
    let record = written.try_iter().last().expect("the end of the sleep is written");
    node(record, true).0.send(WAKE).gets(&[BYE]).calls(&[]);
}

#[test]
fn a_session_outlasts_a_long_sleep_until_the_device_connects_or_oversleeps() {
    let (mut world, _written) = node(slept(), true);
    world.fx.zone.session_expiry_interval = std::time::Duration::from_secs(60);
    world.send(WAKE).verdict(verdict(true)).calls(&[Call::KeepSession(110), Call::Ping]).event(Event::Pong);
    world.send(connect("dev", 0)).wait(2).calls(&[Call::KeepSession(0)]);
    world.send(sleep(40)).wait(2).calls(&[]).send(sleep(u16::MAX)).wait(2);
    world.calls(&[Call::KeepSession(config::gateways::Kind::Sn.properties().sleep_secs_max)]);
    world.wait(73_000_000).calls(&[Call::KeepSession(0), Call::Close(EndReason::Overslept)]);
}
