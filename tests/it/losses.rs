//! One table of the changes that delete waiting data. Each has the same result through every way in.

mod departures;

use serde_json::{Value, json};

use crate::apply::apply;
use crate::client::Level;
use crate::emqx5::api::Api;
use crate::node::{CommandOutput, Node, cluster_with, until};
use crate::quorum::is_healthy;
use crate::rules::receiver::Receiver;
use crate::rules::{api, becomes, data, get};

/// The number of the messages, jobs or records that each change deletes.
const COUNT: u64 = 7;

/// A way in. `NAME` stands for a name that is new in each run.
#[derive(Clone, Copy, Debug)]
enum Way {
    /// A request and its body.
    V4(&'static str, &'static str),
    V5(&'static str, &'static str),
    /// The words of a command, which runs under both names.
    Command(&'static str),
    /// A command that only counts without `--yes`, also if nothing waits.
    Counting(&'static str),
    /// The file of `apply --prune`. An empty one removes the whole set, which always needs `--yes`.
    Apply(&'static str),
}
use Way::{Apply, Command, Counting, V4, V5};

struct Change {
    /// Creates the thing of this name, without data.
    create: fn(&Node, &str),
    /// Lets data wait in it.
    fill: fn(&Node, &str),
    /// The amount of its data; `None` once it is gone.
    count: fn(&Node, &str) -> Option<u64>,
    /// A setting that the change leaves behind.
    setting: Option<&'static str>,
    /// False for a thing that ends by itself when it is empty.
    can_be_empty: bool,
    ways: &'static [Way],
}

const CHANGES: &[Change] = &[
    Change {
        ways: &[
            V4("DELETE clients/NAME", ""),
            V5("DELETE clients/NAME", ""),
            V5("POST clients/kickout/bulk", r#"["nobody", "NAME"]"#),
            Command("clients kick NAME"),
            V4("POST sessions/end?clientid=NAME", r#"{"dry_run": false}"#),
            Counting("sessions end --username NAME"),
            V4("POST banned", r#"{"as": "clientid", "who": "NAME"}"#),
            V5("POST banned", r#"{"as": "clientid_re", "who": "^NAME$"}"#),
            Command("banned add username NAME"),
            Apply("bans: [{as: clientid, who: NAME}]"),
        ],
        ..SESSION
    },
    // The backlog of a shared group goes with its last member.
    Change {
        create: |node, name| leave_session(node, name, &format!("$share/g/{name}/#")),
        ways: &[V4("DELETE clients/NAME", ""), Counting("sessions end --username NAME")],
        ..SESSION
    },
    Change {
        create: |node, name| {
            let mut client = node.connect(name).level(Level::V311).keep().open();
            client.subscribe(&format!("{name}/#"), 1);
            client.close();
            until_absent(node, name);
        },
        setting: Some("zone.external.session_expiry_interval"),
        ways: &[
            V4("PUT settings", r#"{"set": {"zone.external.session_expiry_interval": "1s"}}"#),
            Command("conf set zone.external.session_expiry_interval=1s"),
            Apply("settings: {zone.external.session_expiry_interval: 1s}"),
        ],
        ..SESSION
    },
    Change {
        ways: &[
            V4("DELETE retainer/topics/NAME%2F%23", ""),
            V4("DELETE retainer", ""),
            V4("POST retainer/tree/delete", r#"{"topic": "NAME/#", "dry_run": false}"#),
            V5("DELETE mqtt/retainer/message/NAME%2F%2B", ""),
            V5("DELETE mqtt/retainer/messages", ""),
            Command("retainer clean NAME/#"),
        ],
        ..RETAINED
    },
    Change {
        setting: Some("retainer.expiry_interval"),
        ways: &[V4("PUT settings", r#"{"set": {"retainer.expiry_interval": "1s"}}"#)],
        ..RETAINED
    },
    Change {
        create: |node, name| _ = apply(node, name, &format!("tenants: [{{name: {name}}}]"), &[]).ok(),
        fill: |node, name| {
            for n in 0..COUNT {
                let message = json!({"topic": n.to_string(), "payload": "x", "qos": 1, "retain": true});
                data(node, &format!("POST mqtt/publish?_tenant={name}"), message);
            }
        },
        count: |node, name| {
            let is_active = api(node, &format!("GET tenants/{name}"), Value::Null)["data"]["state"] == "active";
            is_active.then(|| get(node, &format!("retainer?_tenant={name}"))["retained"].as_u64().unwrap())
        },
        ways: &[V4("DELETE tenants/NAME", ""), Counting("tenants delete NAME"), Apply("")],
        ..SESSION
    },
    Change {
        create: |node, name| {
            _ = apply(node, name, &format!("streams: [{{name: {name}, filter: '{name}/#'}}]"), &[]).ok()
        },
        count: |node, name| api(node, &format!("GET streams/{name}"), Value::Null)["data"]["messages"].as_u64(),
        ways: &[V4("DELETE streams/NAME", ""), Command("streams delete NAME"), Apply("")],
        ..SESSION
    },
    Change {
        create: |node, name| {
            _ = apply(node, name, &format!("queues: [{{name: {name}, filter: '{name}/#'}}]"), &[]).ok()
        },
        count: |node, name| api(node, &format!("GET queues/{name}"), Value::Null)["data"]["waiting"].as_u64(),
        ways: &[V4("DELETE queues/NAME", ""), Command("queues delete NAME"), Apply("")],
        ..SESSION
    },
    Change {
        create: |node, name| create_rule(node, name, 400),
        count: |node, name| count_in_buffer(node, &format!("{name}%2Fpost"), "dead_letters"),
        ways: &[
            V4("DELETE rules/NAME/dead_letters", ""),
            V4("DELETE buffers/NAME%2Fpost/dead_letters", ""),
            Command("buffers dead-letters NAME/post delete"),
        ],
        ..SESSION
    },
    // The records of a removed rule wait for their receiver.
    Change {
        create: |node, name| create_rule(node, name, 503),
        fill: |node, name| {
            publish(node, name);
            data(node, &format!("DELETE rules/{name}"), Value::Null);
        },
        count: |node, name| count_in_buffer(node, &format!("{name}%2Fpost"), "queued"),
        ways: &[V4("DELETE buffers/NAME%2Fpost", ""), Command("buffers delete NAME/post")],
        can_be_empty: false,
        ..SESSION
    },
];

const SESSION: Change = Change {
    create: |node, name| leave_session(node, name, &format!("{name}/#")),
    fill: publish,
    count: count_in_session,
    setting: None,
    can_be_empty: true,
    ways: &[],
};

const RETAINED: Change = Change {
    create: |_, _| {},
    fill: |node, name| {
        let mut client = node.client("publisher");
        (0..COUNT).for_each(|n| client.retain(&format!("{name}/{n}"), "x"));
    },
    count: |node, name| {
        let topics = get(node, &format!("retainer/topics?_match_topic={name}/%23"));
        Some(topics.as_array().unwrap().len() as u64).filter(|count| *count > 0)
    },
    ..SESSION
};

fn leave_session(node: &Node, name: &str, filter: &str) {
    let mut client = node.connect(name).username(name).expiry(600).open();
    client.subscribe(filter, 1);
    client.close();
    until_absent(node, name);
}

fn until_absent(node: &Node, name: &str) {
    until("the client is absent", || get(node, &format!("clients/{name}"))[0]["connected"] == false);
}

fn publish(node: &Node, name: &str) {
    let mut client = node.client("publisher");
    (0..COUNT).for_each(|_| client.publish(&format!("{name}/1"), "x", 1));
}

fn count_in_session(node: &Node, name: &str) -> Option<u64> {
    let client = &get(node, &format!("clients/{name}"))[0];
    Some(client["mqueue_len"].as_u64()? + client["inflight"].as_u64()?)
}

/// Creates a rule whose receiver answers with this status for the rest of the test.
fn create_rule(node: &Node, name: &str, status: u16) {
    let receiver = Receiver::start();
    receiver.answer_with(status);
    data(node, "POST resources", json!({"id": name, "type": "web_hook", "config": {"url": receiver.url}}));
    let actions = json!([{"id": "post", "name": "data_to_webserver", "params": {"$resource": name}}]);
    data(node, "POST rules", json!({"id": name, "rawsql": format!(r#"SELECT * FROM "{name}/#""#), "actions": actions}));
}

fn count_in_buffer(node: &Node, name: &str, field: &str) -> Option<u64> {
    let answer = api(node, &format!("GET buffers/{name}"), Value::Null);
    Some(answer["data"].as_array()?.iter().filter_map(|it| it[field].as_u64()).sum()).filter(|count| *count > 0)
}

/// One way in of one change, on a thing of its own.
struct Run {
    change: &'static Change,
    way: Way,
    is_flockmq: bool,
    name: String,
}

fn runs() -> Vec<Run> {
    let mut runs = Vec::new();
    for change in CHANGES {
        for &way in change.ways {
            for &is_flockmq in if matches!(way, Command(_) | Counting(_)) { &[false, true][..] } else { &[false] } {
                // The name has no digits, which a test could take for a count.
                let name = format!(
                    "n{}",
                    String::from_iter([runs.len() / 26, runs.len() % 26].map(|n| (b'a' + n as u8) as char))
                );
                runs.push(Run { change, way, is_flockmq, name });
            }
        }
    }
    runs
}

impl Run {
    fn fill(&self, node: &Node) {
        (self.change.fill)(node, &self.name);
        self.has(node, Some(COUNT));
    }

    #[track_caller]
    fn has(&self, node: &Node, count: Option<u64>) {
        let way = format!("{:?}", self.way);
        becomes(json!([way, count]), || json!([way, (self.change.count)(node, &self.name)]));
    }

    /// Checks that the thing is gone, and takes back a setting.
    fn finish(&self, node: &Node) {
        self.has(node, None);
        self.change.setting.into_iter().for_each(|key| _ = node.ctl(&["conf", "unset", key]).ok());
    }

    /// Makes the change. The error is the text of a refusal.
    fn send(&self, node: &Node, v5: &Api, has_consent: bool) -> Result<(), String> {
        let named = |text: &str| text.replace("NAME", &self.name);
        let path = |request: &str| match (has_consent, request.contains('?')) {
            (false, _) => named(request),
            (true, has_query) => format!("{}{}yes=true", named(request), if has_query { '&' } else { '?' }),
        };
        let yes = &["--yes"][..usize::from(has_consent)];
        let of_command = |said: CommandOutput| match said.code {
            0 if has_consent || !matches!(self.way, Counting(_)) => Ok(()),
            _ => Err(said.out + &said.err),
        };
        match self.way {
            V4(request, body) => {
                let answer = api(node, &path(request), serde_json::from_str(&named(body)).unwrap_or_default());
                if answer["code"] == 0 { Ok(()) } else { Err(answer.to_string()) }
            }
            V5(request, body) => {
                let (request, v5) = (path(request), v5.with_header("Content-Type", "application/json"));
                let (method, path) = request.split_once(' ').unwrap();
                let reply = v5.send(method, path, named(body).as_bytes());
                // EMQX 5 answers 404 if no retained message matches.
                if [200, 204, 404].contains(&reply.status) { Ok(()) } else { Err(reply.text()) }
            }
            Command(line) | Counting(line) => {
                let line = named(line);
                let words = Vec::from_iter(line.split(' ').chain(yes.iter().copied()));
                of_command(if self.is_flockmq { node.flockmq(&words) } else { node.ctl(&words) })
            }
            Apply("") => of_command(apply(node, &self.name, "users: []", &[&["--prune"], yes].concat())),
            Apply(file) => of_command(apply(node, &self.name, &named(file), &[&["--prune"], yes].concat())),
        }
    }
}

fn cluster(count: usize, durability: &str) -> Vec<Node> {
    let nodes = cluster_with(count, |node| {
        node.set("mqtt.session_durability", durability);
        node.set("mqtt.session_alone_after", "off");
    });
    nodes[0].ctl(&["conf", "set", "dashboard.api_v5", "on"]).ok();
    if durability == "quorum" {
        is_healthy(&nodes);
    }
    nodes
}

#[test]
fn each_way_in_names_the_number_and_deletes_only_with_consent() {
    let nodes = cluster(2, "quorum");
    let (home, other, v5) = (&nodes[0], &nodes[1], Api::admin(&nodes[1]));
    for run in runs() {
        (run.change.create)(other, &run.name);
        run.fill(other);
        run.has(home, Some(COUNT));
        let asked = if let Apply(_) = run.way { other } else { home };
        let refusal = run.send(asked, &v5, false).expect_err(&format!("{:?} needs no consent", run.way));
        let has_number = refusal.split(|it: char| !it.is_ascii_digit()).any(|it| it == COUNT.to_string());
        assert!(has_number && refusal.contains("--yes"), "{:?}: {refusal}", run.way);
        assert_eq!((run.change.count)(other, &run.name), Some(COUNT), "{:?}", run.way);
        assert_eq!(run.send(asked, &v5, true), Ok(()), "{:?}", run.way);
        run.has(other, None);
        run.finish(home);
    }
}

#[test]
fn no_way_in_needs_consent_if_nothing_waits() {
    let nodes = cluster(1, "quorum");
    let (node, v5) = (&nodes[0], Api::admin(&nodes[0]));
    for run in runs().into_iter().filter(|run| run.change.can_be_empty && !matches!(run.way, Counting(_) | Apply(""))) {
        (run.change.create)(node, &run.name);
        assert_eq!(run.send(node, &v5, false), Ok(()), "{:?}", run.way);
        run.finish(node);
    }
}

/// The node that lacks a quorum has seen all things empty, and the others have accepted data for them since then. A ban is
/// stored, but keeps its session.
#[test]
fn no_way_in_deletes_anything_without_a_quorum() {
    let (mut nodes, runs) = (cluster(3, "quorum"), runs());
    runs.iter().for_each(|run| (run.change.create)(&nodes[2], &run.name));
    is_healthy(&nodes);
    nodes[2].kill();
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[&nodes[2]]);
    runs.iter().for_each(|run| run.fill(&nodes[0]));
    nodes[..2].iter_mut().for_each(Node::kill);
    nodes[2].start();
    let (stale, v5) = (&nodes[2], &Api::admin(&nodes[2]));
    std::thread::scope(|scope| {
        for run in &runs {
            scope.spawn(move || {
                let refusal = run.send(stale, v5, true).expect_err(&format!("{:?} needs no quorum", run.way));
                // This node has not seen the removal of the rules.
                let causes = ["quorum", "majority", "a rule or action that is removed"];
                assert!(causes.iter().any(|cause| refusal.contains(cause)), "{:?}: {refusal}", run.way);
            });
        }
    });
    nodes[..2].iter_mut().for_each(|node| _ = node.start());
    is_healthy(&nodes);
    // This change passes the Raft log and the records behind all that the node may have stored.
    nodes[2].ctl(&["banned", "add", "clientid", "last"]).ok();
    for run in &runs {
        nodes.iter().for_each(|node| run.has(node, Some(COUNT)));
    }
    assert!(!get(&nodes[0], "settings/history").to_string().contains("expiry"));
}

#[test]
fn messages_in_flight_wait_and_those_of_clean_sessions_and_served_groups_do_not() {
    for durability in ["quorum", "memory"] {
        let node = &cluster(1, durability)[0];
        let mut clients = [node.connect("silent").expiry(600).open(), node.client("clean")];
        for client in &mut clients {
            client.subscribe("t/#", 1).acknowledge_by_hand();
        }
        publish(node, "t");
        clients.iter_mut().for_each(|client| (0..COUNT).for_each(|_| _ = client.message()));
        assert_eq!(node.ctl(&["clients", "kick", "clean"]).ok(), "ok");
        node.ctl(&["clients", "kick", "silent"]).has("7 waiting messages are deleted").fails();
        clients.into_iter().for_each(|client| client.reset());
        until_absent(node, "silent");
        assert_eq!(get(node, "clients?_gte_mqueue_len=7")[0]["clientid"], "silent");
        node.ctl(&["sessions", "end"]).has("with 7 queued messages").ok();
        node.ctl(&["clients", "kick", "silent"]).has("7 waiting messages are deleted").fails();

        node.client("publisher").retain("one", "x");
        node.ctl(&["retainer", "clean", "+"]).has("1 retained message is deleted").fails();
        assert_eq!(api(node, "DELETE retainer/topics/one?dry_run=true", Value::Null)["code"], 108);
        assert_eq!(node.ctl(&["retainer", "clean", "one"]).ok(), "Cleaned 1 retained messages");
        if durability == "quorum" {
            ["first", "second"].into_iter().for_each(|name| leave_session(node, name, "$share/g/jobs/#"));
            publish(node, "jobs");
            node.ctl(&["sessions", "end", "--clientid", "s"]).has("with 14 queued messages").ok();
            node.ctl(&["clients", "kick", "first"]).ok();
            until("one member is left", || count_in_session(node, "first").is_none());
            node.ctl(&["clients", "kick", "second"]).has("7 waiting messages").fails();
        }
    }
}

#[test]
fn a_lower_limit_in_a_file_needs_consent_too() {
    let node = &cluster(1, "memory")[0];
    leave_session(node, "away", "t/#");
    publish(node, "t");
    node.ctl(&["conf", "set", "zone.external.force_shutdown_policy=7|0MB", "--dry-run"]).ok();
    node.set("zone.external.force_shutdown_policy", "6|0MB");
    node.signal("HUP");
    node.logs("7 waiting messages are deleted");
    node.ctl(&["conf", "reload"]).has("7 waiting messages are deleted").fails();
    assert_eq!(count_in_session(node, "away"), Some(COUNT));
    node.ctl(&["conf", "reload", "--yes"]).ok();
    until("the session has ended", || count_in_session(node, "away").is_none());
}

#[test]
fn a_lower_limit_in_the_rules_file_needs_consent() {
    let (node, receiver) = (&cluster(1, "memory")[0], Receiver::start());
    receiver.answer_with(503);
    let write = |ttl: &str| {
        let action =
            json!({"id": "post", "name": "data_to_webserver", "params": {"$resource": "web", "request_ttl": ttl}});
        let rule = json!({"id": "r", "rawsql": r#"SELECT * FROM "t/#""#, "actions": [action]});
        let all =
            json!({"resources": [{"id": "web", "type": "web_hook", "config": {"url": receiver.url}}], "rules": [rule]});
        std::fs::write(node.root.join("etc/rules.json"), all.to_string()).unwrap();
    };
    write("1h");
    crate::plugins::configure(node, "emqx_rule_engine", "rule_engine.definitions = etc/rules.json\n");
    node.ctl(&["conf", "reload"]).ok();
    until("the rule runs", || api(node, "GET buffers/r%2Fpost", Value::Null)["data"][0].is_object());
    publish(node, "t");
    until("the records wait", || count_in_buffer(node, "r%2Fpost", "queued") == Some(COUNT));
    write("1s");
    node.ctl(&["conf", "reload", "--dry-run"]).has("7 records of the buffer r/post").ok();
    node.ctl(&["conf", "reload"]).has("7 records of the buffer r/post").has("--yes").fails();
    assert_eq!(count_in_buffer(node, "r%2Fpost", "queued"), Some(COUNT));
    node.ctl(&["conf", "reload", "--yes"]).ok();
    assert_eq!(get(node, "rules/r")["actions"][0]["params"]["request_ttl"], "1s");
    until("the records have expired", || count_in_buffer(node, "r%2Fpost", "queued").is_none());
    assert!(!crate::live::has_alarm(node, "rule_definitions"));
}

#[test]
fn a_lower_limit_of_the_web_hook_needs_consent_while_records_wait() {
    let (node, receiver) = (&cluster(1, "memory")[0], Receiver::start());
    receiver.answer_with(503);
    let (url, rule) = (format!("web.hook.url={}", receiver.url), r#"{"action": "on_message_publish", "topic": "t/#"}"#);
    node.ctl(&["conf", "set", &url, "web.hook.buffer_mode=memory", &format!("web.hook.rule.message.publish.1={rule}")])
        .ok();
    node.ctl(&["plugins", "load", "emqx_web_hook"]).ok();
    node.ctl(&["conf", "set", "web.hook.request_ttl=1h"]).ok();
    publish(node, "t");
    until("the records wait", || count_in_buffer(node, "web_hook", "queued") == Some(COUNT));
    node.ctl(&["conf", "set", "web.hook.request_ttl=2h"]).ok();
    node.ctl(&["conf", "set", "web.hook.request_ttl=1s"]).has("7 records of the buffer web_hook").fails();
    assert_eq!(count_in_buffer(node, "web_hook", "queued"), Some(COUNT));
    node.ctl(&["conf", "set", "web.hook.request_ttl=1s", "--yes"]).ok();
    until("the records have expired", || count_in_buffer(node, "web_hook", "queued").is_none());
}
