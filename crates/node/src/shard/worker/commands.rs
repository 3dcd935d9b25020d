//! Executes the commands that other threads of this node send to a shard.

use auth::{BanTarget, Kind};
use broker::ConnId;
use broker::replica::Replicas;
use mqtt::{Message, Now};
use tokio::sync::oneshot;

use super::Worker;
use crate::shard::message::{
    ClientCommand, CongestedClient, FullQueuePolicy, ShardCommand, ShardMetrics, TransportDetails, send_reply,
};
use crate::shard::reviews::PendingReviews;
use crate::shard::traffic::Traffic;
use crate::shard::view::ShardView;
use crate::status::StoredSessions;

/// Maximum number of congested clients that a shard reports at a time.
const CONGESTED_MAX: usize = 100;

/// Number of clients whose certificates a shard copies in one turn.
const CERTIFICATES_STEP: u32 = 256;

impl Worker {
    pub(super) fn execute_command(&mut self, command: ShardCommand, now: Now) {
        let (shard, fx) = (&mut self.shard, &mut self.effects);
        let replica = self.host.as_mut().and_then(|host| host.driver.replicas_mut());
        match command {
            ShardCommand::TakeDrops(reply) => {
                shard.reporter().record_external_drops(&fx.lanes.take_drops(), fx);
                shard.reporter().record_external_drops(&replica.map(Replicas::take_drops).unwrap_or_default(), fx);
                let mut drops = shard.take_drops(fx);
                drops.merge(&std::mem::take(&mut fx.drops));
                send_reply(reply, drops);
            }
            ShardCommand::ReplicatedRoutes(wanted, reply) => {
                send_reply(reply, self.host.as_ref().and_then(|host| host.driver.routes(wanted)))
            }
            ShardCommand::Subscribe { id, filters, routed } => {
                let ticket = shard.subscribe_feature(id, &filters, fx);
                fx.observers.unrouted.extend(ticket.zip(Some(routed)));
            }
            ShardCommand::SetCatalog(catalog, readers) => {
                fx.stream_readers = Some(readers);
                shard.set_catalog(catalog, now, fx);
            }
            ShardCommand::StreamRead(batch) => shard.on_stream_read(*batch, fx),
            ShardCommand::RecheckAcl => self.recheck_acl(now),
            ShardCommand::Renew(generation) => self.begin_settings_renewal(generation),
            ShardCommand::RenewSome(reply) => send_reply(reply, self.apply_settings_to_next_clients(now)),
            ShardCommand::RenewQueueLimits(slots, reply) => send_reply(reply, self.renew_queue_limits(slots, now)),
            ShardCommand::RenewSources(reply) => {
                self.reload_access_sources();
                send_reply(reply, ());
            }
            ShardCommand::WillAnswered(query, answers) => {
                if let Some(conn) = shard.on_will_answered(query, &answers, now, fx) {
                    self.queue_deferred_input(conn.0);
                }
            }
            ShardCommand::Configure { settings, reply } => {
                self.host.iter_mut().for_each(|host| host.driver.set_zones(&settings.zones));
                shard.set_settings(*settings);
                send_reply(reply, ());
            }
            ShardCommand::LaneLags(reply) => send_reply(reply, fx.lanes.lags(cluster::Now::new(now.0, fx.epoch.0))),
            ShardCommand::DurableSessions(reply) => send_reply(reply, self.durable_sessions(now)),
            ShardCommand::Task(task) => task.run(shard, now, fx),
            ShardCommand::LaneBacklogs(reply) => send_reply(reply, fx.lanes.backlogs()),
            ShardCommand::Publish(message) => shard.publish_local(&message.view(), fx),
            ShardCommand::PublishAll { messages, admission, reply } => {
                self.begin_batch_review(messages, admission, reply)
            }
            ShardCommand::HaveSubscribers(all, reply) => {
                let answers = all.iter().map(|message| shard.subscriptions().has_subscribers(message.view().topic, fx));
                send_reply(reply, answers.collect());
            }
            ShardCommand::BatchReviewed(result) => self.resume_batch_review(*result),
            ShardCommand::Reviewed(result) => {
                self.publish_finished_reviews(|all| all.finish_review(result.0, result.1), now)
            }
            ShardCommand::Metrics(reply) => send_reply(reply, Box::new(self.metrics(now))),
            ShardCommand::Unlisten { listener, reply } => {
                self.close_listener(&listener);
                send_reply(reply, ());
            }
            ShardCommand::Listen(listener, socket) => self.open_listener(listener, socket),
            ShardCommand::UnlistenAll(reply) => {
                self.listeners.clear();
                send_reply(reply, ());
            }
            ShardCommand::Drain(reply) => {
                self.listeners.clear();
                shard.drain(now, fx);
                send_reply(reply, ());
            }
            ShardCommand::Abandon => {
                shard.abandon_group_backlog(fx);
                fx.lanes.count_queued_as_dropped();
                self.publish_finished_reviews(PendingReviews::abandon_all, now);
            }
            ShardCommand::Unflushed(reply) => send_reply(reply, self.unflushed_count()),
            ShardCommand::Restore { sessions, reply } => {
                for (session, zone) in sessions {
                    shard.restore_session(session, zone, now, fx);
                }
                send_reply(reply, ());
            }
            ShardCommand::MigrationProgress(reply) => send_reply(reply, shard.quorum().take_migration_progress()),
            ShardCommand::DisconnectAll => shard.disconnect_all(now, fx),
            ShardCommand::Wipe(reply) => {
                shard.wipe(now, fx);
                send_reply(reply, ());
            }
            ShardCommand::CountGatewayDrops(count) => shard.reporter().count_gateway_drops(count, fx),
            ShardCommand::Barrier(reply) => send_reply(reply, ()),
            ShardCommand::LogRecords(mut records) => self.shard.log_records(&mut records),
            ShardCommand::LogAllRecords(records, reply) => send_reply(reply, self.append_records_with_receipt(records)),
            ShardCommand::Shrink(pools) => self.shrink(pools, now),
            ShardCommand::EndAbandoned(reserve) => shard.evict(broker::Victim::Abandoned(reserve), now, fx),
            ShardCommand::ReleaseMemory => self.release_memory(),
        }
    }

