//! Lists of operations for special cases. The fuzz test also makes variants of them.

use crate::op::{ConnectOptions, Op, PublishOptions, Rules, SubscribeOptions, WillOptions};

const V5: ConnectOptions = ConnectOptions {
    v5: true,
    clean: false,
    expiry: 60,
    keep_alive: 0,
    receive_max: 0,
    alias_max: 0,
    packet_max: 0,
    will: None,
};
const V3: ConnectOptions = ConnectOptions { v5: false, expiry: 0, ..V5 };
const QOS1: PublishOptions =
    PublishOptions { qos: 1, retain: false, dup: false, empty: false, expiry: None, alias: 0, by_alias: false };
const QOS0: PublishOptions = PublishOptions { qos: 0, ..QOS1 };
const QOS2: PublishOptions = PublishOptions { qos: 2, ..QOS1 };
const WILL: WillOptions = WillOptions { topic: "t", qos: 1, retain: true, delay: 1 };
/// The two client programs.
const A: usize = 0;
const B: usize = 1;

type Cases = Vec<(Rules, Vec<Op>)>;

fn want(qos: u8) -> SubscribeOptions {
    SubscribeOptions { qos, ..SubscribeOptions::default() }
}

fn publish(at: usize, topic: &'static str, packet_id: u16, options: PublishOptions) -> Op {
    Op::Publish { at, topic, packet_id, options }
}

pub fn lists() -> Cases {
    [sessions, packets, queues, groups].iter().flat_map(|cases| cases(Rules::default())).collect()
}

fn sessions(rules: Rules) -> Cases {
    vec![
        // Both programs take over the same client id in turn, with unacknowledged messages.
        (
            rules,
            vec![
                Op::Connect { at: A, id: "a", options: V5 },
                Op::Subscribe { at: A, filter: "t/#", options: want(2) },
                publish(A, "t", 1, QOS2),
                publish(A, "t/under", 2, QOS1),
                publish(A, "t", 3, QOS1),
                Op::Connect { at: B, id: "a", options: V3 },
                Op::Answer { at: B, nth: 0 },
                Op::Answer { at: B, nth: 0 },
                Op::Connect { at: A, id: "a", options: V5 },
                Op::Answer { at: A, nth: 1 },
                Op::Answer { at: A, nth: 0 },
                Op::Answer { at: A, nth: 0 },
            ],
        ),
        // A delayed and retained will, which is dropped if its client returns in time.
        (
            rules,
            vec![
                Op::Connect { at: A, id: "a", options: ConnectOptions { will: Some(WILL), ..V5 } },
                Op::Lose { at: A },
                Op::Wait { ms: 700 },
                Op::Connect { at: A, id: "a", options: ConnectOptions { will: Some(WILL), ..V5 } },
                Op::Lose { at: A },
                Op::Wait { ms: 1100 },
                Op::Connect { at: B, id: "b", options: V3 },
                Op::Subscribe { at: B, filter: "#", options: want(1) },
            ],
        ),
        // The PUBREL of a QoS 2 message does not come, and the client has no keep-alive.
        (
            rules,
            vec![
                Op::Connect { at: A, id: "a", options: V5 },
                publish(A, "t", 1, QOS2),
                Op::Wait { ms: 6000 },
                publish(A, "t", 1, QOS2),
            ],
        ),
        // A session continues with another mountpoint, which begins like the last one.
        (
            Rules { mounts: ["m/n/", "m/"], ..rules },
            vec![
                Op::Connect { at: A, id: "a", options: ConnectOptions { will: Some(WILL), ..V5 } },
                Op::Subscribe { at: A, filter: "#", options: want(1) },
                publish(A, "t", 1, QOS1),
                Op::Connect { at: B, id: "a", options: V5 },
                publish(B, "t", 2, QOS1),
                Op::Unsubscribe { at: B, filter: "#" },
                Op::Subscribe { at: B, filter: "#", options: want(1) },
                publish(B, "t/under", 3, QOS1),
                Op::Answer { at: B, nth: 0 },
                Op::Answer { at: B, nth: 0 },
            ],
        ),
    ]
}

