//! Tests of the client library rumqttc with two nodes. The tests of other client libraries are in `tests/clients/`.

use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, channel};

use crate::client::LIMIT;
use crate::node::{cluster, until};

/// An event of a connection, the same for both protocol levels.
#[derive(Debug)]
enum Event {
    Connected { present: bool },
    Subscribed,
    Acked,
    Message { line: String, retain: bool },
}

struct Events(Receiver<Event>);

impl Events {
    fn wait<T>(&self, what: &str, pick: impl Fn(Event) -> Option<T>) -> T {
        loop {
            let event = self.0.recv_timeout(LIMIT).unwrap_or_else(|e| panic!("no {what}: {e}"));
            if let Some(found) = pick(event) {
                return found;
            }
        }
    }
    /// Waits for the CONNACK. Returns its flag "session present".
    fn connected(&self) -> bool {
        self.wait("CONNACK", |s| if let Event::Connected { present } = s { Some(present) } else { None })
    }
    fn subscribed(&self) {
        self.wait("SUBACK", |s| matches!(s, Event::Subscribed).then_some(()));
    }
    fn acked(&self) {
        self.wait("PUBACK or PUBCOMP", |s| matches!(s, Event::Acked).then_some(()));
    }
    fn message(&self) -> (String, bool) {
        self.wait("message", |s| if let Event::Message { line, retain } = s { Some((line, retain)) } else { None })
    }
}

/// Makes the same test for both protocol levels. rumqttc has its own types for each.
macro_rules! test_level {
    ($level:ident, $($v:ident)::+, $qos:path, $packet:path, $kept:expr, $will:expr) => {
        mod $level {
            use super::*;
            use $qos as QoS;
            use $packet as Packet;
            use $($v)::+ as v;

            fn open(options: v::MqttOptions) -> (v::Client, Events) {
                let (client, mut connection) = v::Client::new(options, 100);
                let (sender, events) = channel();
                std::thread::spawn(move || {
                    for event in connection.iter() {
                        let event = match event {
                            Ok(v::Event::Incoming(Packet::ConnAck(c))) => Event::Connected { present: c.session_present },
                            Ok(v::Event::Incoming(Packet::SubAck(_))) => Event::Subscribed,
                            Ok(v::Event::Incoming(Packet::PubAck(_) | Packet::PubComp(_))) => Event::Acked,
                            Ok(v::Event::Incoming(Packet::Publish(p))) => {
                                let topic = String::from_utf8_lossy(AsRef::<[u8]>::as_ref(&p.topic)).into_owned();
                                let line = format!("{topic} {}", String::from_utf8_lossy(&p.payload));
                                Event::Message { line, retain: p.retain }
                            }
                            Ok(_) => continue,
                            Err(_) => return,
                        };
                        if sender.send(event).is_err() {
                            return;
                        }
                    }
                });
                (client, Events(events))
            }

            fn options(id: &str, at: SocketAddr) -> v::MqttOptions {
                v::MqttOptions::new(id, at.ip().to_string(), at.port())
            }

            /// The client library was not made for this broker. [MQTT-7.0.0-2] (3.1.1)
            #[test]
            fn an_ordinary_program_can_use_every_basic_feature() {
                let nodes = cluster(2);
                let (a, b) = (nodes[0].mqtt(), nodes[1].mqtt());
                let (listener, events) = open(options("listener", a));
                events.connected();
                listener.subscribe("r/#", QoS::ExactlyOnce).unwrap();
                events.subscribed();
                nodes[1].routes("r/#", &nodes[0]);

                let (publisher, acks) = open(options("publisher", b));
                acks.connected();
                publisher.publish("r/0", QoS::AtMostOnce, false, "zero").unwrap();
                assert_eq!(events.message().0, "r/0 zero");
                publisher.publish("r/1", QoS::AtLeastOnce, false, "one").unwrap();
                acks.acked();
                assert_eq!(events.message().0, "r/1 one");
                publisher.publish("r/2", QoS::ExactlyOnce, true, "two").unwrap();
                acks.acked();
                assert_eq!(events.message(), ("r/2 two".into(), false));

                // A later subscriber on the other node gets the retained message.
                let (late, late_events) = open(options("late", a));
                late.subscribe("r/2", QoS::AtLeastOnce).unwrap();
                assert_eq!(late_events.message(), ("r/2 two".into(), true));

                // A persistent session gets the message that it has missed.
                let mut kept = options("kept", a);
                $kept(&mut kept);
                let (client, kept_events) = open(kept.clone());
                assert!(!kept_events.connected());
                client.subscribe("q/#", QoS::AtLeastOnce).unwrap();
                kept_events.subscribed();
                nodes[1].routes("q/#", &nodes[0]);
                client.disconnect().unwrap();
                until("the client has left", || {
                    nodes[0].ctl(&["clients", "show", "kept"]).out.contains("connected=false")
                });
                publisher.publish("q/1", QoS::AtLeastOnce, false, "waited").unwrap();
                acks.acked();
                let (_client, kept_events) = open(kept);
                assert!(kept_events.connected());
                assert_eq!(kept_events.message().0, "q/1 waited");

                // The node publishes the will of a client that it disconnects.
                let mut dying = options("dying", b);
                dying.set_last_will($will);
                let (_dying, dying_events) = open(dying);
                dying_events.connected();
                nodes[1].ctl(&["clients", "kick", "dying"]).ok();
                assert_eq!(events.message().0, "r/will gone");
            }
        }
    };
}

test_level!(
    of_3_1_1,
    rumqttc,
    rumqttc::QoS,
    rumqttc::Packet,
    |o: &mut rumqttc::MqttOptions| {
        o.set_clean_session(false);
    },
    rumqttc::LastWill::new("r/will", "gone", QoS::AtLeastOnce, false)
);
test_level!(
    of_5_0,
    rumqttc::v5,
    rumqttc::v5::mqttbytes::QoS,
    rumqttc::v5::mqttbytes::v5::Packet,
    |o: &mut rumqttc::v5::MqttOptions| {
        o.set_clean_start(false);
        o.set_session_expiry_interval(Some(600));
    },
    rumqttc::v5::mqttbytes::v5::LastWill::new("r/will", "gone", QoS::AtLeastOnce, false, None)
);
