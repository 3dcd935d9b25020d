//! An import skips the messages that its queues already have. A guest of a group has no queues, so it asks its upstream for
//! their checksums, one page at a time. The upstream keeps no state for that.

use std::collections::BTreeMap;

use consensus::{NodeKey, Now, codec};
use model::timing::replica::{SURVEY_IDLE_MS, SURVEY_RETRY_MS};
use model::{SessionGroup, SessionGroups};
use serde::{Deserialize, Serialize};

use super::Replicas;
use super::envelope::Envelopes;
use crate::import::known::{ImportScope, KnownQueue, QueueName, SurvivingQueues};
use crate::queues::walk::QueueWalk;

/// Maximum number of queues in one request, and of checksums in one answer.
const NAMES_MAX: usize = 128;
const SUMS_MAX: usize = 32_768;

#[derive(Serialize, Deserialize)]
enum SurveyFrame {
    /// Asks for the checksums in these queues of a subgroup. The first `skip` checksums of the first queue are left out.
    Request { number: u64, subgroup: SessionGroup, names: Vec<QueueName>, skip: usize },
    /// The first queues of a request. With `has_more`, the last of them may have further checksums.
    Answer { number: u64, queues: Vec<Option<KnownQueue>>, has_more: bool },
}

pub(super) struct Survey {
    scope: ImportScope,
    /// The subgroups of which this node was a guest when the survey began.
    subgroups: SessionGroups,
    /// The position in `scope` of the next queue, and the number of its checksums that have arrived.
    next: usize,
    skip: usize,
    /// The number of the current request.
    number: u64,
    repeat_at: u64,
    wanted_until: u64,
    queues: BTreeMap<(SessionGroup, QueueName), KnownQueue>,
}

impl Survey {
    fn new(scope: ImportScope, subgroups: SessionGroups, now: Now) -> Survey {
        let (next, skip, repeat_at, wanted_until, queues) = Default::default();
        // Derive the request number from the clock, so that late answers to an earlier survey do not match.
        Survey { scope, subgroups, next, skip, number: now.unix << 20, repeat_at, wanted_until, queues }
    }

    /// Skips the queues that this node has itself. Returns the subgroup of the next queue to ask for.
    fn next_subgroup(&mut self) -> Option<SessionGroup> {
        self.next +=
            self.scope.0[self.next..].iter().take_while(|(subgroup, _)| !self.subgroups.contains(*subgroup)).count();
        self.scope.0.get(self.next).map(|(subgroup, _)| *subgroup)
    }

    fn add_answer(&mut self, queues: Vec<Option<KnownQueue>>, has_more: bool) {
        let count = queues.len();
        for (n, queue) in queues.into_iter().enumerate() {
            let Some(name) = self.scope.0.get(self.next) else { return };
            self.skip += queue.as_ref().map_or(0, |queue| queue.sums.len());
            if let Some(page) = queue {
                let mut sums = self.queues.remove(name).unwrap_or_default().sums;
                sums.extend(&page.sums);
                self.queues.insert(name.clone(), KnownQueue { sums, ..page });
            }
            if !has_more || n + 1 < count {
                (self.next, self.skip) = (self.next + 1, 0);
            }
        }
    }
}

impl Replicas {
    /// Returns the queues that an import may add to. `None` means that other nodes have to be asked first: the importer
    /// repeats the call later. A turn has to follow.
    pub fn surviving_queues(&mut self, scope: &ImportScope, now: Now) -> Option<SurvivingQueues> {
        let guests = self.participants().filter(|(group, participant)| group.is_subgroup() && participant.is_guest());
        let subgroups: SessionGroups = guests.map(|(group, _)| group).collect();
        self.survey.take_if(|survey| survey.scope != *scope || survey.subgroups != subgroups);
        let survey = self.survey.get_or_insert_with(|| Survey::new(scope.clone(), subgroups, now));
        survey.wanted_until = now.at + SURVEY_IDLE_MS;
        let remote = self.survey.take_if(|survey| survey.next_subgroup().is_none())?.queues;
        let local = self.participants().filter(|(group, _)| !subgroups.contains(*group));
        let local = local.map(|(group, participant)| (group, QueueWalk::new(participant.sessions()))).collect();
        Some(SurvivingQueues { own: self.setup.node, is_divided: self.is_divided(), local, remote })
    }