fn packets(rules: Rules) -> Cases {
    vec![
        // Topic aliases in both directions: one is replaced, and one is unknown.
        (
            rules,
            vec![
                Op::Connect { at: A, id: "a", options: ConnectOptions { alias_max: 1, ..V5 } },
                Op::Subscribe { at: A, filter: "#", options: want(1) },
                publish(A, "voice", 1, PublishOptions { alias: 1, ..QOS1 }),
                publish(A, "t", 2, PublishOptions { alias: 1, by_alias: true, ..QOS1 }),
                Op::Answer { at: A, nth: 0 },
                publish(A, "t/under", 1, PublishOptions { qos: 2, alias: 1, ..QOS1 }),
                publish(A, "t/under", 1, PublishOptions { qos: 2, alias: 1, by_alias: true, dup: true, ..QOS1 }),
                Op::Lose { at: A },
                Op::Connect { at: A, id: "a", options: ConnectOptions { alias_max: 1, ..V5 } },
                publish(A, "voice", 3, QOS0),
                publish(A, "voice", 3, PublishOptions { qos: 0, alias: 1, by_alias: true, ..QOS1 }),
            ],
        ),
        // A client accepts smaller packets than before, and finally not even the answers.
        (
            Rules { awaiting_rel_max: 0, alias_max: 0, ..rules },
            vec![
                Op::Connect { at: B, id: "b", options: V5 },
                Op::Connect { at: A, id: "a", options: V5 },
                Op::Subscribe { at: A, filter: "#", options: want(1) },
                publish(B, "t/under", 1, QOS1),
                publish(B, "t", 1, QOS1),
                publish(B, "t/under", 2, QOS1),
                Op::Lose { at: A },
                Op::Connect { at: A, id: "a", options: ConnectOptions { packet_max: 4, ..V5 } },
                Op::Connect { at: A, id: "a", options: ConnectOptions { packet_max: 11, ..V5 } },
                Op::Connect { at: A, id: "a", options: ConnectOptions { packet_max: 5, expiry: 0, ..V5 } },
                Op::Subscribe { at: A, filter: "t", options: want(1) },
            ],
        ),
    ]
}

fn queues(rules: Rules) -> Cases {
    vec![
        // A queue overflows while its client is disconnected.
        (
            rules,
            vec![
                Op::Connect { at: A, id: "a", options: V5 },
                Op::Subscribe { at: A, filter: "+", options: want(1) },
                Op::Lose { at: A },
                Op::Connect { at: B, id: "b", options: V3 },
                publish(B, "t", 1, QOS1),
                publish(B, "voice", 1, QOS2),
                publish(B, "t", 2, QOS1),
                publish(B, "voice", 1, QOS1),
                publish(B, "t", 3, PublishOptions { qos: 0, expiry: Some(1), ..QOS1 }),
                Op::Connect { at: A, id: "a", options: ConnectOptions { receive_max: 1, ..V5 } },
                Op::Answer { at: A, nth: 0 },
                Op::Answer { at: A, nth: 0 },
            ],
        ),
        // Messages with upgraded QoS, in a zone that stores no QoS 0 messages.
        (
            Rules { upgrade_qos: true, store_qos0: false, ..rules },
            vec![
                Op::Connect { at: A, id: "a", options: ConnectOptions { receive_max: 1, ..V5 } },
                Op::Subscribe { at: A, filter: "$share/g/#", options: want(0) },
                publish(A, "t/under", 1, QOS1),
                publish(A, "t", 1, PublishOptions { expiry: Some(3), ..QOS2 }),
                Op::Lose { at: A },
                Op::Connect { at: B, id: "a", options: V3 },
                Op::Answer { at: B, nth: 0 },
            ],
        ),
        // A queue with priorities is checked while the window is full.
        (
            Rules { inflight_max: 1, queue_max: 1, priorities: &[("t", 2), ("voice", 1)], ..rules },
            vec![
                Op::Connect { at: A, id: "a", options: V5 },
                Op::Subscribe { at: A, filter: "#", options: want(1) },
                publish(A, "voice", 1, QOS1),
                publish(A, "voice", 1, QOS1),
                Op::Subscribe { at: A, filter: "t", options: SubscribeOptions { handling: 2, ..want(1) } },
                publish(A, "voice", 1, QOS1),
                publish(A, "t", 1, QOS1),
                Op::Answer { at: A, nth: 0 },
                Op::Answer { at: A, nth: 0 },
            ],
        ),
        // More messages of the higher priority wait than one turn sends.
        (
            Rules { queue_max: 0, priorities: &[("t", 1)], others_first: false, ..rules },
            [
                vec![
                    Op::Connect { at: A, id: "a", options: V5 },
                    Op::Subscribe { at: A, filter: "#", options: want(1) },
                    Op::Lose { at: A },
                    Op::Connect { at: B, id: "b", options: V5 },
                    publish(B, "voice", 1, QOS0),
                ],
                vec![publish(B, "t", 1, QOS0); 12],
                vec![publish(B, "voice", 1, QOS0), Op::Connect { at: A, id: "a", options: V3 }],
            ]
            .concat(),
        ),
        // More messages are retained while the last one for a new subscription waits.
        (
            Rules { inflight_max: 1, queue_max: 1, ..rules },
            vec![
                Op::Connect { at: A, id: "a", options: V3 },
                publish(A, "t", 3, PublishOptions { retain: true, ..QOS2 }),
                Op::Subscribe { at: A, filter: "+", options: want(2) },
                publish(A, "voice", 1, PublishOptions { retain: true, ..QOS0 }),
                Op::Subscribe { at: A, filter: "+", options: want(2) },
            ],
        ),
    ]
}

