//! Explains whether a client may connect, publish, subscribe or receive. It runs the same checks as for real clients, but does not
//! change their counters and caches.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use auth::expression::{self, ClientFacts};
use auth::{AclRequest, ClientProfile, DecisionSource, DecisionStep, ExplainedLogin, LoginRequest, TenantFault};
use broker::access::{Attributes, CachedAnswer, Grant, Operation, Verdict, is_checked_at_subscribe};
use broker::streams::catalog::{Admission, Catalog, Subscriber, plain_spelling};
use broker::{ConnInfo, LoginCondition, Pressure};
use config::Zone;
use management::Admin;
use mqtt::packet::Connect;
use mqtt::session::check_publish;
use mqtt::topic::ParsedFilter;
use mqtt::{Properties, QoS, Reason, Version, tenant};
use node::Node;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streaming::records::declarations;

use super::clients::{Client, ListClients};
use crate::rest::{
    Answer, Code, Endpoint, Page, Refusal, Request, Result, Scope, endpoint_table, paging, query, query_table,
};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/explain" explain, "Explains whether a client may connect, publish, subscribe or receive, with the rule that decides. Query: action (connect, publish, subscribe, receive), clientid, username, ip_address, topic, qos, retain. A session of that client id gives what is missing. Without one, the result is `unknown` unless there is a username or anonymous=true." -> Explanation where ["action", "clientid", "username", "anonymous", "ip_address", "zone", "topic", "qos", "retain"];
};

query_table! {
    "Explain" Explain(attempt: ClientAttempt) -> Explanation = |admin| explain_on_this_node(&admin.node, &attempt).await;
}

/// A connect, publish or subscribe attempt of a client, whose outcome is to be explained.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientAttempt {
    pub action: AttemptedAction,
    pub clientid: Option<String>,
    pub username: Option<String>,
    pub ip_address: Option<IpAddr>,
    /// Name of the zone; `None` selects the zone of the first listener.
    pub zone: Option<String>,
    /// Topic name or filter. Empty for a connect attempt.
    pub topic: String,
    pub qos: u8,
    pub retain: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AttemptedAction {
    Connect,
    Publish,
    Subscribe,
    Receive,
}

/// `GET /explain`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Explanation {
    /// `allow`, `deny`, or `unknown` if it depends on a user name or a login that is not known.
    pub result: String,
    /// The client that was judged.
    pub client: JudgedClient,
    /// The text of the step that decides.
    pub reason: String,
    /// All steps in their order.
    pub steps: Vec<StepJson>,
}

/// The identity of a client, from the request and from its session.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JudgedClient {
    pub clientid: Option<String>,
    pub username: Option<String>,
    pub ip_address: Option<String>,
    pub zone: String,
    pub has_session: bool,
}

/// A step of the decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StepJson {
    /// `ban`, `user`, `login`, `right`, `acl.conf`, `cache`, `acl_nomatch`, `zone` or `node`.
    pub source: String,
    /// `allow`, `deny`, or `ignore` if another step decides.
    pub result: String,
    /// A sentence, or the rule.
    pub text: String,
}

impl ClientAttempt {
    fn from_request(request: &Request) -> Result<ClientAttempt> {
        let text = |name: &str| request.filled_query(name).map(str::to_owned);
        let missing = |name: &str| Refusal::missing_parameter(format!("missing field `{name}`"));
        let action = serde_json::from_value(request.query("action").ok_or_else(|| missing("action"))?.into());
        let action = action.map_err(|_| Refusal::bad_parameter("action is connect, publish, subscribe or receive"))?;
        let topic = text("topic");
        if topic.is_none() && action != AttemptedAction::Connect {
            return Err(missing("topic"));
        }
        let address =
            |text: String| text.parse().map_err(|_| Refusal::bad_parameter(format!("{text} is not an IP address")));
        let qos = request.query_number("qos")?.unwrap_or(0);
        let qos = u8::try_from(qos).ok().filter(|qos| QoS::from_bits(*qos).is_some());
        Ok(ClientAttempt {
            action,
            clientid: text("clientid"),
            username: text("username"),
            ip_address: text("ip_address").map(address).transpose()?,
            zone: text("zone"),
            topic: topic.unwrap_or_default(),
            qos: qos.ok_or_else(|| Refusal::new(Code::BadQos, "bad_qos", "QoS should be 0, 1, 2"))?,
            retain: matches!(request.query("retain"), Some("true" | "1")),
        })
    }
}