    /// Sends the next request if it is due.
    pub(super) fn advance_survey(&mut self, now: Now) {
        self.survey.take_if(|survey| now.at >= survey.wanted_until);
        let Some(survey) = self.survey.as_mut().filter(|survey| now.at >= survey.repeat_at) else { return };
        let Some(subgroup) = survey.next_subgroup() else { return };
        let Some(upstream) = self.participants[super::position(subgroup)].upstream() else { return };
        survey.repeat_at = now.at + SURVEY_RETRY_MS;
        let names = survey.scope.0[survey.next..].iter().take(NAMES_MAX).take_while(|(of, _)| *of == subgroup);
        let names = names.map(|(_, name)| name.clone()).collect();
        let request = SurveyFrame::Request { number: survey.number, subgroup, names, skip: survey.skip };
        self.send_survey_frame(upstream, &request);
    }

    pub(super) fn receive_survey_frame(&mut self, from: NodeKey, mut frame: &[u8], now: Now) {
        match codec::take(&mut frame) {
            Some(SurveyFrame::Request { number, subgroup, names, mut skip }) => {
                let Some(participant) = self.participant(subgroup).filter(|participant| !participant.is_guest()) else {
                    return;
                };
                let (mut queues, mut left) = (Vec::new(), SUMS_MAX);
                for name in names.iter().take(NAMES_MAX) {
                    let queue = participant.sessions().known_queue(name, std::mem::take(&mut skip), left);
                    left -= queue.as_ref().map_or(0, |queue| queue.sums.len());
                    queues.push(queue);
                    if left == 0 {
                        break;
                    }
                }
                self.send_survey_frame(from, &SurveyFrame::Answer { number, queues, has_more: left == 0 });
            }
            Some(SurveyFrame::Answer { number, queues, has_more }) => {
                if let Some(survey) = self.survey.as_mut().filter(|survey| survey.number == number) {
                    survey.add_answer(queues, has_more);
                    (survey.number, survey.repeat_at) = (number.wrapping_add(1), now.at);
                }
            }
            None => {}
        }
    }

    fn send_survey_frame(&mut self, to: NodeKey, frame: &SurveyFrame) {
        let (mut bytes, mut envelopes) = (Vec::new(), Envelopes::default());
        codec::put(&mut bytes, frame);
        envelopes.add(to, SessionGroup::UNDIVIDED, &bytes);
        self.send(envelopes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_of_a_long_queue_are_joined_and_local_subgroups_are_not_asked_for() {
        let [local, remote] = [1, 2].map(|index| SessionGroup::from_index(index).unwrap());
        let names = [(local, "a"), (remote, "b"), (remote, "c"), (remote, "d")];
        let names = names.map(|(subgroup, id)| (subgroup, QueueName::Session(id.into())));
        let mut survey = Survey::new(ImportScope(names.to_vec().into()), remote.into(), Now::default());
        let page = |sums: &[u64]| Some(KnownQueue { sums: sums.to_vec(), ..KnownQueue::default() });
        assert_eq!((survey.next_subgroup(), survey.next), (Some(remote), 1));
        survey.add_answer(vec![None, page(&[1, 2])], true);
        assert_eq!((survey.next, survey.skip), (2, 2));
        survey.add_answer(vec![page(&[3]), page(&[]), page(&[9])], false);
        assert_eq!(survey.next_subgroup(), None);
        assert_eq!(Vec::from_iter(survey.queues.into_values().map(|queue| queue.sums)), [vec![1, 2, 3], vec![]]);
    }
}
