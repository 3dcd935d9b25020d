//! Bans of clients, users, addresses, networks and patterns of names.

use auth::{Ban, BanTarget, Kind};
use emqx4::lenient;
use management::access::bans::{self, NamedBan};
use management::{Admin, Policy};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::rest::{Answer, Code, Done, Endpoint, Listing, Refusal, Request, Result, endpoint_table, request};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/banned" [Tenants] list, "Lists the bans." -> Listing<Banned>;
    POST "/api/v4/banned" [Tenants] ban, "Bans a client id, user name, address, network or regular expression, and ends its sessions. Fields: as (clientid, username, peerhost, peerhost_net, clientid_re, username_re, certificate), who, until, by, reason." (Banned) -> Banned;
    DELETE "/api/v4/banned/{as}/{who}" [Tenants] unban, "Removes a ban." -> Done;
    GET "/api/v4/banned/{as}/{who}/sessions" sessions, "Counts the sessions that this ban would end." -> u64;
};

/// `GET /banned`. Instants are seconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Banned {
    /// `clientid`, `username`, `peerhost`, `peerhost_net`, `clientid_re`, `username_re` or `certificate`.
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
    let of_4_4 = "value of 'as' must be one of: ['clientid', 'username', 'peerhost']";
    let refusal = |why| Refusal::bad_parameter(if request.needs_emqx4_format() { of_4_4.to_owned() } else { why });
    BanTarget::parse_kind(word).map_err(refusal)
}

async fn list(admin: &Admin, request: Request) -> Result<Answer> {
    let page = request.page()?;
    let lists = admin.node.access_control().lists();
    let banned = |(kind, who, ban): (Kind, &str, &Ban)| {
        let Ban { by, reason, at, until, .. } = bans::shown_in(ban, &request.namespace);
        Banned { kind: kind.as_str().into(), who: who.into(), by: Some(by), reason: Some(reason), at: Some(at), until }
    };
    let listing = page.select_from(bans::list(&lists, &request.namespace).into_iter().map(banned));
    drop(lists);
    Answer::list(&listing, page)
}

async fn ban(admin: &Admin, request: Request) -> Result<Answer> {
    let mut fields: Map<String, Value> = request.body()?;
    let (Some(kind), Some(_)) = (fields.get("as"), fields.get("who")) else {
        let message = "missing mandatory params: ['who', 'as']";
        let word = if request.needs_emqx4_format() { message } else { "missing_parameter" };
        return Err(Refusal::new(Code::MissingParameter, word, message));
    };
    let kind = parse_kind(kind.as_str().unwrap_or_default(), &request)?;
    for (name, time) in fields.iter_mut().filter(|(name, _)| ["at", "until"].contains(&name.as_str())) {
        let unreadable = || Refusal::bad_parameter(format!("{name} must be seconds since 1970"));
        *time = lenient::optional_time(time).ok_or_else(unreadable)?.into();
    }
    let names_end = fields.contains_key("until");
    let mut ban: Banned = request::parse_item(fields.into())?;
    let by = ban.by.get_or_insert_with(|| "user".to_owned()).clone();
    let mut named = NamedBan::new(&request.namespace, kind, &ban.who, by, ban.reason.clone());
    // On the HTTP ports a ban without `until` lasts five minutes, as in EMQ X 4.4. A revoked key must not return by itself.
    if request.needs_emqx4_format() && !names_end && kind != Kind::Certificate {
        ban.until = Some(named.ban.at + 300);
    }
    // Other ways in read such a number as milliseconds, and so do the tables. A time that would then be past stays as it is.
    if let Some(millis @ 1_000_000_000_000..10_000_000_000_000) = ban.until
        && millis / 1_000 > named.ban.at
    {
        ban.until = Some(millis / 1_000);
    }
    (named.ban.at, named.ban.until) = (*ban.at.get_or_insert(named.ban.at), ban.until);
    bans::add(admin, &request.namespace, named, Policy::Replace, request.consent).await?;
    if request.needs_emqx4_format() { Answer::data(&ban) } else { Answer::ok() }
}

async fn sessions(admin: &Admin, request: Request) -> Result<Answer> {
    let kind = parse_kind(&request.path_part("as"), &request)?;
    let ban = NamedBan::new(&request.namespace, kind, &request.path_part("who"), String::new(), None);
    ban.check()?;
    Answer::data(&management::losses::sessions_of_ban(admin, kind, ban.who).await)
}

async fn unban(admin: &Admin, request: Request) -> Result<Answer> {
    let (kind, who) = (parse_kind(&request.path_part("as"), &request)?, request.path_part("who"));
    let who = request.namespace.qualify(&who);
    let unknown = Refusal::new(Code::BadParameter, "not_found", "there is no such ban");
    Answer::ok_if(bans::delete(&admin.node, &request.namespace, vec![(kind, who)]).await?, unknown)
}
