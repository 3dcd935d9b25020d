//! Parser for `acl_file`: access rules as Erlang terms, in the formats of EMQ X 4.4 and EMQX 5.

mod user_index;

use std::borrow::Cow;
use std::path::Path;

use config::Pattern;
use config::erlang_term::{self, Term};
use config::template::is_attribute_name;
use config::text_file::{self, Comments};
use model::access::rules::{ClientMatcher, Conditions, Field, Operations, Rule, Rules, Topics, unknown_placeholders};
use model::access::{AclSubject, Operation, QoS, Verdict};
pub use user_index::UserIndex;

/// Maximum number of regular expressions in a file. Each needs time to compile, and memory in each thread.
const PATTERNS_MAX: usize = 2_000;
/// The copy of a rule takes about as long as skipping this many rules.
const COPY_COST: usize = 32;
/// Number of rules for all clients and all topics with which each later rule is compared, for a warning.
const CATCH_ALL_RULES_MAX: usize = 16;

/// Contents of an `acl_file`.
#[derive(Debug, Default)]
pub struct RuleFile {
    pub rules: Rules,
    /// For each rule its line and its text: `acl.conf line 12: {deny,all}`.
    pub sources: Vec<String>,
    /// One warning for each rule that probably does not do what its author intended.
    pub warnings: Vec<String>,
    /// The whole text, with its comments.
    pub text: String,
    /// The index of `rules`, if many of them are for single users or for zones.
    pub index: Option<UserIndex>,
    /// True if a rule allows an ordinary topic, and the file does not end with `{allow, all}`.
    pub lists_allowed_topics: bool,
    pub denies_ordinary_topics: bool,
}

impl RuleFile {
    /// Returns the first rule that matches, with its zero-based number.
    #[inline]
    pub fn first_match(&self, who: &AclSubject<'_>, operation: Operation, topic: &str) -> Option<(usize, &Rule)> {
        let Some(index) = &self.index else { return self.rules.first_match(who, operation, topic) };
        let mut rules = index.numbers_for(who).map(|number| (number, &self.rules.0[number]));
        rules.find(|(_, rule)| rule.matches(who, operation, topic))
    }

