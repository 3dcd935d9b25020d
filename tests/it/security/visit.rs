//! One attempt of a real client at a port of the security report.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::Value;

use crate::carriers::{Web, client_config, tls};
use crate::client::LIMIT;
use crate::gateways::{Device, coap};
use crate::node::{Node, until};
use crate::wire::Wire;

/// The result of a client's attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Refused,
    /// The client has logged in, but cannot use a topic of somebody else.
    Confined,
    Unconfined,
}

pub type Login<'a> = Option<(&'a str, &'a str)>;

/// Logs in with a new client id that begins with `prefix`, and uses a foreign topic.
pub fn visit(node: &Node, port: &Value, prefix: &str, login: Login<'_>) -> Outcome {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let id = &format!("{prefix}{}", COUNT.fetch_add(1, Ordering::Relaxed));
    let at: SocketAddr = port["address"].as_str().unwrap().parse().unwrap();
    let authority = node.root.join("etc/certs/cacert.pem");
    let tcp = || TcpStream::connect(at).inspect(|stream| stream.set_nodelay(true).unwrap()).unwrap();
    let secured = || tls(tcp(), &client_config(&authority, None)).unwrap();
    let device = || Device(UdpSocket::bind("127.0.0.1:0").inspect(|socket| socket.connect(at).unwrap()).unwrap());
    let by_mqtt = |wire| mqtt(node, wire, id, login, port["mountpoint"].as_str());
    let is_allowed = match port["name"].as_str().unwrap().split(':').collect::<Vec<_>>()[..2] {
        ["mqtt", "tcp"] => by_mqtt(Wire::on(tcp())),
        ["mqtt", "ssl"] => by_mqtt(Wire::on(secured())),
        ["mqtt", "ws"] => by_mqtt(Wire::on(Web::upgrade(tcp()))),
        ["mqtt", "wss"] => by_mqtt(Wire::on(Web::upgrade(secured()))),
        ["mqtt", "quic"] => by_mqtt(Wire::on(crate::quic::stream(&authority, at))),
        ["stomp", "tcp"] => stomp(tcp(), id, login),
        ["mqttsn", "udp"] => sn(&device(), id),
        ["coap", "udp"] => {
            let login = login.map(|(name, password)| format!("&u={name}&p={password}")).unwrap_or_default();
            let code = coap::ask(&device(), &format!("PUT mqtt/other/state?c={id}{login}"), b"x");
            assert!([204, 401, 403].contains(&code), "{code}");
            (code != 401).then_some(code == 204)
        }
        // A registration needs its topics, so the gateway refuses a confined device.
        ["lwm2m", "udp"] => {
            (coap::ask(&device(), &format!("POST rd?ep={id}&lwm2m=1.1"), b"</3/0>") == 201).then_some(true)
        }
        _ => panic!("no client for {port}"),
    };
    is_allowed.map_or(Outcome::Refused, |is_allowed| if is_allowed { Outcome::Unconfined } else { Outcome::Confined })
}

fn mqtt(node: &Node, mut wire: Wire, id: &str, login: Login<'_>, mountpoint: Option<&str>) -> Option<bool> {
    let (flags, names) =
        login.map_or(("02", String::new()), |(name, password)| ("c2", format!("'{name}' '{password}'")));
    if wire.send(&format!("10 * 'MQTT' 05 {flags} 0000 {{}} '{id}' {names}")).packet()[3] != 0 {
        return None;
    }
    let first = if mountpoint.is_some() { "33" } else { "32" };
    let is_allowed =
        wire.send(&format!("{first} * 'other/{id}' 0001 {{}} 78")).packet().get(4).is_none_or(|code| *code < 0x80);
    if let Some(mountpoint) = mountpoint.filter(|_| is_allowed) {
        until("the message is below the mount point", || node.retained().contains(&format!("{mountpoint}other/{id}")));
    }
    Some(is_allowed)
}

fn stomp(stream: TcpStream, id: &str, login: Login<'_>) -> Option<bool> {
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    let mut stream = BufReader::new(stream);
    let mut is_answered = |frame: &str, answer: &str| {
        let mut got = Vec::new();
        stream.get_mut().write_all(format!("{frame}\n\0").as_bytes()).unwrap();
        stream.read_until(0, &mut got).unwrap();
        got.trim_ascii_start().starts_with(answer.as_bytes())
    };
    let login = login.map(|(name, password)| format!("login:{name}\npasscode:{password}\n")).unwrap_or_default();
    is_answered(&format!("CONNECT\naccept-version:1.2\nclient-id:{id}\nclean-session:true\n{login}"), "CONNECTED")
        .then(|| is_answered("SEND\ndestination:other/state\nreceipt:r\n", "RECEIPT"))
}

fn sn(device: &Device, id: &str) -> Option<bool> {
    let is_accepted = |packet: &[u8]| device.ask(&[&[packet.len() as u8 + 1], packet].concat()).last() == Some(&0);
    is_accepted(&[&[4, 4, 1, 2, 88], id.as_bytes()].concat()).then(|| is_accepted(b"\x12\0\0\x02other/sensor"))
}
