//! Compares the answers of the HTTP API with its OpenAPI document. Each path needs a line in one of the lists below.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::time::Duration;

use serde_json::{Map, Value, json};

use crate::http_api::{Answer, DASHBOARD, send};
use crate::node::{Node, until, until_within};
use crate::rules::receiver::Receiver;

/// The contents of `data/loaded_modules`.
const MODULES: &str = "{emqx_mod_acl_internal, true}.\n{emqx_mod_delayed, true}.\n{emqx_mod_slow_subs, true}.\n";

/// `METHOD PATH BODY`. Paths without a slash are below `/api/v4`. SELF and OTHER are the names of the nodes.
const JOIN: &str = r#"
POST cluster/join {"node":"OTHER"}
"#;

const ADDITIONS: &str = r##"
POST tenants {"name":"acme","limits":{"max_connections":5}}
PUT tenants/acme {"description":"Acme","limits":{"max_connections":null}}
POST tenants/acme/suspend
POST tenants/acme/resume
GET tenants
GET tenants/acme
GET tenants/acme/usage
GET tenant_usage
POST auth_clientid {"clientid":"c1","password":"secret"}
POST auth_username {"username":"joe","password":"secret"}
POST auth_username [{"username":"ann","password":"secret"},{"username":"joe","password":"secret"}]
POST acl {"clientid":"c1","topic":"t","action":"pubsub","access":"allow"}
POST acl [{"username":"joe","topic":"a/#","action":"sub","access":"deny"},{"topic":"t","action":"pub","access":"allow"}]
POST auth_import {"content":"user_id,password\nbob,secret"}
GET auth_import
DELETE auth_import
PUT acl_lists/username/ann {"rules":[{"topic":"a","action":"pubsub","access":"deny","qos":[1]}]}
PUT acl_lists/$all {"rules":[{"topic":"t","action":"pub","access":"allow"}]}
POST topic-metrics {"topic":"t"}
POST banned {"as":"clientid","who":"nobody","reason":"a test"}
POST apps {"app_id":"boards","name":"Boards","role":"viewer"}
POST users {"username":"wall","password":"screen-1","tags":"night shift","role":"operator"}
POST mqtt/subscribe {"clientid":"c1","topic":"t","qos":1}
POST mqtt/subscribe_batch [{"clientid":"c1","topic":"a"},{"clientid":"nobody","topics":"a,b"}]
POST mqtt/publish {"topic":"kept","payload":"hi","qos":1,"retain":true,"properties":{"user_properties":{"a":"b"}}}
POST mqtt/publish {"topic":"u","return":true}
POST mqtt/publish {"topics":"u,v","return":true}
POST mqtt/publish_batch [{"topic":"t","qos":1},{"topic":"#"}]
POST messages/trace {"clientid":"c1","seconds":60}
POST trace {"name":"door","type":"clientid","clientid":"c1"}
POST clients/c1/ratelimit {"conn_bytes_in":"1MB,1s"}
POST clients/c1/quota {"conn_messages_routing":"100,1s"}
PUT clients/c1/keepalive {"interval":300}
PUT modules/emqx_mod_slow_subs/load
POST resources {"id":"web","type":"web_hook","config":{"url":"http://WEB"}}
POST resources/web
PUT resources/web {"description":"refuses all"}
POST rules {"id":"r","rawsql":"SELECT * FROM ruled","actions":[{"name":"data_to_webserver","params":{"$resource":"web"}},{"name":"do_nothing"}]}
POST rules {"test":true,"rawsql":"SELECT qos FROM t","actions":[{"name":"inspect"}],"ctx":{"topic":"t"}}
POST mqtt/publish {"topic":"ruled"}
PUT nodes/SELF/plugins/emqx_lwm2m/load
PUT nodes/SELF/plugins/emqx_bridge_mqtt/load
POST nodes/SELF/bridges/b/forwards {"topic":"up"}
POST nodes/SELF/bridges/b/subscriptions {"topic":"down","qos":1}
PUT settings {"set":{"alarm.size_limit":500},"unset":["log.level"]}
POST sources/acl {"name":"spare","settings":{"type":"built_in","enable":false}}
PUT sources/acl/spare {"settings":{"type":"built_in","enable":false,"max_rules":200}}
POST sources/acl/spare/move {"to":"first"}
POST source_test/acl {"name":"spare","clientid":"c1","topic":"t"}
POST sso/test {"set":{"dashboard.sso.issuer":"http://WEB","dashboard.sso.client_id":"c","dashboard.sso.redirect_url":"http://localhost/"}}
POST settings/undo {"dry_run":true}
POST settings/reload {"dry_run":true}
POST nodes/OTHER/settings/reload {"dry_run":true}
POST manifest/apply {"name":"old","manifest":{"settings":{"alarm.size_limit":"7"}}}
DELETE manifest/sets/old
POST manifest/apply {"name":"set","dry_run":true,"manifest":{"tenants":[{"name":"beta"}],"settings":{"alarm.size_limit":"7"}}}
POST data/export
POST data/file {"filename":"mine.json","file":"{\"version\":\"4.4\",\"users\":[]}"}
"##;

