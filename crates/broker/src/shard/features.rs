//! Subscriptions of features (ADR 0041). A feature has a slot in the index and in shared groups, but none in the directory. So it has
//! no mailbox, and no takeover, kick, ban or wipe reaches it.

use std::collections::BTreeSet;

use mqtt::MessageRef;
use mqtt::topic::ParsedFilter;

use super::Shard;
use crate::effects::{Effects, Extent, Ticket, Wait};
use crate::frame::Publication;

/// No client has such a high slot.
const FIRST_SLOT: u32 = 1 << 30;

pub(super) struct Feature {
    id: u64,
    /// Each with the name of its group.
    filters: BTreeSet<(Option<String>, String)>,
    last: Option<Publication>,
}

impl Shard {
    /// Replaces the filters of a feature, which gets their messages by [`Effects::feature_message`]. Returns the ticket of
    /// [`Effects::routes`], unless all destinations know the filters already.
    pub fn subscribe_feature(&mut self, id: u64, texts: &[String], fx: &mut impl Effects) -> Option<Ticket> {
        let slot = FIRST_SLOT + (id % u64::from(FIRST_SLOT)) as u32;
        let filters = texts.iter().filter_map(|text| match ParsedFilter::parse(text, None)? {
            ParsedFilter::Shared { group, filter } => Some((Some(group.to_owned()), filter.to_owned())),
            plain => Some((None, plain.filter().to_owned())),
        });
        let filters: BTreeSet<_> = filters.collect();
        let before = self.features.remove(&slot).map(|feature| feature.filters).unwrap_or_default();
        for (group, filter) in filters.difference(&before) {
            self.subscriptions.add_feature(slot, group.as_deref(), filter, fx);
        }
        for (group, filter) in before.difference(&filters) {
            self.subscriptions.remove_feature(slot, group.as_deref(), filter, fx);
        }
        if filters.is_empty() {
            return None;
        }
        self.features.insert(slot, Feature { id, filters, last: None });
        let ticket = self.pending.ticket();
        (fx.routes(Extent::Cluster, ticket) == Wait::Later).then_some(ticket)
    }

    /// Several plain filters that match give one copy. Messages of groups and replicated wills have no publication.
    #[cold]
    #[inline(never)]
    pub(super) fn deliver_to_feature(
        &mut self,
        slot: u32,
        publication: Publication,
        message: &MessageRef<'_>,
        fx: &mut impl Effects,
    ) {
        if let Some(feature) = self.features.get_mut(&slot)
            && (publication == Publication::default()
                || feature.last.replace(publication) != Some(publication))
        {
            fx.feature_message(feature.id, message);
        }
    }
}
