//! The commands of other threads of this node.

use auth::Kind;
use broker::ConnId;
use broker::replicated::Replica;
use mqtt::{Message, Now};
use tokio::sync::oneshot;

use super::Worker;
use crate::shard::message::{Admission, ClientCommand, CongestedClient, ShardCommand, ShardMetrics, answer};
use crate::shard::reviews::Reviews;
use crate::shard::traffic::Traffic;
use crate::shard::view::ShardView;

/// Most congested clients that a shard reports at a time.
const CONGESTED_MAX: usize = 100;

impl Worker {
    pub(super) fn execute(&mut self, command: ShardCommand, now: Now) {
        let (shard, fx) = (&mut self.shard, &mut self.effects);
        let replica = self.host.as_mut().and_then(|host| host.replica_mut());
        match command {
            ShardCommand::TakeDrops(reply) => {
                shard.dropped_elsewhere(&fx.lanes.take_drops(), fx);
                shard.dropped_elsewhere(&replica.map(Replica::take_drops).unwrap_or_default(), fx);
                let mut drops = shard.take_drops(fx);
                drops.merge(&std::mem::take(&mut fx.drops));
                answer(reply, drops);
            }
            ShardCommand::ReplicatedRoutes(reply) => {
                answer(reply, self.host.as_ref().and_then(|host| host.routes()))
            }
            ShardCommand::Subscribe { id, filters, routed } => {
                let ticket = shard.subscribe_feature(id, &filters, fx);
                fx.observers.unrouted.extend(ticket.zip(Some(routed)));
            }
            ShardCommand::RecheckAcl => self.recheck_acl(now),
            ShardCommand::Renew(generation) => self.begin_renewal(generation),
            ShardCommand::RenewSome(reply) => answer(reply, self.renew_some(now)),
            ShardCommand::RenewSources(reply) => {
                self.renew_sources();
                answer(reply, ());
            }
            ShardCommand::WillAnswered { connection, round, client, answers } => {
                self.will_answered(connection, round, &client, &answers);
            }
            ShardCommand::Configure { settings, reply } => {
                self.host.iter_mut().for_each(|host| host.set_zones(&settings.zones));
                shard.set_settings(*settings);
                answer(reply, ());
            }
            ShardCommand::LaneLags(reply) => {
                answer(reply, fx.lanes.lags(cluster::Now::new(now.0, fx.epoch.0)))
            }
            ShardCommand::DurableSessions(reply) => answer(reply, self.durable_sessions(now)),
            ShardCommand::AdoptAll(reply) => answer(reply, shard.adopt_all()),
            ShardCommand::LaneBacklogs(reply) => answer(reply, fx.lanes.backlogs()),
            ShardCommand::Publish(message) => shard.publish_local(&message.view(), fx),
            ShardCommand::PublishAll { messages, admission, reply } => {
                self.begin_batch(messages, admission, reply)
            }
            ShardCommand::BatchReviewed(result) => self.resume_batch(*result),
            ShardCommand::Reviewed(result) => self.end_reviews(|all| all.close(result.0, result.1), now),
            ShardCommand::SortOutRefused { messages, is_behind, reply } => {
                let refuses = |message: &Message| {
                    (is_behind && shard.is_for_log(message, fx)) || shard.lacks_capacity_for(message, fx)
                };
                answer(reply, messages.into_iter().partition(refuses));
            }
            ShardCommand::Metrics(reply) => answer(reply, Box::new(self.metrics(now))),
            ShardCommand::Unlisten { listener, reply } => {
                self.unlisten(&listener);
                answer(reply, ());
            }
            ShardCommand::Listen(listener, socket) => self.listen(listener, socket),
            ShardCommand::UnlistenAll(reply) => {
                self.listeners.clear();
                answer(reply, ());
            }
            ShardCommand::Drain(reply) => {
                self.listeners.clear();
                shard.drain(now, fx);
                answer(reply, ());
            }
            ShardCommand::Abandon => {
                shard.abandon_group_backlog(fx);
                fx.lanes.abandon();
                self.end_reviews(Reviews::close_all, now);
            }
            ShardCommand::Unflushed(reply) => answer(reply, self.unflushed()),
            ShardCommand::Restore { sessions, reply } => {
                for (session, zone) in sessions {
                    shard.restore_session(session, zone, now, fx);
                }
                answer(reply, ());
            }
            ShardCommand::DisconnectAll => shard.disconnect_all(now, fx),
            ShardCommand::Wipe(reply) => {
                shard.wipe(now, fx);
                answer(reply, ());
            }
            ShardCommand::Barrier(reply) => answer(reply, ()),
            ShardCommand::LogRecords(mut records) => self.shard.log_records(&mut records),
            ShardCommand::LogAllRecords(records, reply) => answer(reply, self.log_with_receipt(records)),
            ShardCommand::Shrink(pools) => self.shrink(pools, now),
            ShardCommand::ReleaseMemory => self.release_memory(),
        }
    }

