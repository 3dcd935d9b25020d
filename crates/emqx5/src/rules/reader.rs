//! Reads the sections `connectors`, `actions`, `sources` and `rule_engine.rules`.

use std::collections::BTreeMap;

use integration::definition::{Action, Resource, Rule, SharedAction};
use integration::sharing::Definitions;
use rules::Dialect;
use serde_json::{Value, json};

use super::keys::Values;
use super::tables;
use crate::entry::Entry;

const UNUSED: &str = "the rule engine has its own way to pool, buffer and retry";

/// The reaction to a definition that is valid in EMQX 5, and cannot run here.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unsupported {
    /// Warns, and goes on with the others.
    Report,
    Refuse,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Http,
    Mqtt,
}

impl Protocol {
    pub fn from_type(name: &str) -> Option<Protocol> {
        match name {
            "http" | "webhook" => Some(Protocol::Http),
            "mqtt" => Some(Protocol::Mqtt),
            _ => None,
        }
    }

    /// Returns the id of a connector or an action.
    pub fn id(self, name: &str) -> String {
        format!("{}:{name}", if self == Protocol::Http { "http" } else { "mqtt" })
    }
}

pub(super) struct Reader<'a> {
    pub definitions: Definitions,
    /// The definitions that cannot run, each with its file and line.
    pub problems: Vec<String>,
    unsupported: Unsupported,
    /// The place of each resource by its id, of each action by `action:ID`, and of each rule by `rule:ID`.
    places: BTreeMap<String, Entry<'a>>,
}

