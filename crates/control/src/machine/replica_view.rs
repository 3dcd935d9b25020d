//! Tells the session replica the identity of this node and the status of the other members.

use broker::replica::member_states;
use consensus::NodeKey;

use super::driver::Effect;
use super::{Control, Driver};
use crate::replica::{ClusterView, OtherNode};
use crate::wire_ids::ACCESS;

impl<D: Driver> Control<D> {
    /// Sends the current membership to the session replica if it has changed. `may_differ`: the members may have changed.
    pub(super) fn update_replica_view(&mut self, may_differ: bool) {
        let told = &mut self.replica_view;
        // Send no view during a join: the replica must not conclude that this node is a single-node cluster.
        if self.node.awaits_map(ACCESS) {
            *told = None;
            return;
        }
        if told.is_some() && !may_differ {
            return;
        }
        let identity = self.node.identity();
        let others = member_states(&self.node).map(|(member, standing)| OtherNode {
            key: NodeKey::from_uuid(member.id.0),
            name: member.name.to_string(),
            standing,
            destination: self.fx.peers.get_mut(member.id).map(|peer| peer.destination),
        });
        let (own, name) = (NodeKey::from_uuid(identity.id.0), identity.name.to_string());
        let view = ClusterView { own, name, incarnation: identity.incarnation, others: others.collect() };
        if told.as_ref() != Some(&view) {
            let view = Box::new(told.insert(view).clone());
            self.fx.driver.execute(Effect::View(view));
        }
    }
}
