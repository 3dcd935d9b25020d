//! The steps that empty a node, for the features that set their pace. [`control::lifecycle`] describes them.

use std::time::Duration;

use broker::{RemainingClientCounts, SessionMoveCounts};
use control::lifecycle::{self, Availability};

use super::Node;

impl Node {
    pub fn availability(&self) -> Availability {
        self.shared.service.read().availability()
    }

    pub fn set_availability(&self, availability: Availability) {
        self.shared.service.write().set_availability(availability);
    }

    pub async fn occupancy(&self) -> RemainingClientCounts {
        lifecycle::occupancy(self).await
    }

    pub async fn evict_clients(&self, count: usize, will_grace: Duration) -> usize {
        lifecycle::evict_clients(self, count, will_grace).await
    }

    pub async fn session_recipients(&self) -> Vec<String> {
        lifecycle::recipients(self).await.map(|peer| peer.name).collect()
    }

    pub async fn move_sessions(&self, count: usize, to: &[String]) -> SessionMoveCounts {
        lifecycle::move_sessions(self, count, to).await
    }
}