const VIEWS: &str = r#"
GET /ready
GET /metrics
GET /api/v4
GET openapi.json
GET devices
GET devices?never=true
GET devices/c1
GET brokers
GET brokers/SELF
GET nodes
GET nodes/OTHER
GET nodes/none@127.0.0.1
GET stats
GET nodes/OTHER/stats
GET metrics
GET nodes/OTHER/metrics
GET vm
GET emqx_prometheus
GET emqx_prometheus?type=prometheus
GET monitor
GET monitor/history
GET monitor/latest
GET metrics/descriptions
GET drops
GET nodes/OTHER/drops
GET source_types
GET sources
GET back_ends
GET nodes/OTHER/back_ends
GET nodes/OTHER/monitor
GET clients?_limit=1
GET clients/c1
GET clients/username/joe
GET nodes/SELF/clients
GET nodes/SELF/clients/c1
GET nodes/SELF/clients/username/joe
GET clients/c1/history
GET refused_clients
GET banned/clientid_re/c/sessions
GET clients/c1/mqueue
GET clients/c1/mqueue_messages
GET clients/c1/mqueue_download
GET shared/$queue%2Ft/mqueue
GET shared/$queue%2Ft/mqueue_messages
GET shared/$queue%2Ft/mqueue_download
GET clients/c1/inflight_messages
GET clients/c1/acl_cache
GET subscriptions
GET subscriptions/c1
GET nodes/SELF/subscriptions
GET nodes/SELF/subscriptions/c1
GET routes
GET routes/t
GET shared
GET listeners
GET nodes/OTHER/listeners
GET security
GET nodes/OTHER/security
GET certificates
GET nodes/OTHER/certificates
GET retainer
GET retainer/topics
GET retainer/tree
GET retainer/message?topic=kept
GET retainer/messages/kept
GET delayed
GET lwm2m_channels
GET nodes/SELF/lwm2m_channels
GET lookup_cmd/meter?msgType=read&path=/3/0/0
GET nodes/SELF/lookup_cmd/meter?msgType=read&path=/3/0/0
GET bridges
GET nodes/SELF/bridges
GET nodes/SELF/bridges/b
GET nodes/SELF/bridges/b/dead_letters
GET buffers
GET web_hook
GET web_hook/dead_letters
GET banned
GET acl_file
GET auth_clientid
GET auth_clientid/c1
GET auth_username
GET auth_username/joe
GET auth_username/nobody
GET acl
GET acl/$all
GET acl/clientid/c1
GET acl_lists/$all
GET acl_lists/username/ann
GET auth_groups
GET explain?action=publish&clientid=c1&topic=t
GET apps
GET apps/boards
GET apps/none
GET users
GET modules
GET nodes/SELF/modules
GET plugins
GET nodes/SELF/plugins
GET nodes/SELF/plugins/emqx_auth_jwt/warnings
GET topic-metrics
GET topic-metrics/t
GET topic-metrics/none
GET slow_subscriptions
GET telemetry/status
GET telemetry/data
GET nodes/OTHER/modules
GET nodes/OTHER/plugins
GET settings
GET settings/cluster?prefix=node.
GET settings/history
GET nodes/OTHER/settings
GET nodes/OTHER/settings/pending
GET alarms
GET alarms/activated
GET nodes/SELF/alarms
GET nodes/SELF/alarms/activated
GET log
GET messages/trace
GET trace
GET trace/door/detail
GET trace/door/log
GET trace/door/download
GET cluster
GET cluster/links
GET durable_sessions
POST durable_sessions/found
POST sessions/end {}
POST nodes/SELF/sessions/end {"dry_run":true}
GET cluster/join
GET cluster/losses
POST durable_sessions/adopt
GET cluster/events
GET cluster/discovery
GET cluster/doctor?node=OTHER
GET rules
GET rules/r
GET rules/r/dead_letters
GET rule_events
GET rule_functions
GET actions
GET actions/republish
GET resources
GET resources/web
GET resource_status/web
GET resource_types
GET resource_types/web_hook
GET resource_types/web_hook/resources
GET data/export
GET data/file/mine.json
GET data/progress
GET backup
GET backup/archive
POST backup/resume
GET manifest
GET manifest/progress
GET audit
"#;

