//! Clients for each protocol and transport. Each logs in, and then publishes or subscribes once.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use openssl::hash::MessageDigest;
use openssl::pkey::PKey;
use openssl::sign::Signer;
use openssl::ssl::{Ssl, SslContext, SslFiletype, SslMethod, SslOptions, SslStream, SslVersion};

use super::{BANNED, PASSWORD, Trial, USER};
use crate::authority::Authority;
use crate::carriers::Web;
use crate::client::LIMIT;
use crate::gateways::coap;
use crate::wire::{Carrier, Wire, bytes};

/// A user name and a password.
pub type Login = Option<(&'static str, &'static str)>;

#[derive(Clone, Copy, PartialEq)]
pub enum Action {
    Publish,
    Subscribe,
}

#[derive(Debug, PartialEq)]
pub enum Verdict {
    /// The handshake or the login has failed.
    Refused,
    Denied,
    Confirmed,
}

type Stream = Box<dyn Carrier>;

pub struct Probe<'a> {
    pub trial: &'a Trial,
    /// The key of the listener's address.
    pub listener: &'a str,
    pub address: SocketAddr,
}

impl Probe<'_> {
    pub fn attempt(&self, login: Login, action: Action, topic: &str) -> Verdict {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let id = format!("c{}", COUNT.fetch_add(1, Ordering::Relaxed));
        // Each protocol returns whether the action is confirmed, or `None` if the login is refused.
        let is_confirmed = self.connect(login).and_then(|mut stream| match self.listener.split('.').next().unwrap() {
            "listener" => self.mqtt(Wire::on(stream), &id, login, action, topic),
            "mqtt" => self.mqtt_sn(stream, &id, login, action, topic),
            "stomp" => stomp(stream, login, action, topic),
            "coap" => {
                let method = if action == Action::Publish { "PUT" } else { "OBSERVE" };
                let query = login.map(|(name, password)| format!("&u={name}&p={password}")).unwrap_or_default();
                let code = ask(&mut stream, &coap::request(&format!("{method} mqtt/{topic}?c={id}{query}"), b""))[1];
                // 0x81 is 4.01.
                (code != 0x81).then_some(code < 0x80)
            }
            _ => {
                let register = b"\x40\x02\0\x01\xb2rd\x46lt=900\x09lwm2m=1.0\x04ep=a\xff</3/0>";
                (ask(&mut stream, register)[1] != 0x83).then_some(true)
            }
        });
        is_confirmed.map_or(Verdict::Refused, |it| if it { Verdict::Confirmed } else { Verdict::Denied })
    }

    fn option(&self, name: &str) -> Option<&str> {
        let prefix = self.listener.replace("bind.dtls.1", "dtls");
        self.trial.settings.get(&format!("{prefix}.{name}")).map(String::as_str)
    }

    fn connect(&self, login: Login) -> Option<Stream> {
        let (node, address) = (&self.trial.node, self.address);
        let tcp = || -> Stream {
            let mut tcp = TcpStream::connect(address).unwrap();
            tcp.set_timeout(LIMIT);
            if self.option("proxy_protocol") == Some("on") {
                tcp.write_all(b"PROXY TCP4 127.0.0.9 127.0.0.1 1000 1883\r\n").unwrap();
            }
            Box::new(tcp)
        };
        let tls = || self.handshake(SslMethod::tls(), tcp(), login);
        let of_stomp = || if self.option("ssl") == Some("on") { tls() } else { Some(tcp()) };
        Some(match self.listener.split('.').collect::<Vec<_>>()[..] {
            ["listener", "tcp", _] => tcp(),
            ["listener", "ssl", _] => tls()?,
            ["listener", "ws", _] => Box::new(Web::upgrade(tcp())),
            ["listener", "wss", _] => Box::new(Web::upgrade(tls()?)),
            ["listener", "quic", _] => crate::quic::stream(&node.root.join("etc/certs/cacert.pem"), address),
            ["stomp", "listener"] => of_stomp()?,
            ["stomp", "websocket"] => Box::new(Web::for_stomp(of_stomp()?)),
            ["mqtt", "sn", "port"] | [_, "bind", "udp", _] => udp(address),
            [_, "bind", "dtls", _] => self.handshake(SslMethod::dtls(), udp(address), login)?,
            _ => panic!("this test has no client for {}", self.listener),
        })
    }

    /// Each client has a valid key or certificate, unless that is the login.
    fn handshake(&self, method: SslMethod, stream: Stream, login: Login) -> Option<Stream> {
        let is_login = ["certificate_is_login", "psk_is_login"].iter().any(|name| self.option(name) == Some("true"));
        let identity = if is_login { login } else { Some((USER, PASSWORD)) };
        let mut context = SslContext::builder(method).unwrap();
        context.set_options(SslOptions::NO_QUERY_MTU);
        if let (Some(ciphers), Some((name, key))) = (self.option("psk_ciphers"), identity) {
            context.set_security_level(0);
            context.set_cipher_list(ciphers).unwrap();
            if !self.listener.contains("dtls") {
                context.set_max_proto_version(Some(SslVersion::TLS1_2)).unwrap();
            }
            context.set_psk_client_callback(move |_, _, mut name_out, mut key_out| {
                write!(name_out, "{name}\0").unwrap();
                Ok(key_out.write(key.as_bytes()).unwrap())
            });
        } else if let Some((name, _)) = identity {
            let other = Authority::new(&self.trial.node.root, "other");
            let pair = if is_known(identity) { &self.trial.authority } else { &other }.issue(name, &[]);
            context.set_certificate_chain_file(&pair.cert).unwrap();
            context.set_private_key_file(&pair.key, SslFiletype::PEM).unwrap();
        }
        let mut ssl = Ssl::new(&context.build()).unwrap();
        if self.listener.contains("dtls") {
            ssl.set_mtu(1200).unwrap();
        }
        Some(Box::new(ssl.connect(stream).ok()?))
    }

    fn mqtt(&self, mut wire: Wire, id: &str, login: Login, action: Action, topic: &str) -> Option<bool> {
        let (flags, credentials) = match login {
            Some((name, _)) if self.trial.settings.contains_key("auth.jwt.secret") => {
                ("c2", format!("'{name}' '{}'", token(name, if is_known(login) { PASSWORD } else { "emqxsecret" })))
            }
            Some((name, password)) => ("c2", format!("'{name}' '{password}'")),
            None => ("02", String::new()),
        };
        let connack = wire.send(&format!("10 * 'MQTT' 05 {flags} 003c {{}} '{id}' {credentials}")).packet();
        (connack.get(3) == Some(&0)).then(|| match action {
            Action::Publish => wire.send(&format!("32 * '{topic}' 0001 {{}}")).packet().get(4) != Some(&0x87),
            Action::Subscribe => wire.send(&format!("82 * 0001 {{}} '{topic}' 00")).packet().last() == Some(&0),
        })
    }

    /// All devices of MQTT-SN have the login of the settings.
    fn mqtt_sn(&self, mut stream: Stream, id: &str, login: Login, action: Action, topic: &str) -> Option<bool> {
        if let Some((name, password)) = login {
            let (name, password) = (format!("mqtt.sn.username={name}"), format!("mqtt.sn.password={password}"));
            self.trial.node.ctl(&["conf", "set", &name, &password]).ok();
        }
        let packet = |text: &str| [vec![bytes(text).len() as u8 + 1], bytes(text)].concat();
        if self.trial.settings.contains_key("mqtt.sn.enable_qos3") {
            // A message with QoS -1 for the foreign topic `xy` needs no connection.
            udp(self.address).write_all(&packet("0c 62 \"xy\" 0000 00")).unwrap();
        }
        let mut request = |text: String| ask(&mut stream, &packet(&text));
        (request(format!("04 04 01 003c \"{id}\"")) == [3, 5, 0]).then(|| {
            let answer = if action == Action::Publish {
                let regack = request(format!("0a 0000 0001 \"{topic}\""));
                request(format!("0c 20 {:02x}{:02x} 0002 00", regack[2], regack[3]))
            } else {
                request(format!("12 00 0001 \"{topic}\""))
            };
            answer.last() == Some(&0)
        })
    }
}

