//! A consumer whose buffer is divided among twelve session groups.

use std::collections::BTreeMap;

use broker::replica::{
    Buffer, BufferAnswer, BufferCursor, BufferOperation, BufferQuery, BufferReadResult, BufferRecordId, BufferStatus,
    SessionGroup, SessionGroups,
};
use mqtt::{Epoch, Now};

use crate::{
    Capacity, Consumer, ConsumerEffect, ConsumerOptions, KeyOrdering, Options, Outcome, Pipeline, SinkLimits, Time,
    format,
};

const LIMITS: SinkLimits = SinkLimits { lanes: 2, batch_max: 4, order: KeyOrdering::ByLane };

/// The positions of the records in each group. A record has the number of its group as its key.
struct Groups {
    records: BTreeMap<SessionGroup, Vec<u8>>,
    /// The position of the next read of each group. A real replica has it in the cursor.
    next: BTreeMap<SessionGroup, u8>,
    without_quorum: SessionGroups,
    /// The queries that wait for news or for a quorum.
    waiting: Vec<(u64, BufferQuery)>,
}

fn mark_at(position: u8) -> BufferRecordId {
    let mut mark = BufferRecordId::default();
    mark.position = position.into();
    mark
}

impl Groups {
    fn answer(&mut self, BufferQuery { group, operation }: &BufferQuery) -> Option<BufferAnswer> {
        let Some(records) = self.records.get_mut(group) else { return Some(BufferAnswer::Regrouped) };
        match operation {
            BufferOperation::Finish(_, marks, _) if !self.without_quorum.contains(*group) => {
                records.retain(|position| marks.iter().all(|mark| mark.position != u64::from(*position)));
                Some(BufferAnswer::Applied(marks.len() as u64))
            }
            BufferOperation::Poll(_, poll) if poll.room > 0 => {
                let first = poll.cursor.map_or(0, |_| self.next[group]);
                let read: Vec<u8> = records.iter().copied().filter(|position| *position >= first).collect();
                self.next.insert(*group, read.last()? + 1);
                let record = |position: u8| {
                    let bytes =
                        [&format::encode_header(group.index() as u64, &[position], &[])[..], &[position]].concat();
                    (mark_at(position), Some((Epoch(0), bytes.into())))
                };
                Some(BufferAnswer::Read(BufferReadResult {
                    status: BufferStatus { is_owner: true, records: records.len() as u64, ..BufferStatus::default() },
                    cursor: Some(BufferCursor::default()),
                    is_sequel: poll.cursor.is_some(),
                    records: read.into_iter().map(record).collect(),
                    marks: Vec::new(),
                }))
            }
            _ => None,
        }
    }
}

#[test]
fn the_default_order_key_has_the_group_of_its_client() {
    for id in (0..100).map(|number| format!("device-{number}")) {
        assert_eq!(Buffer::group_for(crate::order_key(id.as_bytes()), true), SessionGroup::subgroup_for(id.as_bytes()));
    }
}

#[test]
fn a_group_without_a_quorum_holds_up_no_other_group_and_nothing_is_sent_twice() {
    let options =
        Options { batch_size: 4, batch_ms: 0, capacity: Capacity::Window(0), ttl_ms: None, keeps_dead_letters: false };
    let mut consumer = Consumer::new(Buffer::new("action"), Pipeline::new(options, LIMITS, 1));
    let records = SessionGroups::SUBGROUPS.iter().map(|group| (group, Vec::from_iter(0..20))).collect();
    let mut groups =
        Groups { records, next: BTreeMap::new(), without_quorum: SessionGroup::FIRST.into(), waiting: Vec::new() };
    let (mut sent, mut effects) = (BTreeMap::<u64, Vec<u8>>::new(), Vec::new());
    let options =
        ConsumerOptions { batch_size: 4, window_bytes: 1 << 20, is_replicated: true, ..ConsumerOptions::default() };
    consumer.configure(options, Time { now: Now(0), epoch: Epoch(0) }, &mut effects);
    for ms in (0..6_000).step_by(5) {
        let time = Time { now: Now(ms), epoch: Epoch(ms) };
        if ms == 3_000 {
            let late: Vec<_> = sent.iter().filter(|(_, all)| all.len() < 20).map(|(group, _)| *group).collect();
            assert_eq!((sent.len(), late), (12, vec![1]));
            groups.without_quorum = SessionGroups::NONE;
        }
        consumer.run_due_work(LIMITS, time, &mut effects);
        for effect in std::mem::take(&mut effects) {
            match effect {
                ConsumerEffect::Query(number, query) => groups.waiting.push((number, query)),
                ConsumerEffect::Send(batch) => {
                    batch.records.iter().for_each(|record| sent.entry(record.key).or_default().push(record.data[0]));
                    let outcomes = vec![Outcome::Delivered; batch.records.len()];
                    consumer.complete_attempt(batch, outcomes, time, &mut effects);
                }
                _ => {}
            }
        }
        for (number, query) in std::mem::take(&mut groups.waiting) {
            match groups.answer(&query) {
                Some(answer) => consumer.handle_answer(number, answer, time, &mut effects),
                None => groups.waiting.push((number, query)),
            }
        }
    }
    assert!(sent.values().all(|all| all.iter().copied().eq(0..20)), "{sent:?}");
    assert!(groups.records.values().all(Vec::is_empty));
}
