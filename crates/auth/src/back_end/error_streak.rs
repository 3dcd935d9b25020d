//! Notices that a back end fails for all clients although its server answers. This raises the alarm, but causes no pause.

use connectors::Fault;

use super::ClientProfile;

/// Errors without a good answer between them, after which the back end counts as down.
const ERRORS_MAX: usize = 5;

/// The errors of one kind of request, login or ACL, since its last good answer.
#[derive(Default)]
pub(crate) struct ErrorStreak {
    /// The client of each counted error.
    names: Vec<String>,
    last_error: String,
}

impl ErrorStreak {
    /// Records the outcome of a request. A user with bad data counts once, however often it tries.
    pub fn note(&mut self, client: &ClientProfile, error: Option<&Fault>) {
        let Some(error) = error else { return self.clear() };
        let name = client.username.as_ref().unwrap_or(&client.client_id);
        let is_repeated = matches!(error, Fault::BadAnswer(_)) && self.names.contains(name);
        if self.names.len() < ERRORS_MAX && !is_repeated {
            self.names.push(name.clone());
        }
        error.why().clone_into(&mut self.last_error);
    }

    pub fn clear(&mut self) {
        self.names.clear();
    }

    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Returns the last error, if there were enough for the alarm.
    pub fn alarm(&self) -> Option<String> {
        (self.names.len() == ERRORS_MAX).then(|| self.last_error.clone())
    }
}
