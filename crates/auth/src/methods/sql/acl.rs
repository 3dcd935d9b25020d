//! ACL entries in the rows of a table.

use connectors::sql::Value;
use model::access::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};
use model::access::{QoS, Verdict};

/// Converts rows to rules. The last row becomes the first rule, as in 4.4: users rely on this order when rows conflict.
///
/// # Errors
/// A row is invalid. Because that row might deny the operation, all rows are rejected.
pub(crate) fn rules_from_rows(rows: &[Vec<Value>]) -> Result<Rules, String> {
    rows.iter().rev().map(|row| rule_from_row(row)).collect::<Result<_, _>>().map(Rules)
}

fn rule_from_row(row: &[Value]) -> Result<Rule, String> {
    let [allow, ipaddr, username, client_id, access, topic, more @ ..] = row else {
        return Err("it must return allow, ipaddr, username, clientid, access and topic".into());
    };
    let wrong = |column: &str, value: &Value, expected: &str| {
        Err(format!("a row has {column} = {value}, which must be {expected}"))
    };
    let verdict = match allow.number() {
        Some(1) => Verdict::Allow,
        Some(0) => Verdict::Deny,
        _ => return wrong("allow", allow, "1 (allow) or 0 (deny)"),
    };
    let operations = match access.number() {
        Some(1) => Operations::Subscribe,
        Some(2) => Operations::Publish,
        Some(3) => Operations::Both,
        _ => return wrong("access", access, "1 (subscribe), 2 (publish) or 3 (both)"),
    };
    let Some(filter) = topic.text("topic")? else { return wrong("topic", topic, "a topic filter") };
    let mut conditions = Conditions::default();
    match more {
        [] => {}
        [qos, retain] => {
            if parse_conditions(qos, retain, &mut conditions).is_none() {
                return Err(format!(
                    "a row has qos = {qos} and retain = {retain}, which must be like 1 or \"0,1\", and 0 or 1"
                ));
            }
        }
        _ => return Err("behind topic it may return qos and retain, and nothing else".into()),
    }
    let names = [ipaddr.text("ipaddr")?, username.text("username")?, client_id.text("clientid")?];
    let clients = match names.each_ref().map(Option::as_deref) {
        [None, None, None] => return Err("a row has neither ipaddr nor username nor clientid".into()),
        [_, Some("$all"), _] => ClientMatcher::All,
        columns => {
            let [address, username, client_id] = columns.map(|text| text.filter(|text| !text.is_empty()));
            let mut all = Vec::new();
            if let Some(address) = address {
                match ClientMatcher::parse_network(address) {
                    Some(network) => all.push(network),
                    None => return wrong("ipaddr", ipaddr, "an address or a network such as 10.0.0.0/8"),
                }
            }
            all.extend(username.map(|name| ClientMatcher::User(name.to_owned())));
            all.extend(client_id.map(|id| ClientMatcher::Client(id.to_owned())));
            ClientMatcher::And(all)
        }
    };
    Ok(Rule { verdict, clients, operations, conditions, topics: vec![Topics::parse(&filter)] })
}

/// Reads the QoS and the retain flag that a row applies to. NULL and the empty text stand for any.
fn parse_conditions(qos: &Value, retain: &Value, conditions: &mut Conditions) -> Option<()> {
    let mut add = |qos: i64| {
        conditions.add_qos(QoS::from_bits(u8::try_from(qos).ok()?)?);
        Some(())
    };
    match qos {
        Value::Null => {}
        Value::Text(list) if list.is_empty() => {}
        Value::Text(list) if list.contains([',', ' ']) => {
            list.split(',').try_for_each(|qos| add(qos.trim().parse().ok()?))?
        }
        qos => add(qos.number()?)?,
    }
    conditions.retain = match retain {
        Value::Null => None,
        Value::Text(text) if text.is_empty() => None,
        retain => Some(retain.number().filter(|number| matches!(number, 0 | 1))? == 1),
    };
    Some(())
}

#[cfg(test)]
mod tests {
    use model::access::{AclSubject, Operation};

    use super::*;

    /// Reads columns separated by blanks: `-` is NULL, `''` the empty text, `_` a blank.
    fn row(text: &str) -> Vec<Value> {
        let value = |word: &str| match word {
            "-" => Value::Null,
            "''" => Value::Text(String::new()),
            word => word.parse().map_or_else(|_| Value::Text(word.replace('_', " ")), Value::Integer),
        };
        text.split(' ').map(value).collect()
    }

