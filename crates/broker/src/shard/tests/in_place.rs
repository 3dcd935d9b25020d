//! Large messages that arrive in their buffers.

use mqtt::packet::Publish;
use mqtt::{Epoch, Message, Now, Properties};

use super::harness::*;
use crate::NodeEffects;

#[test]
fn subscribers_get_the_very_buffer_unless_its_head_is_outdated() {
    for (qos, is_outdated) in [(0, false), (1, false), (2, false), (1, true)] {
        let mut harness = Harness::new(1, 1);
        harness.zone.mountpoint = Some("m/".to_owned());
        let publisher = harness.connect(0, "publisher", V5);
        let subscribers = [
            harness.connect(0, "old", ConnectOptions { version: mqtt::Version::V311, ..V5 }),
            harness.connect(0, "new", V5),
        ];
        for subscriber in subscribers {
            harness.got(subscriber);
            harness.subscribe(subscriber, "t", qos);
        }
        // An expiry and a payload format.
        let (properties, packet_id) = (Properties::from_trusted_bytes(&[2, 0, 0, 0, 9, 1, 1]), qos.into());
        let publish =
            Publish { dup: false, qos: q(qos), retain: false, topic: "t", packet_id, properties, payload: &[] };
        let m = &mut harness.machines[0];
        let epoch = Epoch(m.driver.epoch().0 + u64::from(is_outdated));
        let head = m.shard.directory().message_head(publisher.conn, &publish, epoch).unwrap();
        let message = Message::from_buffer([head, vec![b'x'; 40_000]].concat().into()).unwrap();
        m.shard.handle_publish_in_place(publisher.conn, publish, &message, Now(harness.now), &mut m.driver);
        for subscriber in subscribers {
            let written = m.driver.outs[&subscriber.conn].unwritten_slices().last().unwrap();
            assert!(written == message.payload());
            assert_eq!(std::ptr::eq(written, message.payload()), !is_outdated, "QoS {qos}");
        }
        subscribers.into_iter().for_each(|subscriber| harness.lose(subscriber));
        harness.machines[0].driver.outs.clear();
        assert_eq!(message.reference_count(), 1, "the shard keeps no reference");
    }
}
