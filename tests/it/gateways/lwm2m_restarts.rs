//! LwM2M registrations across restarts and the loss of a node, and the limit of their store.

use std::cell::Cell;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use super::coap::request;
use super::{address, enable, started};
use crate::client::Client;
use crate::node::{Node, cluster_with, until};

const PLUGIN: &str = "emqx_lwm2m";

/// A device that talks to any node.
struct Meter {
    socket: UdpSocket,
    name: &'static str,
    notifications: Cell<u8>,
}

impl Meter {
    fn registered(name: &'static str, node: &Node) -> Meter {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
        let meter = Meter { socket, name, notifications: Cell::new(0) };
        assert_eq!(meter.ask(node, &request(&format!("POST rd?ep={name}&lwm2m=1.1"), b"</3/0>"))[1], 0x41);
        meter
    }

    /// Returns the next datagram that passes a test, unless a second passes without any.
    fn receive(&self, is_wanted: impl Fn(&[u8]) -> bool) -> Option<(Vec<u8>, SocketAddr)> {
        let mut buffer = [0; 512];
        loop {
            let (length, from) = self.socket.recv_from(&mut buffer).ok()?;
            if is_wanted(&buffer[..length]) {
                return Some((buffer[..length].to_vec(), from));
            }
            // An unanswered copy would keep later commands waiting.
            if buffer[1] == 1 {
                self.answer(&buffer[..length], from);
            }
        }
    }

    fn answer(&self, get: &[u8], to: SocketAddr) {
        self.socket.send_to(&[&[0x68, 0x45], &get[2..12], b"\x60\xff5"].concat(), to).unwrap();
    }

    /// Repeats a CON until its ACK or RST comes.
    fn ask(&self, node: &Node, message: &[u8]) -> Vec<u8> {
        let mut reply = None;
        until("the gateway replies", || {
            self.socket.send_to(message, address(node)).unwrap();
            reply = self.receive(|it| it[0] >= 0x60 && it[2..4] == message[2..4]);
            reply.is_some()
        });
        reply.unwrap().0
    }

