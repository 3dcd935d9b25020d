//! A record on which a healthy server keeps timing out.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

use serde_json::{Value, json};

use super::{becomes, data, get, metric};
use crate::node::Node;
use crate::rules::bad_records::gives_up_a_record;

const MARK: &str = "hangs for ever";

/// Returns the address of a relay to a local port. It passes nothing more of a connection that has sent [`MARK`].
pub fn relay(port: u16) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || pass(client, port));
        }
    });
    address
}

fn pass(mut client: TcpStream, port: u16) -> io::Result<()> {
    let (mut server, mut bytes) = (TcpStream::connect(("127.0.0.1", port))?, [0; 4_096]);
    let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
    thread::spawn(move || io::copy(&mut from, &mut to));
    let mut hangs = false;
    while let Ok(length @ 1..) = client.read(&mut bytes) {
        hangs |= bytes[..length].windows(MARK.len()).any(|window| window == MARK.as_bytes());
        server.write_all(if hangs { &[] } else { &bytes[..length] })?;
    }
    server.shutdown(Shutdown::Both)
}

/// The resource reaches its server through a [`relay`], and the action sends the payload. A record that hangs gives way to the next one.
#[track_caller]
pub fn gives_up_a_hanging_record(node: &Node, (kind, config): (&str, Value), (action, mut params): (&str, Value)) {
    data(node, "POST resources", json!({"id": "hang", "type": kind, "config": config}));
    params["$resource"] = "hang".into();
    let actions = json!([{"name": action, "params": params}]);
    data(node, "POST rules", json!({"id": "hang", "rawsql": "SELECT payload FROM hang", "actions": actions}));
    let mut device = node.client("device");
    device.publish("hang", MARK, 1);
    device.publish("hang", "next", 1);
    gives_up_a_record(node, "hang");
    assert!(get(node, "rules/hang/dead_letters")[0]["error"].to_string().contains("no answer"));
    becomes(1.into(), || metric(node, "hang", "success"));
}
