//! Runs a source on the connection of a resource with `static_clientids` (decisions/rules.md#fixed-client-ids).

use std::sync::Arc;

use connectors::mqtt::{Consumer, Subscriptions};
use mqtt::topic::ParsedFilter;

use crate::form::Params;
use crate::link::election::POLL_INTERVAL;
use crate::link::fixed_session::{AttachedSource, FixedSession, SessionKey};
use crate::link::target::Address;
use crate::source::SourceChannel;

pub(super) struct FixedIdSource {
    session: Arc<FixedSession>,
    subscriptions: Subscriptions,
    /// False if each node subscribes: no other node could take over its persistent session, or the broker shares the messages.
    pub is_elected: bool,
}

/// The session of the first fixed client id of a node.
pub(super) fn session_key(config: &Params, node: &str) -> Option<SessionKey> {
    let row = config.rows("static_clientids").find(|row| row.text("node") == node)?;
    Some((Address::parse(config.text("address")).ok()?.key(), row.text("clientid").to_owned()))
}

impl FixedIdSource {
    /// Returns `None` for a source that connects by itself.
    pub fn new(config: &Params, node: &str, subscriptions: &Subscriptions) -> Result<Option<FixedIdSource>, String> {
        if config.text("connection").is_empty() || config.rows("static_clientids").next().is_none() {
            return Ok(None);
        }
        let key =
            session_key(config, node).ok_or_else(|| format!("static_clientids has no row for the node {node}"))?;
        let is_shared = |text: &String| matches!(ParsedFilter::parse(text, None), Some(ParsedFilter::Shared { .. }));
        Ok(Some(FixedIdSource {
            session: FixedSession::find(key),
            subscriptions: subscriptions.clone(),
            is_elected: config.flag("clean_start") && !subscriptions.keys().all(is_shared),
        }))
    }

    /// Feeds the consumer whenever this node is active, until the source stops.
    pub async fn run(&self, channel: &SourceChannel, consumer: Arc<dyn Consumer>) {
        let attached = AttachedSource(&self.session, &channel.id);
        let follow = |is_active: bool| attached.set_consumer(is_active.then(|| consumer.clone()));
        channel.set_active(!self.is_elected);
        follow(!self.is_elected);
        tokio::select! {
            () = channel.wait_for_stop() => {}
            () = channel.stand_for_election(|is_active| async move { follow(is_active) }), if self.is_elected => {}
            () = self.watch_health(channel) => {}
        }
    }

    pub async fn check(&self) -> Result<(), String> {
        self.session.check(&self.subscriptions).await
    }

    /// Keeps the status of the resource up to date. It polls, because the other resource may replace the connection.
    async fn watch_health(&self, channel: &SourceChannel) {
        let mut last = None;
        loop {
            let health = Some(self.check().await);
            if health != last {
                channel.request_health_check();
                last = health;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
