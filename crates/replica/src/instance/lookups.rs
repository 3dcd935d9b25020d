//! Reads and look-ups that need no Raft log entry. The node's own replica answers them, or else its upstream.

use std::sync::Arc;

use consensus::{Blob, BlobContents, NodeKey, Now, codec};
use model::delayed::Key;
use model::ownership::OwnedSubscriptions;
use mqtt::Epoch;

use crate::copies::DelayedCopyAnswer;
use crate::instance::Replica;
use crate::notice::{AttachAnswer, Notice};
use crate::remote::state::{Caller, PendingCall};
use crate::remote::wire::{Call, Reply};
use crate::request::{ConnAddress, ConnectionFacts, SessionProbe};
use crate::session::{Session, connected_at};

impl Replica {
    /// False if a client id surely has no session in this group.
    pub fn may_have_session(&self, id: &str) -> bool {
        match &self.remote.guest {
            Some(guest) => guest.ids.as_ref().is_none_or(|ids| ids.filter.may_contain(ids.filter.hash(id))),
            None => self.is_guest() || self.sessions().table.find(id).is_some(),
        }
    }

    /// The shard and the number of each unanswered read.
    pub(super) fn waiting_fetches(&self) -> impl Iterator<Item = (u16, u64)> {
        let remote = self.remote.guest.iter().flat_map(|guest| guest.calls.iter()).map(|pending| pending.caller);
        let remote =
            remote.filter_map(|caller| if let Caller::Fetch(shard, n) = caller { Some((shard, n)) } else { None });
        self.fetches.values().map(|(shard, number, _)| (*shard, *number)).chain(remote)
    }

    pub(super) fn start_fetch(&mut self, (shard, number): (u16, u64), hint: Option<u32>, blobs: Vec<Blob>, now: Now) {
        let call = || Call::Read(hint, blobs.iter().map(|blob| (*blob).into()).collect());
        if self.remote.guest.is_some() {
            return self.call_upstream(call(), Caller::Fetch(shard, number), now);
        }
        let call = self.session_group.is_subgroup().then(call);
        self.has_new_fetches |= call.is_some();
        self.fetches.insert(self.group.load_blobs(hint, blobs), (shard, number, call));
    }

    pub(super) fn start_probe(&mut self, address: ConnAddress, id: &Arc<str>, probe: SessionProbe, now: Now) {
        let caller = match probe {
            SessionProbe::Owner | SessionProbe::Refused => Caller::Owner(address),
            _ => Caller::Probe(address),
        };
        let reply = match &self.remote.guest {
            None if probe == SessionProbe::Rival => self.probe(self.node, id, SessionProbe::Owner, now),
            Some(_) if probe == SessionProbe::Rival => {
                return self.call_upstream(Call::Probe(id.to_string(), SessionProbe::Owner), caller, now);
            }
            None => self.probe(self.node, id, probe, now),
            Some(_) if probe != SessionProbe::Owner && self.is_incomplete(now) => Reply::MayExist(true),
            Some(guest)
                if self.is_incomplete(now)
                    || ((guest.ids.is_some() || guest.had_replica) && self.may_have_session(id)) =>
            {
                return self.call_upstream(Call::Probe(id.to_string(), probe), caller, now);
            }
            // The id has no session, or the guest has never got the ids. Clean sessions are then admitted, as by an empty
            // replica.
            Some(_) if probe == SessionProbe::Owner => Reply::Owner(Box::default()),
            Some(_) => Reply::MayExist(false),
        };
        self.finish_lookup(caller, reply);
    }

