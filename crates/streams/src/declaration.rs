//! The definition of a queue or a stream. Its encoding is a format in the Raft log and in the replicated records.

use consensus::codec;
use model::SessionGroup;
use model::routing::groups::shared_key;
use serde::{Deserialize, Serialize};

use crate::log::Status;

const RECORD_FORMAT: u8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    Queue,
    Stream,
}

impl Kind {
    pub fn word(self) -> &'static str {
        if self == Kind::Queue { "queue" } else { "stream" }
    }

    /// The id of the session that stores the queue or stream with this qualified name. No client id has U+0000.
    pub fn id(self, name: &str) -> String {
        ["\0", self.word(), " ", name].concat()
    }
}

/// The inverse of [`Kind::id`].
pub fn split_id(id: &str) -> Option<(Kind, &str)> {
    let (word, name) = id.strip_prefix('\0')?.split_once(' ')?;
    [Kind::Queue, Kind::Stream].into_iter().find(|kind| kind.word() == word).zip(Some(name))
}

/// The session group that has a stream, or the jobs of a queue without workers.
pub fn home_of(id: &str, is_divided: bool) -> SessionGroup {
    SessionGroup::for_key(id.as_bytes(), is_divided)
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    /// The name and the filter have the prefix of their tenant.
    pub name: String,
    pub filter: String,
    pub terms: Terms,
    /// Milliseconds since 1970. Of two declarations of a name, the one that was changed later wins.
    pub created_at: u64,
    pub changed_at: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Terms {
    Queue(QueueTerms),
    Stream(StreamTerms),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueTerms {
    /// 0: a worker keeps its jobs as long as it is connected.
    pub ack_timeout_secs: u32,
    /// From 1 to [`QueueTerms::DELIVERIES_MAX`].
    pub max_deliveries: u8,
    /// The limits for the waiting jobs of one session group. Its dead letters have the same. 0 jobs is no limit.
    pub max_jobs: u32,
    pub max_bytes: u64,
    /// True if workers with QoS 0, or without a replicated session, may take jobs.
    pub allows_clean: bool,
    /// Release 0.6 has no place for it here. So it follows at the end of whatever has a declaration (decisions/streams.md#declared-queues).
    #[serde(skip)]
    pub pacing: Pacing,
}

impl QueueTerms {
    pub const DELIVERIES_MAX: u8 = 100;
}

/// Says when a worker gets a job. It needs machine version 6. The default is not stored, so it is a part of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pacing {
    /// The number of jobs that a worker may have. With 0 it follows the speed of the worker.
    pub prefetch: u16,
    /// The pauses after the first failure of a job, the second and so on. Zeros fill the rest.
    pub retry_secs: [u32; Pacing::PAUSES_MAX],
}

impl Default for Pacing {
    fn default() -> Pacing {
        Pacing { prefetch: 0, retry_secs: [1, 5, 30, 0, 0, 0, 0, 0] }
    }
}

impl Pacing {
    pub const PAUSES_MAX: usize = 8;

    /// The number of jobs for a worker that has just acknowledged so many messages. Two keep a slow one busy.
    pub fn jobs_max(&self, acknowledged: usize) -> usize {
        if self.prefetch > 0 { self.prefetch.into() } else { 2 * acknowledged.max(1) }
    }

    pub fn pauses(&self) -> impl Iterator<Item = u32> + use<> {
        self.retry_secs.into_iter().take_while(|secs| *secs > 0)
    }

    /// The seconds for which a job waits after so many failures. The last pause is repeated.
    pub fn pause_after(&self, failures: u8) -> u32 {
        self.pauses().take(failures.into()).last().unwrap_or(0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamTerms {
    /// 0: messages do not age.
    pub max_age_secs: u32,
    pub max_bytes: u64,
    /// True if a full stream refuses publishers. Otherwise it drops its oldest messages.
    pub refuses: bool,
}

impl Declaration {
    pub fn kind(&self) -> Kind {
        if matches!(self.terms, Terms::Queue(_)) { Kind::Queue } else { Kind::Stream }
    }

    pub fn id(&self) -> String {
        self.kind().id(&self.name)
    }

    /// The filter of a stream, or the key of a queue's shared group.
    pub fn subscription(&self) -> String {
        match self.terms {
            Terms::Queue(_) => shared_key(mqtt::tenant::device_name(&self.name), &self.filter),
            Terms::Stream(_) => self.filter.clone(),
        }
    }

    pub fn pacing(&self) -> Pacing {
        if let Terms::Queue(terms) = self.terms { terms.pacing } else { Pacing::default() }
    }

    pub fn set_pacing(&mut self, pacing: Pacing) {
        if let Terms::Queue(terms) = &mut self.terms {
            terms.pacing = pacing;
        }
    }

    /// Appends the pacing to an encoding that has this declaration.
    pub fn put_pacing(&self, out: &mut Vec<u8>) {
        if self.pacing() != Pacing::default() {
            codec::put(out, &self.pacing());
        }
    }

    /// The inverse of [`Declaration::put_pacing`].
    pub fn take_pacing(&mut self, mut rest: &[u8]) {
        self.set_pacing(codec::take(&mut rest).unwrap_or_default());
    }

    /// True if a session group must have this declaration. Each has all queues, as their workers may be in any.
    pub fn belongs_in(&self, group: SessionGroup) -> bool {
        self.kind() == Kind::Queue || home_of(&self.id(), group.is_subgroup()) == group
    }
}

/// The state that operators want for one name. The lack of a record deletes nothing, as a node may lack it by mistake.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub declaration: Option<Declaration>,
    /// The queues or streams of this name that were created up to this time are deleted.
    pub deleted_at: u64,
    /// True if the deletion was for an empty one. It is undone if that has got data meanwhile. Release 0.6 ignores this field.
    #[serde(deserialize_with = "codec::or_default")]
    pub keeps_data: bool,
}

impl Record {
    /// The record for a declaration of the Raft log, which no earlier deletion removes.
    pub fn adopting(self, declaration: &Declaration) -> Record {
        let deleted_at = self.deleted_at.min(declaration.created_at.saturating_sub(1));
        Record { declaration: Some(declaration.clone()), deleted_at, ..self }
    }

    /// True if this record removes what a session group has.
    pub fn deletes(&self, status: &Status) -> bool {
        status.declaration.created_at <= self.deleted_at && !(self.keeps_data && status.count() > 0)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![RECORD_FORMAT];
        codec::put(&mut bytes, self);
        self.declaration.iter().for_each(|it| it.put_pacing(&mut bytes));
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<Record> {
        let mut rest = bytes.strip_prefix(&[RECORD_FORMAT])?;
        let mut record: Record = codec::take(&mut rest)?;
        record.declaration.iter_mut().for_each(|it| it.take_pacing(rest));
        Some(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_of_format_1_stays_readable() {
        let terms = Terms::Stream(StreamTerms { max_age_secs: 3, max_bytes: 4, refuses: true });
        let declaration = Declaration { name: "m".into(), filter: "#".into(), terms, created_at: 5, changed_at: 6 };
        let record = Record { declaration: Some(declaration), deleted_at: 7, keeps_data: false };
        let stored = [1, 1, 1, b'm', 1, b'#', 1, 3, 4, 1, 5, 6, 7];
        assert_eq!((Record::decode(&stored), record.encode()), (Some(record), [&stored[..], &[0]].concat()));
        assert_eq!(split_id(&Kind::Queue.id("a b")), Some((Kind::Queue, "a b")));
        assert_eq!(split_id("\0buffer x"), None);
    }

    #[test]
    fn the_pacing_of_a_queue_follows_what_release_0_6_reads() {
        let stored = [1, 1, 1, b'q', 1, b'#', 0, 60, 5, 0, 4, 0, 5, 6, 7];
        let mut record = Record::decode(&stored).unwrap();
        assert_eq!(record.declaration.as_ref().unwrap().pacing(), Pacing::default());
        let pacing = Pacing { prefetch: 3, retry_secs: [2, 9, 0, 0, 0, 0, 0, 0] };
        record.declaration.as_mut().unwrap().set_pacing(pacing);
        assert!(record.encode().starts_with(&stored));
        assert_eq!(Record::decode(&record.encode()), Some(record));
        assert_eq!([1, 2, 100].map(|failures| pacing.pause_after(failures)), [2, 9, 9]);
    }
}
