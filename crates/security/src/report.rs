//! The security report of a node, as `GET /security` returns it. It has no secrets.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SecurityReport")]
pub struct Report {
    pub node: String,
    /// True if a text that the cluster has stored replaces the ACL file.
    pub has_edited_acl: bool,
    pub ports: Vec<Port>,
    /// Findings with an alarm come first.
    pub findings: Vec<Finding>,
}

impl Report {
    /// Returns a line for each finding that is probably a mistake.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.findings.iter().filter(|finding| finding.alarm.is_some()).map(Finding::to_string)
    }

    /// Returns a line for each mistake, and for each way in that needs no secret of the operator.
    pub fn openings(&self) -> impl Iterator<Item = String> {
        const OPEN: [&str; 5] = ["anonymous", "open_acl", "no_acl", "default_password", "shared_login"];
        self.findings.iter().filter(|it| it.alarm.is_some() || OPEN.contains(&it.id.as_str())).map(Finding::to_string)
    }

    /// Replaces the findings that depend on stored records by those of the running node.
    pub fn correct_by(&mut self, running: Report) {
        let depends_on_records = |finding: &Finding| match finding.id.as_str() {
            "default_password" | "hidden_file" | "hidden_password" | "shared_login" | "open_acl" => true,
            "unverified_server" => true,
            "unused_source" => running.has_edited_acl,
            _ => false,
        };
        self.findings.retain(|finding| !depends_on_records(finding));
        self.findings.extend(running.findings.into_iter().filter(depends_on_records));
    }
}

/// One way into the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PortPolicy")]
pub struct Port {
    /// `mqtt:tcp:external`, `stomp:tcp`, `http:dashboard` or `cluster`.
    pub name: String,
    pub service: Service,
    pub address: String,
    /// True for a loopback address and for a Unix socket.
    pub is_local: bool,
    pub tls: bool,
    pub zone: Option<String>,
    pub login: Login,
    /// Only ports for clients have an ACL and bans.
    pub acl: Option<Acl>,
    pub bans: Option<bool>,
    pub mountpoint: Option<String>,
    pub decided_by: Vec<Cause>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "PortService")]
pub enum Service {
    Mqtt,
    Gateway,
    Http,
    Cluster,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LoginPolicy")]
pub struct Login {
    /// A client without any credentials gets in, unless a back end refuses it.
    pub anonymous: bool,
    /// The same for a client with an invented user name, or with the shipped login of STOMP.
    pub unknown_users: bool,
    /// Programs of the node's host get in without a login, until the cluster has one.
    #[serde(default)]
    pub this_host: bool,
    /// The TLS handshake needs a certificate or a pre-shared key.
    pub needs_key: bool,
    /// The sources that know the logins, in their order.
    pub sources: Vec<String>,
}

impl Login {
    pub fn is_open(&self) -> bool {
        self.anonymous || self.unknown_users
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AclPolicy")]
pub struct Acl {
    pub enabled: bool,
    /// The sources of rules, in their order.
    pub sources: Vec<String>,
    /// The rule or setting that lets any client use foreign topics, unless a back end denies them.
    pub opened_by: Option<String>,
}

/// A setting or source that decides a part of a policy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PolicyCause")]
pub struct Cause {
    /// `login`, `acl`, `bans` or `mountpoint`.
    pub part: String,
    /// A setting with its value, or the name of a source.
    pub what: String,
    /// Its line, variable, file or record.
    pub origin: String,
}

/// A weakness.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SecurityFinding")]
pub struct Finding {
    /// The kind, such as `anonymous` or `open_acl`.
    pub id: String,
    pub ports: Vec<String>,
    pub text: String,
    pub remedy: String,
    /// The name of its alarm, if the weakness is probably a mistake.
    pub alarm: Option<String>,
}

impl Finding {
    /// The first part of the names of all alarms about findings.
    pub const ALARM: &str = "open_access/";

    pub(crate) fn new(id: &str, ports: Vec<String>, text: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { id: id.to_owned(), ports, text: text.into(), remedy: remedy.into(), alarm: None }
    }

    pub(crate) fn with_alarm(self, cause: &str) -> Finding {
        Finding { alarm: Some(format!("{}{cause}", Finding::ALARM)), ..self }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. Remedy: {}", self.text, self.remedy)
    }
}