    /// Repeats a command until the device gets it from this node, and returns its token.
    fn await_command(&self, node: &Node, msg_type: &str) -> Vec<u8> {
        let (mut sender, mut got) = (node.client("sender"), None);
        let command = format!(r#"{{"reqID":7,"msgType":"{msg_type}","data":{{"path":"/3/0/9"}}}}"#);
        until("the device gets a command", || {
            sender.publish(&format!("lwm2m/{}/dn", self.name), &command, 1);
            // An answer to another node would make that the home of the device.
            got = self.receive(|it| it[1] == 1).filter(|(_, from)| *from == address(node));
            got.as_ref().inspect(|(get, from)| self.answer(get, *from)).is_some()
        });
        got.unwrap().0[4..12].to_vec()
    }

    fn notifies(&self, node: &Node, token: &[u8]) {
        let (mut application, number) = (listening(node), self.notifications.get() + 1);
        self.notifications.set(number);
        let notification = [&[0x48, 0x45, 0xF0, number], token, &[0x61, number, 0xff, b'5']].concat();
        assert_eq!(self.ask(node, &notification)[0], 0x60);
        assert!(application.message().text().contains(&format!(r#""reqID":7,"seqNum":{number}"#)));
    }

    fn update(&self, node: &Node) -> u8 {
        self.ask(node, &request(&format!("POST rd/{}?b=U", self.name), b""))[1]
    }
}

fn listening(node: &Node) -> Client {
    let mut application = node.client("application");
    application.subscribe("lwm2m/+/up/notify", 0);
    application
}

fn has_session(node: &Node, name: &str) -> bool {
    node.ctl(&["clients", "list"]).ok().contains(&format!("Client({name},"))
}

#[test]
fn a_registration_and_its_observation_survive_a_crash_and_a_stop() {
    let mut node = started(PLUGIN, "");
    let [meter, gone, kicked] = ["meter", "gone", "kicked"].map(|name| Meter::registered(name, &node));
    node.ctl(&["clients", "kick", "kicked"]).ok();
    until("the kick counts", || kicked.update(&node) == 0x83);
    assert_eq!(gone.ask(&node, &request("DELETE rd/gone?b=U", b""))[1], 0x42);
    let token = meter.await_command(&node, "observe");
    for end in [Node::kill, Node::stop] {
        end(&mut node);
        node.start();
        meter.await_command(&node, "read");
        meter.notifies(&node, &token);
    }
    assert_eq!([&meter, &gone, &kicked].map(|it| it.update(&node)), [0x44, 0x83, 0x83]);
}

#[test]
fn the_commands_of_a_sleeping_device_survive_a_stop_and_the_loss_of_a_node() {
    let mut nodes = cluster_with(2, |node| enable(node, PLUGIN, ""));
    let meter = Meter::registered("meter", &nodes[0]);
    assert_eq!(meter.ask(&nodes[0], &request("POST rd/meter?b=UQ", b""))[1], 0x44);
    let wakes_and_gets = |node: &Node, resource: u8| {
        assert_eq!(meter.ask(node, &request("POST rd/meter?b=UQ", b""))[1], 0x44);
        let mut got = None;
        until("the command comes", || {
            got = meter.receive(|it| it[1] == 1);
            got.is_some()
        });
        let (get, from) = got.unwrap();
        assert!(get.windows(3).any(|it| it == [b'0', 1, resource]), "{get:?}");
        meter.answer(&get, from);
    };
    for (resource, end, next) in [(b'1', Node::stop as fn(&mut Node), 0), (b'2', Node::kill, 1)] {
        let command = format!(r#"{{"msgType":"read","data":{{"path":"/3/0/{}"}}}}"#, char::from(resource));
        nodes[0].client("sender").publish("lwm2m/meter/dn", &command, 1);
        // The gateway and the other node get their input in order, so a later record shows that the command is stored.
        let last = Meter::registered(["first", "second"][next], &nodes[0]);
        until("the other node has the records", || last.update(&nodes[1]) == 0x44);
        end(&mut nodes[0]);
        if next == 0 {
            nodes[0].start();
        }
        wakes_and_gets(&nodes[next], resource);
        assert_eq!(meter.ask(&nodes[next], &request("POST rd/meter?b=UQ", b""))[1], 0x44);
    }
}

#[test]
fn another_node_stands_in_for_a_lost_one_and_gives_silent_devices_back() {
    let mut nodes = cluster_with(2, |node| enable(node, PLUGIN, ""));
    let [eager, waiting, silent] = ["eager", "waiting", "silent"].map(|name| Meter::registered(name, &nodes[0]));
    let token = eager.await_command(&nodes[0], "observe");
    // The other node gets the records in their order, and a later one shows that they have arrived.
    let last = Meter::registered("last", &nodes[0]);
    until("the other node has the records", || last.update(&nodes[1]) == 0x44);
    nodes[0].kill();
    eager.notifies(&nodes[1], &token);
    waiting.await_command(&nodes[1], "read");
    until("the node stands in", || has_session(&nodes[1], "silent"));
    nodes[0].start();
    silent.await_command(&nodes[0], "read");
    eager.notifies(&nodes[1], &token);
}

#[test]
fn a_full_store_raises_an_alarm_and_refuses_no_device() {
    let mut node = started(PLUGIN, "lwm2m.max_stored_bytes = 2KB");
    let meters = ["a", "b", "c", "d", "e", "f", "g", "h"].map(|name| Meter::registered(name, &node));
    until("the alarm is raised", || node.ctl(&["alarms", "list"]).ok().contains("lwm2m_store_full"));
    assert_eq!(meters.each_ref().map(|it| it.update(&node)), [0x44; 8]);
    node.kill();
    node.start();
    assert_eq!([&meters[0], &meters[7]].map(|it| it.update(&node)), [0x44, 0x83]);
}

#[test]
fn only_an_export_of_an_older_installation_makes_the_identity_check_a_warning() {
    let mut node = started("emqx_lwm2m", "");
    let file = node.json(&["data", "export"])["filename"].as_str().unwrap().to_owned();
    let own = std::fs::read_to_string(node.root.join("data/backup").join(file)).unwrap();
    let older = own.replace("\"new_installation\":true,", "");
    let import = |node: &Node, text: &str| {
        let file = node.root.join("import.json");
        std::fs::write(&file, text).unwrap();
        node.ctl(&["data", "import", file.to_str().unwrap()]).ok();
        node.ctl(&["conf", "history"]).ok().contains("warn")
    };
    let check = |node: &Node| node.ctl(&["conf", "get", "lwm2m.check_identity"]).ok().to_owned();
    assert!(!import(&node, &own) && !import(&node, r#"{"version": "4.4"}"#));
    node.kill();
    assert!(!import(node.start(), &own), "a restart is no migration");
    assert_eq!(check(&node), "on");
    assert!(import(&node, &older));
    until("the check only warns", || check(&node) == "warn");
    node.ctl(&["conf", "set", "lwm2m.check_identity", "on"]).ok();
    import(&node, &older);
    node.kill();
    assert_eq!(check(node.start()), "on");
}
