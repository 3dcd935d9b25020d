//! A network that loses 20 % of the datagrams in both directions, repeats 10 %, and reorders them.

use std::collections::BTreeMap;

use super::*;
use crate::seed::Random;

const TICK_MS: u64 = 250;
const MESSAGES: u32 = 60;

/// One direction.
struct Network {
    random: Random,
    messages: Vec<(Now, Message)>,
}

impl Network {
    fn send(&mut self, message: &Message, now: Now) {
        for _ in 0..[0, 0, 1, 1, 1, 1, 1, 1, 1, 2][self.random.next_u64() as usize % 10] {
            self.messages.push((now.plus(self.random.next_u64() % 2000), message.clone()));
        }
    }

    fn arrived(&mut self, now: Now) -> Vec<Message> {
        self.messages.extract_if(.., |(at, _)| *at <= now).map(|(_, message)| message).collect()
    }
}

/// Has one text, and repeats its confirmable messages until they are acknowledged.
#[derive(Default)]
struct Device {
    unconfirmed: BTreeMap<u16, Message>,
    replies: BTreeMap<u16, Message>,
    written: Vec<u8>,
}

impl Device {
    fn receive(&mut self, message: &Message, text: &str, world: &mut World) -> Option<&Message> {
        let Header { kind, code, id, token } = message.header;
        if kind != Confirmable {
            assert_eq!(kind, Acknowledgement);
            self.unconfirmed.remove(&id);
            return None;
        }
        Some(self.replies.entry(id).or_insert_with(|| {
            let mut answer = if let Some(block) = message.block_option(Block1) {
                self.written.extend(message.payload());
                message.header.response(if block.more { CONTINUE } else { CHANGED }).with_block(Block1, block)
            } else {
                assert_eq!(code, GET);
                part(content(message, ""), Block2, message.block_option(Block2).map_or(0, |it| it.number), text)
            };
            if id % 3 > 0 {
                return answer;
            }
            answer.header = world.message(Confirmable, answer.header.code, token).header;
            self.unconfirmed.insert(answer.header.id, answer);
            empty(Acknowledgement, message)
        }))
    }
}

#[test]
fn nothing_confirmed_is_lost_or_published_twice() {
    for seed in 0..10 {
        let [mut up, mut down] =
            [seed, !seed].map(|seed| Network { random: Random::new(Seed([seed; 16])), messages: Vec::new() });
        let (mut world, mut device) = (World::with_device(""), Device::default());
        let (token, text) = (world.observe("/3/0/9"), "A value that takes three small blocks.");
        let firmware = text.repeat(500);
        world.write(&firmware);
        for tick in 1..8000 {
            if tick <= MESSAGES {
                world.publish(&json!({"reqID": tick, "msgType": "read", "data": {"path": "/3/0/0"}}));
                let notification = world.notification(Confirmable, token, tick);
                device.unconfirmed.insert(notification.header.id, notification);
            }
            if tick % 8 == 0 {
                device.unconfirmed.values().for_each(|message| up.send(message, world.now));
            }
            up.arrived(world.now).iter().for_each(|message| world.deliver(message));
            world.wait(TICK_MS).iter().for_each(|message| down.send(message, world.now));
            for message in down.arrived(world.now) {
                if let Some(reply) = device.receive(&message, text, &mut world) {
                    up.send(reply, world.now);
                }
            }
        }
        let of_type = |name| world.uplinks.iter().map(|(_, json)| json).filter(move |json| json["msgType"] == name);
        let numbers = |name, field| {
            let mut numbers: Vec<_> = of_type(name).map(|json| json[field].as_u64().unwrap() as u32).collect();
            numbers.sort();
            numbers
        };
        assert_eq!(numbers("notify", "seqNum"), Vec::from_iter(1..=MESSAGES), "seed {seed}");
        let reads = numbers("read", "reqID");
        assert!(reads.is_sorted_by(|a, b| a < b) && world.losses.len() <= 3, "seed {seed}");
        // Now and then all five copies of a first datagram fail. A transfer that has begun must finish.
        let writes = of_type("write").count();
        assert_eq!(reads.len() + writes + world.losses.len(), MESSAGES as usize + 1, "seed {seed}");
        assert!(of_type("read").all(|json| json["data"]["content"][0]["value"] == text), "seed {seed}");
        assert!(
            if writes == 1 { device.written == firmware.as_bytes() } else { device.written.len() <= 1024 },
            "seed {seed}"
        );
        assert!(device.unconfirmed.is_empty(), "seed {seed}");
    }
}
