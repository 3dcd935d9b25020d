//! The answers of ACL back ends about wills.

use model::ConnId;
use model::access::{AclAnswer, Verdict, WillQuery, WillQueryKind};
use model::timing::shard::{DUE_WILL_PAUSE_MS, DUE_WILL_WAIT_MS};
use mqtt::Now;

use super::checks::{DueKey, DueWill};
use crate::clients::will::WillPermission;
use crate::{Effects, Shard};

impl Shard {
    /// Takes the answers for [`crate::NodeEffects::ask_about_will`]. Returns a connection for which [`Shard::awaits_will`] may
    /// have ended.
    pub fn on_will_answered(
        &mut self,
        query: WillQuery,
        answers: &[AclAnswer],
        now: Now,
        fx: &mut impl Effects,
    ) -> Option<ConnId> {
        if query.kind == WillQueryKind::Resume {
            let check = self.sessions.owner_checks.take(query.number)?;
            self.judge_resume(query.number, check, answers, now, fx);
            return None;
        }
        self.sessions.will_checks.end_query(query.kind);
        if query.kind != WillQueryKind::Due {
            self.sessions.record_early_answer(&query, answers, now, &mut self.clients, &self.subscriptions);
            return None;
        }
        let key = (query.client.clone(), query.number);
        let due = self.sessions.will_checks.take(&key)?;
        let has_returned = due.has_returned;
        self.continue_due_will(key, due, answers, now, fx);
        self.clients.connection(&query.client).filter(|_| has_returned)
    }

    fn continue_due_will(
        &mut self,
        key: DueKey,
        mut due: DueWill,
        answers: &[AclAnswer],
        now: Now,
        fx: &mut impl Effects,
    ) {
        // If a source has failed, the next source may allow this will, as for any message. It cannot override an earlier denial.
        let passes = all_allow(answers) && due.will.permission != WillPermission::Answered(Verdict::Deny);
        let by_rules = self.permissions.judge_will(&due.will, &mut due.owner.0, &self.settings, now, &mut self.stats);
        let verdict = by_rules.or(lasting_verdict(answers)).or(passes.then_some(Verdict::Allow));
        let give_up_at = if due.is_in_log { due.due_at } else { due.due_at.plus(DUE_WILL_WAIT_MS) };
        if verdict.is_none() && !due.has_returned && now < give_up_at {
            let pause = (now.0.saturating_sub(due.due_at.0) / 2).clamp(DUE_WILL_PAUSE_MS.0, DUE_WILL_PAUSE_MS.1);
            return self.sessions.will_checks.insert(key, DueWill { ask_at: Some(now.plus(pause)), ..due });
        }
        let verdict = verdict.or_else(|| {
            self.permissions.last_will_verdict(&due.will, &mut due.owner.0, &self.settings, now, &mut self.stats)
        });
        self.settle_will(&due, verdict, now, fx);
        if let Some(request) = due.request {
            self.session_requested(&key.0, request, now, fx);
        }
    }

    /// True if the messages of a connection have to wait, because they would overtake the will of its previous one.
    #[inline]
    pub fn awaits_will(&mut self, conn: ConnId) -> bool {
        let checks = &mut self.sessions.will_checks;
        checks.has_due_wills()
            && self
                .clients
                .slot_of_conn(conn)
                .is_some_and(|slot| checks.of_client(self.clients[slot].id.clone()).any(|(_, due)| due.has_returned))
    }
}

/// True if the sources that have not failed allow a will.
pub(super) fn all_allow(answers: &[AclAnswer]) -> bool {
    !answers.is_empty() && answers.iter().all(|answer| answer.verdict == Verdict::Allow)
}

/// The verdict of the answers about one will; `None` if it depends on a failure.
pub(super) fn lasting_verdict(answers: &[AclAnswer]) -> Option<Verdict> {
    let says = |answer: &AclAnswer, verdict| answer.failure.is_none() && answer.verdict == verdict;
    if answers.iter().any(|answer| says(answer, Verdict::Deny)) {
        return Some(Verdict::Deny);
    }
    (!answers.is_empty() && answers.iter().all(|answer| says(answer, Verdict::Allow))).then_some(Verdict::Allow)
}