    /// Returns the state of the replica, and of the connections that wait for the Raft log.
    fn durable_sessions(&self, now: Now) -> StoredSessions {
        let ((waiting, waiting_ms), replica) = (self.shard.raft_log().log_wait_stats(now), self.replica_status(now));
        let sessions = self.shard.gauges().sessions_stored;
        StoredSessions { enabled: replica.is_some(), sessions, log_bytes: 0, waiting, waiting_ms, replica }
    }

    fn metrics(&mut self, now: Now) -> ShardMetrics {
        let (shard, fx) = (&mut self.shard, &mut self.effects);
        let replica = self.host.as_mut().and_then(|host| host.driver.replicas_mut());
        ShardMetrics {
            stats: shard.stats().clone(),
            traffic: Traffic { dropped: fx.traffic.dropped + fx.lanes.dropped_total(), ..fx.traffic.clone() },
            gauges: ShardView { shard, replica: replica.as_deref(), now, journals: None }.gauges(),
            lanes: fx.lanes.metrics(cluster::Now::new(now.0, fx.epoch.0)),
            latency: fx.latency.histogram().clone(),
            replica: self.replica_status(now),
        }
    }

    pub(super) fn execute_client_command(&mut self, command: ClientCommand, now: Now) {
        let (shard, fx) = (&mut self.shard, &mut self.effects);
        // Replicated sessions without a connection are in the replica, not in the shard.
        let replica = self.host.as_mut().and_then(|host| host.driver.replicas_mut());
        match command {
            ClientCommand::Clients { ids, reply } => {
                let clients =
                    ids.iter().filter_map(|id| shard.directory().client(id).or_else(|| replica.as_ref()?.client(id)));
                let with_traffic = clients.map(|client| {
                    let conn = client.conn.and_then(|conn| self.conns.get_mut(conn.0 as usize));
                    let transport = conn.map(|conn| TransportDetails {
                        traffic: conn.stream.socket().map(|socket| socket.traffic()).unwrap_or_default(),
                        server_name: conn.stream.server_name().map(str::to_owned),
                    });
                    let denials = fx.denials.for_client(&client.client_id);
                    (client, transport.unwrap_or_default(), denials)
                });
                send_reply(reply, with_traffic.collect());
            }
            ClientCommand::Login { client, reply } => {
                let client = shard.directory().client(&client);
                let conn = client.as_ref().and_then(|client| client.conn);
                let profile = conn.and_then(|conn| self.asked_clients.get(&conn.0));
                let grant = client.and_then(|client| client.grant);
                send_reply(reply, (grant, profile.map(|asked| asked.profile.clone())));
            }
            ClientCommand::History { client, reply } => send_reply(reply, fx.history.events_of_client(&client)),
            ClientCommand::Refused(reply) => send_reply(reply, fx.history.refused.clone()),
            ClientCommand::Kick { client, reply } => {
                send_reply(reply, shard.kick(&client, now, fx) || replica.is_some_and(|replica| replica.kick(&client)));
            }
            ClientCommand::Disconnect { ids, reply } => {
                ids.iter().for_each(|id| shard.disconnect_client(id, now, fx));
                send_reply(reply, ());
            }
            ClientCommand::Certificates { listener, from, reply } => {
                let (found, next) = shard.directory().scan_clients(from, CERTIFICATES_STEP, |it| it.connected);
                let chains = found.into_iter().filter_map(|(id, _)| {
                    let conn = self.conns.get_mut(shard.directory().client(&id)?.conn?.0 as usize)?;
                    (*conn.listener.id == *listener).then(|| (id, conn.stream.peer_chain()))
                });
                send_reply(reply, (chains.collect(), next));
            }
            ClientCommand::EndAbsent { ids, reply } => {
                let mut ended = shard.end_offline_sessions(&ids, now, fx);
                ended.extend(replica.into_iter().flat_map(|replica| replica.end_offline_sessions(&ids)));
                send_reply(reply, ended);
            }
            ClientCommand::Subscribe { client, filter, options, reply } => {
                let is_done = shard.subscribe_for_client(&client, &filter, options, fx)
                    || replica.is_some_and(|replica| replica.subscribe_for(&client, &filter, options));
                send_reply(reply, is_done);
            }
            ClientCommand::Unsubscribe { client, filter, reply } => {
                let is_done = shard.unsubscribe_for_client(&client, &filter, fx);
                send_reply(reply, is_done || replica.is_some_and(|replica| replica.unsubscribe_for(&client, &filter)));
            }
            ClientCommand::RemoveInflight { client, sum, reply } => {
                let is_done = shard.remove_inflight(&client, sum, now, fx);
                send_reply(reply, is_done || replica.is_some_and(|replica| replica.remove_inflight(&client, sum)));
            }
            ClientCommand::Limit { client, limits, reply } => {
                send_reply(reply, self.set_client_limits(&client, limits, now))
            }
            ClientCommand::ClearAclCache { client, reply } => {
                shard.acl().clear_acl_cache(client.as_deref());
                send_reply(reply, client.is_none_or(|client| shard.directory().client(&client).is_some()));
            }
            ClientCommand::Ban { kind: Kind::Certificate, who, .. } => self.disconnect_revoked(&who, now),
            ClientCommand::Ban { kind, who, keeps_sessions } => {
                let client_id = (kind == Kind::ClientId).then_some(&*who);
                let Ok(target) = BanTarget::parse(kind, &who) else { return };
                let is_banned =
                    |it: &broker::ClientIdentity<'_>| target.matches(it.client_id, it.username, it.peer.ip());
                for id in shard.refuse_banned_clients(client_id, is_banned, fx) {
                    if keeps_sessions {
                        shard.disconnect_client(&id, now, fx);
                    } else {
                        shard.kick(&id, now, fx);
                    }
                }
                if let Some(replica) = replica {
                    shard.drop_banned_wills(|| replica.withdraw_banned_wills(client_id, is_banned), fx);
                    if !keeps_sessions {
                        replica.end_banned_sessions(client_id, is_banned);
                    }
                }
            }
            ClientCommand::Evict { client, reply } => {
                shard.evict(broker::Victim::Client(&client), now, fx);
                send_reply(reply, ());
            }
            ClientCommand::LargestClients { count, reply } => {
                send_reply(reply, shard.directory().top_memory_users(count, |conn| fx.outs[conn.0 as usize].out.len()));
            }
            ClientCommand::Congested(reply) => send_reply(reply, self.congested_clients()),
        }
    }

