//! A device that publishes and observes over a network that loses, repeats and reorders a fifth of its datagrams.

use super::*;
use crate::seed::Random;

const MESSAGES: u8 = 40;

/// One direction of the network.
struct Wire(Random, Vec<(Now, Vec<u8>)>);

impl Wire {
    fn send(&mut self, datagram: &[u8], now: Now) {
        for _ in 0..[0, 1, 1, 1, 2][self.0.next_u64() as usize % 5] {
            let delay_ms = if self.0.next_u64().is_multiple_of(5) { self.0.next_u64() % 8_000 } else { 0 };
            self.1.push((now.plus(delay_ms), datagram.into()));
        }
    }

    fn arrived(&mut self, now: Now) -> Vec<Vec<u8>> {
        self.1.extract_if(.., |(at, _)| *at <= now).map(|(_, datagram)| datagram).collect()
    }
}

#[test]
fn no_confirmed_message_is_lost_or_published_twice() {
    let mut complete_runs = 0;
    for seed in 0..10 {
        let mut world = World::new();
        let [mut up, mut down] = [seed, seed + 100].map(|seed| Wire(Random::new(Seed([seed; 16])), Vec::new()));
        world.ask(observe("mqtt/down", 0));
        (0..MESSAGES).for_each(|number| world.deliver("down", &[number]));
        let bodies: Vec<Vec<u8>> = (0..MESSAGES).map(|number| vec![number; number.into()]).collect();
        let parts = bodies
            .iter()
            .flat_map(|body| (0..).map_while(|number| Block { number, more: false, exponent: 0 }.slice_body(body)));
        let mut requests: Vec<_> =
            parts.map(|(block, payload)| world.encode(put("mqtt/up", payload).with_block(Block1, block))).collect();
        let mut notified = BTreeMap::new();
        for _ in 0..1000 {
            requests.iter().take(1).for_each(|request| up.send(request, world.now));
            up.arrived(world.now).iter().for_each(|datagram| world.send(datagram));
            world.fx.sent.drain(..).for_each(|(_, datagram)| down.send(&datagram, world.now));
            for datagram in down.arrived(world.now) {
                let got = match Message::parse(&datagram) {
                    Ok(got) => got,
                    Err(Refusal(reset)) => {
                        up.send(&reset.unwrap(), world.now);
                        continue;
                    }
                };
                assert!(is_success(got.header.code), "seed {seed}");
                if let Some(sequence) = got.option_number(Observe) {
                    up.send(&message::ack(got.header.id), world.now);
                    notified.insert(sequence, got.payload()[0]);
                } else if requests.first().is_some_and(|request| request[2..4] == datagram[2..4]) {
                    requests.remove(0);
                }
            }
            world.wait(1_000);
        }
        assert!(world.published.iter().map(|(_, payload)| payload).eq(&bodies), "seed {seed}");
        // Five lost copies and two lost pings in a row end the observation, and the rest of its queue is reported.
        assert!(notified.values().copied().eq(0..notified.len() as u8), "seed {seed}");
        assert!(notified.len() + world.dropped.len() >= MESSAGES.into(), "seed {seed}");
        complete_runs += usize::from(world.dropped.is_empty());
    }
    assert!(complete_runs >= 8);
}