/// Explains the decision of the node that has the client's session. Without a session, this node decides.
async fn explain(admin: &Admin, request: Request) -> Result<Answer> {
    let (mut attempt, node) = (ClientAttempt::from_request(&request)?, &admin.node);
    let mut session = find_session(admin, &attempt).await?;
    if (attempt.username.is_some() || session.is_none())
        && let Some(grant) = explain_login(node, &attempt, &find_zone(node, attempt.zone.as_deref())).grant
        && let Some(owner) = &grant.tenant
    {
        let id = attempt.clientid.unwrap_or_else(|| broker::assigned_client_id(0));
        attempt.clientid = Some(if tenant::is_reserved(&id) { id } else { tenant::qualify(owner, &id) });
        session = find_session(admin, &attempt).await?;
    }
    let is_connect = attempt.action == AttemptedAction::Connect;
    let limit = tenant_limit(node, &attempt, session.as_ref()).filter(|_| is_connect);
    let is_anonymous = matches!(request.query("anonymous"), Some("true" | "1"));
    let (mut scope, mut is_logged_in) = (Scope::ThisNode, false);
    if let Some(client) = session {
        attempt.username = attempt.username.or(client.username.clone().filter(|_| !is_anonymous));
        is_logged_in = client.connected && attempt.username == client.username;
        attempt.ip_address = attempt.ip_address.or(client.ip_address.parse().ok());
        attempt.zone = attempt.zone.or(Some(client.zone));
        scope = Scope::Node(client.node);
    }
    let client = JudgedClient {
        clientid: attempt.clientid.clone(),
        username: attempt.username.clone(),
        ip_address: attempt.ip_address.map(|it| it.to_string()),
        zone: attempt.zone.clone().unwrap_or_else(|| find_zone(node, None).name.clone()),
        has_session: scope != Scope::ThisNode,
    };
    let is_named = client.has_session || client.username.is_some() || is_anonymous;
    let lacks_name = client.clientid.is_some() && !is_named;
    let refusal = if is_named && !is_logged_in && !is_connect { login_refusal(node, &attempt) } else { None };
    let mut explained = Explanation { client, ..query::ask_one(admin, scope, Explain(attempt)).await? };
    if let Some(text) = limit.filter(|_| explained.result == "allow") {
        explained.steps.push(step_json(&deny_step(DecisionSource::Node, text)));
        (explained.result, explained.reason) = ("deny".to_owned(), text.to_owned());
    }
    if let Some(step) = refusal.filter(|_| explained.result != "deny") {
        explained.steps.push(step_json(&step));
        explained.result = if step.verdict.is_some() { "deny" } else { "unknown" }.to_owned();
        explained.reason = step.text;
    }
    if lacks_name && !holds_for_all(&explained, is_connect) {
        explained.result = "unknown".to_owned();
        explained.reason = "No node has a session of this client id, so its user name is not known. These steps hold only without one.".to_owned();
    }
    Answer::data(&explained)
}

async fn find_session(admin: &Admin, attempt: &ClientAttempt) -> Result<Option<Client>> {
    let Some(id) = &attempt.clientid else { return Ok(None) };
    let query = |part| ListClients(Some(id.clone()), None, part);
    Ok(paging::collect_page(admin, Scope::Cluster, Page { page: 1, limit: 1 }, query).await?.items.pop())
}

/// Names the limit of its tenant that refuses the login of a client.
fn tenant_limit(node: &Node, attempt: &ClientAttempt, session: Option<&Client>) -> Option<&'static str> {
    match node.login_condition(tenant::of(attempt.clientid.as_deref()?)?)? {
        LoginCondition::IsConnected if !session.is_some_and(|it| it.connected) => {
            Some("Its tenant has reached max_connections.")
        }
        LoginCondition::HasSession if session.is_none() => {
            Some("Its tenant has reached max_sessions, or may store no more.")
        }
        _ => None,
    }
}

