//! Scenarios about subscriptions: matching, replacement, and their end.

use super::Places;
use crate::node::until;
use crate::wire::Wire;

/// [MQTT-3.3.2-3] [MQTT-4.5.0-1] [MQTT-4.7.2-1] [MQTT-4.7.3-4], [MQTT-3.3.2-3] (3.1.1)
/// [MQTT-4.5.0-1] (3.1.1) [MQTT-4.7.2-1] (3.1.1) [MQTT-4.7.3-4] (3.1.1)
pub fn filters_match_and_dollar_topics_stay_apart(at: &Places) {
    let mut publisher = at.p3("f p");
    let mut all = at.s3("f all");
    let mut dollar = at.s3("f dollar");
    all.send("82 * 0001 'f/#' 00 '+/f/+' 00").gets("90 * 0001 00 00");
    dollar.send("82 * 0001 '$f/f/+' 00").gets("90 * 0001 00");
    for filter in ["f/#", "+/f/+", "$f/f/+"] {
        at.known(filter);
    }
    for topic in ["f", "F/a", "f/a/b", "$f/f/x", "x/f/y", "/f/"] {
        publisher.send(&format!("30 * '{topic}'"));
    }
    publisher.alive();
    all.gets("30 * 'f' | 30 * 'f/a/b' | 30 * 'x/f/y' | 30 * '/f/'").silent();
    dollar.gets("30 * '$f/f/x'").silent();
    // An accented letter as one character differs from a letter with a combining accent, although they look the same.
    let mut composed = at.s3("f composed");
    composed.send("82 * 0001 'g/\u{e9}' 00").gets("90 * 0001 00");
    at.known("g/\u{e9}");
    publisher.send("30 * 'g/e\u{301}' | 30 * 'g/\u{c9}' | 30 * 'g/\u{e9}'").alive();
    composed.gets("30 * 'g/\u{e9}'").silent();
}

/// [MQTT-3.10.4-1] [MQTT-3.10.4-2] [MQTT-3.10.4-5] [MQTT-3.10.4-6] [MQTT-3.11.3-2],
/// [MQTT-3.10.4-1] (3.1.1) [MQTT-3.10.4-2] (3.1.1) [MQTT-3.10.4-4] (3.1.1) [MQTT-3.10.4-5] (3.1.1)
/// [MQTT-3.10.4-6] (3.1.1)
pub fn no_new_message_arrives_after_unsuback(at: &Places) {
    let mut publisher = at.p3("u p");
    let mut subscriber = at.s5("u s");
    subscriber.send("82 * 0001 {} 'u/a' 00 'u/b' 00").gets("90 * 0001 {} 00 00");
    at.known("u/a");
    at.known("u/b");
    // The filters are removed in order, so the second `u/a` does not exist any more.
    subscriber.send("a2 * 1234 {} 'u/a' 'u/A' 'u/+' 'u/a'").gets("b0 * 1234 {} 00 11 11 11");
    publisher.send("30 * 'u/a' | 30 * 'u/b'").alive();
    subscriber.gets("30 * 'u/b' {}").silent();
    let mut old = at.s3("u 3");
    old.send("a2 * 0007 'never'").gets("b0 02 0007");
    old.send("82 * 0008 'u/c' 00 'u/d' 00 'u/e' 00").gets("90 * 0008 00 00 00");
    for filter in ["u/c", "u/d", "u/e"] {
        at.known(filter);
    }
    old.send("a2 * 0009 'u/c' 'never' 'u/d'").gets("b0 02 0009");
    publisher.send("30 * 'u/c' | 30 * 'u/d' | 30 * 'u/e'").alive();
    old.gets("30 * 'u/e'").silent();
}

/// [MQTT-3.10.4-3], [MQTT-3.10.4-3] (3.1.1)
pub fn exchanges_begun_before_unsubscribe_are_completed_after_it(at: &Places) {
    for (level, none) in [("04", ""), ("05", "{}")] {
        let kept = if level == "04" { "" } else { "{11 0000003c}" };
        let connect = format!("10 * 'MQTT' {level} 00 003c {kept}");
        let greet = || {
            let mut wire = Wire::greet(at.subscriber.mqtt(), &connect, "begun", "");
            assert_eq!(wire.packet()[3], 0);
            wire
        };
        let (filter, topic) = (format!("bg{level}/#"), format!("bg{level}/a"));
        let mut subscriber = greet();
        subscriber.send(&format!("82 * 0001 {none} '{filter}' 02")).gets(&format!("90 * 0001 {none} 02"));
        at.known(&filter);
        let mut publisher = at.p3("begun p");
        publisher.send(&format!("32 * '{topic}' 0001 \"x\" | 34 * '{topic}' 0002 \"y\""));
        publisher.gets("40 * 0001 | 50 * 0002").send("62 * 0002").gets("70 * 0002");
        subscriber.gets(&format!("32 * '{topic}' 0001 {none} \"x\" | 34 * '{topic}' 0002 {none} \"y\""));
        let unsuback = if level == "04" { "b0 02 0003" } else { "b0 * 0003 {} 00" };
        subscriber.send(&format!("a2 * 0003 {none} '{filter}'")).gets(unsuback);
        // Unacknowledged messages arrive again, also without the subscription.
        drop(subscriber);
        let mut subscriber = greet();
        subscriber.gets(&format!("3a * '{topic}' 0001 {none} \"x\" | 3c * '{topic}' 0002 {none} \"y\""));
        subscriber.send("40 * 0001 | 50 * 0002").gets("62 * 0002").send("70 * 0002");
        publisher.send(&format!("32 * '{topic}' 0004 \"z\"")).gets("40 * 0004");
        subscriber.silent().bye();
        at.s3("begun").bye();
    }
}