impl<'a> Reader<'a> {
    pub fn read(root: &Entry<'a>, unsupported: Unsupported) -> Reader<'a> {
        let mut reader =
            Reader { definitions: Definitions::default(), problems: Vec::new(), unsupported, places: BTreeMap::new() };
        for (protocol, name, entry) in reader.members_of_known_types(&root.get("connectors")) {
            reader.add_connector(protocol, name, &entry);
            entry.get("resource_opts").ignore(UNUSED);
        }
        for (protocol, name, entry) in reader.members_of_known_types(&root.get("actions")) {
            let (mut values, parameters) = (Values::default(), entry.get("parameters"));
            values.read(
                if protocol == Protocol::Http { tables::HTTP_PARAMETERS } else { tables::MQTT_PARAMETERS },
                parameters.required(),
            );
            parameters.ignore_keys("request_timeout local", UNUSED);
            let connector = entry.get("connector").required().text().unwrap_or_default();
            reader.add_action(protocol, name, &connector, &entry, values).topic =
                entry.get("local_topic").text().unwrap_or_default();
            entry.get("resource_opts").ignore(UNUSED);
        }
        for (protocol, name, entry) in reader.members_of_known_types(&root.get("sources")) {
            if protocol == Protocol::Http {
                entry.refuse("there are no sources of this type");
                continue;
            }
            let (mut values, parameters) = (Values::default(), entry.get("parameters"));
            values.read(tables::SOURCE_PARAMETERS, &parameters);
            values.read(tables::LOCAL, &parameters.get("local"));
            values.set("subscription_opts", subscription(&parameters.get("topic"), &parameters.get("qos")));
            reader.add_source(name, &entry.get("connector").required().text().unwrap_or_default(), &entry, values);
            entry.get("resource_opts").ignore(UNUSED);
        }
        for (protocol, name, entry) in reader.members_of_known_types(&root.get("bridges")) {
            super::bridges::add(&mut reader, protocol, name, &entry);
        }
        root.get("rule_engine.rules").members().into_iter().for_each(|(id, entry)| reader.add_rule(id, &entry));
        reader
    }

    /// Reports a problem of the definition that `places` has under this key.
    pub fn report(&mut self, place: &str, text: &str) {
        if let Some(entry) = self.places.get(place).cloned() {
            self.report_at(&entry, text);
        }
    }

    fn report_at(&mut self, entry: &Entry, text: &str) {
        if self.unsupported == Unsupported::Refuse {
            return entry.refuse(text);
        }
        entry.warn(text);
        self.problems.push(format!("{}: {}: {text}", entry.origin(), entry.key()));
    }

    /// Returns the definitions below `TYPE.NAME`, and reports those of other types than HTTP and MQTT.
    fn members_of_known_types(&mut self, section: &Entry<'a>) -> Vec<(Protocol, &'a str, Entry<'a>)> {
        let mut known = Vec::new();
        for (type_name, of_type) in section.members() {
            for (name, entry) in of_type.members() {
                match Protocol::from_type(type_name) {
                    Some(protocol) => known.push((protocol, name, entry)),
                    None => {
                        self.report_at(
                            &entry,
                            &format!("cannot run: the type {type_name} is not translated; only http and mqtt are"),
                        );
                        entry.accept();
                    }
                }
            }
        }
        known
    }

    pub fn add_connector(&mut self, protocol: Protocol, name: &str, entry: &Entry<'a>) -> &mut Resource {
        let mut values = Values::default();
        values.read(tables::CONNECTOR, entry);
        let (type_name, has_tls) = if protocol == Protocol::Http {
            values.read(tables::HTTP_CONNECTOR, entry);
            entry.ignore_keys("request retry_interval max_inactive", UNUSED);
            let url = values.params.text("url").trim().to_owned();
            let (origin, template) = split_url(&url);
            values.set("url", origin);
            values.set("base_path", template);
            // EMQX 5 waits for an answer as long as the request lives. A shorter time would repeat slow requests.
            values.set("request_timeout", "45s");
            ("web_hook", url.starts_with("https"))
        } else {
            values.read(tables::MQTT_CONNECTOR, entry);
            entry.ignore_keys("mode reconnect_interval", UNUSED);
            if values.params.text("clientid").is_empty() {
                values.set("clientid", name);
            }
            values.set("static_clientids", static_client_ids(&entry.get("static_clientids")));
            values.set("mountpoint", "");
            values.set("reconnect_interval", "2s");
            ("bridge_mqtt", values.params.flag("ssl"))
        };
        if has_tls && !entry.get("ssl.verify").is_set() {
            values.set("verify", true);
        }
        check_tls(&entry.get("ssl"), has_tls);
        self.add_resource(protocol.id(name), type_name, entry, values)
    }

    pub fn add_source(&mut self, name: &str, connector: &str, entry: &Entry<'a>, mut values: Values) -> &mut Resource {
        values.read(tables::SOURCE, entry);
        values.set("connection", Protocol::Mqtt.id(connector));
        values.set("source_name", Protocol::Mqtt.id(name));
        values.set("reconnect_interval", "2s");
        values.annotations.extend(last_change(entry));
        self.add_resource(format!("source:mqtt:{name}"), "mqtt_subscriber", entry, values)
    }

    fn add_resource(&mut self, id: String, type_name: &str, entry: &Entry<'a>, values: Values) -> &mut Resource {
        self.places.insert(id.clone(), entry.clone());
        let resources = &mut self.definitions.resources;
        resources.retain(|other| other.id != id);
        resources.push(Resource {
            id,
            type_name: type_name.to_owned(),
            config: values.params,
            description: entry.get("description").text().unwrap_or_default(),
            created_at: entry.get("created_at").integer().unwrap_or(0),
            disabled: entry.get("enable").flag() == Some(false),
            annotations: values.annotations,
        });
        resources.last_mut().expect("one was just added")
    }

    /// Adds an action. `values` has its `parameters`.
    pub fn add_action(
        &mut self,
        protocol: Protocol,
        name: &str,
        connector: &str,
        entry: &Entry<'a>,
        mut values: Values,
    ) -> &mut SharedAction {
        values.read(tables::ACTION, entry);
        values.set("$resource", protocol.id(connector));
        values.set("dialect", Dialect::Extended.name());
        values.annotations.extend(last_change(entry));
        let (id, actions) = (protocol.id(name), &mut self.definitions.shared_actions);
        self.places.insert(format!("action:{id}"), entry.clone());
        actions.retain(|other| other.id != id);
        actions.push(SharedAction {
            id,
            name: if protocol == Protocol::Http { "data_to_webserver" } else { "data_to_mqtt_broker" }.into(),
            params: values.params,
            topic: String::new(),
            description: entry.get("description").text().unwrap_or_default(),
            created_at: entry.get("created_at").integer().unwrap_or(0),
            annotations: values.annotations,
        });
        actions.last_mut().expect("one was just added")
    }

    fn add_rule(&mut self, id: &str, entry: &Entry<'a>) {
        let (sql, metadata) = (entry.get("sql"), entry.get("metadata"));
        let name = entry.get("name").text().filter(|name| !name.is_empty());
        let rule = Rule {
            id: id.to_owned(),
            rawsql: sql.required().text().unwrap_or_default(),
            actions: entry.get("actions").items().iter().filter_map(|item| self.read_action_of_rule(item)).collect(),
            enabled: entry.get("enable").flag().unwrap_or(true),
            description: entry.get("description").text().unwrap_or_default(),
            created_at: metadata.get("created_at").integer().unwrap_or(0),
            dialect: Dialect::Extended,
            annotations: name
                .map(|name| ("name".to_owned(), name.into()))
                .into_iter()
                .chain(last_change(&metadata))
                .collect(),
            ..Rule::default()
        };
        metadata.accept();
        let causes =
            rule.compile_statement().map_or_else(|why| vec![why.to_string()], |it| it.missing_features().to_vec());
        causes.iter().filter(|_| sql.is_set()).for_each(|why| self.report_at(&sql, &format!("cannot run: {why}")));
        self.places.insert(format!("rule:{id}"), entry.clone());
        self.definitions.rules.push(rule);
    }

    fn read_action_of_rule(&mut self, item: &Entry) -> Option<Action> {
        if !item.is_object() {
            let id = item.parse("TYPE:NAME", |text| text.contains(':').then(|| text.to_owned()))?;
            let (type_name, name) = id.split_once(':')?;
            let known = Protocol::from_type(type_name).map(|protocol| protocol.id(name));
            if known.is_none() && self.unsupported == Unsupported::Report {
                self.report_at(
                    item,
                    &format!("cannot run: the type {type_name} is not translated; only http and mqtt are"),
                );
            }
            return Some(Action::reference(known.as_deref().unwrap_or(&id)));
        }
        let (function, args) = (item.get("function").required().text()?, item.get("args"));
        let mut values = Values::default();
        let name = match function.strip_prefix("emqx_rule_actions:").unwrap_or(&function) {
            "republish" => {
                values.read(tables::REPUBLISH, &args);
                values.set("dialect", Dialect::Extended.name());
                "republish"
            }
            "console" => {
                args.accept();
                "inspect"
            }
            _ => {
                args.accept();
                self.report_at(item, "cannot run: the only functions are republish and console");
                return None;
            }
        };
        Some(Action { name: name.into(), params: values.params, ..Action::default() })
    }
}

/// Returns the parameter `subscription_opts` of a source.
pub(super) fn subscription(topic: &Entry, qos: &Entry) -> Value {
    let qos = qos.word(&["0", "1", "2"]).and_then(|word| word.parse().ok()).unwrap_or(1_u8);
    json!([{"topic": topic.required().text(), "qos": qos}])
}

fn last_change(entry: &Entry) -> Option<(String, Value)> {
    Some(("last_modified_at".into(), entry.get("last_modified_at").integer::<u64>()?.into()))
}

/// Splits a URL with placeholders into its server and the template behind it. Any other URL stays whole.
fn split_url(url: &str) -> (&str, &str) {
    let host = url.find("://").map_or(0, |at| at + "://".len());
    let end = url[host..].find(['/', '?']).filter(|_| url.contains("${"));
    url.split_at(end.map_or(url.len(), |end| host + end))
}

fn static_client_ids(list: &Entry) -> Value {
    let mut rows = Vec::new();
    for item in list.items() {
        let node = item.get("node").required().text();
        for id in item.get("ids").items() {
            let clientid = if id.is_object() { id.get("clientid").required().text() } else { id.text() };
            let (username, password) = (id.get("username").text(), id.get("password").secret_content());
            rows.push(json!({"node": node, "clientid": clientid, "username": username, "password": password}));
        }
    }
    rows.into()
}

/// Refuses the keys of TLS whose loss would admit a server that EMQX 5 refuses.
fn check_tls(ssl: &Entry, is_used: bool) {
    let versions = ssl.get("versions");
    if is_used && versions.texts().is_some_and(|all| all == ["tlsv1.3"]) {
        versions.refuse("cannot be applied: a connector also accepts TLS 1.2. Add tlsv1.2 to agree to that");
    }
    for (key, why) in [("password", "store the key without a password"), ("verify_peer_ext_key_usage", "remove it")] {
        if ssl.get(key).text().is_some_and(|text| is_used && !text.is_empty()) {
            ssl.get(key).refuse(format!("cannot be applied: {why}"));
        }
    }
    ssl.ignore_keys("partial_chain cacerts middlebox_comp_mode user_lookup_fun", "the TLS library has no such option");
}
