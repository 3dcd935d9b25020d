//! Evaluates the expressions of `mqtt.client_attrs` and `mqtt.clientid_override` for a client that wants to connect.

mod functions;

use std::net::IpAddr;

use config::Zone;
use config::expression::{Expression, Function, Node, Variable};
use model::access::{AttributeError, Attributes};

/// Maximum size of any value in an evaluation. A CONNECT is no longer.
const VALUE_BYTES_MAX: usize = u16::MAX as usize;

/// The facts that expressions can read.
#[derive(Clone, Copy)]
pub struct ClientFacts<'a> {
    pub client_id: &'a str,
    pub username: Option<&'a str>,
    pub common_name: Option<&'a str>,
    pub subject: Option<&'a str>,
    pub server_name: Option<&'a str>,
    pub peer: IpAddr,
    pub listener_port: u16,
    /// The listener's id, such as `mqtt:tcp:external`.
    pub listener: &'a str,
    pub protocol: &'a str,
    pub user_properties: &'a [(&'a str, &'a str)],
}

/// The results of the expressions of a zone.
#[derive(Debug, Default)]
pub struct Derived {
    pub attributes: Attributes,
    /// The client id that replaces the client's own.
    pub client_id: Option<String>,
}

/// A value in an evaluation. Texts are bytes, because a decoding may give bytes that a later call encodes again.
#[derive(Clone, Debug, PartialEq)]
enum Value {
    Text(Vec<u8>),
    Integer(i64),
    Boolean(bool),
    List(Vec<Value>),
}

/// The reason why an expression has no value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    /// The client lacks a variable.
    Unset,
    /// A function cannot use an argument.
    BadArgument,
    TooLarge,
}

struct Evaluation<'a> {
    client: &'a ClientFacts<'a>,
    zone: &'a str,
    attributes: &'a Attributes,
    /// True if a variable with a `/` was read.
    has_read_slash: bool,
}

/// Runs the expressions of a zone. One that fails or gives an empty text sets nothing. Returns `None` if a result is too
/// large; the client must then be refused, because it could otherwise get rid of an attribute by long names. It is also
/// refused if it evades the prefix of its client id by an empty user name, and brings the prefix of another.
pub fn derive(client: &ClientFacts<'_>, zone: &Zone) -> Option<Derived> {
    let mut derived = Derived::default();
    for (name, expression) in &zone.client_attrs {
        let (value, has_read_slash) = evaluate(expression, client, zone, &derived.attributes)?;
        let stored = match value {
            Some(value) if has_read_slash => derived.attributes.insert_untrusted(name, &value),
            Some(value) => derived.attributes.insert(name, &value),
            None => Ok(()),
        };
        if stored == Err(AttributeError::TooLarge) {
            return None;
        }
    }
    if let Some(expression) = &zone.clientid_override {
        derived.client_id = evaluate(expression, client, zone, &derived.attributes)?.0;
        let is_nameless = client.username.is_none_or(str::is_empty);
        if derived.client_id.is_none() && is_nameless && could_be_result(expression, client.client_id) {
            return None;
        }
    }
    Some(derived)
}

/// True if the expression joins values with fixed texts, and the client id contains all these texts.
fn could_be_result(expression: &Expression, client_id: &str) -> bool {
    let Node::Call(Function::Concat, arguments) = &expression.root else { return false };
    let parts = if let [Node::List(parts)] = &arguments[..] { &parts[..] } else { &arguments[..] };
    let texts = || parts.iter().filter_map(|part| if let Node::Text(text) = part { Some(text.as_str()) } else { None });
    texts().any(|text| !text.is_empty()) && texts().all(|text| client_id.contains(text))
}

/// Returns the text of an expression, if it has one, and whether it has read a `/`. `None` if a value is too large.
fn evaluate(
    expression: &Expression,
    client: &ClientFacts<'_>,
    zone: &Zone,
    attributes: &Attributes,
) -> Option<(Option<String>, bool)> {
    let mut evaluation = Evaluation { client, zone: &zone.name, attributes, has_read_slash: false };
    let text = match evaluation.value(&expression.root).and_then(|value| value.to_text()) {
        Ok(text) => Some(text).filter(|text| !text.is_empty() && !text.contains('\0')),
        Err(Failure::TooLarge) => return None,
        Err(cause) => {
            tracing::debug!(
                clientid = client.client_id,
                expression = expression.text,
                ?cause,
                "an expression has no value"
            );
            None
        }
    };
    Some((text, evaluation.has_read_slash))
}