/// Returns what keeps a client from logging in. The step has no verdict if a token, a certificate or its address may let it in.
fn login_refusal(node: &Node, attempt: &ClientAttempt) -> Option<DecisionStep> {
    let mut steps = explain_connect(node, attempt, &find_zone(node, attempt.zone.as_deref())).into_iter();
    let DecisionStep { source, text: cause, .. } =
        steps.find(|step| step.verdict == Some(Verdict::Deny) && step.source != DecisionSource::Node)?;
    let (sources, settings) = (node.access_control().sources(), node.settings());
    let listeners = settings.listeners.iter().chain(settings.gateways.iter().flat_map(|it| &it.listeners));
    let takes_certificates = listeners.flat_map(|it| &it.tls).any(|tls| tls.certificate_is_login || tls.psk_is_login);
    let is_open = takes_certificates
        || sources.has_external_logins()
        || (sources.has_no_logins() && attempt.ip_address.is_none());
    Some(if is_open && source != DecisionSource::Ban {
        let text = format!("It may be unable to log in: {cause}");
        DecisionStep { source: DecisionSource::Login, verdict: None, text }
    } else {
        deny_step(DecisionSource::Login, &format!("It cannot log in: {cause}"))
    })
}

/// True if no user name or login of the client could change the result.
fn holds_for_all(explained: &Explanation, is_connect: bool) -> bool {
    explained.steps.last().is_some_and(|step| match &*step.source {
        "ban" | "node" => step.result == "deny",
        "zone" => !is_connect && step.result != "ignore",
        _ => step.text == TenantFault::Inactive.text(),
    })
}

/// Explains the decision of this node, whose `acl.conf` may differ from those of others.
async fn explain_on_this_node(node: &Node, attempt: &ClientAttempt) -> Explanation {
    let zone = find_zone(node, attempt.zone.as_deref());
    let mut steps = match attempt.action {
        AttemptedAction::Connect => explain_connect(node, attempt, &zone),
        AttemptedAction::Publish => explain_publish(node, attempt, &zone).await,
        AttemptedAction::Subscribe => explain_subscribe(node, attempt, &zone).await,
        AttemptedAction::Receive => explain_receive(node, attempt, &zone).await,
    };
    steps.splice(..0, tenant_step(node, attempt, &zone).await);
    // The first step that denies the attempt is decisive.
    let refusal = steps.iter().position(|step| step.verdict == Some(Verdict::Deny));
    let decisive = refusal.or_else(|| steps.iter().rposition(|step| step.verdict.is_some()));
    let mut explained = Explanation {
        result: if refusal.is_some() { "deny" } else { "allow" }.to_owned(),
        client: JudgedClient::default(),
        reason: decisive.map_or_else(String::new, |at| steps[at].text.clone()),
        steps: steps.iter().take(refusal.map_or(steps.len(), |at| at + 1)).map(step_json).collect(),
    };
    if attempt.action != AttemptedAction::Connect
        && !holds_for_all(&explained, false)
        && let Some(name) = login_of(node, attempt, &zone).await.open_back_end
    {
        explained.result = "unknown".to_owned();
        explained.reason = format!(
            "It is not connected, and its login by {name} may give it other rights. These steps hold only without those."
        );
    }
    explained
}

fn step_json(step: &DecisionStep) -> StepJson {
    let result = match step.verdict {
        Some(Verdict::Allow) => "allow",
        Some(Verdict::Deny) => "deny",
        None => "ignore",
    };
    StepJson { source: step.source.as_str().to_owned(), result: result.to_owned(), text: step.text.clone() }
}

/// The result of the login of a client.
#[derive(Default)]
struct Login {
    grant: Option<Arc<Grant>>,
    profile: Option<Arc<ClientProfile>>,
    /// The back end whose answer is missing for that.
    open_back_end: Option<&'static str>,
}

/// Returns the session of the client id, unless the attempt names another user.
async fn own_session(node: &Node, attempt: &ClientAttempt) -> Option<broker::ClientInfo> {
    let (info, ..) = node.client_details([attempt.clientid.as_deref()?.into()].into()).await.pop()?;
    (info.username == attempt.username).then_some(info)
}

