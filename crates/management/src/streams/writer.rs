//! The one writer of streams and queues (decisions/streams.md#declarations-and-their-conditions). It reads through a quorum, checks a batch of edits,
//! counts what they delete, and lets the Raft log check its conditions again.

use std::sync::Arc;

use broker::replica::SessionGroup;
use broker::streams::declaration::{Declaration, Kind, Pacing, Record, Terms, home_of};
use broker::streams::keeper::reconcile;
use broker::streams::log::{Answer, Change, Condition, Expected, Log, Query, Status};
use futures_util::StreamExt;
use mqtt::tenant;
use node::Node;
use platform::Clock;
use platform::format::size;
use streaming::records::{declarations, record_of, record_write};
use streaming::{NodeLog, Overview};
use tokio::sync::Mutex;

use super::limits::{Declarations, Edits, Limits};
use crate::access::records;
use crate::refusal::Mistake;
use crate::{Code, Consent, Losses, Refusal, Result};

/// Locked between the last check of a writer and its writes.
static TURN: Mutex<()> = Mutex::const_new(());
/// Number of names whose requests wait for the Raft log together.
const PARALLEL: usize = 64;

pub struct Writer {
    log: NodeLog,
    /// The state of the names that may be edited, or the reason why no quorum tells it.
    overview: std::result::Result<Overview, &'static str>,
    present: Declarations,
    edits: Edits,
    limits: Limits,
}

impl Writer {
    /// Reads the streams and queues with these ids. Without a quorum it has those that this node knows, and refuses each edit.
    pub async fn open(node: &Arc<Node>, ids: Vec<String>) -> Writer {
        let log = NodeLog(node.clone());
        let overview = match streaming::await_quorum(node).await {
            Ok(()) => Overview::of(&log, ids).await.complete(),
            Err(why) => Err(why),
        };
        let mut present = Declarations::from_iter(declarations(node).into_iter().map(|it| (it.id(), it)));
        // The records of this node may be behind the Raft log.
        for (id, parts) in overview.iter().flat_map(|it| &it.by_id) {
            let record = record_of(node, id);
            for (_, Status { declaration, .. }) in parts.iter().filter(|(_, part)| !record.deletes(part)) {
                if present.get(id).is_none_or(|known| known.changed_at < declaration.changed_at) {
                    present.insert(id.clone(), declaration.clone());
                }
            }
        }
        let limits = Limits { auto_bytes: node.queue_room(), ..Limits::default() };
        Writer { log, overview, present, edits: Edits::new(), limits }
    }

    pub fn require_quorum(&self) -> Result<&Overview> {
        self.overview.as_ref().map_err(|why| Refusal::no_quorum((*why).to_owned()))
    }

    /// Returns a declaration as it is before the edits.
    pub fn find(&self, id: &str) -> Option<&Declaration> {
        self.present.get(id)
    }

    /// Returns the declarations as they are after the edits.
    fn outcome(&self) -> impl Iterator<Item = &Declaration> {
        let kept = self.present.iter().filter(|(id, _)| !self.edits.contains_key(*id)).map(|(_, old)| old);
        kept.chain(self.edits.values().flatten())
    }

    /// Lets the checks use the `max_stored_bytes` that a tenant gets with the same change.
    pub fn assume_tenant(&mut self, name: &str, max_stored_bytes: Option<u64>) {
        self.limits.stored_bytes.insert(name.to_owned(), max_stored_bytes);
    }

    /// Creates or changes a stream or queue.
    pub fn put(&mut self, new: Declaration) {
        if let Some(name) = tenant::of(&new.name) {
            let stored = || crate::tenants::find(&self.log.0, name)?.limits.max_stored_bytes;
            self.limits.stored_bytes.entry(name.to_owned()).or_insert_with(stored);
        }
        self.edits.insert(new.id(), Some(new));
    }

    pub fn delete(&mut self, id: &str) {
        self.edits.extend(self.present.contains_key(id).then(|| (id.to_owned(), None)));
    }