impl Evaluation<'_> {
    fn value(&mut self, node: &Node) -> Result<Value, Failure> {
        let value = match node {
            Node::Text(text) => text.as_str().into(),
            Node::Integer(number) => Value::Integer(*number),
            Node::Variable(variable) => self.read(variable)?,
            Node::List(nodes) => Value::List(self.values(nodes)?),
            Node::Call(function, arguments) => self.call(*function, arguments)?,
            Node::Pattern(_) => return Err(Failure::BadArgument),
        };
        if value.size() <= VALUE_BYTES_MAX { Ok(value) } else { Err(Failure::TooLarge) }
    }

    fn values(&mut self, nodes: &[Node]) -> Result<Vec<Value>, Failure> {
        nodes.iter().map(|node| self.value(node)).collect()
    }

    /// Like `value`, but a missing variable gives an empty text.
    fn value_or_empty(&mut self, node: &Node) -> Result<Value, Failure> {
        match self.value(node) {
            Err(Failure::Unset) => Ok("".into()),
            outcome => outcome,
        }
    }

    fn call(&mut self, function: Function, arguments: &[Node]) -> Result<Value, Failure> {
        match (function, arguments) {
            (Function::Iif, [condition, then, otherwise]) => {
                let condition = self.value_or_empty(condition)?;
                self.value(if condition.is_empty() || condition == Value::Boolean(false) { otherwise } else { then })
            }
            (Function::IsEmpty, [node]) => Ok(Value::Boolean(self.value_or_empty(node)?.is_empty())),
            (Function::Coalesce, [Node::List(nodes)]) => self.first_with_value(nodes),
            (Function::Coalesce, [node]) => match self.value_or_empty(node)? {
                Value::List(values) => Ok(values.into_iter().find(|it| !it.is_empty()).unwrap_or_else(|| "".into())),
                value => Ok(value),
            },
            (Function::Coalesce, nodes) => self.first_with_value(nodes),
            (_, [text, Node::Pattern(pattern), more @ ..]) => {
                functions::search(function, &self.value(text)?.to_text()?, pattern, &self.values(more)?)
            }
            _ => functions::call(function, &self.values(arguments)?),
        }
    }

    fn first_with_value(&mut self, nodes: &[Node]) -> Result<Value, Failure> {
        let mut values = nodes.iter().map(|node| self.value_or_empty(node));
        values.find(|value| !value.as_ref().is_ok_and(Value::is_empty)).unwrap_or_else(|| Ok("".into()))
    }

    fn read(&mut self, variable: &Variable) -> Result<Value, Failure> {
        let client = self.client;
        let text = match variable {
            Variable::ClientId => Some(client.client_id),
            Variable::Username => Some(client.username.unwrap_or_default()),
            Variable::CommonName => client.common_name,
            Variable::Subject => client.subject,
            Variable::ServerName => Some(client.server_name.unwrap_or_default()),
            Variable::PeerHost => return Ok(client.peer.to_canonical().to_string().into()),
            Variable::Port => return Ok(Value::Integer(client.listener_port.into())),
            Variable::Zone => Some(self.zone),
            Variable::Listener => Some(client.listener.strip_prefix("mqtt:").unwrap_or(client.listener)),
            Variable::Protocol => Some(client.protocol),
            Variable::UserProperty(name) => {
                client.user_properties.iter().rfind(|(key, _)| key == name).map(|(_, value)| *value)
            }
            Variable::Attribute(name) => self.attributes.get(name),
        };
        let text = text.ok_or(Failure::Unset)?;
        self.has_read_slash |= text.contains('/');
        Ok(text.into())
    }
}

impl Value {
    fn is_empty(&self) -> bool {
        match self {
            Value::Text(bytes) => bytes.is_empty(),
            Value::List(values) => values.is_empty(),
            Value::Integer(_) | Value::Boolean(_) => false,
        }
    }

    fn size(&self) -> usize {
        match self {
            Value::Text(bytes) => bytes.len(),
            Value::List(values) => values.iter().map(|value| value.size().max(1)).sum(),
            Value::Integer(_) | Value::Boolean(_) => 1,
        }
    }

    fn to_bytes(&self) -> Result<Vec<u8>, Failure> {
        match self {
            Value::Text(bytes) => Ok(bytes.clone()),
            Value::Integer(number) => Ok(number.to_string().into()),
            Value::Boolean(flag) => Ok(flag.to_string().into()),
            Value::List(values) if values.is_empty() => Ok(Vec::new()),
            Value::List(_) => Err(Failure::BadArgument),
        }
    }

    fn to_text(&self) -> Result<String, Failure> {
        String::from_utf8(self.to_bytes()?).map_err(|_| Failure::BadArgument)
    }

    fn to_integer(&self) -> Result<i64, Failure> {
        self.to_text()?.parse().map_err(|_| Failure::BadArgument)
    }

