//! Finds the workers of declared queues that have acknowledged nothing for too long. Each replica watches them, and the leader proposes.

use std::collections::BTreeMap;

use consensus::Now;
use model::routing::groups::group_tag;
use model::timing::replica::SWEEP_STEP_MS;

use crate::request::{AttachmentToken, DeclaredRequest, Extension};
use crate::session::SessionPresence;
use crate::sessions::Sessions;
use crate::sessions::jobs::progress_of;

/// The workers with jobs, by the number of their attachment: their progress, and the time since which it is unchanged.
#[derive(Default)]
pub(crate) struct WorkerWatch(BTreeMap<u64, (u64, u64)>);

impl WorkerWatch {
    /// Appends the requests that end such connections. It also serves idle workers, whom no event may have reached.
    pub fn step(&mut self, sessions: &Sessions, now: Now, out: &mut Vec<u8>) {
        let earlier = std::mem::take(&mut self.0);
        for (key, terms) in sessions.declared.queues() {
            let (tag, mut has_idle) = (group_tag(key), false);
            for slot in sessions.workers(key, 0).map(|worker| worker.session()) {
                let session = &sessions.table[slot];
                let has_job = session.queue().window.iter().any(|item| item.group == tag);
                has_idle |= !has_job;
                let (SessionPresence::Attached { attachment, .. }, true) = (session.presence, has_job) else {
                    continue;
                };
                let progress = progress_of(session);
                let since = earlier.get(&attachment).filter(|(known, _)| *known == progress).map_or(now.at, |it| it.1);
                self.0.insert(attachment, (progress, since));
                if terms.ack_timeout_secs > 0 && now.at - since >= u64::from(terms.ack_timeout_secs) * 1_000 {
                    let (node, handle) = (session.node, AttachmentToken { slot, attachment });
                    Extension::Declared(DeclaredRequest::TimedOut { node, handle, progress }).encode_into(out);
                }
            }
            let is_last_step_of_second = now.at / 1_000 != (now.at + SWEEP_STEP_MS) / 1_000;
            if has_idle && is_last_step_of_second && sessions.work_queues.contains_key(key) {
                Extension::Declared(DeclaredRequest::Serve(key)).encode_into(out);
            }
        }
    }
}
