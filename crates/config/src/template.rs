//! Texts with placeholders such as `${username}`: topics of ACL rules, mountpoints, and requests to back ends.
//!
//! This file only finds the placeholders. Each user supplies the values, and escapes them for their place.

/// A value of a client, or of its request, that a text can refer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placeholder<'a> {
    Username,
    ClientId,
    Password,
    PeerHost,
    CertCommonName,
    CertSubject,
    /// The client's certificate in base64.
    CertPem,
    Zone,
    /// `${client_attrs.NAME}`.
    Attribute(&'a str),
    Topic,
    /// `publish` or `subscribe`.
    Action,
    /// The action as a number.
    Access,
    Qos,
    Retain,
    Mountpoint,
    ProtoName,
}

/// A piece of a text with placeholders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part<'a> {
    Text(&'a str),
    /// A placeholder, and its spelling with the braces.
    Value(Placeholder<'a>, &'a str),
    /// The spelling of a placeholder whose name is unknown.
    Unknown(&'a str),
}

impl<'a> Placeholder<'a> {
    /// Parses the name between the braces.
    pub fn parse(name: &'a str) -> Option<Placeholder<'a>> {
        Some(match name.strip_prefix('.').unwrap_or(name) {
            "username" => Placeholder::Username,
            "clientid" => Placeholder::ClientId,
            "password" => Placeholder::Password,
            "peerhost" => Placeholder::PeerHost,
            "cert_common_name" => Placeholder::CertCommonName,
            "cert_subject" => Placeholder::CertSubject,
            "cert_pem" => Placeholder::CertPem,
            "zone" => Placeholder::Zone,
            "topic" => Placeholder::Topic,
            "action" => Placeholder::Action,
            "access" => Placeholder::Access,
            "qos" => Placeholder::Qos,
            "retain" => Placeholder::Retain,
            "mountpoint" => Placeholder::Mountpoint,
            "proto_name" => Placeholder::ProtoName,
            other => Placeholder::Attribute(other.strip_prefix("client_attrs.").filter(|it| is_attribute_name(it))?),
        })
    }

    /// True if the topics of ACL rules and mountpoints have a value for this placeholder.
    pub fn is_for_topics(self) -> bool {
        use Placeholder::{Attribute, CertCommonName, ClientId, Username, Zone};
        matches!(self, Username | ClientId | CertCommonName | Zone | Attribute(_))
    }
}

/// True for a valid name of a client attribute: a letter or a digit, then also `-` and `_`.
pub fn is_attribute_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
}

/// Returns the placeholder with which a text begins, and its length. `${$}` is the text `$`.
pub fn leading_placeholder(text: &str) -> Option<(Part<'_>, usize)> {
    let rest = text.strip_prefix("${")?;
    if rest.starts_with("$}") {
        return Some((Part::Text("$"), "${$}".len()));
    }
    let end = rest.find(|letter: char| !letter.is_ascii_alphanumeric() && !matches!(letter, '.' | '_' | '-'))?;
    let written = text.get(..end + "${}".len()).filter(|written| written.ends_with('}'))?;
    let part = Placeholder::parse(&rest[..end]).map_or(Part::Unknown(written), |known| Part::Value(known, written));
    Some((part, written.len()))
}

/// Splits a text into plain pieces and placeholders.
pub fn parts(mut text: &str) -> impl Iterator<Item = Part<'_>> {
    std::iter::from_fn(move || {
        let next = text.match_indices("${").find_map(|(at, _)| Some((at, leading_placeholder(&text[at..])?)));
        let (part, length) = match next {
            Some((0, placeholder)) => placeholder,
            Some((at, _)) => (Part::Text(&text[..at]), at),
            None if text.is_empty() => return None,
            None => (Part::Text(text), text.len()),
        };
        text = &text[length..];
        Some(part)
    })
}

/// Fills in the placeholders, in one pass. One that is unknown, or for which `value` has `None`, stays as it is written.
pub fn render<'a, T: AsRef<str>>(text: &'a str, mut value: impl FnMut(Placeholder<'a>) -> Option<T>) -> String {
    let mut filled = String::with_capacity(text.len());
    for part in parts(text) {
        match part {
            Part::Text(text) | Part::Unknown(text) => filled.push_str(text),
            Part::Value(name, written) => filled.push_str(value(name).as_ref().map_or(written, |it| it.as_ref())),
        }
    }
    filled
}

/// Returns the placeholders of a text that are unknown or not allowed, as they are written.
pub fn unusable<'a>(text: &'a str, is_allowed: impl Fn(Placeholder<'a>) -> bool) -> Vec<&'a str> {
    let unusable = |part| match part {
        Part::Unknown(written) => Some(written),
        Part::Value(name, written) if !is_allowed(name) => Some(written),
        Part::Text(_) | Part::Value(..) => None,
    };
    parts(text).filter_map(unusable).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_filled_in_once_and_other_text_stays() {
        let value = |name| match name {
            Placeholder::Username => Some("${clientid}"),
            Placeholder::ClientId => Some("c"),
            Placeholder::Attribute("site-1") => Some("ü"),
            _ => None,
        };
        for (text, filled) in [
            ("${username}/x${.clientid}y", "${clientid}/xcy"),
            ("${client_attrs.site-1}${client_attrs.other}", "ü${client_attrs.other}"),
            ("${$}{clientid} $${clientid}", "${clientid} $c"),
            ("${${clientid}} ${a b} ${ü} ${} ${nobody} ${clientid", "${c} ${a b} ${ü} ${} ${nobody} ${clientid"),
            ("", ""),
        ] {
            assert_eq!(render(text, value), filled);
        }
    }

    #[test]
    fn placeholders_that_do_not_fit_their_place_are_listed() {
        let text = "${zone}/${password}/${user}/${client_attrs.}/${$}";
        assert_eq!(unusable(text, Placeholder::is_for_topics), ["${password}", "${user}", "${client_attrs.}"]);
    }
}
