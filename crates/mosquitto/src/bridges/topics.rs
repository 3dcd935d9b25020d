//! The lines `topic PATTERN [DIRECTION [QOS [LOCAL-PREFIX [REMOTE-PREFIX]]]]` of a bridge.

use mqtt::topic::valid_filter;

use super::block::BridgeBlock;
use crate::conf::Line;

const EMPTY: &str = "\"\"";

struct Topic<'a> {
    line: &'a Line,
    pattern: &'a str,
    direction: &'static str,
    qos: u8,
    local_prefix: &'a str,
    remote_prefix: &'a str,
}

pub(super) fn convert(bridge: &mut BridgeBlock<'_>) {
    let lines = bridge.take_all("topic");
    if lines.is_empty() {
        bridge.refuse(bridge.head(), "the connection has no topic");
    }
    let mut topics: Vec<_> =
        lines.into_iter().filter_map(|line| Topic::parse(line).map_err(|why| bridge.refuse(line, why)).ok()).collect();
    // Mosquitto maps a message by the first matching line that has a prefix, and our bridges by the first matching entry.
    topics.sort_by_key(|topic| topic.local_prefix.is_empty() && topic.remote_prefix.is_empty());
    for (number, topic) in (1_usize..).zip(topics) {
        let Topic { line, pattern, direction, qos, local_prefix, remote_prefix } = topic;
        let fields = [
            ("filter", pattern),
            ("direction", direction),
            ("qos", &qos.to_string()),
            ("local_prefix", local_prefix),
            ("remote_prefix", remote_prefix),
        ];
        for (field, value) in fields.into_iter().filter(|(_, value)| !value.is_empty()) {
            bridge.set(&format!("topic.{number}.{field}"), value, line);
        }
        if direction != "out" && [local_prefix, pattern].concat().split('/').next() == Some("$SYS") {
            let text = "incoming messages to $SYS are dropped, as only the cluster publishes there: add a local prefix";
            bridge.out.note(&line.place, text);
        }
    }
}

impl<'a> Topic<'a> {
    fn parse(line: &'a Line) -> Result<Topic<'a>, &'static str> {
        if line.value.contains(char::is_control) {
            return Err("the line has a tab or another control character, but only spaces separate the words of topic");
        }
        let (pattern, rest) = split_pattern(&line.value);
        let mut words = rest.split(' ').filter(|word| !word.is_empty());
        let word = words.next().unwrap_or("out");
        let direction = ["out", "in", "both"].into_iter().find(|direction| direction.eq_ignore_ascii_case(word));
        // A comment may begin only after the direction.
        let mut words = words.take_while(|word| !word.starts_with('#'));
        let qos = words.next().unwrap_or("0").parse().ok().filter(|qos| *qos <= 2);
        let [pattern, local_prefix, remote_prefix] = [Some(pattern), words.next(), words.next()]
            .map(|word| word.filter(|word| *word != EMPTY).unwrap_or_default());
        let topic = Topic {
            line,
            pattern,
            direction: direction.ok_or("the direction of a topic must be out, in or both")?,
            qos: qos.ok_or("the direction of a topic must be followed by the QoS 0, 1 or 2")?,
            local_prefix,
            remote_prefix,
        };
        topic.check().map(|()| topic)
    }

    fn check(&self) -> Result<(), &'static str> {
        for prefix in [self.local_prefix, self.remote_prefix] {
            if prefix.is_empty() && self.pattern.is_empty() {
                return Err("a topic with an empty pattern needs both prefixes");
            }
            if prefix.contains(['+', '#']) || !valid_filter(&[prefix, self.pattern].concat(), None) {
                return Err("each prefix must be free of wildcards, and give a topic filter together with the pattern");
            }
        }
        // Here the bridge would get all messages of the filter, and not just its share.
        let local = [self.local_prefix, self.pattern].concat();
        if self.direction != "in" && ["$share/", "$queue/", "$exclusive/"].iter().any(|start| local.starts_with(start))
        {
            return Err("the local filter of an outgoing topic cannot begin with $share/, $queue/ or $exclusive/");
        }
        Ok(())
    }
}

/// Returns the pattern and the rest of the line. Since Mosquitto 2.1, quotes enclose a pattern that has spaces.
fn split_pattern(value: &str) -> (&str, &str) {
    let quoted = value.strip_prefix('"').and_then(|rest| rest.split_once('"'));
    quoted.filter(|(pattern, _)| pattern.contains(' ')).or_else(|| value.split_once(' ')).unwrap_or((value, ""))
}