    fn decide(rows: &[&str], operation: Operation, topic: &str) -> Result<Option<Verdict>, String> {
        let rows: Vec<_> = rows.iter().map(|text| row(text)).collect();
        let client = AclSubject::new("c", Some("u"), "10.1.2.3:1".parse().unwrap());
        Ok(rules_from_rows(&rows)?.first_match(&client, operation, topic).map(|(_, rule)| rule.verdict))
    }

    #[test]
    fn the_last_row_that_fits_decides() {
        let (allow, deny) = (Ok(Some(Verdict::Allow)), Ok(Some(Verdict::Deny)));
        assert_eq!(decide(&["0 - u - 3 a", "1 - u - 3 a"], Operation::PUBLISH, "a"), allow);
        assert_eq!(decide(&["1 - u - 3 a", "0 - u - 3 a"], Operation::PUBLISH, "a"), deny);
        assert_eq!(decide(&["1 - u - 3 a", "0 - u - 3 b"], Operation::PUBLISH, "a"), allow);
        assert_eq!(decide(&[], Operation::PUBLISH, "a"), Ok(None));
    }

    #[test]
    fn all_columns_of_a_row_must_fit() {
        for (text, operation, topic, fits) in [
            ("1 - u - 1 a", Operation::SUBSCRIBE, "a", true),
            ("1 - u - 1 a", Operation::PUBLISH, "a", false),
            ("1 - u - 2 a", Operation::SUBSCRIBE, "a", false),
            ("1 - other - 3 a", Operation::PUBLISH, "a", false),
            ("1 '' u '' 3 a", Operation::PUBLISH, "a", true),
            ("1 10.1.0.0/16 u c 3 a", Operation::PUBLISH, "a", true),
            ("1 10.1.2.3 - - 3 a", Operation::PUBLISH, "a", true),
            ("1 10.2.0.0/16 u c 3 a", Operation::PUBLISH, "a", false),
            ("1 - u other 3 a", Operation::PUBLISH, "a", false),
            ("1 10.2.0.1 $all other 3 a", Operation::PUBLISH, "a", true),
            ("1 '' '' '' 3 a", Operation::PUBLISH, "a", true),
            ("1 - u - 3 x/%u/%c/#", Operation::PUBLISH, "x/u/c/y", true),
            ("1 - u - 3 x/%u/%c/#", Operation::PUBLISH, "x/u/d/y", false),
            ("1 - u - 3 a/+", Operation::SUBSCRIBE, "a/#", false),
            ("1 - u - 3 eq_#", Operation::SUBSCRIBE, "a", false),
            ("1 - u - 3 eq_#", Operation::SUBSCRIBE, "#", true),
            ("1 - u - 3 a 0 -", Operation::PUBLISH, "a", true),
            ("1 - u - 3 a 1,2 -", Operation::PUBLISH, "a", false),
            ("1 - u - 3 a - 0", Operation::PUBLISH, "a", true),
            ("1 - u - 3 a '' 1", Operation::PUBLISH, "a", false),
        ] {
            let expected = Ok(fits.then_some(Verdict::Allow));
            assert_eq!(decide(&[text], operation, topic), expected, "{text} {operation:?} {topic}");
        }
    }

    #[test]
    fn one_row_without_sense_is_an_error() {
        for (text, cause) in [
            ("- - u - 3 a", "allow = NULL"),
            ("2 - u - 3 a", "allow = 2"),
            ("1 - u - 0 a", "access = 0"),
            ("1 - u - 4 a", "access = 4"),
            ("1 - u - pub a", "access = \"pub\""),
            ("1 here - - 3 a", "ipaddr = \"here\""),
            ("1 - - - 3 a", "neither"),
            ("1 - u - 3 -", "topic = NULL"),
            ("1.5 - u - 3 a", "allow = \"1.5\""),
            ("1 - u - 3", "must return"),
            ("1 - u - 3 a 3 -", "qos = 3"),
            ("1 - u - 3 a - 2", "retain = 2"),
            ("1 - u - 3 a 1", "behind topic"),
        ] {
            let why = decide(&[text, "1 - u - 3 a"], Operation::PUBLISH, "a").unwrap_err();
            assert!(why.contains(cause), "{text}: {why}");
        }
    }
}