const CHANGES: &str = r#"
PUT auth_clientid/c1 {"password":"another"}
PUT auth_username/joe {"password":"another"}
PUT apps/boards {"name":"Boards","status":true,"expired":4102444800}
GET apps/boards
PUT users/wall {"tags":"day shift"}
PUT change_pwd/wall {"old_pwd":"screen-1","new_pwd":"screen-2"}
POST auth {"username":"wall","password":"screen-2"}
GET auth
DELETE auth
PUT modules/emqx_mod_acl_internal/reload
PUT nodes/SELF/modules/emqx_mod_acl_internal/reload
PUT plugins/emqx_retainer/reload
PUT nodes/SELF/plugins/emqx_retainer/reload
PUT nodes/SELF/plugins/emqx_exhook/load
PUT exhooks/a/enable
PUT exhooks/a/disable
GET exhooks
PUT telemetry/status {"enabled":false}
PUT log/level {"level":"warning"}
PUT log/primary_level {"level":"warning"}
PUT log/handlers/console {"level":"warning"}
PUT trace/door/stop
PUT listeners/mqtt:tcp:internal/restart
PUT nodes/SELF/listeners/mqtt:tcp:internal/stop
PUT nodes/SELF/listeners/mqtt:tcp:internal/start
PUT nodes/SELF/listeners/mqtt:tcp:internal/restart
PUT cluster/discovery {"enabled":false}
POST cluster/invite {"node":"OTHER"}
POST cluster/heal
GET load_rebalance/availability_check
GET load_rebalance/OTHER/status
POST load_rebalance/SELF/evacuation/start {"wait_health_check":600,"redirect_to":"b:1883","migrate_to":["OTHER"]}
GET load_rebalance/status
GET load_rebalance/global_status
GET node_eviction/status
POST load_rebalance/SELF/evacuation/stop
POST load_rebalance/OTHER/start {"wait_health_check":600,"abs_conn_threshold":1,"nodes":["SELF","OTHER"]}
GET load_rebalance/SELF/status
GET load_rebalance/global_status
POST load_rebalance/OTHER/stop
POST data/import {"filename":"mine.json"}
POST alarms/deactivated {"name":"listener_closed"}
GET alarms/deactivated
GET nodes/SELF/alarms/deactivated
"#;

