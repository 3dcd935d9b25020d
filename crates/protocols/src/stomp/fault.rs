//! The reasons for an ERROR frame. The texts are those of EMQ X 4.4, where it has a text for the same reason.

use std::fmt;

use mqtt::Reason;

/// The reason for an ERROR frame, after which the connection ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The client has broken a rule of STOMP, or a fixed limit.
    Rule(&'static str),
    /// A frame exceeds a limit. The fields are the name of the setting and its value.
    Limit(&'static str, usize),
    /// A frame lacks this header.
    Missing(&'static str),
    /// The client and the server have no STOMP version in common.
    Version,
    /// The credentials are wrong.
    Login,
    /// The broker has refused a request, or ended the session.
    Refused(Reason),
    /// A subscription to another destination has this id.
    IdInUse(Box<str>),
    /// No transaction has this name.
    UnknownTransaction(Box<str>),
    /// A transaction has this name already.
    RepeatedTransaction(Box<str>),
    /// Messages of a persistent session block all others, because the client has not subscribed again. The field is one of
    /// their topics.
    NotSubscribed(Box<str>),
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Rule(text) => f.write_str(text),
            Fault::Limit(setting, value) => write!(f, "The frame exceeds {setting} = {value}"),
            Fault::Missing(header) => write!(f, "The header {header} is missing"),
            Fault::Version => f.write_str("Supported protocol versions < 1.2"),
            Fault::Login => f.write_str("Login or passcode error!"),
            Fault::Refused(Reason::NotAuthorized) => f.write_str("Not Authorized"),
            Fault::Refused(Reason::ClientIdNotValid) => {
                f.write_str("The client-id is not valid, or its session has another owner")
            }
            Fault::NotSubscribed(topic) => {
                write!(f, "The session has messages for {topic}: SUBSCRIBE or UNSUBSCRIBE their destination")
            }
            Fault::Refused(reason) => write!(f, "Refused: {}", reason.name()),
            Fault::IdInUse(id) => write!(f, "Request sub-id {id} inused "),
            Fault::UnknownTransaction(name) => write!(f, "Transaction {name} not found"),
            Fault::RepeatedTransaction(name) => write!(f, "Transaction {name} already started"),
        }
    }
}
