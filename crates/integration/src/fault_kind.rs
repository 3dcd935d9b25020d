//! Classifies the errors of external servers, to choose the advice for the operator. This does not affect delivery.
//! The kind comes from the error's text, because a typed class would have to pass through every sink, outcome and status.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Lower-case substrings of the error texts with which servers refuse a login.
const OF_LOGIN: &[&str] = &[
    // The clients of PostgreSQL, MySQL and Kafka.
    "refuses the login",
    "needs a password",
    // Redis.
    "wrongpass",
    "noauth",
    "invalid password",
    "err auth ",
    "err client sent auth",
    // MongoDB and ClickHouse.
    "authentication failed",
    "requires authentication",
    "code: 192",
    "code: 193",
    "code: 194",
    "code: 516",
    // RabbitMQ.
    "access_refused - login",
    // MQTT.
    "connection: bad_username_or_password",
    "connection: not_authorized",
    "connection: bad_authentication_method",
    // S3.
    "signaturedoesnotmatch",
    "invalidaccesskeyid",
    "invalidtoken",
    "expiredtoken",
    // InfluxDB and other web services.
    "answers 401",
    "answer is 401",
];

/// Lower-case substrings of the error texts which mean that no server accepted the connection or answered.
const OF_NETWORK: &[&str] = &[
    "cannot be reached",
    "connection refused",
    "connection reset",
    "connection is lost",
    "does not answer",
    "failed to lookup address",
    "has closed the connection",
    "has no address",
    "no answer",
    "no connection",
    "no kafka broker answers",
    "no route to host",
    "timed out",
    "unreachable",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FaultKind {
    Unreachable,
    LoginRefused,
    // Such as a bad certificate, a missing bucket or a read-only server. A later release may send further kinds.
    #[serde(other)]
    Other,
}

impl FaultKind {
    /// Classifies an error text. If it covers several servers, a refused login takes priority over an unreachable server.
    pub fn from_error_text(error: &str) -> FaultKind {
        let error = error.to_ascii_lowercase();
        let has = |parts: &[&str]| parts.iter().any(|part| error.contains(part));
        if has(OF_LOGIN) {
            FaultKind::LoginRefused
        } else if has(OF_NETWORK) && !has(&["certificate"]) {
            FaultKind::Unreachable
        } else {
            FaultKind::Other
        }
    }
}

#[cfg(test)]
mod tests {
    use super::FaultKind::{self, LoginRefused, Other, Unreachable};

    #[test]
    fn a_server_that_answers_is_not_unreachable() {
        for (error, kind) in [
            ("db:5432: Connection refused (os error 111)", Unreachable),
            ("db:5432: no connection in 5 s", Unreachable),
            ("db:5432: the server refuses the login: Passwort-Authentifizierung fehlgeschlagen", LoginRefused),
            ("Redis at a:1: no answer in 5 s; Redis at b:1: WRONGPASS invalid username-password pair", LoginRefused),
            ("db:8123 answers 403: Code: 516. DB::Exception: default: Authentication failed", LoginRefused),
            ("the broker has refused the connection: not_authorized (0x87)", LoginRefused),
            ("the broker has refused the subscription t: not_authorized (0x87)", Other),
            ("MongoDB does not answer: db:1: certificate verify failed", Other),
            ("db:5432: the server is read-only", Other),
        ] {
            assert_eq!(FaultKind::from_error_text(error), kind, "{error}");
        }
    }
}