const REMOVALS: &str = r##"
DELETE tenants/acme?yes=true
POST mqtt/unsubscribe {"clientid":"c1","topic":"t"}
POST mqtt/unsubscribe_batch [{"clientid":"c1","topic":"a"}]
DELETE sources/acl/spare
DELETE alarms/deactivated
DELETE nodes/SELF/alarms/deactivated
DELETE acl/$all/topic/t
DELETE acl/clientid/c1/topic/t
DELETE acl_lists/$all
DELETE acl_lists/username/ann
DELETE acl-cache
DELETE clients/c1/ratelimit
DELETE clients/c1/quota
DELETE topic-metrics/t
DELETE topic-metrics
DELETE slow_subscriptions
PUT nodes/SELF/modules/emqx_mod_slow_subs/unload
DELETE nodes/SELF/acl-cache
DELETE clients/c1/acl_cache
DELETE banned/clientid/nobody
PUT acl_file {"text":"{allow, all}."}
DELETE acl_file
POST rules/r/dead_letters/skip
POST rules/r/dead_letters/resend
DELETE rules/r/dead_letters?yes=true
PUT rules/r/reset_metrics
PUT rules/r {"enabled":false}
DELETE rules/r
DELETE resources/web?yes=true
DELETE apps/boards
DELETE users/wall
DELETE pem-cache
DELETE nodes/SELF/pem-cache
POST retainer/tree/delete {"topic":"kept/#","dry_run":true}
DELETE retainer/topics/kept
DELETE retainer?yes=true
DELETE delayed/none
POST web_hook/dead_letters/skip
POST web_hook/dead_letters/resend
DELETE web_hook/dead_letters
DELETE messages/trace
DELETE trace/door
DELETE trace
DELETE nodes/SELF/bridges/b/forwards/up
DELETE nodes/SELF/bridges/b/subscriptions/down
PUT nodes/SELF/bridges/b/start
PUT nodes/SELF/bridges/b/stop
GET buffers/bridge:b
GET buffers/bridge:b/dead_letters
POST buffers/bridge:b/dead_letters/skip
POST buffers/bridge:b/dead_letters/resend
DELETE buffers/bridge:b/dead_letters
DELETE buffers/bridge:gone
POST nodes/SELF/bridges/b/dead_letters/skip
POST nodes/SELF/bridges/b/dead_letters/resend
DELETE nodes/SELF/bridges/b/dead_letters
DELETE data/file/mine.json
DELETE clients/c1
DELETE nodes/SELF/clients/c1
DELETE auth_clientid/c1
DELETE auth_username/joe
POST cluster/leave
POST cluster/join {"node":"OTHER","dry_run":true}
POST cluster/join {"node":"OTHER"}
POST cluster/force-leave {"node":"OTHER"}
"##;

const DECLARATIONS: &str = r#"
POST streams {"name":"s","filter":"job"}
PUT streams/s {"max_age":"1h"}
POST queues {"name":"q","filter":"job"}
PUT queues/q {"max_deliveries":1}
POST payload_schemas {"name":"p","files":{"p.proto":"message P {}"}}
PUT payload_schemas/p {"topic":"job"}
POST mqtt/publish {"topic":"job","payload":"x","qos":1}
POST rules/r/replay {"stream":"s"}
"#;

const DECLARED: &str = "
GET streams
GET streams/s
GET streams/s/messages
GET stream_topics
GET decoded_payload?topic=job&payload=
GET rules/r/replay
DELETE rules/r/replay
GET queues
GET queues/q
GET queues/q/dead_letters
POST queues/q/dead_letters/resend
DELETE queues/q/dead_letters?yes=true
DELETE queues/q?yes=true
DELETE streams/s?yes=true
GET payload_schemas
GET payload_schemas/p
DELETE payload_schemas/p
";

fn crash_on_a_job(node: &Node) {
    let mut worker = node.connect("worker").expiry(600).open();
    worker.acknowledge_by_hand();
    worker.subscribe("$share/q/job", 1).message();
    drop(worker);
    until("the job is a dead letter", || node.json(&["queues", "list"])[0]["dead_letters"] == 1);
}