fn groups(rules: Rules) -> Cases {
    vec![
        // Both are members of a group. One ends with unacknowledged messages.
        (
            rules,
            vec![
                Op::Connect { at: A, id: "a", options: ConnectOptions { expiry: 0, ..V5 } },
                Op::Connect { at: B, id: "b", options: V5 },
                Op::Subscribe { at: A, filter: "$share/g/t", options: want(1) },
                Op::Subscribe { at: B, filter: "$share/g/t", options: want(2) },
                publish(B, "t", 1, QOS1),
                publish(B, "t", 2, QOS2),
                publish(B, "t", 1, QOS1),
                Op::Disconnect { at: A, reason: 0, expiry: None },
                Op::Answer { at: B, nth: 0 },
            ],
        ),
        // A member ends with a message that has expired for the other member.
        (
            Rules { shared_ack: true, inflight_max: 1, ..rules },
            vec![
                Op::Connect { at: A, id: "a", options: V5 },
                Op::Subscribe { at: A, filter: "$share/g/#", options: want(1) },
                Op::Connect { at: B, id: "b", options: V5 },
                publish(B, "t", 3, PublishOptions { expiry: Some(0), ..QOS1 }),
                Op::Subscribe { at: B, filter: "$share/g/#", options: want(1) },
                Op::Connect { at: A, id: "a", options: ConnectOptions { clean: true, ..V3 } },
            ],
        ),
        // Two members have full windows, and one has capacity for messages of this priority.
        (
            Rules { shared_ack: true, inflight_max: 1, queue_max: 1, priorities: &[("t", 1)], ..rules },
            vec![
                Op::Connect { at: A, id: "a", options: V5 },
                Op::Connect { at: B, id: "b", options: V5 },
                // Without this message that member would be picked anyway.
                Op::Ping { at: A },
                Op::Subscribe { at: A, filter: "voice", options: want(1) },
                publish(B, "voice", 1, QOS1),
                publish(B, "voice", 1, QOS1),
                Op::Subscribe { at: B, filter: "t", options: want(1) },
                publish(A, "t", 1, QOS1),
                publish(A, "t", 1, QOS1),
                Op::Subscribe { at: A, filter: "$share/g/#", options: want(1) },
                Op::Subscribe { at: B, filter: "$share/g/#", options: want(1) },
                Op::Unsubscribe { at: B, filter: "t" },
                publish(B, "t", 1, QOS1),
            ],
        ),
        // A group message moves on to a member that ends before it arrives, and then to a new one.
        (
            rules,
            vec![
                Op::Connect { at: A, id: "a", options: V3 },
                Op::Connect { at: B, id: "b", options: V3 },
                Op::Subscribe { at: B, filter: "$share/g/#", options: want(1) },
                publish(B, "t", 1, QOS1),
                Op::Subscribe { at: A, filter: "$share/g/#", options: want(1) },
                Op::Connect { at: B, id: "b", options: ConnectOptions { clean: true, ..V3 } },
                Op::Connect { at: A, id: "a", options: ConnectOptions { clean: true, ..V3 } },
                Op::Subscribe { at: B, filter: "$share/g/#", options: want(1) },
                Op::Forward { from: B },
                Op::Forward { from: A },
            ],
        ),
    ]
}