    fn to_count(&self) -> Result<usize, Failure> {
        self.to_integer()?.try_into().map_err(|_| Failure::BadArgument)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        Value::Text(text.into())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Value {
        Value::Text(text.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: ClientFacts<'static> = ClientFacts {
        client_id: "acme:pump-7",
        username: Some("acme-ann"),
        common_name: None,
        subject: Some("CN=x,OU=North,O=Acme"),
        server_name: Some("acme.example.org"),
        peer: IpAddr::V4(std::net::Ipv4Addr::LOCALHOST),
        listener_port: 1883,
        listener: "mqtt:tcp:external",
        protocol: "mqtt",
        user_properties: &[("site", "old"), ("site", "eu/1")],
    };

    fn run(text: &str) -> Option<Derived> {
        let clientid_override = Some(Expression::parse(text).unwrap_or_else(|why| panic!("{text}: {why}")));
        derive(&CLIENT, &Zone { clientid_override, ..Zone::default() })
    }

    #[test]
    fn each_function_gives_its_value() {
        let cases = r"
            nth(1, tokens(username, '-')) => acme
            nth(3, tokens(clientid, ':-')) => 7
            nth('9', tokens(username, '-')) =>
            nth(1, tokens(peersni, '.')) => acme
            concat([zone, ' ', listener, ' ', protocol, ' ', peerhost, ' ', sockport]) => external tcp:external mqtt 127.0.0.1 1883
            concat(user_property.site, '/') => eu/1/
            concat(cn, 'x') =>
            coalesce(cn, user_property.other, '', username) => acme-ann
            coalesce(regex_extract(dn, 'OU=([^,]+)')) => North
            coalesce([regex_extract(dn, 'L=(.+)'), 'none']) => none
            iif(regex_match(clientid, '^acme:'), 'yes', cn) => yes
            iif(not(is_empty(cn)), 'yes', 'no') => no
            iif(str_eq(username, 'x'), 1, is_empty_val('')) => true
            regex_replace(clientid, '(\w+):(.*)', '\2@\g{1}\&&') => pump-7@acme&acme:pump-7
            upper(substr(clientid, 5, 4)) => PUMP
            lower(substr('ÄÖÜ', 1)) => öü
            concat([trim(' a '), ltrim('xxb', 'x'), rtrim('c. ', '. '), rm_prefix('abd', 'ab'), reverse('fe')]) => abcdef
            concat([strlen('äb'), ascii('a'), any_to_str(-3)]) => 297-3
            concat([find('a-b-c', '-'), find('a-b-c', '-', 'trailing'), find('a', 'x')]) => -b-c-c
            concat([replace('a-b-c', '-', '.'), replace('a-b-c', '-', '', 'trailing')]) => a.b.ca-bc
            concat([pad('7', 3, 'leading', '0'), pad('a', 4, 'both', '.')]) => 007.a..
            join_to_string('|', split('a,,b,c', ',')) => a|b|c
            join_to_string(split('a,,b', ',', 'leading_notrim')) => a, ,b
            sprintf_s('~s~~~p', [username, 5]) => acme-ann~5
            unescape('\x41\\') => A\
            concat([bin2hexstr(base64_decode('/wA=')), hexstr2bin('4a'), base64_encode('a'), int2hexstr(255)]) => FF00JYQ==FF
            hash('md5', 'a') => 0cc175b9c0f1b6a831c399e269772661
            concat([hash_to_range('a', 1, 16), ' ', map_to_range('a', 0, 9), ' ', map_to_range(17, 1, 5)]) => 12 7 3
            concat([strlen(rand_str(9)), rand_int(1), getenv('NOT_SET')]) => 91
            concat([str_comp('10', '9'), num_comp(10, 9), num_lte(1, 1), str_gt('a', 'b')]) => ltgttruefalse
            tokens(username, '-') =>
            base64_decode('AA==') =>";
        for case in cases.trim().lines() {
            let (text, value) = case.rsplit_once("=>").expect("a case");
            assert_eq!(run(text).expect(text).client_id.unwrap_or_default(), value.trim(), "{text}");
        }
    }

    #[test]
    fn a_value_that_is_too_large_refuses_the_client() {
        let long = "pad('', 60000)";
        for text in [
            "pad(username, 9000000000)".to_owned(),
            "rand_str(9000000000)".to_owned(),
            format!("replace({long}, ' ', {long})"),
            format!("regex_replace({long}, ' ', {long})"),
            format!("join_to_string({long}, split(replace(pad('', 9999), ' ', 'a,'), ','))"),
            format!("concat({long}, {long})"),
        ] {
            assert!(run(&text).is_none(), "{text}");
        }
    }

    #[test]
    fn an_empty_user_name_gives_no_attribute_and_no_client_id_of_a_tenant() {
        let parse = |text| Expression::parse(text).expect("valid");
        let clientid_override = Some(parse("concat([client_attrs.t, ':', clientid])"));
        let zone = Zone { client_attrs: vec![("t".into(), parse("username"))], clientid_override, ..Zone::default() };
        for username in [None, Some("")] {
            assert!(derive(&ClientFacts { username, ..CLIENT }, &zone).is_none());
            let own = derive(&ClientFacts { username, client_id: "guest", ..CLIENT }, &zone).expect("admitted");
            assert!(own.attributes.is_empty() && own.client_id.is_none());
        }
    }

    #[test]
    fn later_expressions_read_earlier_attributes() {
        let set = |name: &str, text| (name.to_owned(), Expression::parse(text).expect("valid"));
        let client_attrs = vec![set("a", "username"), set("a", "cn"), set("b", "upper(client_attrs.a)")];
        let derived = derive(&CLIENT, &Zone { client_attrs, ..Zone::default() }).expect("small values");
        assert!(derived.attributes.iter().eq([("a", "acme-ann"), ("b", "ACME-ANN")]));
    }
}