/// Leaves a client with a message in flight, and returns the request that removes it.
fn removal_of_a_message(node: &Node) -> String {
    let mut stalled = node.connect("stalled").keep().open();
    stalled.acknowledge_by_hand();
    stalled.subscribe("stalls", 1);
    node.client("sender").publish("stalls", "x", 1);
    stalled.message();
    let listed = send(node, DASHBOARD, "admin:public", "GET /api/v4/clients/stalled/inflight_messages", "").json();
    format!("DELETE clients/stalled/inflight_messages/{}", listed["data"]["messages"][0]["msgid"].as_str().unwrap())
}

#[test]
fn every_path_answers_as_the_document_says() {
    let (mut node, mut other) = (Node::new(), Node::new());
    std::fs::write(node.root.join("data/loaded_modules"), MODULES).unwrap();
    node.set("module.slow_subs.threshold", "1ms");
    node.set("broker.last_seen", "1d");
    let bridge = format!("bridge.mqtt.b.address = {}\nbridge.mqtt.b.start_type = manual", other.mqtt());
    crate::plugins::configure(&node, "emqx_bridge_mqtt", &bridge);
    // Their listeners raise alarms.
    let taken = [0, node.port(8)].map(|port| TcpListener::bind(("127.0.0.1", port)).unwrap());
    node.set("listener.tcp.taken", &taken[0].local_addr().unwrap().to_string());
    let silent =
        format!("exhook.request_timeout = 10ms\nexhook.server.a.url = http://{}", taken[0].local_addr().unwrap());
    crate::plugins::configure(&node, "emqx_exhook", &silent);
    crate::gateways::configure(&node, "emqx_lwm2m", "");
    node.start();
    other.start();
    let receiver = Receiver::start();
    receiver.answer_with(400);
    let ask = |request: &str, body: &str| send(&node, DASHBOARD, "admin:public", request, body);
    let document = ask("GET /api/v4/openapi.json", "").json();
    let (mut called, mut faults) = (BTreeSet::new(), Vec::new());
    let mut call =
        |examples: &str| {
            let examples =
                examples.replace("SELF", &node.name).replace("OTHER", &other.name).replace("http://WEB", &receiver.url);
            for example in examples.lines().filter(|line| !line.is_empty()) {
                let (request, body) = example
                    .split_once(['{', '['])
                    .map_or((example, ""), |(request, _)| (request.trim_end(), &example[request.len()..]));
                let (method, path) = request.split_once(' ').unwrap();
                let path = if path.starts_with('/') { path.to_owned() } else { format!("/api/v4/{path}") };
                let Some(template) = template(&document, method, path.split('?').next().unwrap()) else {
                    faults.push(format!("{example}: the document does not have it"));
                    continue;
                };
                let answer = ask(&format!("{method} {path}"), body);
                let types = &document["paths"][&template][method.to_lowercase()]["responses"]["200"]["content"];
                // No web server refuses events here, and no import runs.
                let empty = ["web_hook/dead_letters", "b/dead_letters", "auth_import"];
                let has_items = method == "GET" && !empty.iter().any(|end| path.ends_with(end));
                let fault = answer_fault(&document, types, &answer, has_items);
                faults.extend(fault.map(|fault| {
                    format!("{example}: {fault}\n    {}", answer.body.chars().take(600).collect::<String>())
                }));
                called.insert(format!("{method} {template}"));
            }
        };
    call(JOIN);
    node.sees(&[&node, &other], &[]);
    until_within(Duration::from_secs(60), "the history has its first step", || {
        ask("GET /api/v4/monitor/latest", "").json()["data"][0].is_object()
    });
    let mut client = node.connect("c1").login("joe", "").keep().open();
    client.subscribe("$share/g/s", 1);
    client.publish("$delayed/600/later", "x", 1);
    client.acknowledge_by_hand();
    call(ADDITIONS);
    // The acknowledgement comes late, so the subscription is slow.
    let message = client.message();
    client.ack(0x40, message.id);
    // A change of rights has emptied the cache.
    client.subscribe("mine", 0);
    for path in ["trace/door/detail", "slow_subscriptions", "rules/r/dead_letters"] {
        until(path, || {
            let answer = ask(&format!("GET /api/v4/{path}"), "").json();
            answer["data"].as_array().is_some_and(|items| !items.is_empty())
        });
    }
    let _device = crate::gateways::lwm2m_api::answering(&node, "meter", ("read", "/3/0/0"), "Acme");
    // A rebalance needs uneven nodes, and the bridge may be a client of the other one.
    let _surplus = ["c2", "c3", "c4"].map(|id| node.client(id));
    let export = ask("POST /api/v4/data/tenants/acme/export", "").json();
    call(&format!(
        "POST data/tenants/acme/export\nPOST data/tenants/acme/import {{\"filename\":{}}}",
        export["data"]["filename"]
    ));
    node.connect("refused").login("joe", "wrong").send().packet();
    call(VIEWS);
    call(&removal_of_a_message(&node));
    call(DECLARATIONS);
    crash_on_a_job(&node);
    call(DECLARED);
    [CHANGES, REMOVALS].into_iter().for_each(&mut call);
    call(r#"POST messages/watches {"topic":"a"}"#);
    let watch = ask("POST /api/v4/messages/watches", r#"{"topic":"b"}"#).json();
    let watch = format!("messages/watches/{}", watch["data"]["id"].as_str().unwrap());
    call(&format!("GET messages/watches\nGET {watch}\nDELETE {watch}"));
    let replica = || ask("GET /api/v4/durable_sessions", "").json()["data"][0]["replica"].take();
    call("POST durable_sessions/adopt");
    until("the sessions can be divided", || ask("POST /api/v4/durable_sessions/divide", "").json()["code"] == 0);
    until("the node shows its groups", || replica()["groups"].is_array());
    call("POST durable_sessions/divide\nGET durable_sessions");
    let types = &document["paths"]["/api/v4/data/file/{file}"]["get"]["responses"]["200"]["content"];
    let refusal = ask("GET /api/v4/data/file/none.json", "").json();
    faults.extend(fault(&document, &types["application/json"]["schema"], &refusal));
    // It needs a device that answers. `requests.rs` tests it.
    called.insert("POST /api/v4/mqtt/request".to_owned());
    // It needs traffic, and its answer is any object. `rules/administration.rs` tests it.
    called.insert("POST /api/v4/rule_sample".to_owned());
    let operations = |(path, methods): (&String, &Value)| {
        let methods: Vec<String> = methods.as_object().unwrap().keys().map(|method| method.to_uppercase()).collect();
        methods.into_iter().map(|method| format!("{method} {path}")).collect::<Vec<_>>()
    };
    let known: BTreeSet<String> = document["paths"].as_object().unwrap().iter().flat_map(operations).collect();
    let missing: Vec<_> = known.difference(&called).map(|row| format!("{row} has no example")).collect();
    assert!(faults.is_empty() && missing.is_empty(), "{}\n{}", faults.join("\n"), missing.join("\n"));
}

/// Compares an answer with the schemas of its content types. A list must have an example.
fn answer_fault(document: &Value, types: &Value, answer: &Answer, is_view: bool) -> Option<String> {
    let kind = answer.head.lines().find_map(|line| line.strip_prefix("content-type: ")).unwrap_or_default();
    let Some(content) = types.get(kind.split(';').next()?) else {
        return Some(format!("{kind} is not described"));
    };
    if answer.status != 200 || kind != "application/json" {
        // One listener of the node is closed, and the other member does better.
        let is_unready = answer.status == 503 && answer.body.contains("(listener_closed)");
        return (answer.status != 200 && !is_unready).then(|| format!("status {}", answer.status));
    }
    let json = answer.json();
    if json.get("message").is_some() {
        return Some("the example is refused".to_owned());
    }
    if is_view && json["data"] == json!([]) {
        return Some("the list is empty".to_owned());
    }
    fault(document, &content["schema"], &json)
}

/// Returns the path of the document that fits best: a parameter fits everything, and a word only itself.
fn template(document: &Value, method: &str, path: &str) -> Option<String> {
    let fits = |template: &&String| {
        let (mut parts, mut words) = (path.split('/'), template.split('/'));
        document["paths"][*template].get(method.to_lowercase()).is_some()
            && words.all(|word| parts.next().is_some_and(|part| word.starts_with('{') || word == part))
            && parts.next().is_none()
    };
    let all = document["paths"].as_object()?.keys().filter(fits);
    all.min_by_key(|template| template.matches('{').count()).cloned()
}

/// Compares a value with a schema. Fields that the schema does not have are faults, too.
fn fault(document: &Value, schema: &Value, value: &Value) -> Option<String> {
    if let Some(reference) = schema["$ref"].as_str() {
        return fault(document, document.pointer(&reference[1..]).unwrap(), value);
    }
    for word in ["anyOf", "oneOf"] {
        let choices = schema[word].as_array().into_iter().flatten();
        let faults: Option<Vec<_>> = choices.map(|choice| fault(document, choice, value)).collect();
        if let Some(faults) = faults.filter(|faults| !faults.is_empty()) {
            return Some(faults.join(", or "));
        }
    }
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let is_kind = |word: &Value| word == kind || (word == "number" && kind == "integer");
    let is_listed = |words: &Value, fits: &dyn Fn(&Value) -> bool| match words {
        Value::Null => true,
        Value::Array(all) => all.iter().any(fits),
        one => fits(one),
    };
    let is_value = |word: &Value| word == value;
    if !is_listed(&schema["type"], &is_kind)
        || !is_listed(&schema["enum"], &is_value)
        || !schema.get("const").is_none_or(is_value)
    {
        return Some(format!("{value} is not {schema}"));
    }
    let inner = |name: &str, schema: &Value, value: &Value| {
        fault(document, schema, value).map(|fault| format!("{name}: {fault}"))
    };
    match value {
        Value::Array(items) => items.iter().find_map(|item| inner("[]", schema.get("items")?, item)),
        Value::Object(fields) => object_fault(schema, fields, inner),
        _ => None,
    }
}

fn object_fault(
    schema: &Value,
    fields: &Map<String, Value>,
    inner: impl Fn(&str, &Value, &Value) -> Option<String>,
) -> Option<String> {
    let required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let mut missing = required.filter(|name| !fields.contains_key(*name));
    if let Some(name) = missing.next() {
        return Some(format!("{name} is missing"));
    }
    if schema["maxProperties"] == 0 && !fields.is_empty() {
        return Some("it is not empty".to_owned());
    }
    let has_rules = schema.get("type").is_some();
    fields.iter().filter(|_| has_rules).find_map(|(name, value)| {
        match schema["properties"].get(name).or_else(|| schema.get("additionalProperties")) {
            Some(schema) => inner(name, schema, value),
            None => Some(format!("{name} has no description")),
        }
    })
}

#[test]
fn values_that_differ_from_their_schema_are_found() {
    let document = json!({"client": {"type": "object", "required": ["id"], "properties": {"id": {"type": "string"}}}});
    let list = json!({"type": "array", "items": {"anyOf": [{"$ref": "#/client"}, {"type": "null"}]}});
    let fault = |value| fault(&document, &list, &value);
    assert_eq!(fault(json!([{"id": "c1"}, null])), None);
    for wrong in [json!({}), json!([1]), json!([{}]), json!([{"id": 1}]), json!([{"id": "c1", "more": 1}])] {
        assert!(fault(wrong.clone()).is_some(), "{wrong}");
    }
}