    /// Ends the connections with a banned certificate. Their sessions stay.
    fn disconnect_revoked(&mut self, who: &str, now: Now) {
        let Ok(target) = BanTarget::parse(Kind::Certificate, who) else { return };
        let revoked = self.asked_clients.iter().filter(|(at, client)| {
            let (tenant, key) = (client.profile.tenant.as_deref(), client.profile.key_hash.as_deref());
            key.is_some_and(|key| target.matches_key(tenant, key)) && self.conns[**at as usize].listener.zone.enable_ban
        });
        for at in Vec::from_iter(revoked.map(|(at, _)| *at)) {
            let directory = self.shard.directory();
            let id = directory.client_info_at(ConnId(at)).map(|client| client.client_id);
            match id.filter(|id| directory.connection(id) == Some(ConnId(at))) {
                Some(id) => self.shard.disconnect_client(&id, now, &mut self.effects),
                // It still waits for its session, which another connection may have.
                None => self.drop_connection(at, "banned", now),
            }
        }
    }

    pub(super) fn view(&self, now: Now) -> ShardView<'_> {
        let replica = self.host.as_ref().and_then(|host| host.driver.replicas());
        ShardView { shard: &self.shard, replica, now, journals: self.host.as_ref().map(|host| &host.journal as _) }
    }

    /// Returns the clients whose socket send buffer is full, if their zone has the congestion alarm enabled.
    fn congested_clients(&self) -> Vec<CongestedClient> {
        let congested = self.write_blocked.keys().filter_map(|at| {
            let zone = &self.conns.get(*at as usize)?.listener.zone;
            let client =
                self.shard.directory().client_identity_at(ConnId(*at)).filter(|_| zone.conn_congestion_alarm)?;
            Some(CongestedClient {
                client: self.shard.directory().client(client.client_id)?,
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
        admission: FullQueuePolicy,
    ) -> Option<oneshot::Receiver<()>> {
        let delayed =
            messages.iter().filter(|message| self.shard.settings().would_delay(&message.view())).count() as u64;
        if admission == FullQueuePolicy::New
            && (delayed > self.effects.shared.delayed.remaining_capacity()
                || messages.iter().any(|message| self.shard.is_refused_by_log(message, &self.effects))
                || self.shard.raft_log().exceed_fan_out_limit(messages, self.shard.subscriptions(), &self.effects))
        {
            return None;
        }
        let has_capacity = self.can_publish_own_messages()
            && !messages.iter().any(|message| self.is_blocked_by_buffer(message, admission))
            && !messages.iter().any(|message| self.would_use_full_lane(message.view().topic))
            && !messages.iter().any(|message| {
                self.shard.raft_log().lacks_capacity_for_message(message, self.shard.subscriptions(), &self.effects)
            });
        let (reply, logged) = has_capacity.then(oneshot::channel)?;
        self.publish_with_receipt(messages, admission, reply);
        Some(logged)
    }
}
