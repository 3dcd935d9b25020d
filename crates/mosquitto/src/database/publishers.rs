//! `check_retain_source`: Mosquitto hides a retained message whose publisher may no longer write its topic. The import leaves such
//! a message out.

use std::collections::HashSet;

use broker::access::Operation;
use mqtt::codec::utf8;

use super::file::{Contents, StoredMessage};
use super::listeners::mountpoint;
use crate::access::ConvertedAcl;
use crate::conf::{Conf, Listener};
use crate::conversion::{Conversion, Place};

/// Removes the hidden messages from the retained ones. Queues keep them, as they do in Mosquitto.
pub(super) fn remove_hidden(conf: &Conf, contents: &mut Contents<'_>, place: &Place, out: &mut Conversion) {
    // The option is off without its line in 1.6 to 2.1, although their manual pages say otherwise.
    if conf.global.take_if_true("check_retain_source", out).is_none() || contents.retained.is_empty() {
        return;
    }
    let acl = ConvertedAcl::new(out);
    let denied = contents.messages.iter().filter(|message| message.retain && !may_write(conf, &acl, message));
    let (hidden, before): (HashSet<_>, _) = (denied.map(|message| message.key).collect(), contents.retained.len());
    contents.retained.retain(|key| !hidden.contains(key));
    let count = before - contents.retained.len();
    if count > 0 {
        let advice = "Mosquitto hides them too. To import them, set check_retain_source to false";
        out.note(
            place,
            format!(
                "retained messages are left out, as their publishers may not write their topics: {count}. {advice}"
            ),
        );
    }
}

fn may_write(conf: &Conf, acl: &ConvertedAcl, message: &StoredMessage<'_>) -> bool {
    // The broker itself has no client id.
    let Some(client_id) = utf8(message.publisher).filter(|id| !id.is_empty()) else { return true };
    let username = utf8(message.username).filter(|name| !name.is_empty());
    let allows = |listener: &Listener| {
        let is_granted = |topic| acl.allows(&listener.zone, (client_id, username), Operation::PUBLISH, topic);
        message.topic.strip_prefix(mountpoint(listener)).is_some_and(is_granted)
    };
    let is_port_known = conf.listeners.iter().any(|listener| listener.port == message.port);
    conf.listeners.iter().filter(|listener| !is_port_known || listener.port == message.port).any(allows)
}
