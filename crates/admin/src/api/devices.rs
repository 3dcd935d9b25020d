//! The devices with the time at which they were last seen (decisions/rules.md#last-seen-devices-and-replays).

use std::collections::HashSet;

use auth::Kind;
use management::Admin;
use mqtt::tenant;
use observe::devices::{DeviceRecord, client_id_of, scan, topic_of};
use platform::Clock;
use schemars::JsonSchema;
use serde::Serialize;

use crate::rest::{Answer, Code, Endpoint, Listing, Refusal, Request, Result, endpoint_table};

const FILTERS: [&str; 5] = ["online", "offline", "cert_ends", "never", "_like_clientid"];

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/devices" [Tenants] list, "Lists the devices and when they were last seen, with broker.last_seen. Filters: online, offline (for at least an age such as 1h), cert_ends (within an age), _like_clientid; never lists the built-in users without a record." -> Listing<Device<'static>> where FILTERS;
    GET "/api/v4/devices/{clientid}" [Tenants] show, "Returns the record of one device." -> Device<'static>;
};

/// A built-in user without a record has only `clientid` or `username`.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum Device<'a> {
    Seen {
        clientid: String,
        #[serde(flatten)]
        record: DeviceRecord<'a>,
    },
    NeverSeenClient {
        clientid: String,
    },
    NeverSeenUser {
        username: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        tenant: Option<String>,
    },
}

fn check_is_on(admin: &Admin) -> Result<()> {
    let settings = admin.node.settings();
    let why = match settings.broker.last_seen {
        None => "no devices are recorded: flockmq conf set broker.last_seen 30d",
        Some(_) if !settings.retainer.enabled => "the records of devices need the plugin emqx_retainer",
        Some(_) => return Ok(()),
    };
    Err(Refusal::new(Code::BadRequest, "not_enabled", why))
}

fn shown<'a>(request: &Request, message: &'a mqtt::Message) -> Option<Device<'a>> {
    Some(Device::Seen { clientid: request.namespace.show(&client_id_of(message)), record: DeviceRecord::of(message)? })
}

async fn list(admin: &Admin, request: Request) -> Result<Answer> {
    check_is_on(admin)?;
    request.check_filters(&FILTERS)?;
    let age = |name: &str| {
        let read = |text| if text == "0" { Ok(0) } else { config::human::age(text).map(|it| it.as_millis() as u64) };
        request.filled_query(name).map(read).transpose().map_err(|why| Refusal::bad_parameter(format!("{name}: {why}")))
    };
    let flag = |name: &str| {
        let given = request.filled_query(name).map(str::parse::<bool>).transpose();
        given.map_err(|_| Refusal::bad_parameter(format!("{name} must be true or false")))
    };
    let (page, now, part) = (request.page()?, Clock::epoch().0, request.filled_query("_like_clientid"));
    let (online, offline, cert_ends) = (flag("online")?, age("offline")?, age("cert_ends")?);
    if flag("never")? == Some(true) {
        if online.is_some() || offline.or(cert_ends).is_some() || part.is_some() {
            return Err(Refusal::bad_parameter("never takes no other filter"));
        }
        return Answer::list(&page.select_from(never_seen(admin, &request).await.into_iter()), page);
    }
    let is_wanted = |message: &mqtt::Message| {
        let (left_at, ends_at) = (|| DeviceRecord::left_at(message), || DeviceRecord::of(message)?.cert_ends_at);
        online.is_none_or(|online| left_at().is_none() == online)
            && offline.is_none_or(|age| left_at().is_some_and(|since| since.saturating_add(age) <= now))
            && cert_ends.is_none_or(|age| ends_at().is_some_and(|end| end <= now.saturating_add(age)))
            && message.view().publisher.is_empty()
    };
    let (mut found, mut count) = (Vec::new(), 0);
    scan(&admin.node, request.namespace.tenant(), |message| {
        let has_part = |part| request.namespace.show(&client_id_of(message)).contains(part);
        if part.is_none_or(has_part) && is_wanted(message) {
            found.extend((count >= page.skip() && found.len() < page.limit).then(|| message.clone()));
            count += 1;
        }
    })
    .await;
    Answer::list(&Listing { items: found.iter().filter_map(|it| shown(&request, it)).collect(), count }, page)
}

async fn never_seen(admin: &Admin, request: &Request) -> Vec<Device<'static>> {
    let mut seen = HashSet::new();
    scan(&admin.node, request.namespace.tenant(), |message| {
        let (owner, id) = (tenant::of(message.view().topic), client_id_of(message));
        let username = DeviceRecord::of(message).and_then(|it| it.username);
        seen.extend(username.map(|name| (Kind::Username, tenant::stored_name(owner, &name).into_owned())));
        seen.insert((Kind::ClientId, id));
    })
    .await;
    let (lists, mut found) = (admin.node.access_control().lists(), Vec::new());
    for (group, kind) in lists.user_groups().flat_map(|group| [(group, Kind::ClientId), (group, Kind::Username)]) {
        for (name, user) in lists.users_in(group, kind).filter(|(_, user)| request.namespace.includes(user.tenant())) {
            let stored = (kind, tenant::stored_name(user.tenant(), name).into_owned());
            found.extend((!seen.contains(&stored)).then(|| match kind {
                Kind::ClientId => Device::NeverSeenClient { clientid: request.namespace.show(&stored.1) },
                _ => Device::NeverSeenUser { username: name.to_owned(), tenant: user.tenant().map(str::to_owned) },
            }));
        }
    }
    found
}

async fn show(admin: &Admin, request: Request) -> Result<Answer> {
    check_is_on(admin)?;
    let topic = topic_of(&request.namespace.qualify(&request.path_part("clientid")), None);
    let message = topic.and_then(|topic| admin.node.retained().find(&topic)).map(|(message, _)| message);
    let device = message.as_ref().and_then(|it| shown(&request, it));
    Answer::data(&device.ok_or_else(|| Refusal::not_found("no device has a record under this client id"))?)
}
