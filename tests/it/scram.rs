//! Logins by SCRAM over AUTH packets, with a client library for SASL that others have made.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use rsasl::prelude::{Mechname, SASLClient, SASLConfig, Session};

use crate::client::{LIMIT, Props, prop, put_props, read_props};
use crate::node::Node;

const METHOD: u8 = 0x15;
const DATA: u8 = 0x16;
const CONNACK: u8 = 0x20;
const DISCONNECT: u8 = 0xE0;
const AUTH: u8 = 0xF0;
const CONTINUE: u8 = 0x18;
const AGAIN: u8 = 0x19;

/// A client that authenticates by SCRAM.
pub struct Device {
    stream: TcpStream,
    method: &'static str,
    config: Arc<SASLConfig>,
}

impl Device {
    pub fn new(node: &Node, method: &'static str, user: &str, password: &str) -> Device {
        let stream = TcpStream::connect(node.mqtt()).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        let config = SASLConfig::with_credentials(None, user.into(), password.into()).unwrap();
        Device { stream, method, config }
    }

    /// Begins an exchange, and returns the client's first message.
    fn begin(&self) -> (Session, Vec<u8>) {
        let offered = [Mechname::parse(self.method.as_bytes()).unwrap()];
        let mut session = SASLClient::new(self.config.clone()).start_suggested(&offered).unwrap();
        let mut first = Vec::new();
        session.step(None, &mut first).unwrap();
        (session, first)
    }

    fn props(&self, data: &[u8]) -> Props {
        let length = (data.len() as u16).to_be_bytes();
        vec![(METHOD, prop::text(self.method)), (DATA, [&length[..], data].concat())]
    }

    fn send(&mut self, kind: u8, head: &[u8], data: &[u8], tail: &[u8]) {
        let mut body = head.to_vec();
        put_props(&mut body, &self.props(data));
        body.extend(tail);
        let mut packet = vec![kind];
        packet.extend(prop::varint(body.len() as u32));
        self.stream.write_all(&[packet, body].concat()).unwrap();
    }

    /// Reads a packet: kind, reason code, and authentication data.
    fn receive(&mut self) -> (u8, u8, Vec<u8>) {
        let mut byte = || {
            let mut byte = [0];
            self.stream.read_exact(&mut byte).map(|()| byte[0]).unwrap()
        };
        let (kind, low) = (byte(), byte());
        let length = if low < 128 { low as usize } else { (low & 127) as usize + 128 * byte() as usize };
        let mut body = vec![0; length];
        self.stream.read_exact(&mut body).unwrap();
        let code_at = usize::from(kind == CONNACK);
        let props = body.get(code_at + 1..).filter(|rest| !rest.is_empty()).map(read_props).unwrap_or_default();
        let data = props.into_iter().find(|(id, _)| *id == DATA).map(|(_, value)| value[2..].to_vec());
        (kind, body[code_at], data.unwrap_or_default())
    }

    /// Logs in. Returns the code of the CONNACK, and whether the server has proved that it knows the password.
    pub fn log_in(&mut self) -> (u8, bool) {
        let (mut session, first) = self.begin();
        self.send(0x10, b"\0\x04MQTT\x05\x02\0\x3c", &first, b"\0\x06device");
        let (kind, code, question) = self.receive();
        assert_eq!((kind, code), (AUTH, CONTINUE));
        self.finish(&mut session, &question, CONNACK)
    }

    /// Returns whether the ACL lets the client publish to the topic `t`.
    pub fn may_publish(&mut self) -> bool {
        self.stream.write_all(b"\x32\x06\0\x01t\0\x01\0").unwrap();
        let mut head = [0; 2];
        self.stream.read_exact(&mut head).unwrap();
        let mut body = vec![0; head[1].into()];
        self.stream.read_exact(&mut body).unwrap();
        head[0] == 0x40 && body.get(2) != Some(&0x87)
    }

    fn finish(&mut self, session: &mut Session, question: &[u8], expected: u8) -> (u8, bool) {
        let mut answer = Vec::new();
        session.step(Some(question), &mut answer).unwrap();
        self.send(AUTH, &[CONTINUE], &answer, b"");
        let (kind, code, proof) = self.receive();
        assert!(kind == expected || kind == DISCONNECT, "{kind}");
        (code, code == 0 && session.step(Some(&proof), &mut Vec::new()).is_ok())
    }
}

#[test]
fn an_export_has_the_keys_of_scram() {
    let (mut node, mut restored) = (Node::new(), Node::named("restored"));
    node.start();
    node.ctl(&["users", "add", "joe", "old"]).ok();
    node.ctl(&["users", "scram", "joe", "secret"]).ok();
    let file = node.root.join("data/backup").join(node.json(&["data", "export"])["filename"].as_str().unwrap());
    restored.start();
    restored.ctl(&["data", "import", file.to_str().unwrap()]).ok();
    assert_eq!(Device::new(&restored, "SCRAM-SHA-256", "joe", "secret").log_in(), (0, true));
    restored.connect("plain").login("joe", "secret").open();
}

#[test]
fn a_client_logs_in_by_scram_and_authenticates_again() {
    let mut node = Node::new();
    node.set("allow_anonymous", "false");
    node.start();
    node.ctl(&["users", "add", "joe", "old"]).ok();
    assert_eq!(Device::new(&node, "SCRAM-SHA-256", "joe", "old").log_in(), (0x87, false), "not allowed yet");
    node.ctl(&["users", "scram", "joe", "pässword"]).ok();
    for method in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        for (user, password) in [("joe", "wrong"), ("nobody", "pässword")] {
            assert_eq!(Device::new(&node, method, user, password).log_in(), (0x87, false), "{user}");
        }
        let mut device = Device::new(&node, method, "joe", "pässword");
        assert_eq!(device.log_in(), (0, true));
        assert!(node.ctl(&["clients", "show", "device"]).ok().contains("username=joe"));

        let (mut session, first) = device.begin();
        device.send(AUTH, &[AGAIN], &first, b"");
        let (kind, code, question) = device.receive();
        assert_eq!((kind, code), (AUTH, CONTINUE));
        assert_eq!(device.finish(&mut session, &question, AUTH), (0, true));
        // With another password the connection ends.
        device.config = SASLConfig::with_credentials(None, "joe".into(), "wrong".into()).unwrap();
        let (mut session, first) = device.begin();
        device.send(AUTH, &[AGAIN], &first, b"");
        let (_, _, question) = device.receive();
        assert_eq!(device.finish(&mut session, &question, DISCONNECT), (0x87, false));
    }
    let mut plain = node.connect("plain").login("joe", "pässword").open();
    plain.publish("t", "x", 1);
}
