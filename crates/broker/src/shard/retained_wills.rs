//! Decides whether a retained will is older or newer than the retained message of its topic (decisions/sessions.md#a-will-has-one-time).

use cluster::Stamp;
use model::retained::RetainedSearch;
use model::will_time::{ConnectionEnd, is_will_stamp};
use mqtt::MessageRef;

use crate::Effects;
use crate::sessions::handoff::registry::ClaimRegistry;

/// The stamp of a retained will of this shard. Returns `None` for a will from an earlier release, which has no end time.
pub(crate) fn will_stamp(will: &MessageRef<'_>, end: ConnectionEnd, fx: &impl Effects) -> Option<Stamp> {
    matches!(end, ConnectionEnd::Seen(_)).then(|| end.retained_will_stamp(will, fx.retained_stamp(will.topic), false))
}

/// True for a retained will from a peer if its client has since retained a newer message.
#[cold]
pub(super) fn is_outdated_will(will: &MessageRef<'_>, stamp: Stamp, fx: &mut impl Effects) -> bool {
    let is_later = |known: Stamp| known > stamp && !is_will_stamp(known);
    fx.retained_stamp(will.topic).is_some_and(is_later) && is_retained_by_same_client(will, fx)
}

/// The stamp of the retained value of a will's topic, if its client has published that since it `connected` here, on a node whose
/// claims are missing. A third node passes on the retained values of an unreachable one, but not its claims.
pub(crate) fn value_of_later_connection(
    will: &MessageRef<'_>,
    connected: Stamp,
    claims: &ClaimRegistry,
    fx: &mut impl Effects,
) -> Option<Stamp> {
    let known = fx.retained_stamp(will.topic).filter(|known| known.time > connected.time && !is_will_stamp(*known))?;
    let is_unheard = known.node != fx.next_stamp().node && !claims.has_claims_of_writer(known);
    (is_unheard && is_retained_by_same_client(will, fx)).then_some(known)
}

/// True if the retained value of a will's topic is from the same client id.
pub(crate) fn is_retained_by_same_client(will: &MessageRef<'_>, fx: &mut impl Effects) -> bool {
    let (mut search, mut found) =
        (RetainedSearch { filter: will.topic, after: None, messages_left: 1, looks_left: 2 }, Vec::new());
    fx.search_retained(&mut search, &mut found);
    found.first().is_some_and(|value| value.view().publisher == will.publisher)
}