    pub fn edit_count(&self) -> usize {
        self.edits.len()
    }

    /// Drops the edits that cannot be made, and returns their ids with the causes.
    pub fn take_mistakes(&mut self) -> Vec<(String, Mistake)> {
        let mut mistakes = Vec::new();
        if self.overview.as_ref().is_ok_and(|it| it.lacks_pacing) {
            let why = "prefetch and retry_after need release 0.7 on all members";
            let paced =
                self.edits.extract_if(.., |_, new| new.as_ref().is_some_and(|it| it.pacing() != Pacing::default()));
            mistakes.extend(paced.map(|(id, _)| (id, ("", why.to_owned()))));
        }
        mistakes.extend(match self.overview {
            Ok(_) => self.limits.mistakes(&self.present, &self.edits),
            Err(why) => self.edits.keys().map(|id| (id.clone(), ("", why.to_owned()))).collect(),
        });
        mistakes.iter().for_each(|(id, _)| _ = self.edits.remove(id));
        mistakes
    }

    /// Returns a warning if an edit takes more room, and all streams and queues together may need more than half of this node's disk.
    pub fn disk_warning(&self) -> Option<String> {
        let room = |it: Option<&Declaration>| it.map_or(0, |it| self.limits.bytes_max(it));
        self.edits.iter().find(|(id, new)| room(new.as_ref()) > room(self.find(id)))?;
        let (_, disk) = platform::host::disk_space(&self.log.0.settings().node.data_dir)?;
        let wanted: u64 = self.outcome().map(|it| self.limits.bytes_max(it)).sum();
        (wanted > disk / 2).then(|| {
            let (wanted, disk) = (size(wanted), size(disk));
            format!("all streams and queues may grow to {wanted}, more than half of this node's disk of {disk}")
        })
    }

    /// Counts the messages, jobs and dead letters that the edits delete.
    pub async fn losses(&self) -> Result<Losses> {
        let mut losses = Losses::default();
        for (id, new) in &self.edits {
            let (overview, Some(old)) = (self.require_quorum()?, self.present.get(id)) else { continue };
            let sum = |count: fn(&Status) -> u64| overview.parts(old).into_iter().flatten().map(count).sum();
            let counts = match (new.as_ref().map(|it| it.terms), old.kind()) {
                (None, Kind::Stream) => vec![(sum(Status::count), "message")],
                (None, Kind::Queue) => {
                    vec![(sum(|it| it.waiting.count + it.working), "job"), (sum(|it| it.head.count), "dead letter")]
                }
                (Some(Terms::Stream(terms)), _) if sum(Status::count) > 0 => {
                    match self.log.ask(self.home(id), Query::Excess(id.clone(), terms)).await {
                        Some(Answer::Count(count)) => vec![(count, "message")],
                        // A replica of release 0.6 does not count them for a guest.
                        _ => {
                            let all = deleted(sum(Status::count), "message", old);
                            losses.0.extend(all.0.iter().map(|sentence| format!("up to {sentence}")));
                            continue;
                        }
                    }
                }
                // A queue beyond its limits refuses new jobs, and keeps those that it has.
                (Some(_), _) => continue,
            };
            losses.0.extend(counts.into_iter().flat_map(|(count, noun)| deleted(count, noun, old).0));
        }
        Ok(losses)
    }

    /// Checks the edits, and makes them. All running nodes store the messages of a new stream or queue when this returns.
    pub async fn write(mut self, consent: Consent) -> Result<()> {
        if self.edits.is_empty() {
            return Ok(());
        }
        self.require_quorum()?;
        // The edits may have been planned long ago.
        let turn = TURN.lock().await;
        let Writer { overview, present, .. } = Writer::open(&self.log.0, self.edits.keys().cloned().collect()).await;
        let mut changed = self.edits.keys().filter(|id| present.get(*id) != self.find(id));
        let conflict = changed.find_map(|id| present.get(id).or(self.find(id))).map(changed_meanwhile);
        (self.overview, self.present) = (overview, present);
        self.require_quorum()?;
        conflict.map_or(Ok(()), Err)?;
        if let Some((_, (field, why))) = self.take_mistakes().pop() {
            return Err(Refusal::of_field(field, why));
        }
        let keeps_data = consent == Consent::Missing;
        if keeps_data {
            self.losses().await?.allow(consent)?;
        }
        // The steps go on if the caller is cancelled.
        let steps = platform::task::spawn(async move {
            let _turn = turn;
            self.declare(keeps_data).await?;
            self.remove(keeps_data).await
        });
        steps.await.map_err(|_| Refusal::stopping())?
    }