/// Returns the login of a connected client, or else the one that it would get.
async fn login_of(node: &Node, attempt: &ClientAttempt, zone: &Zone) -> Login {
    let id = attempt.clientid.as_deref().unwrap_or_default();
    let is_connected = own_session(node, attempt).await.map(|info| info.connected);
    let (grant, profile) = node.client_login(id).await;
    let next = explain_login(node, attempt, zone);
    let has_user = next.back_end.is_none()
        && next.steps.last().is_some_and(|it| it.source == DecisionSource::User && it.verdict == Some(Verdict::Allow));
    match is_connected {
        Some(false) | None if has_user => Login { grant: next.grant, ..Login::default() },
        Some(_) => Login { grant, profile, open_back_end: None },
        None => Login { open_back_end: next.back_end, ..Login::default() },
    }
}

/// Returns the refusal that comes before the ACL: the client's tenant is not active, or the topic belongs to a tenant.
async fn tenant_step(node: &Node, attempt: &ClientAttempt, zone: &Zone) -> Option<DecisionStep> {
    let id = attempt.clientid.as_deref().unwrap_or_default();
    if let Some(owner) = tenant::of(id) {
        let is_active = node.access_control().lists().is_active_tenant(owner);
        return (!is_active).then(|| deny_step(DecisionSource::Login, TenantFault::Inactive.text()));
    }
    tenant::reserved_target(&attempt.topic)?;
    let is_platform = login_of(node, attempt, zone).await.grant.is_some_and(|grant| grant.is_platform);
    (!is_platform).then(|| deny_step(DecisionSource::Login, "Only a platform client may use the topics of tenants."))
}

/// Returns the zone with this name, or else the zone of the first listener.
fn find_zone(node: &Node, name: Option<&str>) -> Arc<Zone> {
    let zones = || node.listeners().all_with_status().map(|(listener, _)| listener.zone.clone());
    let named = zones().find(|zone| Some(zone.name.as_str()) == name);
    named.or_else(|| zones().next()).unwrap_or_default()
}

fn explain_connect(node: &Node, attempt: &ClientAttempt, zone: &Arc<Zone>) -> Vec<DecisionStep> {
    let username = attempt.username.as_deref();
    let client_id = effective_client_id(attempt, zone);
    let is_refusing = matches!(node.availability(), node::Availability::Refusing { .. });
    let (is_short, lacks_name) =
        (node.memory_pressure() >= Pressure::Admission, zone.needs_username && username.is_none());
    let obstacles = [
        (node.is_joining(), DecisionSource::Node, "The node has not finished joining its cluster."),
        (is_refusing, DecisionSource::Node, "The node gives its clients to other nodes, and takes no new ones."),
        (is_short, DecisionSource::Node, "The node is short of memory, and takes no new clients."),
        (lacks_name, DecisionSource::Zone, "enable_authn of the listener refuses clients without a user name."),
    ];
    let present = obstacles.into_iter().filter(|(is_present, ..)| *is_present);
    let mut steps = Vec::from_iter(present.map(|(_, source, text)| deny_step(source, text)));
    steps.extend(explain_login(node, attempt, zone).steps);
    let connect = Connect {
        version: Version::V5,
        clean_start: true,
        keep_alive: 0,
        client_id: &client_id,
        username,
        password: None,
        will: None,
        properties: Properties::NONE,
        bridge: false,
    };
    let info = ConnInfo {
        client_id: client_id.clone(),
        assigned: attempt.clientid.is_none(),
        peer: address(attempt),
        listener: broker::Endpoint::from_listener_id(""),
        zone: zone.clone(),
        grant: None,
        proof: None,
    };
    steps.push(zone_limits_step(broker::validate_connect(&connect, &info), zone));
    steps
}

fn effective_client_id(attempt: &ClientAttempt, zone: &Zone) -> String {
    let named = attempt.username.as_ref().filter(|_| zone.use_username_as_clientid);
    named.or(attempt.clientid.as_ref()).cloned().unwrap_or_else(|| broker::assigned_client_id(0))
}

fn explain_login(node: &Node, attempt: &ClientAttempt, zone: &Zone) -> ExplainedLogin {
    let mut listeners = node.listeners().all_with_status().map(|(listener, _)| listener);
    let listener = listeners.find(|listener| listener.zone.name == zone.name);
    let client_id = effective_client_id(attempt, zone);
    let request = LoginRequest {
        is_local: address(attempt).ip().to_canonical().is_loopback(),
        mountpoint: zone.mountpoint.as_deref(),
        listener: listener.as_ref().map_or("", |listener| listener.id.as_str()),
        zone: &zone.name,
        placeholders: zone.placeholders,
        ..LoginRequest::new(&client_id, attempt.username.as_deref(), address(attempt))
    };
    node.access_control().explain_login(&request, zone)
}

