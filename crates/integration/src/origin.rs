//! The publisher and the time of a message at its site, which a bridge carries to the centre (decisions/rules.md#last-seen-devices-and-replays).
//!
//! They are the user property `flockmq-origin`, with the value `TIME ID PUBLISHER`. Any client can set such a property, so it counts only
//! from the client ids of `mqtt.sites`.

use std::borrow::Cow;

use config::Sites;
use mqtt::{Epoch, MessageRef, Properties, Property, tenant};

use crate::record_id::RecordId;

const PROPERTY: &str = "flockmq-origin";
/// A longer client id is cut.
const PUBLISHER_BYTES_MAX: usize = 65_000;

pub struct Origin<'a> {
    /// The stored form of the client id. It belongs to the tenant of the site.
    pub publisher: Cow<'a, str>,
    pub time: Epoch,
    /// It is the same if the site sends the message again, and no other site can have it.
    pub(crate) id: RecordId,
}

impl<'a> Origin<'a> {
    #[inline]
    pub fn of(message: &MessageRef<'a>, sites: &Sites) -> Option<Origin<'a>> {
        if sites.is_empty() { None } else { Origin::read(message, sites) }
    }

    #[inline(never)]
    fn read(message: &MessageRef<'a>, sites: &Sites) -> Option<Origin<'a>> {
        let text = message.properties.iter().find_map(value_of)?;
        // A message with a suffix is one of a feature, such as a rule that republishes.
        let is_site = |id: &&str| !id.contains('\0') && sites.has(tenant::device_name(id));
        let site = str::from_utf8(message.publisher).ok().filter(is_site)?;
        let mut parts = text.splitn(3, ' ');
        let (time, id) = (Epoch(parts.next()?.parse().ok()?), RecordId::parse(parts.next()?)?);
        let publisher = parts.next().filter(|it| !tenant::is_reserved(it))?;
        Some(Origin {
            publisher: tenant::stored_name(tenant::of(site), publisher),
            time,
            id: id.derive(site.as_bytes()),
        })
    }
}

fn value_of(property: Property<'_>) -> Option<&str> {
    match property {
        Property::User((PROPERTY, value)) => Some(value),
        _ => None,
    }
}

/// Returns the properties with which a bridge sends a message, if they differ from its own. No device can speak through the bridge:
/// only the origin from another site is passed on.
pub(crate) fn properties_to_send(
    message: &MessageRef<'_>,
    own: Properties<'_>,
    adds: bool,
    sites: &Sites,
) -> Option<Vec<u8>> {
    if !adds && !own.iter().any(|it| value_of(it).is_some()) {
        return None;
    }
    let mut list = Vec::new();
    own.iter().filter(|it| value_of(*it).is_none()).for_each(|it| it.write(&mut list));
    if adds {
        let Origin { publisher, time, id } = Origin::of(message, sites).unwrap_or_else(|| Origin {
            publisher: String::from_utf8_lossy(message.publisher_id()),
            time: message.created,
            id: RecordId::next(message.created),
        });
        let name = tenant::device_name(&publisher);
        let name = &name[..name.floor_char_boundary(PUBLISHER_BYTES_MAX)];
        Property::User((PROPERTY, &format!("{} {id} {name}", time.0))).write(&mut list);
    }
    Some(list)
}