    /// The home group of a name decides. Only then the record is stored, and the other groups follow.
    async fn declare(&self, keeps_data: bool) -> Result<()> {
        let (node, before, now) = (&self.log.0, self.require_quorum()?, Clock::epoch().0);
        let dated = |(id, new): (&String, &Option<Declaration>)| {
            let (old, record) = (self.present.get(id), record_of(node, id));
            let created_at = old.map_or(now.max(record.deleted_at + 1), |old| old.created_at);
            let changed_at = old.map_or(created_at, |old| now.max(old.changed_at + 1));
            Some((id.clone(), Declaration { created_at, changed_at, ..new.clone()? }))
        };
        let mut wanted = Vec::from_iter(self.edits.iter().filter_map(dated));
        let ids = Vec::from_iter(wanted.iter().map(|(id, _)| id.clone()));
        let proposals = Vec::from_iter(wanted.iter().map(|(id, new)| self.propose(id, new, before, keeps_data)));
        let after = self.await_all(proposals, ids).await.ok_or_else(|| {
            Refusal::no_quorum("the Raft log has lost its quorum during the change, which may still take effect".into())
        })?;
        let is_refused = |(id, new): &mut (String, Declaration)| {
            let found = after.part(id, self.home(id)).map(|it| &it.declaration);
            found.is_none_or(|it| (it.changed_at, &it.filter, it.terms) != (new.changed_at, &new.filter, new.terms))
        };
        let refused = Vec::from_iter(wanted.extract_if(.., is_refused));
        let records = wanted.iter().map(|(id, new)| (id.clone(), record_of(node, id).adopting(new)));
        self.store(records.collect(), &after).await?;
        refused.first().map_or(Ok(()), |(_, new)| Err(changed_meanwhile(new)))
    }

    async fn propose(&self, id: &str, new: &Declaration, before: &Overview, keeps_data: bool) -> Option<()> {
        let (home, record) = (self.home(id), record_of(&self.log.0, id));
        let mut part = before.part(id, home);
        if let Some(deleted) = part.take_if(|it| record.deletes(it)) {
            reconcile(&self.log, home, id, &Record { declaration: None, ..record }, Some(deleted)).await?;
        }
        let expects = part.map_or(Expected::Absent, |it| Expected::ChangedAt(it.declaration.changed_at));
        self.log.change_if(home, Change::Declare(new.clone()), Condition { expects, keeps_data }).await
    }

    /// The record of a deletion comes first, as a keeper would create the stream or queue again. It has the condition too.
    async fn remove(&self, keeps_data: bool) -> Result<()> {
        let before = self.require_quorum()?;
        let gone =
            self.edits.iter().filter(|(_, new)| new.is_none()).filter_map(|(id, _)| self.present.get_key_value(id));
        let deletions = Vec::from_iter(gone.map(|(id, old)| {
            let created = before.by_id.get(id).into_iter().flatten().map(|(_, it)| it.declaration.created_at);
            let deleted_at = created.fold(Clock::epoch().0.max(old.created_at), u64::max);
            (id.clone(), Record { declaration: None, deleted_at, keeps_data })
        }));
        let after = self.store(deletions.clone(), before).await?;
        let mut kept = Vec::new();
        for (id, record) in deletions {
            let old = &self.present[&id];
            if after.by_id.get(&id).into_iter().flatten().any(|(_, it)| keeps_data && it.count() > 0) {
                kept.push((id, record.adopting(old)));
            } else {
                tracing::warn!(name = old.name, "A {} is deleted with its messages", old.kind().word());
            }
        }
        let refusal = kept.first().map(|(id, _)| changed_meanwhile(&self.present[id]));
        self.store(kept, &after).await?;
        refusal.map_or(Ok(()), Err)
    }