    fn metrics(&mut self, now: Now) -> ShardMetrics {
        let (shard, fx) = (&mut self.shard, &mut self.effects);
        let replica = self.host.as_mut().and_then(|host| host.replica_mut());
        ShardMetrics {
            stats: shard.stats().clone(),
            traffic: Traffic { dropped: fx.traffic.dropped + fx.lanes.dropped(), ..fx.traffic.clone() },
            gauges: ShardView { shard, replica: replica.as_deref(), now }.gauges(),
            lanes: fx.lanes.metrics(cluster::Now::new(now.0, fx.epoch.0)),
            latency: fx.latency.histogram().clone(),
            replica: self.replica_status(now),
        }
    }

    pub(super) fn execute_on_clients(&mut self, command: ClientCommand, now: Now) {
        let (shard, fx) = (&mut self.shard, &mut self.effects);
        // The replica has the replicated sessions without a connection.
        let replica = self.host.as_mut().and_then(|host| host.replica_mut());
        match command {
            ClientCommand::Clients { ids, reply } => {
                let clients =
                    ids.iter().filter_map(|id| shard.client(id).or_else(|| replica.as_ref()?.client(id)));
                let with_traffic = clients.map(|client| {
                    let conn = client.conn.and_then(|conn| self.conns.get_mut(conn.0 as usize));
                    let socket = conn.and_then(|conn| conn.stream.socket());
                    let denials = fx.denials.of(&client.client_id);
                    (client, socket.map(|socket| socket.traffic()).unwrap_or_default(), denials)
                });
                answer(reply, with_traffic.collect());
            }
            ClientCommand::Login { client, reply } => {
                let client = shard.client(&client);
                let conn = client.as_ref().and_then(|client| client.conn);
                let profile = conn.and_then(|conn| self.asked_clients.get(&conn.0));
                let grant = client.and_then(|client| client.grant);
                answer(reply, (grant, profile.map(|asked| asked.profile.clone())));
            }
            ClientCommand::History { client, reply } => answer(reply, fx.history.of(&client)),
            ClientCommand::Kick { client, reply } => {
                answer(
                    reply,
                    shard.kick(&client, now, fx) || replica.is_some_and(|replica| replica.kick(&client)),
                );
            }
            ClientCommand::EndAbsent { ids, reply } => {
                let mut ended = shard.end_absent(&ids, now, fx);
                ended.extend(replica.into_iter().flat_map(|replica| replica.end_absent(&ids)));
                answer(reply, ended);
            }
            ClientCommand::Subscribe { client, filter, qos, reply } => {
                let is_done = shard.subscribe_for(&client, &filter, qos, fx);
                answer(
                    reply,
                    is_done || replica.is_some_and(|replica| replica.subscribe_for(&client, &filter, qos)),
                );
            }
            ClientCommand::Unsubscribe { client, filter, reply } => {
                let is_done = shard.unsubscribe_for(&client, &filter, fx);
                answer(
                    reply,
                    is_done || replica.is_some_and(|replica| replica.unsubscribe_for(&client, &filter)),
                );
            }
            ClientCommand::Limit { client, limits, reply } => answer(reply, self.limit(&client, limits, now)),
            ClientCommand::ClearAclCache { client, reply } => {
                shard.clear_acl_cache(client.as_deref());
                answer(reply, client.is_none_or(|client| shard.client(&client).is_some()));
            }
            ClientCommand::Ban { kind, who } => {
                let client_id = (kind == Kind::ClientId).then_some(&*who);
                shard.ban(client_id, |client| is_matched(kind, &who, client), now, fx);
                if let Some(replica) = replica {
                    replica.ban(client_id, |client| is_matched(kind, &who, client));
                }
            }
            ClientCommand::Evict { client, reply } => {
                shard.evict(&client, now, fx);
                answer(reply, ());
            }
            ClientCommand::SendAway { count, eviction, reply } => {
                answer(reply, shard.evict_clients(count, &eviction, now, fx))
            }
            ClientCommand::BeginPush { count, recipients } => shard.begin_push(count, recipients),
            ClientCommand::ContinuePush { batch, reply } => {
                answer(reply, shard.continue_push(batch, now, fx))
            }
            ClientCommand::PassOnWills(recipients) => shard.pass_on_wills(&recipients, now, fx),
            ClientCommand::LargestClients { count, reply } => {
                answer(reply, shard.greediest(count, |conn| fx.outs[conn.0 as usize].out.len()));
            }
            ClientCommand::Congested(reply) => answer(reply, self.congested()),
        }
    }

