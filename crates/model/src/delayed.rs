//! Delayed messages: `$delayed/SECONDS/TOPIC`, as the module `emqx_mod_delayed` of 4.4 has them. The driver keeps them until
//! they are due.

use std::borrow::Cow;

use cluster::Stamp;
use mqtt::{Epoch, tenant};

use crate::session_group::SessionGroup;
use crate::timing::shard::DELAY_SECS_MAX;

/// The topic prefix of delayed messages.
const PREFIX: &str = "$delayed/";

/// Identifies a delayed message on its node: its due time in milliseconds since 1970, followed by its unique timestamp.
pub type Key = u128;

/// The key of a new message.
pub fn key(due: Epoch, stamp: Stamp) -> Key {
    Key::from(due.0) << 64 | Key::from(stamp.time)
}

/// The position of a message's session group in its timestamp. No clock reaches these bits.
const GROUP_SHIFT: u32 = 60;

/// Marks the timestamp of a new message, so that its key names the session group that has its copy.
pub fn stamp_in(group: SessionGroup, stamp: Stamp) -> Stamp {
    Stamp { time: stamp.time | (group.index() as u64) << GROUP_SHIFT, ..stamp }
}

/// The session group that has the copy of a message. This function is part of the stored format.
pub fn group_of(key: Key, is_divided: bool) -> SessionGroup {
    let named =
        SessionGroup::from_index((key as u64 >> GROUP_SHIFT) as usize).filter(|it| is_divided && it.is_subgroup());
    named.unwrap_or_else(|| SessionGroup::for_key(&key.to_be_bytes(), is_divided))
}

/// Returns the time at which the message with that key is due.
pub fn due_time(key: Key) -> Epoch {
    Epoch((key >> 64) as u64)
}

/// True if messages to the topic are delayed.
#[inline]
pub fn is_delayed(topic: &str) -> bool {
    topic.starts_with('$') && has_prefix(topic)
}

#[inline(never)]
fn has_prefix(topic: &str) -> bool {
    tenant::device_name(topic).starts_with(PREFIX)
}

/// Like [`target_topic`], also for `$delayed/` behind the prefix of a tenant. The result keeps that prefix.
pub fn stored_target(topic: &str) -> Option<Cow<'_, str>> {
    Some(tenant::stored_name(tenant::of(topic), target_topic(tenant::device_name(topic))?))
}

/// The topic under which a delayed message is published.
pub fn target_topic(topic: &str) -> Option<&str> {
    Some(topic.strip_prefix(PREFIX)?.split_once('/')?.1)
}

/// True if the topic has the `$delayed/` prefix, but its delay or its target topic is invalid.
pub fn is_malformed(topic: &str, now: Epoch) -> bool {
    is_delayed(topic) && parse(topic, now).is_none()
}

/// The topic and the time of a delayed message; `None` if the topic is malformed, or the time too far in the future.
/// The topic lacks the prefix of a tenant that stands before `$delayed/`.
pub fn parse(topic: &str, now: Epoch) -> Option<(&str, Epoch)> {
    let topic = tenant::device_name(topic);
    let (seconds, topic) = (topic.strip_prefix(PREFIX)?.split_once('/')?.0, target_topic(topic)?);
    let seconds: u64 = seconds.parse().ok()?;
    // A message can be delayed only once.
    if topic.is_empty() || is_delayed(topic) {
        return None;
    }
    let due = if seconds > DELAY_SECS_MAX { seconds.checked_mul(1000)? } else { now.0 + seconds * 1000 };
    (due.saturating_sub(now.0) <= DELAY_SECS_MAX * 1000).then_some((topic, Epoch(due)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_names_the_group_of_its_copy_and_keeps_its_order() {
        let stamp = |n: u64| Stamp { time: (1_700_000_000_000 << 16) + n, node: 1 };
        assert_eq!(stamp_in(SessionGroup::UNDIVIDED, stamp(0)), stamp(0));
        let old = key(Epoch(5), stamp(0));
        assert!(group_of(old, true).is_subgroup());
        for group in crate::session_group::SessionGroups::SUBGROUPS.iter() {
            let [first, second] = [1, 2].map(|n| key(Epoch(5), stamp_in(group, stamp(n))));
            assert_eq!([true, false].map(|is_divided| group_of(first, is_divided)), [group, SessionGroup::UNDIVIDED]);
            assert!(old < first && first < second && second < key(Epoch(6), stamp(0)) && due_time(second) == Epoch(5));
        }
    }

    #[test]
    fn a_delayed_topic_gives_the_time_and_the_topic_of_its_message() {
        let now = Epoch(1_700_000_000_250);
        for (topic, expected) in [
            ("$delayed/2/foo/bar", Some(("foo/bar", 1_700_000_002_250))),
            ("$delayed/0//", Some(("/", 1_700_000_000_250))),
            ("$delayed/4294967/t", Some(("t", 1_704_294_967_250))),
            // Points in time. One in the past is due now.
            ("$delayed/1700000060/t", Some(("t", 1_700_000_060_000))),
            ("$delayed/4294968/t", Some(("t", 4_294_968_000))),
            ("$delayed/1704294967/t", Some(("t", 1_704_294_967_000))),
            ("$delayed/1704294968/t", None),
            ("$delayed/99999999999999999/t", None),
            ("$delayed/99999999999999999999/t", None),
            ("$delayed/x/t", None),
            ("$delayed/-1/t", None),
            ("$delayed//t", None),
            ("$delayed/2", None),
            ("$delayed/2/", None),
            ("$delayed/", None),
            ("$delayed/2/$delayed/2/t", None),
        ] {
            assert!(is_delayed(topic));
            assert_eq!(parse(topic, now), expected.map(|(topic, due)| (topic, Epoch(due))), "{topic}");
        }
        assert!(!is_delayed("$delayed") && !is_delayed("m/$delayed/2/t"));
    }
}
