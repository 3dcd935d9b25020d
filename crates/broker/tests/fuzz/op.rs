//! The operations of two client programs.

use config::SessionOwner;
use mqtt::packet::AckKind;

use crate::harness::Random;

/// An operation of program `at`, 0 or 1. Without a connection most of them do nothing.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Op {
    /// Connects. An earlier connection of the program is lost.
    Connect {
        at: usize,
        id: &'static str,
        options: ConnectOptions,
    },
    /// A second CONNECT on the same connection.
    ConnectAgain {
        at: usize,
    },
    Subscribe {
        at: usize,
        filter: &'static str,
        options: SubscribeOptions,
    },
    Unsubscribe {
        at: usize,
        filter: &'static str,
    },
    Publish {
        at: usize,
        topic: &'static str,
        packet_id: u16,
        options: PublishOptions,
    },
    /// Any acknowledgement, even one for which no packet waits.
    Ack {
        at: usize,
        kind: AckKind,
        packet_id: u16,
        error: bool,
    },
    /// The acknowledgement of the n-th packet that waits for one.
    Answer {
        at: usize,
        nth: usize,
    },
    Ping {
        at: usize,
    },
    /// DISCONNECT, optionally with another session expiry.
    Disconnect {
        at: usize,
        reason: u8,
        expiry: Option<u32>,
    },
    /// The connection breaks.
    Lose {
        at: usize,
    },
    /// Sends bytes that are not a packet.
    Malformed {
        at: usize,
    },
    Wait {
        ms: u64,
    },
    /// Delivers the messages in transit from one shard to the other.
    Forward {
        from: usize,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ConnectOptions {
    pub v5: bool,
    pub clean: bool,
    /// Seconds; only 5.0.
    pub expiry: u32,
    pub keep_alive: u16,
    /// Only 5.0; 0: the packet has no such property.
    pub receive_max: u16,
    /// Topic aliases that the client accepts; only 5.0.
    pub alias_max: u16,
    /// Bytes of the largest packet that the client accepts; only 5.0; 0: no limit.
    pub packet_max: u32,
    pub will: Option<WillOptions>,
}

/// A will.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct WillOptions {
    pub topic: &'static str,
    pub qos: u8,
    pub retain: bool,
    /// Seconds; only 5.0.
    pub delay: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SubscribeOptions {
    pub qos: u8,
    pub no_local: bool,
    pub retain_as_published: bool,
    /// Retain handling. 0: always; 1: if new; 2: never.
    pub handling: u8,
    /// 0: none.
    pub identifier: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct PublishOptions {
    pub qos: u8,
    pub retain: bool,
    pub dup: bool,
    /// Without payload.
    pub empty: bool,
    /// Seconds; only 5.0.
    pub expiry: Option<u32>,
    /// Topic alias; only 5.0; 0: none.
    pub alias: u16,
    /// The packet has the alias in place of the topic; only 5.0.
    pub by_alias: bool,
}

/// The settings of the broker.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rules {
    pub inflight_max: u16,
    pub queue_max: usize,
    pub store_qos0: bool,
    pub awaiting_rel_max: u16,
    pub await_rel_ms: u64,
    /// Topic aliases that clients may use.
    pub alias_max: u16,
    pub upgrade_qos: bool,
    pub ignore_loop: bool,
    pub shared_ack: bool,
    pub session_owner: SessionOwner,
    /// Seconds; for clients before 5.0.
    pub session_expiry: u32,
    /// The mountpoint of each program's listener. `%c` stands for the client id.
    pub mounts: [&'static str; 2],
    /// Topics with a priority; the highest goes first. Empty: there are no priorities.
    pub priorities: &'static [(&'static str, u8)],
    /// Topics without a priority go first, not last.
    pub others_first: bool,
    /// 1, or 2 with one client id each.
    pub shards: usize,
    /// Messages between the shards wait for `Op::Forward`.
    pub is_late: bool,
}

impl Default for Rules {
    fn default() -> Rules {
        Rules {
            inflight_max: 2,
            queue_max: 3,
            store_qos0: true,
            awaiting_rel_max: 2,
            await_rel_ms: 3_000,
            alias_max: 2,
            upgrade_qos: false,
            ignore_loop: false,
            shared_ack: false,
            session_owner: SessionOwner::Username,
            session_expiry: 5,
            mounts: ["", ""],
            priorities: &[],
            others_first: true,
            shards: 1,
            is_late: false,
        }
    }
}

impl Rules {
    pub fn any(random: &mut Random) -> Rules {
        Rules {
            inflight_max: random.choose(&[0, 1, 2, 2, 3]),
            queue_max: random.choose(&[0, 1, 2, 3]),
            store_qos0: random.below(3) > 0,
            awaiting_rel_max: random.choose(&[0, 1, 2, 3]),
            await_rel_ms: random.choose(&[0, 1_000, 3_000]),
            alias_max: random.choose(&[0, 2, 2, u16::MAX]),
            upgrade_qos: random.below(6) == 0,
            ignore_loop: random.below(6) == 0,
            shared_ack: random.below(3) == 0,
            session_expiry: random.choose(&[0, 2, 5, u32::MAX]),
            mounts: match random.below(4) {
                0 => [random.choose(&MOUNTS), random.choose(&MOUNTS)],
                1 => [random.choose(&MOUNTS); 2],
                _ => ["", ""],
            },
            priorities: if random.below(3) == 0 { random.choose(&PRIORITIES) } else { &[] },
            others_first: random.below(2) == 0,
            shards: 1 + random.below(2),
            is_late: random.below(3) == 0,
            ..Rules::default()
        }
    }
}

