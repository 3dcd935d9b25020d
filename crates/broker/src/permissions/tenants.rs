//! Keeps clients without a tenant away from the topics of tenants (decisions/tenants.md#a-tenant-is-a-prefix), and all publishers away from the records of
//! devices (decisions/rules.md#last-seen-devices-and-replays). No ACL rule or superuser overrides these checks.
//!
//! A client of a tenant reaches no other one, as its mountpoint begins with the prefix of that tenant.

use model::device_records::is_record_topic;
use mqtt::{Message, tenant};

use crate::clients::client::Client;

impl Client {
    /// True if the client must not use a topic or filter, which is named with the mountpoint.
    #[inline(always)]
    pub(crate) fn is_barred_from(&self, mounted: &str) -> bool {
        mounted.starts_with('$') && self.is_barred_from_joined("", mounted)
    }

    /// Like [`Client::is_barred_from`], for a name without the mountpoint. The reserved level may begin in the mountpoint.
    #[inline(always)]
    pub(crate) fn is_barred_from_unmounted(&self, name: &str) -> bool {
        match self.mountpoint() {
            "" => self.is_barred_from(name),
            mount => mount.starts_with('$') && self.is_barred_from_joined(mount, name),
        }
    }

    /// Like [`Client::is_barred_from_unmounted`], for the topic of a message.
    #[inline(always)]
    pub(crate) fn is_barred_from_publishing(&self, name: &str) -> bool {
        match self.mountpoint() {
            "" => name.starts_with('$') && self.is_barred_from_joined_topic("", name),
            mount => mount.starts_with('$') && self.is_barred_from_joined_topic(mount, name),
        }
    }

    #[cold]
    #[inline(never)]
    fn is_barred_from_joined_topic(&self, mount: &str, name: &str) -> bool {
        let is_record = match tenant::device_name(mount) {
            "" => name.starts_with('$') && is_record_topic(name),
            own => own.starts_with('$') && is_record_topic(&[own, name].concat()),
        };
        is_record || self.is_barred_from_joined(mount, name)
    }

    #[inline(always)]
    pub(crate) fn is_barred_from_message(&self, message: &Message) -> bool {
        message.topic_bytes().starts_with(b"$") && self.is_barred_from(message.view().topic)
    }

    #[cold]
    #[inline(never)]
    fn is_barred_from_joined(&self, mount: &str, name: &str) -> bool {
        if tenant::is_reserved(&self.id) || self.grant().is_some_and(|grant| grant.is_platform) {
            return false;
        }
        let joined = if mount.is_empty() { name } else { &[mount, name].concat() };
        tenant::reserved_target(joined).is_some()
    }
}
