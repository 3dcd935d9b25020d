//! Partitions: their start and end, and sides that stay apart until an operator merges them, if autoheal is off.

use super::*;

impl Machine {
    /// Reports the start and the end of a partition.
    pub(super) fn update_partition(&mut self, fx: &mut dyn Effects) {
        let is_cut_off = |m: &&Member| {
            self.peers
                .get(&m.id)
                .is_some_and(|p| !p.running && (p.is_apart || p.down_reason == Some(DownReason::Silent)))
        };
        let names: Vec<_> = self.local.members.members().filter(is_cut_off).map(|m| m.name.clone()).collect();
        match (self.is_partitioned, names.is_empty()) {
            (false, false) => fx.report_event(Event::Partition(names.clone())),
            (true, true) => fx.report_event(Event::Healed { together: true }),
            _ => {}
        }
        self.is_partitioned = !names.is_empty();
    }

    pub(super) fn heal_partition(&mut self) {
        for id in self.cluster_peers() {
            let _ = self.send(id, frame::HEAL, &[]);
            self.heal_partition_with(id);
        }
    }

    pub(super) fn heal_partition_with(&mut self, id: NodeId) {
        if let Some(peer) = self.peers.get_mut(&id)
            && std::mem::take(&mut peer.is_apart)
        {
            peer.down_reason = None;
            peer.is_greeted = false;
            self.topology_changed = true;
        }
    }
}
