//! The messages that were in transit between the session groups of an imported history (decisions/replication.md#a-replaced-history-is-imported).

use std::collections::BTreeMap;

use model::SessionGroup;

use super::{DivergedState, Import, QueueToImport};
use crate::queues::backlog::Backlog;
use crate::relays::formats::{RelayRecipients, history_of, queue_id};

impl DivergedState {
    pub fn is_of_subgroup(&self) -> bool {
        self.group.is_subgroup()
    }

    /// The import of the relayed messages that their targets among `all` have not applied. It follows the imports of `all`.
    pub fn import_relayed(&self, all: &[DivergedState]) -> Import {
        let mut import = Import::default();
        for (&subgroup, (items, _)) in self.relays.iter().filter(|(_, (items, _))| items.len > 0) {
            let targets = || all.iter().filter(|state| state.group == subgroup);
            let mut items = items.clone();
            items.retain(|item| targets().all(|it| item.position >= it.applied_end(self.group, history_of(item))));
            number_twins(&mut items, targets().flat_map(|it| &it.sessions).map(|it| &it.source.items));
            items.retain(|item| item.stored.is_some_and(|it| it.blob.address >= self.fork.address));
            import.add(QueueToImport {
                subgroup,
                client: queue_id(subgroup).into(),
                groups: BTreeMap::new(),
                items,
                follows_gap: false,
            });
        }
        import
    }

    fn applied_end(&self, source: SessionGroup, history: u32) -> u64 {
        self.relays.get(&source).map_or(0, |(_, marks)| marks.end(history))
    }
}

/// Numbers equal messages, so that the target can tell them from those of a repeated import. The `group` field of each item
/// for plain subscribers gets the number of messages with its checksum that one of `queues` may have before it.
fn number_twins<'a>(items: &mut Backlog, queues: impl Iterator<Item = &'a Backlog>) {
    let mut counts: BTreeMap<u64, u32> = checksums(items).map(|sum| (sum, 0)).collect();
    for queue in queues {
        let mut own = BTreeMap::new();
        for sum in checksums(queue) {
            if let Some(most) = counts.get_mut(&sum) {
                *most = (*most).max(*own.entry(sum).and_modify(|count| *count += 1).or_insert(1));
            }
        }
    }
    let numbered = items.iter(0).map(|mut item| {
        if matches!(RelayRecipients::from_item(&item), RelayRecipients::Subscribers { .. } | RelayRecipients::Will)
            && let Some(count) = item.stored.and_then(|it| counts.get_mut(&it.blob.sum))
        {
            (item.group, item.affinity, *count) = (*count, 0, *count + 1);
        }
        item
    });
    *items = numbered.collect();
}

fn checksums(queue: &Backlog) -> impl Iterator<Item = u64> {
    queue.iter(0).filter_map(|item| Some(item.stored?.blob.sum))
}