fn is_known(login: Login) -> bool {
    matches!(login, Some((USER | BANNED, PASSWORD)))
}

fn token(name: &str, secret: &str) -> String {
    let parts = [r#"{"alg":"HS256"}"#.to_owned(), format!(r#"{{"username":"{name}"}}"#)];
    let text = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part)).join(".");
    let key = PKey::hmac(secret.as_bytes()).unwrap();
    let signature = Signer::new(MessageDigest::sha256(), &key).unwrap().sign_oneshot_to_vec(text.as_bytes()).unwrap();
    format!("{text}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
}

fn stomp(stream: Stream, login: Login, action: Action, topic: &str) -> Option<bool> {
    let mut stream = BufReader::new(stream);
    let mut request = |head: String| {
        stream.get_mut().write_all(format!("{head}\n\n\0").as_bytes()).unwrap();
        let mut frame = Vec::new();
        stream.read_until(0, &mut frame).unwrap();
        String::from_utf8(frame).unwrap()
    };
    let headers = login.map(|(name, password)| format!("\nlogin:{name}\npasscode:{password}")).unwrap_or_default();
    let command = if action == Action::Publish { "SEND" } else { "SUBSCRIBE\nid:1" };
    let is_connected = request(format!("CONNECT\naccept-version:1.2{headers}")).contains("CONNECTED");
    is_connected.then(|| request(format!("{command}\ndestination:{topic}\nreceipt:r")).contains("RECEIPT"))
}

/// Sends a datagram, and returns the answer. An empty acknowledgement of CoAP is skipped.
fn ask(stream: &mut Stream, datagram: &[u8]) -> Vec<u8> {
    stream.write_all(datagram).unwrap();
    let mut buffer = [0; 1500];
    loop {
        let count = stream.read(&mut buffer).unwrap();
        if buffer[..count][1] != 0 {
            return buffer[..count].to_vec();
        }
    }
}

fn udp(address: SocketAddr) -> Stream {
    let mut socket = Datagrams(UdpSocket::bind("127.0.0.1:0").unwrap());
    socket.0.connect(address).unwrap();
    socket.set_timeout(LIMIT);
    Box::new(socket)
}

/// Each read and each write is one datagram.
struct Datagrams(UdpSocket);

impl Read for Datagrams {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.recv(buffer)
    }
}

impl Write for Datagrams {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.send(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Carrier for Datagrams {
    fn set_timeout(&mut self, limit: Duration) {
        self.0.set_read_timeout(Some(limit)).unwrap();
    }
}

impl Carrier for SslStream<Stream> {
    fn set_timeout(&mut self, limit: Duration) {
        self.get_mut().set_timeout(limit);
    }
}

impl Carrier for Stream {
    fn set_timeout(&mut self, limit: Duration) {
        self.as_mut().set_timeout(limit);
    }
    fn close_sending(&mut self) {
        self.as_mut().close_sending();
    }
}