    pub(super) fn view(&self, now: Now) -> ShardView<'_> {
        ShardView { shard: &self.shard, replica: self.host.as_ref().and_then(|host| host.replica()), now }
    }

    /// Returns clients whose output the kernel does not take, if their zone has an alarm for that.
    fn congested(&self) -> Vec<CongestedClient> {
        let congested = self.write_blocked.keys().filter_map(|at| {
            let zone = &self.conns.get(*at as usize)?.listener.zone;
            let client = self.shard.client_at(ConnId(*at)).filter(|_| zone.conn_congestion_alarm)?;
            Some(CongestedClient {
                client: self.shard.client(client.client_id)?,
                bytes: self.effects.outs[*at as usize].out.len(),
                sustained: zone.conn_congestion_min_alarm_sustain_duration,
            })
        });
        congested.take(CONGESTED_MAX).collect()
    }

    /// Publishes all messages, see [`ShardCommand::PublishAll`].
    pub(super) fn publish_all(
        &mut self,
        messages: &[Message],
        admission: Admission,
    ) -> Option<oneshot::Receiver<()>> {
        let delayed = messages.iter().filter(|message| self.shard.would_delay(message)).count() as u64;
        if admission == Admission::New
            && (delayed > self.effects.shared.delayed.room()
                || messages.iter().any(|message| self.shard.is_refused_by_log(message, &self.effects))
                || self.shard.are_too_heavy(messages, &self.effects))
        {
            return None;
        }
        let has_capacity = self.has_capacity()
            && !messages.iter().any(|message| self.meets_blocked_buffer(message, admission))
            && !messages.iter().any(|message| self.meets_full_lane(message.view().topic))
            && !messages.iter().any(|message| self.shard.lacks_capacity_for(message, &self.effects));
        let (reply, logged) = has_capacity.then(oneshot::channel)?;
        self.publish_with_receipt(messages, admission, reply);
        Some(logged)
    }
}

/// Returns whether a ban of that kind and name matches a client.
fn is_matched(kind: Kind, who: &str, client: &broker::ClientIdentity<'_>) -> bool {
    match kind {
        Kind::ClientId => client.client_id == who,
        Kind::Username => client.username == Some(who),
        Kind::PeerHost => client.peer.ip().to_canonical().to_string() == who,
        Kind::All => false,
    }
}
