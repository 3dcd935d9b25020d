//! Finds the workers of declared queues that keep a job for too long. Each replica watches them, and the leader proposes.

use std::collections::BTreeMap;

use consensus::Now;
use model::routing::groups::group_tag;
use model::timing::replica::SWEEP_STEP_MS;

use crate::request::{AttachmentToken, DeclaredRequest, Extension};
use crate::session::SessionPresence;
use crate::sessions::Sessions;

/// The workers with jobs, by the number of their attachment: their progress, and the time since which it is unchanged.
#[derive(Default)]
pub(crate) struct WorkerWatch(BTreeMap<u64, (u64, u64)>);

impl WorkerWatch {
    /// Appends the requests that end such connections. It also serves idle workers, whom no event may have reached.
    pub fn step(&mut self, sessions: &Sessions, now: Now, out: &mut Vec<u8>) {
        let earlier = std::mem::take(&mut self.0);
        for (slot, session) in sessions.holders() {
            let SessionPresence::Attached { attachment, .. } = session.presence else { continue };
            let Some((progress, timeout_secs)) = sessions.timed_progress(session) else { continue };
            let since = earlier.get(&attachment).filter(|(known, _)| *known == progress).map_or(now.at, |it| it.1);
            self.0.insert(attachment, (progress, since));
            if now.at - since >= u64::from(timeout_secs) * 1_000 {
                let (node, handle) = (session.node, AttachmentToken { slot, attachment });
                Extension::Declared(DeclaredRequest::TimedOut { node, handle, progress }).encode_into(out);
            }
        }
        let is_last_step_of_second = now.at / 1_000 != (now.at + SWEEP_STEP_MS) / 1_000;
        for key in sessions.declared.queues.keys().take_while(|_| is_last_step_of_second) {
            let tag = group_tag(key);
            let is_idle = |slot| sessions.table[slot].queue().window.iter().all(|item| item.group != tag);
            if sessions.next_job(key).is_some() && sessions.workers(key, 0).any(|it| is_idle(it.session())) {
                Extension::Declared(DeclaredRequest::Serve(key)).encode_into(out);
            }
        }
    }
}
