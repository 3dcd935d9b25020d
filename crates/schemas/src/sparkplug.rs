//! The topics and the payload type of Sparkplug B.

use std::sync::LazyLock;

use crate::messages::Messages;

pub const NAMESPACE: &str = "spBv1.0/";
/// An aware server keeps the latest births below this topic (Sparkplug 3.0, chapter 10).
pub const CERTIFICATES: &str = "$sparkplug/certificates/";
const TYPES: [&str; 8] = ["NBIRTH", "NDATA", "NCMD", "NDEATH", "DBIRTH", "DDATA", "DCMD", "DDEATH"];

/// The types, and the index of the payload's.
pub fn payload_type() -> (&'static Messages, usize) {
    static ALL: LazyLock<(Messages, usize)> = LazyLock::new(|| {
        let files = [("sparkplug.proto".to_owned(), include_str!("sparkplug.proto").to_owned())];
        let all = crate::compile::compile(&files.into()).expect("a test compiles it");
        let payload = all.find("Payload").expect("the file has it");
        (all, payload)
    });
    (&ALL.0, ALL.1)
}

/// A topic `spBv1.0/GROUP/TYPE/NODE[/DEVICE]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Topic<'a> {
    /// The prefix of a tenant, and a mountpoint. That of a certificate ends with [`CERTIFICATES`].
    prefix: &'a str,
    group: &'a str,
    kind: &'a str,
    /// The edge node, and its device.
    source: &'a str,
}

impl<'a> Topic<'a> {
    pub fn parse(topic: &'a str) -> Option<Topic<'a>> {
        topic.match_indices(NAMESPACE).find_map(|(at, _)| {
            let (prefix, mut levels) = (&topic[..at], topic[at + NAMESPACE.len()..].splitn(3, '/'));
            let (group, kind, source) = (levels.next()?, levels.next()?, levels.next()?);
            let is_valid = (prefix.is_empty() || prefix.ends_with('/'))
                && TYPES.contains(&kind)
                && source.matches('/').count() == usize::from(kind.starts_with('D'));
            is_valid.then_some(Topic { prefix, group, kind, source })
        })
    }

    /// Parses a topic, but not that of a certificate.
    pub fn of_original(topic: &'a str) -> Option<Topic<'a>> {
        Topic::parse(topic).filter(|it| !it.prefix.contains(CERTIFICATES))
    }

    /// Parses the topic of a certificate, and returns that of its birth.
    pub fn of_certificate(topic: &'a str) -> Option<Topic<'a>> {
        let topic = Topic::parse(topic).filter(Topic::is_birth)?;
        Some(Topic { prefix: topic.prefix.strip_suffix(CERTIFICATES)?, ..topic })
    }

    pub fn is_birth(&self) -> bool {
        self.kind.ends_with("BIRTH")
    }

    pub fn is_death(&self) -> bool {
        self.kind.ends_with("DEATH")
    }

    pub fn is_of_device(&self) -> bool {
        self.kind.starts_with('D')
    }

    /// The topic of the `NBIRTH` of its edge node.
    pub fn edge_node(&self) -> Topic<'a> {
        Topic { kind: "NBIRTH", source: self.source.split_once('/').map_or(self.source, |(node, _)| node), ..*self }
    }

    /// The topic of the birth that names the aliases of this one.
    pub fn certificate(&self) -> String {
        self.below_certificates("BIRTH/")
    }

    /// The same for the death that ends that birth.
    pub fn death_certificate(&self) -> String {
        self.below_certificates("DEATH/")
    }

    fn below_certificates(&self, kind: &str) -> String {
        [self.prefix, CERTIFICATES, NAMESPACE, self.group, "/", &self.kind[..1], kind, self.source].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_stays_behind_the_prefix_of_its_topic() {
        let certificate = |topic| Topic::parse(topic).map(|it| it.certificate());
        assert_eq!(certificate("spBv1.0/g/NDATA/n").unwrap(), "$sparkplug/certificates/spBv1.0/g/NBIRTH/n");
        assert_eq!(certificate("a/spBv1.0/g/DCMD/n/d").unwrap(), "a/$sparkplug/certificates/spBv1.0/g/DBIRTH/n/d");
        for other in ["spBv1.0/STATE/host", "spBv1.0/g/NDATA/n/d", "spBv1.0/g/DDATA/n", "aspBv1.0/g/NDATA/n"] {
            assert_eq!(certificate(other), None);
        }
        assert_eq!(payload_type().0.all[payload_type().1].fields.len(), 5);
    }
}