async fn explain_publish(node: &Node, attempt: &ClientAttempt, zone: &Arc<Zone>) -> Vec<DecisionStep> {
    let qos = QoS::from_bits(attempt.qos).unwrap_or(QoS::AtMostOnce);
    let mut steps = vec![zone_limits_step(check_publish(&attempt.topic, qos, attempt.retain, zone), zone)];
    let mounted = mountpoint(node, attempt, zone).await + &attempt.topic;
    let is_delayed = node.settings().modules.delayed && broker::delayed::is_delayed(&mounted);
    let delayed = broker::delayed_target(&attempt.topic).filter(|_| is_delayed);
    let checks_whole = delayed.is_none() || node.settings().access.checks_delay_prefix;
    let topics = [checks_whole.then_some(attempt.topic.as_str()), delayed].into_iter().flatten();
    let operation = Operation::Publish { qos, retain: attempt.retain };
    let wanted = topics.map(|topic| (operation, topic.to_owned())).collect();
    steps.extend(explain_acl(node, attempt, wanted, zone).await);
    if is_delayed && broker::delayed::is_malformed(&mounted, platform::Clock::epoch()) {
        let text = "The topic is not $delayed/SECONDS/TOPIC with a valid delay and an ordinary topic.";
        steps.push(deny_step(DecisionSource::Node, text));
    }
    steps
}

async fn explain_subscribe(node: &Node, attempt: &ClientAttempt, zone: &Arc<Zone>) -> Vec<DecisionStep> {
    let text = plain_spelling(&attempt.topic);
    let subscribed = broker::check_filter(&text, zone);
    if !zone.exclusive_subscription && matches!(ParsedFilter::parse(&text, None), Some(ParsedFilter::Exclusive(_))) {
        let text = format!("exclusive_subscription is off in the zone {}.", zone.name);
        return vec![deny_step(DecisionSource::Zone, &text)];
    }
    let mut steps = vec![zone_limits_step(subscribed.map(drop), zone)];
    if let Ok(parsed) = subscribed {
        let (catalog, mount) = (Catalog::new(declarations(node).iter()), mountpoint(node, attempt, zone).await);
        let operation = Operation::Subscribe { qos: QoS::from_bits(attempt.qos).unwrap_or_default() };
        let rights = catalog.rights(&mount, parsed.filter());
        let mut wanted = Vec::from_iter(rights.map(|right| (operation, right.into_owned())));
        if zone.enable_acl && !is_checked_at_subscribe(parsed, zone) {
            let text =
                format!("acl_read_check is delivery in the zone {}: each message is checked instead.", zone.name);
            steps.push(allow_step(text));
            // The right to the history of a stream is still checked now.
            wanted.pop();
        }
        if !wanted.is_empty() {
            steps.extend(explain_acl(node, attempt, wanted, zone).await);
        }
        // The question names no kind of session, so it is one that every stream and queue takes.
        let who = Subscriber { mount: &mount, is_persistent: true, outlives_node: true };
        if let Admission::Refused(_, cause) =
            catalog.admit(who, (parsed, 1), mqtt::Properties::NONE, platform::Clock::epoch())
        {
            steps.push(deny_step(DecisionSource::Zone, &format!("The filter is refused: {cause}.")));
        }
    }
    if let Ok(shared @ ParsedFilter::Shared { .. }) = subscribed
        && zone.checks_deliveries()
    {
        let (filter, qos) = (shared.filter(), QoS::from_bits(attempt.qos).unwrap_or_default());
        let (query, grant) =
            acl_request(node, attempt, vec![(Operation::Receive { qos }, filter.to_owned())], zone).await;
        if !mqtt::topic::has_wildcard(filter) {
            steps.extend(node.access_control().explain_acl(query, grant).await);
        } else if let Some(rules) = node.access_control().read_rules(&query, grant.as_deref())
            && !rules.allow_any_of(filter, qos)
        {
            steps.push(deny_step(DecisionSource::Zone, "The client may read no topic of this shared filter."));
        }
    }
    steps
}

