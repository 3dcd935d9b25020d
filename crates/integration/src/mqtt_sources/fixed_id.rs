//! Runs a source on the connection of a resource with `static_clientids` (ADR 0131).

use std::sync::Arc;

use connectors::mqtt::{Consumer, Subscriptions};
use mqtt::topic::ParsedFilter;

use crate::form::Params;
use crate::sinks::mqtt::fixed_session::{FixedSession, SessionKey};
use crate::sinks::mqtt::target::Address;
use crate::source::SourceChannel;
use crate::source::election::{Election, POLL_INTERVAL, Role};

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
    pub async fn run(&self, channel: &Arc<SourceChannel>, consumer: Arc<dyn Consumer>) {
        let election = Election::new(channel);
        let mut roles = election.role.subscribe();
        channel.set_active(!self.is_elected);
        let follow_role = async {
            loop {
                let is_active = *roles.borrow_and_update() == Role::Active || !self.is_elected;
                let _attached = self.session.attach(&channel.id, is_active.then(|| consumer.clone()));
                let _ = roles.changed().await;
            }
        };
        tokio::select! {
            () = channel.wait_for_stop() => {}
            () = election.run(), if self.is_elected => {}
            () = follow_role => {}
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
