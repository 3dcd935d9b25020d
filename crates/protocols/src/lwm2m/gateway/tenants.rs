//! Keeps apart the devices of tenants that have the same endpoint name (decisions/tenants.md#a-tenant-is-a-prefix).
//!
//! The login qualifies the name of a device. A request has only the plain name, so its credential or address selects the device.

use mqtt::{Now, tenant};

use super::Gateway;
use crate::coap::code;
use crate::datagram::{Effects, Peer};
use crate::lwm2m::store::{Query, key_prefix, name_from_key, name_tag};
use crate::session::SessionId;

impl Gateway {
    /// Returns the stored name of the device that a peer means by a name.
    pub(super) fn stored_name(&self, name: &str, from: &Peer) -> String {
        if let Some((_, endpoint)) = self.devices.with_own_name(name).find(|(_, it)| it.peer.may_move_to(from)) {
            return endpoint.name.to_string();
        }
        let stored = self.stored_in_tenants(name).find(|(_, peer)| peer.may_move_to(from));
        stored.map_or_else(|| name.to_owned(), |(qualified, _)| qualified)
    }

    /// Returns the peer of a tenant's device that has registered this name with a credential.
    pub(super) fn secure_holder_in_tenants(&self, name: &str) -> Option<Peer> {
        let here = self.devices.with_own_name(name).filter(|(_, it)| tenant::is_reserved(&it.name));
        let stored = self.stored_in_tenants(name).map(|(_, peer)| peer);
        here.map(|(_, it)| it.peer).chain(stored).find(|peer| peer.credential.is_some())
    }

    fn stored_in_tenants(&self, name: &str) -> impl Iterator<Item = (String, Peer)> {
        let records = self.shared.storage.find(Query::Prefix(&(key_prefix(name_tag(name)) + tenant::PREFIX)));
        let all = records.map(|(record, body)| (name_from_key(&record.key).to_owned(), body.peer));
        all.filter(move |(stored, _)| tenant::device_name(stored) == name)
    }

    /// Gives a device the tenant of its login. A registration that it has made in another tenant ends.
    pub(super) fn enter_tenant(&mut self, session: SessionId, owner: Option<&str>, now: Now, fx: &mut dyn Effects) {
        let Some(endpoint) = self.devices.endpoint(session) else { return };
        let name: Box<str> = tenant::stored_name(owner, endpoint.own_name()).into();
        let former = if self.restorations.contains(session) {
            (endpoint.name != name).then_some(session)
        } else {
            let mut others = self.devices.with_own_name(endpoint.own_name());
            others.find(|(_, it)| it.name != name && it.peer.may_move_to(&endpoint.peer)).map(|(other, _)| other)
        };
        if let Some(former) = former {
            let refusal = (code::NOT_FOUND, "the device belongs to another tenant now");
            self.remove_device_with(former, refusal, now, fx, |_, turn| turn.shared.storage.schedule_removal());
        }
        if let Some(device) = self.devices.get_mut(session) {
            device.endpoint.name = name;
        }
    }
}