/// Returns the prefix of the client's topics, with that of its tenant.
async fn mountpoint(node: &Node, attempt: &ClientAttempt, zone: &Arc<Zone>) -> String {
    let (AclRequest { client, .. }, grant) = acl_request(node, attempt, Vec::new(), zone).await;
    let of_zone = || broker::fill_mountpoint(zone.mountpoint.as_deref()?, &client.as_subject()).ok();
    let own = grant.and_then(|grant| grant.mountpoint.clone()).or_else(of_zone).unwrap_or_default();
    tenant::stored_name(attempt.clientid.as_deref().and_then(tenant::of), &own).into_owned()
}

async fn explain_receive(node: &Node, attempt: &ClientAttempt, zone: &Arc<Zone>) -> Vec<DecisionStep> {
    if !mqtt::topic::valid_name(&attempt.topic, None) {
        return vec![deny_step(DecisionSource::Zone, "No message has this topic: name one without wildcards.")];
    }
    if zone.enable_acl && zone.acl_read_check == config::ReadCheck::Subscribe {
        let text = format!("acl_read_check is subscribe in the zone {}: only subscriptions are checked.", zone.name);
        return vec![allow_step(text)];
    }
    let qos = QoS::from_bits(attempt.qos).unwrap_or_default();
    let steps = explain_acl(node, attempt, vec![(Operation::Receive { qos }, attempt.topic.clone())], zone).await;
    if zone.checks_deliveries() || !steps.last().is_some_and(|it| matches!(it.source, DecisionSource::BackEnd(_))) {
        return steps;
    }
    // A back end decides when the client subscribes.
    explain_acl(node, attempt, vec![(Operation::Subscribe { qos }, attempt.topic.clone())], zone).await
}

async fn explain_acl(
    node: &Node,
    attempt: &ClientAttempt,
    wanted: Vec<(Operation, String)>,
    zone: &Arc<Zone>,
) -> Vec<DecisionStep> {
    if !zone.enable_acl {
        let text = format!("enable_acl is off in the zone {}: everything is allowed.", zone.name);
        return vec![allow_step(text)];
    }
    let (cache, mut all) = (cached_answers(node, attempt).await, Vec::new());
    for (operation, topic) in wanted {
        let cached = cache.iter().rfind(|it| it.operation == operation && it.topic == topic).map(|it| it.verdict);
        let (query, grant) = acl_request(node, attempt, vec![(operation, topic)], zone).await;
        let mut steps = node.access_control().explain_acl(query, grant).await;
        if cached.is_some() && steps.iter().rev().find_map(|step| step.verdict) != cached {
            steps.iter_mut().for_each(|step| step.verdict = None);
            let text = "The ACL cache has this earlier answer. It holds until acl_cache_ttl has passed, or the cache is cleared.";
            steps.push(DecisionStep { source: DecisionSource::BackEnd("cache"), verdict: cached, text: text.into() });
        }
        all.extend(steps);
    }
    all
}

/// Returns the ACL cache of the connection that the attempt describes.
async fn cached_answers(node: &Node, attempt: &ClientAttempt) -> Vec<CachedAnswer> {
    let is_same = |info: &broker::ClientInfo| {
        info.connected && attempt.ip_address.map(|it| it.to_canonical()) == Some(info.peer.ip().to_canonical())
    };
    let Some(id) = own_session(node, attempt).await.filter(is_same).map(|info| info.client_id) else {
        return Vec::new();
    };
    let answers = node.query_shard(node.home_shard_index(&id), move |view| view.shard.acl_cache(&id, view.now)).await;
    answers.ok().flatten().unwrap_or_default()
}

