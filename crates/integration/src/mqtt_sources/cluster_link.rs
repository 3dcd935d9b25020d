//! The resource `cluster_link`: it subscribes at another cluster to the filters that have subscribers in this one.
//!
//! ```text
//! each node: scan → WantedFilters → polled by the active node
//! active node: LingeringFilters → Client → other cluster → LinkConsumer → SourceChannel
//! ```

mod arrivals;
mod scan;
mod topics;

use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::routing::linked::CLIENT_PREFIX;
use connectors::mqtt::Client;
use mqtt::packet::{RetainHandling, SubscriptionOptions};
use mqtt::{QoS, Version};

use super::remote::RemoteSession;
use super::remote::fields::{ADDRESS, KEEPALIVE, PASSWORD, RECONNECT_INTERVAL, SESSION_EXPIRY, SSL, USERNAME};
use crate::component::ResourceType;
use crate::delivery::{BoxFuture, Sink};
use crate::environment::{CACERTFILE, CERTFILE, Environment, KEYFILE, SERVER_NAME, VERIFY};
use crate::form::{Field, FieldKind, Params};
use crate::link::Link;
use crate::link::election::POLL_INTERVAL;
use crate::source::{self, Source, SourceChannel};
use arrivals::LinkConsumer;
use topics::{LingeringFilters, LinkTopics};

#[rustfmt::skip]
pub const CLUSTER_LINK: ResourceType = ResourceType {
    name: "cluster_link",
    provider: "emqx_bridge_mqtt",
    title: ["Source: cluster link", "数据源：集群连接"],
    description: ["Brings the messages of another cluster that have subscribers here.", "从另一个集群获取在本集群有订阅者的消息。"],
    fields: &[
        ADDRESS,
        Field::new("topics", FieldKind::LongText, ["Topics", "主题"],
            ["The topic filters that the link may carry, separated by commas or lines.", "连接可以传输的主题过滤器，以逗号或换行分隔。"]).required(),
        Field::new("name", FieldKind::Text, ["Name", "名称"],
            ["Unique among the links to the other cluster. The client id there is `flockmq-link:NAME`.",
             "在连到对端集群的所有连接中必须唯一。对端看到的客户端 ID 为 `flockmq-link:NAME`。"]).required(),
        USERNAME,
        PASSWORD,
        Field::new("on_demand", FieldKind::Flag, ["Only with subscribers", "仅限有订阅者"],
            ["With false the link carries all of its topics, also without a subscriber.", "为 false 时，即使没有订阅者也传输全部主题。"]).default("true"),
        Field::new("linger", FieldKind::Duration, ["Linger", "延迟退订"],
            ["A filter stays for so long after its last subscriber.", "最后一个订阅者离开后，过滤器继续保留的时长。"]).default("10s").advanced(),
        KEEPALIVE, RECONNECT_INTERVAL, SESSION_EXPIRY, SSL, CACERTFILE, CERTFILE, KEYFILE, VERIFY, SERVER_NAME,
    ],
    open,
};

/// The options of a link's subscriptions. *No local* also excludes messages that the remote FlockMQ got over its links.
const OPTIONS: SubscriptionOptions = SubscriptionOptions {
    qos: QoS::ExactlyOnce,
    no_local: true,
    retain_as_published: true,
    retain_handling: RetainHandling::IfNew,
};

struct ClusterLink {
    remote: RemoteSession,
    topics: LinkTopics,
    is_on_demand: bool,
    linger: Duration,
}

fn open(config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let name = config.text("name");
    if !(1..=64).contains(&name.len()) || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
        return Err("name must have 1 to 64 letters, digits, dots, hyphens or underscores".into());
    }
    let linger = config.duration("linger");
    if linger.as_secs() == 0 {
        return Err("linger must be at least 1s, as sessions move between nodes".into());
    }
    Ok(source::into_resource(ClusterLink {
        remote: RemoteSession::new(config, environment, Version::V5, [CLIENT_PREFIX, name].concat())?,
        topics: LinkTopics::parse(config.text("topics"))?,
        is_on_demand: config.flag("on_demand"),
        linger,
    }))
}

impl Source for ClusterLink {
    fn run<'a>(&'a self, channel: &'a Arc<SourceChannel>) -> BoxFuture<'a, ()> {
        Box::pin(async {
            if !self.is_on_demand {
                channel.set_wanted_filters(self.topics.all());
            }
            tokio::select! {
                () = scan::track_wanted_filters(channel, &self.topics), if self.is_on_demand => {}
                () = self.remote.run(channel, || async { self.open_link(channel) }) => {}
            }
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.remote.check())
    }
}

impl ClusterLink {
    fn open_link(&self, channel: &Arc<SourceChannel>) -> Link {
        let (arrivals, own) = (LinkConsumer { channel: channel.clone(), topics: self.topics.clone() }, channel.clone());
        let client = Client::new(self.remote.server.clone(), self.remote.options.clone(), Some(Arc::new(arrivals)));
        let link = Link::open(channel, client, move |_| own.request_health_check());
        link.spawn(sync_subscriptions(link.client.clone(), channel.clone(), self.topics.clone(), self.linger));
        link
    }
}

async fn sync_subscriptions(client: Arc<Client>, channel: Arc<SourceChannel>, topics: LinkTopics, linger: Duration) {
    let (mut filters, mut digests) = (LingeringFilters::new(linger), Vec::new());
    let mut complete_since = Instant::now();
    loop {
        let (demands, now) = (channel.all_wanted_filters(), Instant::now());
        let before = std::mem::replace(&mut digests, demands.iter().map(|demand| demand.digest).collect());
        let wanted = demands.iter().flat_map(|demand| demand.filters.iter());
        let has_new = before != digests && filters.set_wanted(topics.filters_or_all(wanted), now);
        if filters.expire(now) || has_new {
            client.subscribe(filters.all().map(|filter| (filter.clone(), OPTIONS)).collect());
        }
        // In a network split, unknown remote subscriptions are kept: they may serve sessions that this node cannot see.
        if channel.node.has_unreachable_peer() {
            complete_since = now;
        }
        client.set_removes_unknown_filters(now >= complete_since + linger);
        tokio::time::sleep(POLL_INTERVAL / 2).await;
    }
}
