//! Detects that a back end fails for all clients although its server responds. This raises an alarm, but does not open the
//! circuit breaker.

use connectors::Fault;

use super::ClientProfile;

/// Number of consecutive errors after which the back end counts as down.
const ERRORS_MAX: usize = 5;

/// The consecutive errors of one kind of request (login or ACL) since the last successful one.
#[derive(Default)]
pub(crate) struct ErrorStreak {
    /// The user name or client id for each counted error.
    names: Vec<String>,
    last_error: String,
}

impl ErrorStreak {
    /// Records the outcome of a request. A user with invalid data in the back end counts once, however often it retries.
    pub fn record_outcome(&mut self, client: &ClientProfile, error: Option<&Fault>) {
        let Some(error) = error else { return self.clear() };
        let name = client.username.as_ref().unwrap_or(&client.client_id);
        let is_repeated = matches!(error, Fault::BadAnswer(_)) && self.names.contains(name);
        if self.names.len() < ERRORS_MAX && !is_repeated {
            self.names.push(name.clone());
        }
        error.reason().clone_into(&mut self.last_error);
    }

    pub fn clear(&mut self) {
        self.names.clear();
    }

    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Returns the last error if there were enough consecutive errors to raise the alarm.
    pub fn alarm_error(&self) -> Option<String> {
        (self.names.len() == ERRORS_MAX).then(|| self.last_error.clone())
    }
}