/// Returns the request that a shard would make, with the rights of the client's login.
async fn acl_request(
    node: &Node,
    attempt: &ClientAttempt,
    wanted: Vec<(Operation, String)>,
    zone: &Arc<Zone>,
) -> (AclRequest, Option<Arc<Grant>>) {
    let id = attempt.clientid.clone().unwrap_or_default();
    let Login { grant, profile: connected, .. } = login_of(node, attempt, zone).await;
    let mut client = ClientProfile::new(id, attempt.username.clone(), address(attempt));
    if let Some(connected) = connected {
        let ClientProfile { client_id, username, peer, .. } = client;
        client = ClientProfile { client_id, username, peer, ..(*connected).clone() };
    }
    (client.zone, client.placeholders) = (zone.name.clone(), zone.placeholders);
    client.has_unproved_username = grant.as_ref().is_some_and(|grant| grant.has_unproved_username);
    let derived = derived_attributes(&client, zone);
    client.attributes = grant.as_ref().map(|grant| grant.attributes.clone()).unwrap_or_default();
    // A real client with too many attributes is refused at its login.
    _ = client.attributes.fill_from(&derived);
    (AclRequest { client: client.into(), zone: zone.clone(), wanted }, grant)
}

/// Returns the attributes that the expressions of a zone give a client by its names.
fn derived_attributes(client: &ClientProfile, zone: &Zone) -> Attributes {
    let facts = ClientFacts {
        client_id: &client.client_id,
        username: client.username.as_deref(),
        common_name: None,
        subject: None,
        server_name: None,
        peer: client.peer.ip(),
        listener_port: 0,
        listener: "",
        protocol: "mqtt",
        user_properties: &[],
    };
    expression::derive(&facts, zone).unwrap_or_default().attributes
}

/// Returns the address of the client, or `0.0.0.0` if it is unknown. Rules for single addresses then do not match.
fn address(attempt: &ClientAttempt) -> SocketAddr {
    SocketAddr::new(attempt.ip_address.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)), 0)
}

/// A setting of the zone allows the attempt.
fn allow_step(text: String) -> DecisionStep {
    DecisionStep { source: DecisionSource::Zone, verdict: Some(Verdict::Allow), text }
}

fn deny_step(source: DecisionSource, text: &str) -> DecisionStep {
    DecisionStep { source, verdict: Some(Verdict::Deny), text: text.to_owned() }
}

/// Returns the explanation step for the result of checking the limits of a zone.
fn zone_limits_step(checked: std::result::Result<(), Reason>, zone: &Zone) -> DecisionStep {
    let Err(reason) = checked else {
        let text = format!("It is within the limits of the zone {}.", zone.name);
        return DecisionStep { source: DecisionSource::Zone, verdict: None, text };
    };
    let name = &zone.name;
    let text = match reason {
        Reason::QosNotSupported => format!("max_qos_allowed of the zone {name} is {}.", zone.max_qos_allowed),
        Reason::RetainNotSupported => format!("retain_available is off in the zone {name}."),
        Reason::SharedNotSupported => format!("shared_subscription is off in the zone {name}."),
        Reason::WildcardsNotSupported => format!("wildcard_subscription is off in the zone {name}."),
        Reason::ClientIdNotValid => {
            format!("The client id is not allowed in the zone {name}: max_clientid_len is {}.", zone.max_clientid_len)
        }
        Reason::TopicNameInvalid | Reason::TopicFilterInvalid => match zone.max_topic_levels {
            Some(max) => format!("The topic is invalid, or above max_topic_levels of the zone {name}, {max}."),
            None => "The topic is invalid.".to_owned(),
        },
        reason => format!("The zone {name} refuses it: {}.", reason.name()),
    };
    deny_step(DecisionSource::Zone, &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_attempt_needs_an_action_and_its_topic() {
        let attempt = async |query: &str| {
            ClientAttempt::from_request(&crate::tests::request(query).await).map_err(|refusal| refusal.code as u16)
        };
        for (query, code) in [
            ("", 107),
            ("action=fly", 108),
            ("action=publish&clientid=c1", 107),
            ("action=publish&topic=t&qos=3", 116),
            ("action=publish&topic=t&ip_address=x", 108),
        ] {
            assert_eq!(attempt(query).await, Err(code), "{query}");
        }
        assert!(attempt("action=connect").await.is_ok());
        let expected = ClientAttempt {
            action: AttemptedAction::Publish,
            clientid: Some("c1".into()),
            username: None,
            ip_address: Some([10, 0, 0, 1].into()),
            zone: None,
            topic: "a/+".into(),
            qos: 1,
            retain: true,
        };
        let whole = "action=publish&topic=a/%2B&qos=1&retain=true&ip_address=10.0.0.1&clientid=c1&username=";
        assert_eq!(attempt(whole).await, Ok(expected));
    }
}
