//! The SQL databases.

mod clickhouse;
mod mysql;
mod postgresql;
mod timescaledb;

use serde_json::{Value, json};

use super::story::Reading;
use super::{becomes, data, metric};
use crate::node::Node;
use crate::process::wait_for;
use crate::rules::bad_records::{gives_up_a_record, keeps_its_records};

/// Not UTF-8, and an escape of `bytea`. In hexadecimal digits: `5c783431ff0027`.
const BYTES: &[u8] = b"\\x41\xff\0'";

/// A resource. Each rule on it has its id as its topic, and makes a record of each `item` of a JSON array.
struct Resource<'a> {
    node: &'a Node,
    id: Value,
    action: &'static str,
}

impl<'a> Resource<'a> {
    fn new(node: &'a Node, kind: &str, action: &'static str, mut config: Value) -> Resource<'a> {
        // A time-out on a slow machine would write rows twice.
        config["request_timeout"] = "5m".into();
        Resource::as_given(node, kind, action, config)
    }

    fn as_given(node: &'a Node, kind: &str, action: &'static str, config: Value) -> Resource<'a> {
        Resource {
            node,
            id: data(node, "POST resources", json!({"type": kind, "config": config}))["id"].take(),
            action,
        }
    }

    fn rule(&self, id: &str, sql: &str) {
        self.selecting("FOREACH json_decode(payload) DO item, clientid", id, sql);
    }

    fn selecting(&self, select: &str, id: &str, sql: &str) {
        let params = json!({"$resource": self.id, "sql": sql, "batch_size": 1_000});
        let actions = json!([{"name": self.action, "params": params}]);
        data(
            self.node,
            "POST rules",
            json!({"id": id, "rawsql": format!("{select} FROM \"{id}\""), "actions": actions}),
        );
    }

    fn publish(&self, id: &str, items: Value) {
        self.node.client("device").publish(id, &items.to_string(), 1);
    }

    /// Waits for the numbers of delivered and of rejected records.
    #[track_caller]
    fn ends(&self, id: &str, expected: [usize; 2]) {
        becomes(json!(expected), || {
            let counts = json!(["success", "failed"].map(|name| metric(self.node, id, name)));
            if counts == json!(expected) { counts } else { json!([id, counts, metric(self.node, id, "last_error")]) }
        });
    }

    #[track_caller]
    fn fails(&self, id: &str, error: &str) {
        becomes(error.into(), || {
            Some(metric(self.node, id, "last_error"))
                .filter(|it| !it.to_string().contains(error))
                .unwrap_or(error.into())
        });
    }

    /// Writes the items as one batch of a new rule, of which the database refuses some.
    #[track_caller]
    fn write(&self, id: &str, sql: &str, items: Value, refused: usize) {
        self.rule(id, sql);
        self.publish(id, items.clone());
        self.ends(id, [items.as_array().unwrap().len() - refused, refused]);
    }

    #[track_caller]
    fn write_payload(&self, id: &str, sql: &str, payload: &[u8], refused: usize) {
        self.selecting("SELECT payload", id, sql);
        let mut device = self.node.client("device");
        device.send_publish(id, payload, 0, false, Vec::new());
        self.ends(id, [1 - refused, refused]);
    }

    /// Inserts equal rows with a column for each case: its type, its expression, the `item`, and the text that the database shows.
    fn write_cases(&self, cases: &[(&str, &str, Value, &str)], engine: &str, run: impl Fn(&str) -> String) {
        let (mut columns, mut values, mut item) = (Vec::new(), Vec::new(), json!({}));
        for (at, (kind, expression, value, _)) in cases.iter().enumerate() {
            columns.push(format!("c{at} {kind}"));
            values.push(expression.replace("${item", &format!("${{item.c{at}")));
            item[format!("c{at}")] = value.clone();
        }
        run(&format!("create table cases ({}) {engine}", columns.join(", ")));
        let sql = format!("-- it's ${{nothing}}\ninsert into cases /* ; */ values ({});\n", values.join(", "));
        self.write("cases", &sql, vec![item; 7].into(), 0);
        let row = Vec::from_iter(cases.iter().map(|case| case.3)).join("|");
        assert_eq!(Vec::from_iter(run("select * from cases").replace('\t', "|").lines()), [&row; 7]);
    }

    /// Writes 70,000 parameters to the table `wide`.
    fn write_wide_rows(&self, run: impl Fn(&str) -> String) {
        run(&format!("create table wide ({})", Vec::from_iter((0..700).map(|at| format!("c{at} int"))).join(",")));
        self.write(
            "wide",
            &format!("insert into wide values ({})", ["${item}"; 700].join(",")),
            (1..=100).collect(),
            0,
        );
        assert_eq!(run("select sum(c0 + c699) from wide"), "10100");
    }

    /// Records wait for their table, and follow a change of it. They also follow a corrected statement.
    fn write_to_a_changing_table(&self, run: impl Fn(&str) -> String, missing: &str, alter: &str) {
        self.rule("late", "insert into late (v) values (${item})");
        self.publish("late", json!([1]));
        self.fails("late", missing);
        run("create table late (v int)");
        self.ends("late", [1, 0]);
        run(alter);
        self.publish("late", json!(["two"]));
        self.ends("late", [2, 0]);

        self.rule("typo", "insert into laet (v) values (${item})");
        self.publish("typo", json!(["waited"]));
        self.fails("typo", missing);
        let mut actions = super::get(self.node, "rules/typo")["actions"].take();
        actions[0]["params"]["sql"] = "insert into late (v) values (${item})".into();
        data(self.node, "PUT rules/typo", json!({"actions": actions}));
        self.publish("typo", json!(["zero"]));
        self.ends("typo", [2, 0]);
        assert_eq!(run("select v from late order by v"), "1\ntwo\nwaited\nzero");
    }

    /// Commits wait for a standby until `release` is called. `sessions` counts those of the node, which may have 3.
    fn write_without_the_standby(&self, run: impl Fn(&str) -> String, sessions: &str, release: impl FnOnce()) {
        self.rule("waits", "insert into waits values (${item})");
        (0..12).for_each(|number| self.node.client(&format!("d{number}")).publish("waits", &format!("[{number}]"), 1));
        self.fails("waits", "synchronous standby");
        let retried = || metric(self.node, "waits", "retried").as_u64().unwrap();
        let before = retried();
        wait_for("another attempt", || retried() > before);
        // A session needs a moment to end behind its socket. The session of a waiting commit never ends.
        wait_for("at most 3 sessions", || run(sessions).parse::<usize>().unwrap() <= 3);
        release();
        self.ends("waits", [12, 0]);
        assert_eq!(run("select count(distinct n) from waits"), "12");
    }

    /// Only a row that is the cause of its failures becomes a dead letter, and it needs no other traffic for that. `trigger` makes a
    /// table refuse the rows that meet a condition, `before` or `after` their insert. `once` ends an insert that skips duplicates.
    fn blame_only_bad_rows(
        &self,
        run: impl Fn(&str) -> String,
        trigger: impl Fn(&str, &str, &str) -> String,
        once: &str,
    ) {
        for table in ["one", "every", "missing", "rising"] {
            self.rule(table, &format!("insert into t_{table} values (${{item}})"));
        }
        self.rule("quota", &format!("insert into t_quota values (${{record_id}}, ${{item}}) {once}"));
        run("create table t_one (v int); create table t_every (v int); create table t_rising (v int);
             create table t_quota (id char(24) primary key, v int)");
        run(&trigger("before", "t_one", "new.v < 0"));
        run(&trigger("before", "t_rising", "new.v <= (select max(v) from t_rising)"));
        for id in ["rising", "quota"] {
            self.publish(id, json!([5]));
            self.ends(id, [1, 0]);
        }
        run(&trigger("after", "t_quota", "true"));
        self.publish("rising", json!([4, 6]));
        self.publish("quota", json!([4]));
        self.publish("one", json!([1, -1, 2]));
        self.publish("every", json!([1]));
        self.ends("every", [1, 0]);
        run(&trigger("before", "t_every", "true"));
        data(self.node, "PUT rules/every", json!({"description": "edited in the outage"}));
        ["every", "missing"].into_iter().for_each(|id| self.publish(id, json!([2, 3])));

        gives_up_a_record(self.node, "one");
        self.ends("one", [2, 1]);
        gives_up_a_record(self.node, "rising");
        self.ends("rising", [2, 1]);
        ["every", "missing", "quota"].into_iter().for_each(|id| keeps_its_records(self.node, id));
        assert_eq!(run("select v from t_one order by v"), "1\n2", "a probe leaves no row");
        run("drop table t_every; create table t_every (v int); create table t_missing (v int)");
        self.ends("every", [3, 0]);
        self.ends("missing", [2, 0]);
    }

    /// Sends one row through a new resource with the default time limit.
    fn write_with_time_limit(&self, kind: &str, config: Value, id: &str, sql: &str) {
        let config = with(config, json!({"request_timeout": "5s"}));
        let resource = data(self.node, "POST resources", json!({"type": kind, "config": config}))["id"].take();
        Resource { id: resource, ..*self }.rule(id, sql);
        self.publish(id, json!([1]));
    }

    /// Two lanes update the rows of `counts` in opposite orders. The procedure `meet` waits until both have locked their first.
    fn write_into_a_deadlock(&self, run: impl Fn(&str) -> String, error: &str) {
        run("create table counts (k int primary key, n int); insert into counts values (1, 0), (2, 0), (3, 0)");
        self.rule("deadlock", "call meet(${item})");
        self.node.client("a").publish("deadlock", "[1, 2, 3]", 1);
        self.node.client("b").publish("deadlock", "[2, 1, 3]", 1);
        self.ends("deadlock", [6, 0]);
        self.fails("deadlock", error);
        assert_eq!(run("select n from counts"), "2\n2\n2");
    }
}

fn readings(lines: &str) -> Vec<Reading> {
    let pairs = lines.lines().filter_map(|line| line.split_once(['|', '\t']));
    pairs.map(|(id, celsius)| (id.to_owned(), celsius.parse().unwrap_or(0))).collect()
}

/// Reads a text in hexadecimal digits from each line.
fn from_hex(lines: &str) -> Vec<String> {
    let bytes =
        |line: &str| (0..line.len()).step_by(2).map(|at| u8::from_str_radix(&line[at..at + 2], 16).unwrap()).collect();
    lines.lines().map(|line| String::from_utf8(bytes(line)).unwrap()).collect()
}

fn with(mut config: Value, changes: Value) -> Value {
    config.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    config
}
