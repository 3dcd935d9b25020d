//! Bans of clients, users and addresses.

use std::future::Future;
use std::sync::Arc;

use auth::Kind;
use emqx4::lenient;
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::answer::{Answer, Done};
use super::endpoint::{Endpoint, endpoint_table};
use super::page::{Listing, Page};
use super::refusal::{Code, Refusal, Result};
use super::request::{self, Request};
use super::users::valid_name;

pub(super) fn endpoints<N: Bans>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/banned" bans, "Lists the bans." -> Listing<Banned>;
        POST "/api/v4/banned" ban, "Bans a client id, user name or address and ends its sessions. Fields: as (clientid, username, peerhost), who, until, by, reason." (Banned) -> Banned;
        DELETE "/api/v4/banned/{as}/{who}" unban, "Removes a ban." -> Done;
    }
}

/// Bans apply to the whole cluster.
pub trait Bans: Send + Sync + 'static {
    /// The bans, sorted by kind and name.
    fn bans(&self, page: Page) -> impl Future<Output = Result<Listing<Banned>>> + Send;

    /// Adds a ban, and ends the sessions that it applies to.
    fn ban(&self, ban: Banned) -> impl Future<Output = Result<()>> + Send;

    /// Removes a ban. Returns false if there was none.
    fn unban(&self, kind: Kind, who: String) -> impl Future<Output = Result<bool>> + Send;
}

/// `GET /banned`. Instants are seconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Banned {
    /// `clientid`, `username` or `peerhost`.
    #[serde(rename = "as")]
    pub kind: String,
    pub who: String,
    #[serde(default)]
    pub by: Option<String>,
    #[serde(default)]
    pub reason: Option<String>,
    #[serde(default)]
    pub at: Option<u64>,
    /// End of the ban. `None` if it is permanent.
    #[serde(default)]
    pub until: Option<u64>,
}

fn parse_kind(word: &str, request: &Request) -> Result<Kind> {
    match Kind::parse(word) {
        Some(kind) if kind != Kind::All => Ok(kind),
        _ if request.is_classic() => {
            Err(Refusal::bad_parameter("value of 'as' must be one of: ['clientid', 'username', 'peerhost']"))
        }
        _ => Err(Refusal::bad_parameter(format!("{word} is none of clientid, username, peerhost"))),
    }
}

async fn bans<N: Bans>(node: Arc<N>, request: Request) -> Result<Answer> {
    let page = request.page()?;
    Answer::list(&node.bans(page).await?, page)
}

async fn ban<N: Bans>(node: Arc<N>, request: Request) -> Result<Answer> {
    let mut fields: Map<String, Value> = request.body()?;
    let (Some(kind), Some(_)) = (fields.get("as"), fields.get("who")) else {
        let message = "missing mandatory params: ['who', 'as']";
        let word = if request.is_classic() { message } else { "missing_parameter" };
        return Err(Refusal::new(Code::MissingParameter, word, message));
    };
    let kind = parse_kind(kind.as_str().unwrap_or_default(), &request)?;
    for (name, time) in fields.iter_mut().filter(|(name, _)| ["at", "until"].contains(&name.as_str())) {
        let unreadable = || Refusal::bad_parameter(format!("{name} must be seconds since 1970"));
        *time = lenient::optional_time(time).ok_or_else(unreadable)?.into();
    }
    let names_end = fields.contains_key("until");
    let mut ban: Banned = request::item(fields.into())?;
    let who = valid_name(&ban.who)?;
    if kind == Kind::PeerHost && who.parse::<std::net::IpAddr>().is_err() {
        return Err(Refusal::bad_parameter(format!("{who} is no address")));
    }
    if !request.is_classic() {
        node.ban(ban).await?;
        return Answer::ok();
    }
    let now = Clock::epoch().0 / 1_000;
    ban.at.get_or_insert(now);
    ban.by.get_or_insert_with(|| "user".to_owned());
    // Without an end a ban takes five minutes there, as in 4.4.
    if !names_end {
        ban.until = Some(now + 300);
    }
    node.ban(ban.clone()).await?;
    Answer::data(&ban)
}

async fn unban<N: Bans>(node: Arc<N>, request: Request) -> Result<Answer> {
    let kind = parse_kind(&request.path_part("as"), &request)?;
    match node.unban(kind, request.path_part("who")).await? {
        true => Answer::ok(),
        false => Err(Refusal::new(Code::BadParameter, "not_found", "there is no such ban")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, check_endpoints};

    impl Bans for FakeNode {
        async fn bans(&self, page: Page) -> Result<Listing<Banned>> {
            let ban = Banned {
                kind: "clientid".into(),
                who: "c".into(),
                by: Some("user".into()),
                reason: Some("spam".into()),
                at: Some(1_582_249_657),
                until: None,
            };
            Ok(page.of([ban].into_iter()))
        }

        async fn ban(&self, ban: Banned) -> Result<()> {
            self.record(format!("ban {} {} until {:?}", ban.kind, ban.who, ban.until));
            Ok(())
        }

        async fn unban(&self, kind: Kind, who: String) -> Result<bool> {
            self.record(format!("unban {} {who}", kind.word()));
            Ok(who == "c")
        }
    }

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({"as": "clientid", "who": "c"}));
    }
}
