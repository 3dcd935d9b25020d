//! Subscriptions of features, such as bridges (decisions/rules.md#bridges-and-sources). A feature has a slot in the subscription index and in shared
//! groups, but not in the client directory. So it has no mailbox, and no takeover, kick, ban or wipe affects it.

use std::collections::BTreeSet;

use model::routing::frame::PublicationId;
use mqtt::MessageRef;
use mqtt::topic::ParsedFilter;

use crate::{Completion, Effects, RouteSyncScope, Shard, Ticket};

/// First slot number for features. Client slots never get this high.
const FIRST_SLOT: u32 = 1 << 30;

pub(crate) struct FeatureSubscriber {
    id: u64,
    /// The subscribed filters, as pairs of shared group name (if any) and filter.
    filters: BTreeSet<(Option<String>, String)>,
    last: Option<PublicationId>,
}

impl Shard {
    /// Replaces the filters of a feature, which gets their messages by [`crate::ObserverEffects::feature_message`]. Returns the ticket of
    /// [`crate::PeerEffects::await_route_sync`], unless all destinations know the filters already.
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
        self.features.insert(slot, FeatureSubscriber { id, filters, last: None });
        let ticket = self.pending.next_ticket();
        (fx.await_route_sync(RouteSyncScope::Cluster, ticket) == Completion::Later).then_some(ticket)
    }
}

impl FeatureSubscriber {
    /// Delivers a message once, even if several plain filters match. Messages of shared groups and replicated wills have no
    /// publication id, and are always delivered.
    #[cold]
    #[inline(never)]
    pub(super) fn deliver(&mut self, publication: PublicationId, message: &MessageRef<'_>, fx: &mut impl Effects) {
        if publication == PublicationId::default() || self.last.replace(publication) != Some(publication) {
            fx.feature_message(self.id, message);
        }
    }
}