pub const IDS: [&str; 2] = ["a", "b"];
pub const TOPICS: [&str; 4] = ["t", "t/under", "voice", "$SYS/w"];
pub const FILTERS: [&str; 9] = ["t", "t/under", "voice", "$SYS/w", "#", "t/#", "t/+", "$SYS/+", "+"];
pub const SHARED: [&str; 2] = ["$share/g/t", "$share/g/#"];
/// Some have the same length, one is the beginning of another, and one makes a topic of `TOPICS` out of another.
pub const MOUNTS: [&str; 6] = ["", "m/", "%c/", "m/n/", "t/", "mm"];

pub const PRIORITIES: [&[(&str, u8)]; 4] =
    [&[("t", 1)], &[("t", 2), ("voice", 1)], &[("voice", 255), ("t/under", 1)], &[("m/t", 1), ("t", 1)]];

impl Op {
    pub fn any(random: &mut Random) -> Op {
        let at = random.below(2);
        match random.below(34) {
            0..4 => Op::Connect { at, id: random.choose(&IDS), options: ConnectOptions::any(random) },
            4..8 => {
                let is_shared = random.below(3) == 0;
                let filter = if is_shared { random.choose(&SHARED) } else { random.choose(&FILTERS) };
                let any = SubscribeOptions::any(random);
                Op::Subscribe { at, filter, options: SubscribeOptions { no_local: any.no_local && !is_shared, ..any } }
            }
            8 => {
                let filter = if random.below(3) == 0 { random.choose(&SHARED) } else { random.choose(&FILTERS) };
                Op::Unsubscribe { at, filter }
            }
            9..18 => Op::Publish {
                at,
                topic: random.choose(&TOPICS),
                packet_id: 1 + random.below(3) as u16,
                options: PublishOptions::any(random),
            },
            18..24 => Op::Answer { at, nth: random.choose(&[0, 0, 0, 1, 2]) },
            24..27 => Op::Ack {
                at,
                kind: random.choose(&[AckKind::Puback, AckKind::Pubrec, AckKind::Pubrel, AckKind::Pubcomp]),
                packet_id: 1 + random.below(6) as u16,
                error: random.below(4) == 0,
            },
            27 => Op::Ping { at },
            28 => Op::Disconnect {
                at,
                reason: random.choose(&[0, 0, 4, 0x80]),
                expiry: random.choose(&[None, None, Some(0), Some(3)]),
            },
            29 => Op::Lose { at },
            30 => match random.below(8) {
                0 => Op::Malformed { at },
                1 => Op::ConnectAgain { at },
                _ => Op::Lose { at },
            },
            31 | 32 => Op::Forward { from: random.below(2) },
            _ => Op::Wait { ms: random.choose(&[1, 700, 1_100, 2_300, 6_000]) },
        }
    }
}

impl ConnectOptions {
    fn any(random: &mut Random) -> ConnectOptions {
        let v5 = random.below(3) > 0;
        let will = (random.below(3) == 0).then(|| WillOptions {
            topic: random.choose(&TOPICS[..3]),
            qos: random.below(3) as u8,
            retain: random.below(4) == 0,
            delay: if v5 { random.choose(&[0, 0, 1, 4]) } else { 0 },
        });
        ConnectOptions {
            v5,
            clean: random.below(3) == 0,
            expiry: if v5 { random.choose(&[0, 2, 5, 60, u32::MAX]) } else { 0 },
            keep_alive: random.choose(&[0, 0, 1, 4]),
            receive_max: if v5 { random.choose(&[0, 0, 1, 2]) } else { 0 },
            alias_max: if v5 { random.choose(&[0, 0, 1, 2, u16::MAX]) } else { 0 },
            packet_max: if v5 { random.choose(&[0, 0, 0, 0, 0, 0, 5, 8, 11, 14, 17, 20]) } else { 0 },
            will,
        }
    }
}

impl SubscribeOptions {
    fn any(random: &mut Random) -> SubscribeOptions {
        SubscribeOptions {
            qos: random.below(3) as u8,
            no_local: random.below(4) == 0,
            retain_as_published: random.below(3) == 0,
            handling: random.choose(&[0, 0, 1, 2]),
            identifier: random.choose(&[0, 0, 1, 300]),
        }
    }
}

impl PublishOptions {
    fn any(random: &mut Random) -> PublishOptions {
        let qos = random.below(3) as u8;
        let alias = random.choose(&[0, 0, 0, 0, 1, 2, 3]);
        PublishOptions {
            qos,
            retain: random.below(4) == 0,
            dup: qos > 0 && random.below(6) == 0,
            empty: random.below(8) == 0,
            expiry: random.choose(&[None, None, None, None, Some(0), Some(1), Some(3)]),
            alias,
            by_alias: random.below(if alias > 0 { 2 } else { 50 }) == 0,
        }
    }
}