    /// Stores records, and makes all session groups match them. Returns the state of their names after that.
    async fn store(&self, records: Vec<(String, Record)>, before: &Overview) -> Result<Overview> {
        let writes = records.iter().map(|(id, record)| record_write(id, Some(record)));
        records::write_many(&self.log.0, writes.collect()).await?;
        let mut steps = Vec::new();
        for (id, record) in &records {
            steps.extend(
                self.log.groups().iter().map(|group| reconcile(&self.log, group, id, record, before.part(id, group))),
            );
        }
        self.await_all(steps, records.iter().map(|(id, _)| id.clone()).collect()).await.ok_or_else(|| {
            Refusal::no_quorum("the change is stored, and takes effect when the Raft log has a quorum again".into())
        })
    }

    /// Runs requests to the Raft log, and then surveys these ids. The first request without an answer ends that.
    async fn await_all(&self, requests: Vec<impl Future<Output = Option<()>>>, ids: Vec<String>) -> Option<Overview> {
        if ids.is_empty() {
            return Some(Overview::default());
        }
        let mut answers = futures_util::stream::iter(requests).buffer_unordered(PARALLEL);
        while let Some(answer) = answers.next().await {
            answer?;
        }
        Overview::of(&self.log, ids).await.complete().ok()
    }

    fn home(&self, id: &str) -> SessionGroup {
        home_of(id, self.log.is_divided())
    }
}

/// The loss as a sentence such as `20 jobs of the queue print are deleted`, unless the count is 0.
pub(super) fn deleted(count: u64, noun: &str, of: &Declaration) -> Losses {
    Losses::default().count(count, &format!("{noun}(s) of {}", title(of)))
}

fn title(declaration: &Declaration) -> String {
    let (kind, name) = (declaration.kind().word(), tenant::device_name(&declaration.name));
    let owner = tenant::of(&declaration.name).map(|owner| format!(" of the tenant {owner}"));
    format!("the {kind} {name}{}", owner.unwrap_or_default())
}

fn changed_meanwhile(declaration: &Declaration) -> Refusal {
    let why =
        format!("{} has got messages or another change meanwhile, and stays as it is. Try again", title(declaration));
    Refusal::new(Code::BadRequest, "conflict", why)
}

/// Checks a new `max_stored_bytes` against the streams of its tenant, as `writer` leaves them. Only a lower one can be refused.
pub fn check_tenant_limit(
    node: &Node,
    name: &str,
    new: Option<u64>,
    writer: Option<&Writer>,
) -> std::result::Result<(), Mistake> {
    let Some(old) = crate::tenants::find(node, name).map(|it| it.limits.max_stored_bytes) else { return Ok(()) };
    let Some(limit) = new.filter(|new| old.is_none_or(|old| *new < old)) else { return Ok(()) };
    match writer {
        Some(writer) => writer.limits.check_tenant(name, limit, writer.outcome()),
        None => {
            Limits { auto_bytes: node.queue_room(), ..Limits::default() }.check_tenant(name, limit, &declarations(node))
        }
    }
}

/// Deletes those of some tenants, without waiting for the Raft log. The deletion of a tenant has its own guard.
pub async fn delete_of_tenants(node: &Arc<Node>, is_deleted: impl Fn(&str) -> bool) -> Result<()> {
    let own = declarations(node).into_iter().filter(|it| tenant::of(&it.name).is_some_and(&is_deleted));
    let gone = |it: &Declaration| Record { deleted_at: Clock::epoch().0.max(it.created_at), ..Record::default() };
    records::write_many(node, own.map(|it| record_write(&it.id(), Some(&gone(&it)))).collect()).await
}