    /// Looks up a client id for a connection on `node`.
    pub(crate) fn probe(&mut self, node: NodeKey, id: &Arc<str>, probe: SessionProbe, now: Now) -> Reply<'static> {
        if probe == SessionProbe::Session {
            self.cancel_will(node, id);
        } else if probe == SessionProbe::Refused {
            self.hold_session(id);
        }
        let sessions = self.sessions();
        let session = sessions.table.find(id).map(|slot| &sessions.table[slot]);
        if probe == SessionProbe::Owner {
            return Reply::Owner(session.and_then(encode_owner).unwrap_or_default());
        }
        let is_it = session.is_some_and(|session| {
            let has_work = || session.subscriptions.iter().any(|s| sessions.work_queues.contains_key(&s.filter));
            probe == SessionProbe::Session || session.queue().len() > 0 || has_work()
        });
        Reply::MayExist(is_it || self.is_incomplete(now))
    }

    pub(crate) fn call_upstream(&mut self, call: Call, caller: Caller, now: Now) {
        if let Some(guest) = &mut self.remote.guest {
            guest.calls.unsent.push_back(PendingCall { call, caller, since: now.at });
        }
    }

    /// Repeats the running reads at the upstream, because the journal of this node may be gone.
    pub(crate) fn move_reads_to_upstream(&mut self, now: Now) {
        for (shard, number, call) in std::mem::take(&mut self.fetches).into_values() {
            call.into_iter().for_each(|call| self.call_upstream(call, Caller::Fetch(shard, number), now));
        }
        self.copying.abandon_loads();
    }

    /// Answers a call that no upstream has answered, now that the node has its own replica.
    pub(crate) fn answer_call_locally(&mut self, PendingCall { call, caller, .. }: PendingCall, now: Now) {
        match (call, caller) {
            (Call::Read(hint, blobs), Caller::Fetch(shard, number)) => {
                self.start_fetch((shard, number), hint, blobs.into_iter().map(Blob::from).collect(), now)
            }
            (Call::Probe(id, probe), _) => {
                let reply = self.probe(self.node, &id.into(), probe, now);
                self.finish_lookup(caller, reply);
            }
            (Call::Copies(lookup), _) => self.finish_lookup(caller, self.look_up_copies(self.node, lookup, now)),
            (Call::LoadCopies(keys), Caller::Copies(query)) => self.load_copies(query, keys),
            (Call::Read(..) | Call::LoadCopies(_), _) => self.give_up_call(caller),
        }
    }

    pub(crate) fn finish_lookup(&mut self, caller: Caller, reply: Reply<'_>) {
        let sessions = self.group.machine_mut();
        match (caller, reply) {
            (Caller::Probe(to), Reply::MayExist(false)) => {
                sessions.notify_shard(to.shard, Notice::Answer(to, AttachAnswer::NoSession))
            }
            (Caller::Probe(to), Reply::Owner(facts)) => {
                let rival_at = Some(connected_at(&facts).unwrap_or(Epoch(0)));
                sessions.notify_shard(to.shard, Notice::Answer(to, AttachAnswer::AskAgain { rival_at }))
            }
            (Caller::Owner(to), Reply::Owner(facts)) => {
                sessions.notify_shard(to.shard, Notice::Owner(to.serial, facts))
            }
            (Caller::Copies(query), Reply::Keys(keys)) => self.copying.answer(query, DelayedCopyAnswer::Keys(keys)),
            (Caller::Copies(query), Reply::Chores { overdue, orphans }) => {
                self.copying.answer_chores(query, overdue, orphans)
            }
            _ => self.give_up_call(caller),
        }
    }

    pub(crate) fn finish_load(&mut self, caller: Caller, contents: BlobContents, keys: Vec<Key>, rest: Vec<Key>) {
        match caller {
            Caller::Fetch(shard, number) => {
                self.group.machine_mut().notify_shard(shard, Notice::Fetched(number, contents))
            }
            Caller::Copies(query) => self.copying.answer_load(query, &contents, keys, rest),
            Caller::Probe(_) | Caller::Owner(_) => self.give_up_call(caller),
        }
    }

    /// Ends a call that has got no reply, with an answer that is safe whatever the state is.
    pub(crate) fn give_up_call(&mut self, caller: Caller) {
        let sessions = self.group.machine_mut();
        match caller {
            Caller::Fetch(shard, number) => sessions.notify_shard(shard, Notice::Fetched(number, Vec::new())),
            Caller::Probe(to) => {
                sessions.notify_shard(to.shard, Notice::Answer(to, AttachAnswer::AskAgain { rival_at: None }))
            }
            // Any answer could admit another user. The shard refuses the connection after its own time limit.
            Caller::Owner(_) => {}
            Caller::Copies(query) => self.copying.answer(query, DelayedCopyAnswer::Unavailable),
        }
    }
}

/// Encodes the facts of a session and its [`OwnedSubscriptions`]. The stored facts may lack their last fields, so they are encoded anew.
fn encode_owner(session: &Session) -> Option<Box<[u8]>> {
    let (facts, mut bytes) = (codec::take::<ConnectionFacts<'_>>(&mut &*session.facts)?, Vec::new());
    let filters = session.subscriptions.iter().map(|it| (it.filter.to_string(), it.options)).collect();
    let owned = OwnedSubscriptions {
        username: facts.username.map(str::to_owned),
        tenant: facts.tenant.map(|it| it.0.to_vec()),
        address: facts.peer.ip(),
        listener: facts.listener_id().to_owned(),
        filters,
        is_reduced: facts.is_reduced,
        has_messages: session.queue().len() > 0,
        approval: facts.approval,
    };
    codec::put(&mut bytes, &(&facts, owned));
    Some(bytes.into())
}