/// [MQTT-2.2.1-2] [MQTT-3.8.3-3] [MQTT-3.8.4-5] [MQTT-3.8.4-7] [MQTT-3.9.3-2],
/// [MQTT-2.3.1-5] (3.1.1) [MQTT-3.8.4-4] (3.1.1) [MQTT-3.8.4-5] (3.1.1)
pub fn one_subscribe_with_many_filters_makes_many_subscriptions(at: &Places) {
    let mut publisher = at.p5("m p");
    let mut subscriber = at.s3("m s");
    subscriber.send("82 * 4321 'm/0' 00 'm/1' 01 'm/2' 02").gets("90 * 4321 00 01 02");
    // With the option "no local" a client does not get its own messages.
    publisher.send("82 * 0001 {} 'm/+' 06").gets("90 * 0001 {} 02");
    for filter in ["m/0", "m/1", "m/2"] {
        at.known(filter);
    }
    for n in 0..3 {
        publisher.send(&format!("32 * 'm/{n}' 000{} {{}}", n + 1)).gets(&format!("40 * 000{}", n + 1));
    }
    // The QoS is the lower one of message and subscription.
    subscriber.gets("30 * 'm/0' | 32 * 'm/1' 0001 | 32 * 'm/2' 0002");
    publisher.silent();
}

/// A client need not wait for answers. They are sent in the order of its packets, also if some take longer, and also after a
/// DISCONNECT. [MQTT-3.8.4-1], [MQTT-3.8.4-1] (3.1.1)
pub fn packets_sent_without_waiting_are_answered_in_order(at: &Places) {
    let mut wire = at.s3("breath");
    wire.send("82 * 0001 'br/a' 01 | 30 * 'br/a' \"x\" | c0 * | 82 * 0002 'br/b' 00 | a2 * 0003 'br/a' | c0 *");
    wire.gets("90 * 0001 01 | 30 * 'br/a' \"x\" | d0 00 | 90 * 0002 00 | b0 02 0003 | d0 00");
    wire.send("82 * 0004 'br/d' 00 | 82 * 0005 'br/b' 01 | 82 * 0006 'br/e' 02 | c0 *");
    wire.gets("90 * 0004 00 | 90 * 0005 01 | 90 * 0006 02 | d0 00");
    // The message is retained when the SUBSCRIBE is processed, but not any more when the SUBACK is sent.
    wire.send("31 * 'br/c' \"kept\" | 82 * 0007 'br/c' 00 | 31 * 'br/c' | c0 *");
    wire.gets("90 * 0007 00 | 31 * 'br/c' \"kept\" | 30 * 'br/c' | d0 00");
    // A retained message is acknowledged once it is on disk.
    wire.send("33 * 'br/x' 0001 \"kept\" | c0 * | 35 * 'br/x' 0002 | 32 * 'br/y' 0003 | 62 * 0002 | e0 *");
    wire.gets("40 * 0001 | d0 00 | 50 * 0002 | 40 * 0003 | 70 * 0002").ends();
    at.s5("breath 5").send("82 * 0001 {} 'br/f' 00 | e0 *").gets("90 * 0001 {} 00").ends();
}

/// A client subscribes repeatedly while messages arrive. It gets each message once and in order, and the retained message after
/// each SUBSCRIBE. [MQTT-3.8.4-3] [MQTT-3.8.4-4], [MQTT-3.8.4-3] (3.1.1)
pub fn no_message_is_lost_while_a_subscription_is_replaced(at: &Places) {
    const MESSAGES: usize = 60;
    let mut publisher = at.p3("rep p");
    publisher.send("31 * 'rep/kept' \"kept\"").alive();
    until("it is kept there too", || at.subscriber.retained().contains(&"rep/kept".to_owned()));
    for (level, none) in [("04", ""), ("05", "{}")] {
        let topic = format!("rep/{level}");
        let mut subscriber = if level == "04" { at.s3("rep s") } else { at.s5("rep s") };
        let subscribe = |n: usize| format!("82 * {:04x} {none} 'rep/+' 01", n + 1);
        subscriber.send(&subscribe(0)).gets(&format!("90 * 0001 {none} 01"));
        subscriber.gets(&format!("31 * 'rep/kept' {none} \"kept\""));
        at.known("rep/+");
        let (mut subscribed, mut replayed, mut suback) = (1, 1, 1);
        let mut got = Vec::new();
        for n in 0..MESSAGES {
            publisher.send(&format!("32 * '{topic}' {:04x} {n:02x}", n + 1));
            if n % 6 == 5 {
                subscriber.send(&subscribe(subscribed));
                subscribed += 1;
            }
        }
        while got.len() < MESSAGES || suback < subscribed || replayed < subscribed {
            let packet = subscriber.packet();
            let id = 2 + 2 + topic.len();
            match packet.first() {
                Some(0x32) => {
                    subscriber.send(&format!("40 * {:02x}{:02x}", packet[id], packet[id + 1]));
                    got.push(usize::from(*packet.last().expect("a payload of one byte")));
                }
                Some(0x31) => replayed += 1,
                Some(0x90) => suback += 1,
                other => panic!("{other:?} after {} messages and {replayed} retained ones", got.len()),
            }
        }
        assert_eq!(got, (0..MESSAGES).collect::<Vec<_>>());
        subscriber.silent().bye();
        for n in 0..MESSAGES {
            publisher.gets(&format!("40 * {:04x}", n + 1));
        }
    }
    publisher.send("31 * 'rep/kept'").alive();
}
