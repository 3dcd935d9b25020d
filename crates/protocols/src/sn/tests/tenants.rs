//! Devices of two tenants with the same client id.

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::*;
use crate::sn::TopicStore;

/// The host of each tenant's device, its mount point, and a topic that it registers.
const DEVICES: [(u8, &str, &str); 2] = [(1, "$tenants/acme/", "first"), (2, "$tenants/bolt/", "second")];

#[derive(Clone, Default)]
struct SharedStore {
    records: Arc<Mutex<BTreeMap<String, Vec<u8>>>>,
    unfinished: usize,
}

impl TopicStore for SharedStore {
    fn read(&self, client_id: &str) -> Option<Arc<[u8]>> {
        self.records.lock().unwrap().get(client_id).map(|record| record.as_slice().into())
    }

    fn write(&mut self, client_id: &str, record: Option<Vec<u8>>) {
        self.unfinished += 1;
        self.records.lock().unwrap().insert(client_id.into(), record.unwrap());
    }

    fn poll_written(&mut self) -> bool {
        self.unfinished.checked_sub(1).map(|left| self.unfinished = left).is_some()
    }

    fn has_capacity(&self) -> bool {
        true
    }

    fn is_complete(&self) -> bool {
        true
    }

    fn has_tenants(&self) -> bool {
        self.records.lock().unwrap().keys().any(|id| mqtt::tenant::is_reserved(id))
    }
}

#[test]
fn each_tenant_has_its_own_topic_ids_and_its_own_sleeper() {
    let store = SharedStore::default();
    let [mut first, mut second] = [World::new(), World::new()]
        .map(|world| World { gateway: world.gateway.with_store(Box::new(store.clone())), ..world });
    for (host, mountpoint, topic) in DEVICES {
        first.at(host, 1).send(connect("dev", 0));
        first.verdict(Event::Connected { session_present: false, assigned_id: None, mountpoint }).wait(2);
        first.send(register(0, 1, topic)).wait(2).gets(&[ACCEPTED, regack(3, 1, 0)]);
        first.send(WillTopicUpd { flags: Some(Flags(0)), topic: topic.as_bytes() }).send(WillMsgUpd { payload: b"1" });
        first.send(sleep(100)).wait(2).fx.sent.clear();
    }
    for (host, mountpoint, topic) in DEVICES {
        first.fx.calls.clear();
        first.at(host, 2).send(Pingreq { client_id: b"dev" });
        assert_eq!(first.fx.calls.last(), Some(&(SessionId(u32::from(host) - 1), Call::Ping)));
        second.at(host, 2).send(Pingreq { client_id: b"dev" });
        second.verdict(Event::Connected { session_present: true, assigned_id: None, mountpoint });
        second.calls(&[Call::SetWill(Some((topic.to_owned(), b"1".to_vec()))), Call::Ping]);
        second.deliver(topic, 0, 0, b"x").gets(&[publish(0, 3, 0, b"x")]);
    }
}
