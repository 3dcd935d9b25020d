//! The syntax of the expressions that derive client attributes: `nth(1, tokens(username, '-'))`. `auth` evaluates them.

mod function;

pub use function::Function;

use crate::pattern::Pattern;
use crate::template::is_attribute_name;

/// Maximum nesting of calls and lists.
const DEPTH_MAX: usize = 32;

/// An expression, with its text.
#[derive(Clone, Debug, PartialEq)]
pub struct Expression {
    pub text: String,
    pub root: Node,
}

/// A part of an expression.
#[derive(Clone, Debug, PartialEq)]
pub enum Node {
    Text(String),
    Integer(i64),
    Variable(Variable),
    List(Vec<Node>),
    Call(Function, Vec<Node>),
    /// The second argument of a function for regular expressions.
    Pattern(Pattern),
}

/// A fact about a client that is known before its authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Variable {
    ClientId,
    Username,
    CommonName,
    Subject,
    /// The host name that the client has asked for in its TLS handshake (SNI).
    ServerName,
    PeerHost,
    Port,
    Zone,
    /// Type and name of the listener, such as `tcp:external`.
    Listener,
    Protocol,
    UserProperty(String),
    Attribute(String),
}

impl Expression {
    /// Parses an expression.
    ///
    /// # Errors
    /// The cause, with the position of the character.
    pub fn parse(text: &str) -> Result<Expression, String> {
        let mut parser = Parser { text, rest: text };
        let expression = parser.expression()?;
        parser.end().map(|()| expression)
    }
}

/// Parses `NAME=EXPRESSION` with commas between them, or `none`.
pub(crate) fn parse_assignments(text: &str) -> Result<Vec<(String, Expression)>, String> {
    let (mut parser, mut all) = (Parser { text, rest: text }, Vec::new());
    if text == "none" {
        return Ok(all);
    }
    loop {
        let name = parser.word();
        if !is_attribute_name(name) || !parser.take('=') {
            return parser.error("NAME=EXPRESSION is expected, with a name of letters, digits, - and _");
        }
        all.push((name.to_owned(), parser.expression()?));
        if !parser.take(',') {
            return parser.end().map(|()| all);
        }
    }
}

impl Variable {
    fn parse(name: &str) -> Option<Variable> {
        Some(match name {
            "clientid" => Variable::ClientId,
            "username" => Variable::Username,
            "cn" | "cert_common_name" => Variable::CommonName,
            "dn" | "cert_subject" => Variable::Subject,
            "peersni" => Variable::ServerName,
            "peerhost" => Variable::PeerHost,
            "sockport" => Variable::Port,
            "zone" => Variable::Zone,
            "listener" => Variable::Listener,
            "protocol" => Variable::Protocol,
            _ => match name.split_once('.')? {
                ("user_property", name) => Variable::UserProperty(name.to_owned()),
                ("client_attrs", name) => Variable::Attribute(name.to_owned()),
                _ => return None,
            },
        })
    }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn expression(&mut self) -> Result<Expression, String> {
        let start = self.rest;
        let root = self.node(0)?;
        Ok(Expression { text: start[..start.len() - self.rest.len()].trim().to_owned(), root })
    }

    fn node(&mut self, depth: usize) -> Result<Node, String> {
        if depth > DEPTH_MAX {
            return self.error("the expression is nested too deeply");
        }
        if self.take('[') {
            return self.sequence(']', depth).map(Node::List);
        }
        if let Some(quote) = ['\'', '"'].into_iter().find(|quote| self.take(*quote)) {
            let Some((text, rest)) = self.rest.split_once(quote) else { return self.error("a quote is not closed") };
            self.rest = rest;
            return Ok(Node::Text(text.to_owned()));
        }
        let word = self.word();
        if self.take('(') {
            let arguments = self.sequence(')', depth)?;
            return Function::call(word, arguments).or_else(|why| self.error(&why));
        }
        match (word, word.parse(), Variable::parse(word)) {
            ("", ..) => self.error("a name, a number, a text in quotes or a list is expected"),
            ("true" | "false", ..) => Ok(Node::Text(word.to_owned())),
            (_, Ok(number), _) => Ok(Node::Integer(number)),
            (_, _, Some(variable)) => Ok(Node::Variable(variable)),
            _ => self.error(&format!(
                "{word} is none of clientid, username, cn, dn, peersni, peerhost, sockport, zone, listener, protocol, \
                 user_property.NAME and client_attrs.NAME"
            )),
        }
    }

    fn sequence(&mut self, close: char, depth: usize) -> Result<Vec<Node>, String> {
        let mut nodes = Vec::new();
        while !self.take(close) {
            if !nodes.is_empty() && !self.take(',') {
                return self.error(&format!("a comma or {close} is expected"));
            }
            nodes.push(self.node(depth + 1)?);
        }
        Ok(nodes)
    }

    fn word(&mut self) -> &'a str {
        let text = self.rest.trim_start();
        self.rest = text.trim_start_matches(|letter: char| letter.is_ascii_alphanumeric() || "_-+.".contains(letter));
        &text[..text.len() - self.rest.len()]
    }

    /// Consumes the next character if it is this one.
    fn take(&mut self, letter: char) -> bool {
        self.rest.trim_start().strip_prefix(letter).map(|rest| self.rest = rest).is_some()
    }

    fn end(&self) -> Result<(), String> {
        if self.rest.trim().is_empty() { Ok(()) } else { self.error("the end is expected") }
    }

    fn error<T>(&self, what: &str) -> Result<T, String> {
        let position = self.text[..self.text.len() - self.rest.len()].chars().count();
        Err(format!("after character {position}: {what}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_keep_their_order_and_their_texts() {
        let all = parse_assignments("b = nth(1, tokens(username, ',=')) ,a=user_property.x-y").expect("valid");
        let texts: Vec<_> = all.iter().map(|(name, expression)| (&**name, &*expression.text)).collect();
        assert_eq!(texts, [("b", "nth(1, tokens(username, ',='))"), ("a", "user_property.x-y")]);
        assert_eq!(parse_assignments("none"), Ok(Vec::new()));
    }

    #[test]
    fn a_wrong_expression_is_reported_with_its_position() {
        for (text, cause) in [
            ("a.b=cn", "after character 3: NAME=EXPRESSION"),
            ("a=password", "after character 10: password is none of"),
            ("a=lower(cn", "a comma or ) is expected"),
            ("a=lower(cn) x", "the end is expected"),
            ("a=lower('x)", "a quote is not closed"),
            ("a=lower(cn, cn)", "lower does not take 2 arguments"),
            ("a=lists.last(cn)", "there is no function lists.last"),
            ("a=regex_match(cn, username)", "must be a text in quotes"),
            ("a=regex_match(cn, '(')", "unclosed group"),
            (&format!("a={}", "[".repeat(10_000)), "nested too deeply"),
        ] {
            let told = parse_assignments(text).expect_err(text);
            assert!(told.contains(cause), "{told}");
        }
    }
}