    /// Returns the rules that may apply to a client, in their order.
    pub(crate) fn rules_for(&self, who: &AclSubject<'_>) -> Cow<'_, Rules> {
        let selects_few = |index: &&UserIndex| index.numbers_for(who).nth(self.rules.0.len() / COPY_COST).is_none();
        let Some(index) = self.index.as_ref().filter(selects_few) else { return Cow::Borrowed(&self.rules) };
        Cow::Owned(Rules(index.numbers_for(who).map(|number| self.rules.0[number].clone()).collect()))
    }

    /// Returns a digest of the rules that does not depend on comments and layout.
    pub fn digest(&self) -> String {
        use sha2::Digest as _;
        let rules = self.sources.iter().filter_map(|line| line.split_once(": {"));
        crate::passwords::hex(&rules.fold(sha2::Sha256::new(), |sum, (_, rule)| sum.chain_update(rule)).finalize())
    }
}

/// Reads an `acl_file`.
///
/// # Errors
/// One line for each fault, with its line number and the reason.
pub fn read(path: &Path) -> Result<RuleFile, String> {
    let shown = path.display();
    let text = text_file::read(path, Comments::Erlang).map_err(|e| format!("{shown}: {e}"))?;
    let name_file =
        |lines: Vec<String>| -> Vec<String> { lines.into_iter().map(|line| format!("{shown}: {line}")).collect() };
    let parsed = parse_rules(&text).map_err(|wrong| name_file(wrong).join("\n"))?;
    let file = path.file_name().map_or_else(|| shown.to_string(), |name| name.to_string_lossy().into_owned());
    let sources = parsed.sources.into_iter().map(|source| format!("{file} {source}")).collect();
    Ok(RuleFile { sources, warnings: name_file(parsed.warnings), ..parsed })
}

/// Parses the text of an ACL file that is not on the disk.
///
/// # Errors
/// One line for each fault, with its line number and the reason.
pub fn parse(text: &str) -> Result<RuleFile, Vec<String>> {
    let mut file = parse_rules(text)?;
    file.sources.iter_mut().for_each(|source| source.insert_str(0, "edited ACL "));
    Ok(file)
}

fn parse_rules(text: &str) -> Result<RuleFile, Vec<String>> {
    let terms = erlang_term::parse_lines(text)
        .map_err(|e| vec![format!("line {}, column {}: {}", e.line, e.column, e.what)])?;
    let (mut rules, mut sources, mut for_all) = (Vec::new(), Vec::new(), Vec::new());
    let (mut wrong, mut warnings, mut patterns) = (Vec::new(), Vec::new(), 0);
    for (line, term) in &terms {
        patterns += count_patterns(term);
        if patterns > PATTERNS_MAX {
            return Err(vec![format!("line {line}: a file has at most {PATTERNS_MAX} regular expressions")]);
        }
        match parse_rule(term) {
            Ok(rule) => {
                let doubts = rule.topics.iter().filter_map(topic_warning).chain(loose_syntax_warning(term));
                let doubts = doubts
                    .chain(name_placeholder_warning(&rule.clients))
                    .chain(unreachable_rule_warning(&rule, &for_all));
                warnings.extend(doubts.map(|doubt| format!("line {line}: {doubt}")));
                if for_all.len() < CATCH_ALL_RULES_MAX {
                    for_all.extend(catch_all_part(&rule));
                }
                rules.push(rule);
                sources.push(format!("line {line}: {term}"));
            }
            Err(why) => wrong.push(format!("line {line}: {why}")),
        }
    }
    if !wrong.is_empty() {
        return Err(wrong);
    }
    let allows_all = |rule: &Rule| rule.is_allowing() && rule.is_fallback() && rule.operations == Operations::Both;
    let denies = |rule: &Rule| rule.verdict == Verdict::Deny && !rule.topics.iter().all(Topics::are_reserved);
    Ok(RuleFile {
        index: UserIndex::new(&rules),
        lists_allowed_topics: rules.iter().any(Rule::is_allowing) && !rules.last().is_some_and(allows_all),
        denies_ordinary_topics: rules.iter().any(denies),
        rules: Rules(rules.into()),
        sources,
        warnings,
        text: text.to_owned(),
    })
}

/// Returns a rule for all clients with only that topic which matches all others.
fn catch_all_part(rule: &Rule) -> Option<Rule> {
    let matches_all = |topics: &&Topics| **topics == Topics::All || matches!(topics, Topics::Filter(it) if it == "#");
    let topics = rule.topics.iter().find(matches_all).filter(|_| rule.clients == ClientMatcher::All)?;
    Some(Rule { topics: vec![topics.clone()], ..rule.clone() })
}

fn count_patterns(term: &Term) -> usize {
    match term {
        Term::Tuple(parts) | Term::List(parts) => parts.iter().map(count_patterns).sum(),
        _ => usize::from(atom(term) == Some("re")),
    }
}

fn parse_rule(term: &Term) -> Result<Rule, String> {
    let form = "a rule is {allow, WHO, publish, [\"topic\"]}, with allow or deny, and publish, subscribe or pubsub";
    let Term::Tuple(parts) = term else { return Err(format!("{term} is no rule: {form}")) };
    let [verdict, who, rest @ ..] = parts.as_slice() else {
        return Err(format!("{term} is no rule: {form}"));
    };
    let verdict = match atom(verdict) {
        Some("allow") => Verdict::Allow,
        Some("deny") => Verdict::Deny,
        _ => return Err(format!("{verdict} is neither allow nor deny")),
    };
    let clients = parse_client_matcher(who)?;
    let ((operations, conditions), topics) = match rest {
        [] => ((Operations::Both, Conditions::default()), vec![Topics::All]),
        [operation, topics] => (parse_conditional_operation(operation)?, topic_list(topics)?),
        [_] => return Err(format!("the topics are missing: {form}")),
        _ => return Err(format!("there is too much in it: {form}")),
    };
    Ok(Rule { verdict, clients, operations, conditions, topics })
}

/// Reads an operation, which may have conditions as in EMQX 5: `{publish, [{qos, 1}, {retain, false}]}`.
fn parse_conditional_operation(term: &Term) -> Result<(Operations, Conditions), String> {
    let mut conditions = Conditions::default();
    let Term::Tuple(parts) = term else { return Ok((parse_operations(term)?, conditions)) };
    let wrong = || format!("{term} must be like {{publish, [{{qos, [0, 1]}}, {{retain, false}}]}}");
    let [operation, Term::List(list)] = parts.as_slice() else { return Err(wrong()) };
    for condition in list {
        let Term::Tuple(pair) = condition else { return Err(wrong()) };
        match pair.as_slice() {
            [name, Term::List(values)] if atom(name) == Some("qos") => {
                values.iter().try_for_each(|value| add_qos(&mut conditions, value)).ok_or_else(wrong)?;
            }
            [name, value] if atom(name) == Some("qos") => {
                add_qos(&mut conditions, value).ok_or_else(wrong)?;
            }
            [name, value] if atom(name) == Some("retain") => {
                conditions.retain = match atom(value) {
                    Some("true") => Some(true),
                    Some("false") => Some(false),
                    Some("all") => None,
                    _ => return Err(wrong()),
                };
            }
            _ => return Err(wrong()),
        }
    }
    Ok((parse_operations(operation)?, conditions))
}

fn add_qos(conditions: &mut Conditions, value: &Term) -> Option<()> {
    let Term::Integer(qos) = value else { return None };
    conditions.add_qos(QoS::from_bits(u8::try_from(*qos).ok()?)?);
    Some(())
}

fn parse_operations(term: &Term) -> Result<Operations, String> {
    match atom(term) {
        Some("publish") => Ok(Operations::Publish),
        Some("subscribe") => Ok(Operations::Subscribe),
        Some("receive") => Ok(Operations::Receive),
        // The EMQ X 4.x manual sometimes writes `all` for `pubsub`; EMQX 5 always does.
        Some("pubsub" | "all") => Ok(Operations::Both),
        _ => Err(format!("{term} is none of publish, subscribe, pubsub and receive")),
    }
}

fn parse_client_matcher(term: &Term) -> Result<ClientMatcher, String> {
    let known = "WHO is all, anonymous, {user, \"name\"}, {client, \"id\"}, {zone, \"name\"}, {client_attr, \"name\", \"value\"}, {ipaddr, \"10.0.0.0/8\"}, {ipaddrs, [\"10.0.0.1\"]}, {'not', WHO}, {'and', [WHO]} or {'or', [WHO]}";
    let parts = match term {
        Term::Atom(all) if all == "all" => return Ok(ClientMatcher::All),
        Term::Atom(word) if word == "anonymous" => return Ok(ClientMatcher::Anonymous),
        Term::Tuple(parts) => parts,
        _ => return Err(format!("{term} names nobody: {known}")),
    };
    if let [kind, name, value] = parts.as_slice()
        && atom(kind) == Some("client_attr")
    {
        let valid = text(name).filter(|name| is_attribute_name(name));
        let name =
            valid.ok_or_else(|| format!("{name} must be a text of letters, digits, - and _ in double quotes"))?;
        return parse_value_matcher(Field::Attribute(name), value);
    }
    let [kind, value] = parts.as_slice() else { return Err(format!("{term} names nobody: {known}")) };
    let list = |each: fn(&Term) -> Result<ClientMatcher, String>| match value {
        Term::List(list) => list.iter().map(each).collect::<Result<Vec<_>, _>>(),
        _ => Err(format!("{value} must be a list, in brackets")),
    };
    Ok(match atom(kind) {
        Some("client" | "clientid" | "user" | "username") if atom(value) == Some("all") => ClientMatcher::All,
        Some("client" | "clientid") => parse_value_matcher(Field::ClientId, value)?,
        Some("user" | "username") => parse_value_matcher(Field::Username, value)?,
        Some("zone") => {
            ClientMatcher::Zone(text(value).ok_or_else(|| format!("{value} must be a text in double quotes"))?)
        }
        Some("ipaddr") => parse_network(value)?,
        Some("ipaddrs") => ClientMatcher::Or(list(parse_network)?),
        Some("and") => ClientMatcher::And(list(parse_client_matcher)?),
        Some("or") => ClientMatcher::Or(list(parse_client_matcher)?),
        Some("not") => ClientMatcher::Not(Box::new(parse_client_matcher(value)?)),
        _ => return Err(format!("{term} names nobody: {known}")),
    })
}

/// Reads the text that a field must be, or `{re, "…"}`.
fn parse_value_matcher(field: Field, term: &Term) -> Result<ClientMatcher, String> {
    let quoted = |term: &Term| text(term).ok_or_else(|| format!("{term} must be a text in double quotes"));
    if let Term::Tuple(parts) = term
        && let [kind, pattern] = parts.as_slice()
        && atom(kind) == Some("re")
    {
        return Ok(ClientMatcher::Pattern(field, Pattern::new(&quoted(pattern)?)?));
    }
    Ok(match field {
        Field::ClientId => ClientMatcher::Client(quoted(term)?),
        Field::Username => ClientMatcher::User(quoted(term)?),
        Field::Attribute(name) => ClientMatcher::Attribute(name, quoted(term)?),
    })
}

fn parse_network(term: &Term) -> Result<ClientMatcher, String> {
    let network = text(term).and_then(|text| ClientMatcher::parse_network(&text));
    network.ok_or_else(|| format!("{term} is no IP address and no network such as \"10.0.0.0/8\""))
}

fn topic_list(term: &Term) -> Result<Vec<Topics>, String> {
    match term {
        Term::Atom(all) if all == "all" => Ok(vec![Topics::All]),
        Term::List(list) => list.iter().map(parse_topics).collect(),
        single => Ok(vec![parse_topics(single)?]),
    }
}

fn parse_topics(term: &Term) -> Result<Topics, String> {
    let wrong = || format!("{term} is no topic: it must be a text in double quotes or {{eq, \"text\"}}");
    match term {
        Term::Tuple(parts) => match parts.as_slice() {
            [eq, exact] if atom(eq) == Some("eq") => text(exact).map(Topics::Exact).ok_or_else(wrong),
            _ => Err(wrong()),
        },
        _ => text(term).map(|text| Topics::parse(&text)).ok_or_else(wrong),
    }
}

/// Returns a warning if the topics of a rule are not a list. Manuals use that form, so it is accepted here.
fn loose_syntax_warning(rule: &Term) -> Option<String> {
    let Term::Tuple(parts) = rule else { return None };
    let is_single = !matches!(parts.get(3)?, Term::List(_) | Term::Atom(_));
    is_single.then(|| format!("{rule} is accepted, with the topic read as a list of one. EMQX refuses it as it stands"))
}

/// Returns a warning if the rule can never match: it has no topic, or follows a catch-all rule with the opposite verdict.
fn unreachable_rule_warning(rule: &Rule, earlier: &[Rule]) -> Option<String> {
    if rule.topics.is_empty() {
        return Some("the list of topics is empty, so the rule never applies".to_owned());
    }
    // The filter `#` leaves out the topics that begin with `$`.
    let is_plain = |topics: &Topics| matches!(topics, Topics::Filter(it) | Topics::Exact(it) if !it.starts_with('$'));
    let covers = |it: &Rule| {
        let has_wildcard = it.topics.iter().any(|topics| matches!(topics, Topics::Filter(it) if it == "#"));
        let is_for_all =
            [Operations::Both, rule.operations].contains(&it.operations) && it.conditions == Conditions::default();
        is_for_all && (it.topics == [Topics::All] || (has_wildcard && rule.topics.iter().all(is_plain)))
    };
    let last = earlier.iter().find(|it| it.clients == ClientMatcher::All && covers(it))?;
    let word = if last.verdict == Verdict::Allow { "allow" } else { "deny" };
    (last.verdict != rule.verdict)
        .then(|| format!("the rule never applies, as {{{word}, all}} comes first. Move it above that rule"))
}

/// Returns a warning if the topic contains a placeholder or a wildcard that does not work there.
fn topic_warning(topics: &Topics) -> Option<String> {
    let has_placeholder = |text: &str| ["${", "%c", "%u"].iter().any(|start| text.contains(start));
    let filter = match topics {
        Topics::Filter(text) | Topics::Exact(text) if text.starts_with("$share/") || text.starts_with("$queue/") => {
            return Some(format!(
                "\"{text}\" matches no shared subscription: name its filter without the prefix and the group"
            ));
        }
        Topics::Exact(text) if text.starts_with(' ') => {
            return Some(format!("\"{text}\" means a topic that begins with a space: eq takes only one"));
        }
        Topics::Filter(filter) => filter,
        Topics::Exact(text) if has_placeholder(text) => {
            return Some(format!("\"{text}\" means the text itself: placeholders do not work behind eq"));
        }
        _ => return None,
    };
    if let Some(unknown) = unknown_placeholders(filter).first() {
        return Some(format!(
            "\"{filter}\" means the text {unknown} itself: topics know ${{clientid}}, ${{username}}, ${{cert_common_name}}, ${{zone}} and ${{client_attrs.NAME}}"
        ));
    }
    filter.split('/').find_map(|level| match level {
        "%c" | "%u" => None,
        "%cida" | "%cna" => Some(format!(
            "\"{filter}\" matches no topic: clients have no aliases here. Use %c or %u instead of {level}"
        )),
        _ if level.contains("%c") || level.contains("%u") => Some(format!(
            "\"{filter}\" means the text {level} itself: only a whole level %c stands for the client id, and %u for the user name"
        )),
        _ if level.len() > 1 && level.contains(['+', '#']) => {
            Some(format!("\"{filter}\" matches no topic: a wildcard must be a whole level"))
        }
        _ => None,
    })
}

/// Returns a warning if the name of a user or a client looks like a placeholder.
fn name_placeholder_warning(clients: &ClientMatcher) -> Option<String> {
    match clients {
        ClientMatcher::Client(name) | ClientMatcher::User(name) | ClientMatcher::Attribute(_, name) => {
            (name.contains("${") || ["%c", "%u"].contains(&name.as_str()))
                .then(|| format!("\"{name}\" means the text itself: placeholders work only in topics"))
        }
        ClientMatcher::And(all) | ClientMatcher::Or(all) => all.iter().find_map(name_placeholder_warning),
        ClientMatcher::Not(others) => name_placeholder_warning(others),
        ClientMatcher::All
        | ClientMatcher::Anonymous
        | ClientMatcher::Zone(_)
        | ClientMatcher::Network(..)
        | ClientMatcher::Pattern(..) => None,
    }
}

fn atom(term: &Term) -> Option<&str> {
    if let Term::Atom(atom) = term { Some(atom) } else { None }
}

fn text(term: &Term) -> Option<String> {
    match term {
        Term::Text(text) => Some(text.clone()),
        Term::Binary(bytes) => String::from_utf8(bytes.clone()).ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use model::access::{AclSubject, Attributes, Operation};

    use super::*;

    fn read_rules(text: &str) -> Vec<Rule> {
        parse_rules(text).unwrap_or_else(|why| panic!("{text}: {why:?}")).rules.0.to_vec()
    }

    #[test]
    fn the_shipped_file_and_every_form_of_a_rule_can_be_read() {
        let shipped = include_str!("../../../release/etc/acl.conf");
        assert_eq!(read_rules(shipped).len(), 2);
        assert_eq!(parse_rules(shipped).unwrap().warnings, [""; 0]);
        let all = "{deny, {'and', [{client, \"a\"}, {ipaddrs, [\"10.0.0.0/8\", \"::1\"]}]}, publish, [{eq, \"#\"}, <<\"x\">>]}.";
        assert_eq!(read_rules(all).len(), 1);
    }

    /// These forms are from the manual of 4.x and from EMQX 5.
    #[test]
    fn rules_in_other_notations_are_accepted_and_a_topic_without_a_list_causes_a_warning() {
        let cases = [
            ("{allow, {clientid, \"a\"}, subscribe, [\"t\"]}.", "{allow, {client, \"a\"}, subscribe, [\"t\"]}."),
            ("{deny, {username, <<\"a\">>}, publish, [\"t\"]}.", "{deny, {user, \"a\"}, publish, [\"t\"]}."),
            ("{allow, {username, all}, all, [\"t\"]}.", "{allow, all, pubsub, [\"t\"]}."),
            ("{allow, all, subscribe, \"t/#\"}.", "{allow, all, subscribe, [\"t/#\"]}."),
            ("{allow, all, subscribe, <<\"t\">>}.", "{allow, all, subscribe, [\"t\"]}."),
            ("{deny, all, subscribe, {eq, \"#\"}}.", "{deny, all, subscribe, [{eq, \"#\"}]}."),
            ("{allow, {'or', [{clientid, \"a\"}]}}.", "{allow, {'or', [{client, \"a\"}]}}."),
        ];
        for (one, other) in cases {
            assert_eq!(read_rules(one), read_rules(other), "{one}");
            let told = parse_rules(&format!("\n{one}")).unwrap().warnings.concat();
            let is_warned = told.starts_with("line 2: ") && told.contains(" is accepted, with ");
            assert!(if one.contains('[') { told.is_empty() } else { is_warned }, "{told}");
            assert_eq!(parse_rules(other).unwrap().warnings, [""; 0], "{other}");
        }
    }

    #[test]
    fn rules_may_test_attributes_and_regular_expressions() {
        let text = r#"
            {allow, {username, {re, "^dashboard$"}}, subscribe, ["$SYS/#"]}.
            {allow, {'and', [{clientid, {re, "\\d"}}, {client_attr, "role", "pump"}]}, all, ["eq a/#"]}.
            {allow, {client_attr, <<"role">>, {re, "^adm"}}, publish, all}.
            {deny, all, subscribe, all}.
            {allow, all, publish, ["open"]}."#;
        let file = parse_rules(text).unwrap();
        assert_eq!(file.warnings, [""; 0]);
        for (id, user, role, operation, topic, rule) in [
            ("c", Some("dashboard"), "", Operation::SUBSCRIBE, "$SYS/x", Some(0)),
            ("c", Some("dashboard2"), "", Operation::SUBSCRIBE, "$SYS/x", Some(3)),
            ("c7x", None, "pump", Operation::SUBSCRIBE, "a/#", Some(1)),
            ("c7x", None, "pump", Operation::PUBLISH, "a/b", None),
            ("c", None, "pump", Operation::SUBSCRIBE, "a/#", Some(3)),
            ("c", None, "admin", Operation::PUBLISH, "$x", Some(2)),
        ] {
            let mut attributes = Attributes::default();
            attributes.insert("role", role).unwrap();
            let who = AclSubject { attributes: &attributes, ..AclSubject::new(id, user, ([10, 0, 0, 1], 1).into()) };
            assert_eq!(file.rules.first_match(&who, operation, topic).map(|(at, _)| at), rule, "{id} {topic}");
        }
        let many = "{allow, {user, {re, \"a\"}}}.\n".repeat(PATTERNS_MAX + 1);
        assert_eq!(parse_rules(&many).unwrap_err(), ["line 2001: a file has at most 2000 regular expressions"]);
    }

    #[test]
    fn rules_may_depend_on_qos_and_the_retain_flag() {
        let mut conditions = Conditions::default();
        conditions.add_qos(QoS::AtMostOnce);
        conditions.retain = Some(true);
        conditions.add_qos(QoS::ExactlyOnce);
        for text in ["[{qos, [0, 2]}, {retain, true}]", "[{qos, 0}, {qos, 2}, {retain, true}]"] {
            let rule = read_rules(&format!("{{deny, all, {{publish, {text}}}, [\"#\"]}}."));
            assert_eq!((rule[0].operations, rule[0].conditions), (Operations::Publish, conditions), "{text}");
        }
        let all = read_rules("{deny, all, {all, [{retain, all}]}, [\"#\"]}.");
        assert_eq!(all, read_rules("{deny, all, pubsub, [\"#\"]}."));
    }

    #[test]
    fn each_wrong_rule_is_reported_with_its_line_and_the_reason() {
        let cases = [
            ("{allow}.", "{allow} is no rule: a rule is {allow, WHO, "),
            ("allow.", "allow is no rule"),
            ("{may, all}.", "may is neither allow nor deny"),
            ("{allow, {ipaddr, \"10.0.0.300\"}, pubsub, [\"#\"]}.", "\"10.0.0.300\" is no IP address"),
            ("{allow, {ipaddr, \"10.0.0.0/33\"}}.", "\"10.0.0.0/33\" is no IP address"),
            ("{allow, {ipaddrs, \"10.0.0.1\"}}.", "\"10.0.0.1\" must be a list"),
            ("{deny, all, pubsub, [x]}.", "x is no topic"),
            ("{deny, all, write, [\"x\"]}.", "write is none of publish, subscribe, pubsub and receive"),
            ("{deny, all, {publish, [{qos, 3}]}, [\"x\"]}.", "{publish,[{qos,3}]} must be like"),
            ("{deny, all, {publish, [{retained, true}]}, [\"x\"]}.", "{publish,[{retained,true}]} must be like"),
            ("{deny, all, publish}.", "the topics are missing"),
            ("{allow, {clientname, \"a\"}}.", "{clientname,\"a\"} names nobody: WHO is all, "),
            ("{allow, {user, dashboard}}.", "dashboard must be a text in double quotes"),
            (
                "{allow, {username, {re, \"(?<!a)b\"}}}.",
                "the regular expression \"(?<!a)b\" cannot be used: look-around",
            ),
            ("{allow, {client_attr, \"a.b\", \"c\"}}.", "\"a.b\" must be a text of letters"),
        ];
        for (wrong, reason) in cases {
            let text = format!("%% rules\n\n{{allow, all, publish, [\"a\"]}}.\n  {wrong}\n{{allow, all}}.\n");
            let told = parse_rules(&text).unwrap_err();
            assert!(told.len() == 1 && told[0].starts_with(&format!("line 4: {reason}")), "{told:?}");
        }
        let two = parse_rules("{a, b}.\n{allow,\n all}.\n{c, d}.").unwrap_err();
        assert_eq!(two, ["line 1: a is neither allow nor deny", "line 4: c is neither allow nor deny"]);
        assert!(parse_rules("{allow, all}.\n{").unwrap_err()[0].starts_with("line 2, column 2: "));
    }

    #[test]
    fn placeholders_that_do_not_work_cause_a_warning() {
        let warned = |topic: &str| {
            let text = format!("\n{{allow, all, publish, [\"ok/%c/%u\", \"{topic}\"]}}.");
            parse_rules(&text).unwrap().warnings.concat()
        };
        for topic in ["a/%cida", "%cna/#"] {
            let told = warned(topic);
            assert!(told.starts_with("line 2: ") && told.contains("matches no topic"), "{told}");
        }
        for topic in ["dev-%c", "a/%u_x", "a/dev-${client_id}/#", "${peerhost}", "eq a/%c"] {
            assert!(warned(topic).contains("means the text "), "{topic}");
        }
        for topic in ["%c", "a/%u/#", "100%/x", "$SYS/#", "a/$b", "a/x${clientid}/#", "${client_attrs.a}", "eq #"] {
            assert_eq!(warned(topic), "", "{topic}");
        }
        assert!(warned("a/b#").contains("a wildcard must be a whole level"));
        assert!(warned("$share/g/a").contains("matches no shared subscription"));
        assert!(warned("eq  a").contains("begins with a space"));
        let by_name = parse_rules("{deny, {'or', [{user, \"${username}\"}]}}.").unwrap().warnings.concat();
        assert!(by_name.contains("placeholders work only in topics"), "{by_name}");
    }

    #[test]
    fn a_rule_that_never_applies_causes_a_warning() {
        let warned = |text: &str| parse_rules(text).unwrap().warnings.concat();
        let late = warned("{allow, all}.\n{deny, all, publish, [\"a\"]}.");
        assert!(late.starts_with("line 2: the rule never applies, as {allow, all} comes first"), "{late}");
        let behind = |rule: &str| warned(&format!("{{allow, all, publish, [\"#\"]}}.\n{rule}"));
        assert!(behind("{deny, all, publish, [\"a\"]}.").contains("the rule never applies"));
        assert_eq!(behind("{deny, all, pubsub, [\"a\"]}.\n{deny, all, publish, [\"$SYS/#\"]}.\n{deny, all}."), "");
        assert!(warned("{deny, all, publish, []}.").contains("the list of topics is empty"));
        assert_eq!(warned("{allow, {user, \"a\"}}.\n{deny, all}.\n{deny, all}."), "");
    }
}
