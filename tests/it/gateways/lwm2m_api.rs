//! The REST paths of the LwM2M gateway, and its object files.

use std::fs;

use serde_json::{Value, json};

use super::{Device, configure, started};
use crate::http_api::{DASHBOARD, send};
use crate::node::{Node, cluster};
use crate::plugins::change;

/// Registers a device whose name has at most nine bytes.
pub fn register(node: &Node, name: &str, links: &str) -> Device {
    let device = Device::new(node);
    let mut request = b"\x40\x02\0\x01\xb2rd\x46lt=900\x09lwm2m=1.0".to_vec();
    request.push(3 + name.len() as u8);
    request.extend(format!("ep={name}").bytes());
    if !links.is_empty() {
        request.push(0xff);
        request.extend(links.bytes());
    }
    device.send(&request);
    assert_eq!(next(&device, |code| code != 0)[1], 0x41);
    device
}

/// Skips other datagrams, such as the empty ACK of a slow node.
fn next(device: &Device, has_code: impl Fn(u8) -> bool) -> Vec<u8> {
    loop {
        let datagram = device.receive();
        if datagram[0] >> 4 == 4 && datagram[1] >= 0x40 {
            device.send(&[0x60, 0, datagram[2], datagram[3]]);
        }
        if has_code(datagram[1]) {
            return datagram;
        }
    }
}

/// Registers a device, has it answer a command with text, and waits for the uplink.
pub fn answering(node: &Node, name: &str, (msg_type, path): (&str, &str), text: &str) -> Device {
    let mut application = node.client(&format!("application-{name}"));
    application.subscribe(&format!("lwm2m/{name}/up/#"), 0);
    let device = register(node, name, "</3/0>,</3303/0>,</9>");
    assert!(application.message().text().contains("register"));
    let command = json!({"msgType": msg_type, "data": {"path": path}});
    application.publish(&format!("lwm2m/{name}/dn"), &command.to_string(), 1);
    let get = next(&device, |code| code == 1);
    let id_and_token = &get[2..4 + usize::from(get[0] & 15)];
    device.send(&[&[get[0] | 0x20, 0x45], id_and_token, &[0xff], text.as_bytes()].concat());
    assert!(application.message().text().contains("2.05"));
    application.close();
    device
}

fn get(node: &Node, path: &str) -> Value {
    send(node, DASHBOARD, "admin:public", &format!("GET /api/v4/{path}"), "").json()
}

#[test]
fn another_node_lists_the_devices_and_their_answers() {
    let nodes = cluster(2);
    let (node, other) = (&nodes[0], &nodes[1]);
    configure(node, "emqx_lwm2m", "");
    let load = format!("PUT /api/v4/nodes/{}/plugins/emqx_lwm2m/load", node.name);
    assert_eq!(send(node, DASHBOARD, "admin:public", &load, "").json(), json!({"code": 0}));
    let data = |path: &str| get(other, &format!("nodes/{}/{path}", node.name))["data"].take();
    assert!(get(other, "lwm2m_channels").to_string().contains("loaded"));

    let device = answering(node, "a", ("read", "/3/0/9"), "95");
    let channel = json!({"imei": "a", "lifetime": 900, "ip_address": "127.0.0.1", "version": "1.0",
        "port": device.0.local_addr().unwrap().port(), "objectList": {"/3/0": "Device", "/3303/0": "/3303/0", "/9": "/9"}});
    assert_eq!(data("lwm2m_channels"), json!([channel]));
    let answer = json!({"imei": "a", "msgType": "a", "code": "2.05", "codeMsg": "content", "path": "/3/0/9",
        "content": [{"path": "/3/0/9", "value": 95}]});
    assert_eq!(data("lookup_cmd/a?msgType=read&path=%2F3%2F0%2F9"), answer);
    assert_eq!(data("lookup_cmd/a?msgType=write&path=/3/0/9"), json!([]));

    let _known = answering(node, "b", ("discover", "/3/0"), "</3/0>,</3/0/0>;obs,</3/0/4>,</3/0/99>");
    let resources = json!([{"path": "/3/0/0", "name": "Manufacturer", "operations": "R", "dataType": "String"},
        {"path": "/3/0/4", "name": "Reboot", "operations": "E"}, {"path": "/3/0/99"}]);
    assert_eq!(data("lookup_cmd/b?msgType=discover&path=/3/0")["content"], resources);
    let _unknown = answering(node, "c", ("discover", "/9/0"), "</9/0>,</9/0/1>");
    assert_eq!(data("lookup_cmd/c?msgType=discover&path=/9/0")["content"], json!({"/9/0/1": "/9/0/1"}));

    // Now the list needs several parts, and one device has no objects.
    let links: String = (0..100).map(|instance| format!("</4/{instance}>,")).collect();
    let _many: Vec<_> = (0..50).map(|number| register(node, &format!("d{number}"), &links)).collect();
    let _bare = register(node, "bare", "");
    assert_eq!(data("lwm2m_channels").as_array().unwrap().len(), 54);
}

#[test]
fn a_reload_reads_new_object_files_and_names_a_broken_one() {
    let node = started("emqx_lwm2m", "");
    let folder = node.root.join("etc/lwm2m_xml");
    fs::create_dir_all(&folder).unwrap();
    let object = "<LWM2M><Object><Name>Temperature</Name><ObjectID>3303</ObjectID>\
                  <Resources><Item ID='5700'><Type>Float</Type></Item></Resources></Object></LWM2M>";
    fs::write(folder.join("3303.XML"), object).unwrap();
    fs::write(folder.join("1-cut.xml"), &object[..40]).unwrap();
    change(&node, "reload", "emqx_lwm2m").ok();
    node.logs("1-cut.xml");
    let _device = answering(&node, "a", ("read", "/3303/0/5700"), "21.5");
    assert_eq!(get(&node, "lwm2m_channels")["data"][0]["objectList"]["/3303/0"], "Temperature");
    assert_eq!(get(&node, "lookup_cmd/a?msgType=read&path=/3303/0/5700")["data"]["content"][0]["value"], 21.5);
}
