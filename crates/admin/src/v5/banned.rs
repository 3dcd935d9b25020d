//! Bans.

use auth::{Ban, BanTarget, Kind};
use config::Pattern;
use management::Admin;
use management::Policy;
use management::access::bans::{self, NamedBan};
use platform::Clock;
use serde::Deserialize;
use serde_json::{Value, json};

use super::time::{end_text, parse_seconds, rfc3339};
use super::{Error, Reply, Request, Result, Route, route_table};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "banned" [Tenants] Viewer list, "Lists the bans. One filter of: clientid, username, peerhost, and like_ before these or peerhost_net.";
    POST "banned" [Tenants] Operator add, "Bans a client id, user name, address, network or regular expression.";
    DELETE "banned" [Tenants] Operator delete_all, "Ends all bans.";
    DELETE "banned/{as}/{*who}" [Tenants] Operator delete, "Ends a ban.";
};

/// The filters, with the kinds of bans that they select. The value of a `like_` filter is a regular expression.
const FILTERS: [(&str, &[Kind]); 7] = [
    ("clientid", &[Kind::ClientId]),
    ("username", &[Kind::Username]),
    ("peerhost", &[Kind::PeerHost]),
    ("like_clientid", &[Kind::ClientId, Kind::ClientIdRe]),
    ("like_username", &[Kind::Username, Kind::UsernameRe]),
    ("like_peerhost", &[Kind::PeerHost]),
    ("like_peerhost_net", &[Kind::PeerHostNet]),
];

/// The last second of the year 9999. RFC 3339 has no later times.
const TIME_MAX: u64 = 253_402_214_399;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewBan {
    #[serde(rename = "as")]
    kind: String,
    who: String,
    by: Option<String>,
    reason: Option<String>,
    #[serde(default)]
    at: Value,
    #[serde(default)]
    until: Value,
}

fn ban_json((kind, who, ban): (Kind, &str, &Ban)) -> Value {
    let (at, until) = (rfc3339(ban.at.min(TIME_MAX)), end_text(ban.until.filter(|until| *until <= TIME_MAX)));
    json!({"as": kind.as_str(), "who": who, "by": ban.by, "reason": ban.reason, "at": at, "until": until})
}

async fn list(admin: &Admin, request: Request) -> Result<Reply> {
    let page = request.page()?;
    let mut filters = FILTERS.into_iter().filter_map(|(name, kinds)| Some((name, kinds, request.query(name)?)));
    let (filter, None) = (filters.next(), filters.next()) else { return Err(Error::bad_request("too_many_filters")) };
    let lists = admin.node.access_control().lists();
    let mut all = bans::list(&lists, &request.namespace);
    let ban_json =
        |(kind, who, ban): (Kind, &str, &Ban)| ban_json((kind, who, &bans::shown_in(ban, &request.namespace)));
    let Some((name, kinds, value)) = filter else {
        // Without a filter, version 5 lists networks and patterns first, and does not say whether a page follows.
        all.sort_by_key(|(kind, ..)| !kind.is_pattern());
        let listing = page.select_from(all.into_iter()).map(ban_json);
        let meta = json!({"page": page.page, "limit": page.limit, "count": listing.count});
        return Reply::ok(&json!({"data": listing.items, "meta": meta}));
    };
    all.retain(|(kind, ..)| kinds.contains(kind));
    if name.starts_with("like_") {
        let pattern = Pattern::new(value).map_err(Error::bad_request)?;
        all.retain(|(_, who, _)| pattern.is_match(who));
        return Reply::uncounted_page(&page.select_from(all.into_iter()).map(ban_json), page);
    }
    BanTarget::parse(kinds[0], value).map_err(Error::bad_request)?;
    let wanted = Ban::canonical_name(kinds[0], value);
    all.retain(|(_, who, _)| *who == wanted);
    Reply::page(&page.select_from(all.into_iter()).map(ban_json), page)
}

async fn add(admin: &Admin, request: Request) -> Result<Reply> {
    let (new, namespace): (NewBan, _) = (request.body()?, &request.namespace);
    let kind = BanTarget::parse_kind(&new.kind).map_err(Error::bad_request)?;
    let mut named =
        NamedBan::new(namespace, kind, &new.who, new.by.unwrap_or_else(|| "mgmt_api".to_owned()), new.reason);
    let ban = &mut named.ban;
    (ban.at, ban.until) = (parse_seconds("at", &new.at)?.unwrap_or(ban.at), parse_seconds("until", &new.until)?);
    if !ban.is_active(Clock::epoch_secs()) || ban.at.max(ban.until.unwrap_or(0)) > TIME_MAX {
        return Err(Error::bad_request("until must be in the future, and times are seconds, not milliseconds"));
    }
    let shown = |ban: &Ban| ban_json((kind, &namespace.show(&named.who), &bans::shown_in(ban, namespace)));
    if let Some(known) = bans::find(&admin.node, kind, &named.who) {
        return Err(Error::already_exists(shown(&known).to_string()));
    }
    bans::add(admin, namespace, named.clone(), Policy::Add, request.consent()).await?;
    Reply::ok(&shown(&named.ban))
}

async fn delete(admin: &Admin, request: Request) -> Result<Reply> {
    let kind = BanTarget::parse_kind(&request.path_part("as")).map_err(Error::bad_request)?;
    let who = request.path_part("who");
    if !bans::delete(&admin.node, &request.namespace, vec![(kind, request.namespace.qualify(&who))]).await? {
        return Err(Error::not_found(format!("{}: {who} not found", kind.as_str())));
    }
    Reply::no_content()
}

async fn delete_all(admin: &Admin, request: Request) -> Result<Reply> {
    bans::delete_all(&admin.node, &request.namespace).await?;
    Reply::no_content()
}
