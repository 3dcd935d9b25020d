//! The settings that a bridge and a resource share: address, TLS and mount points.

use std::path::PathBuf;
use std::time::Duration;

use config::{BackEndTls, ServerAddress};
use connectors::{Server, TimeLimits};
use mqtt::Version;
use mqtt::topic::ParsedFilter;
use xxhash_rust::xxh3::xxh3_64;

pub const INFLIGHT_DEFAULT: u16 = 32;
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
const ANSWER_LIMIT_DEFAULT: Duration = Duration::from_secs(20);
/// The example TLS files that resources and bridges of EMQ X 4.4 name. An installation may not have them.
const EXAMPLE_FILES: [&str; 2] = ["etc/certs/client-cert.pem", "etc/certs/client-key.pem"];

/// The address of another broker.
pub struct Address(pub ServerAddress);

impl Address {
    /// Parses `HOST` or `HOST:PORT`. An error does not quote the text, which may be a URL with a password.
    pub fn parse(text: &str) -> Result<Address, String> {
        if text.contains('@') && !text.contains([':', '/']) {
            return Err("address names a node, but FlockMQ does not speak Erlang RPC: use HOST:PORT of an MQTT listener of the other broker".into());
        }
        let address =
            ServerAddress::parse(text.trim(), 1883).filter(|address| !address.host.contains(['/', '@', ' ', ',', '"']));
        address.map(Address).ok_or_else(|| "address must be HOST or HOST:PORT, without a scheme".into())
    }

    /// A hash of the address that identifies the remote broker, and is the same on all nodes.
    pub fn key(&self) -> u64 {
        xxh3_64(self.0.to_string().to_lowercase().replace("localhost:", "127.0.0.1:").as_bytes())
    }

    /// Builds the connection settings for the broker, and reads the TLS files.
    pub fn server_settings(&self, tls: Option<BackEndTls>, retry_interval: Duration) -> Result<Server, String> {
        let tls = tls.map(without_missing_examples);
        let answer =
            if retry_interval.is_zero() { ANSWER_LIMIT_DEFAULT } else { retry_interval.max(Duration::from_secs(1)) };
        Ok(Server::for_addresses(
            std::slice::from_ref(&self.0),
            tls.as_ref(),
            TimeLimits { connect: CONNECT_LIMIT, answer },
        )?
        .remove(0))
    }
}

/// Removes a client certificate that is an example file and does not exist.
pub fn without_missing_examples(mut tls: BackEndTls) -> BackEndTls {
    let is_missing_example =
        |file: &mut PathBuf| EXAMPLE_FILES.iter().any(|example| file.ends_with(example)) && !file.exists();
    // A missing CA file stays an error, because the system's CA certificates must not silently replace it.
    tls.certfile.take_if(is_missing_example);
    tls.keyfile.take_if(is_missing_example);
    tls
}

/// A prefix of topics. It is empty, or ends with a slash.
#[derive(Clone, Default)]
pub struct Mountpoint(String);

impl Mountpoint {
    pub fn new(text: &str, node: &str) -> Result<Mountpoint, String> {
        let slash = if text.is_empty() || text.ends_with('/') { "" } else { "/" };
        let prefix = text.replace("${node}", node) + slash;
        if prefix.contains(['+', '#', '\0']) {
            return Err(format!("the mountpoint {text:?} must have no wildcards"));
        }
        Ok(Mountpoint(prefix))
    }

    /// Prepends the mount point to a topic. Returns `None` if the result is too long for a topic.
    pub fn mount(&self, topic: &str) -> Option<String> {
        Some([&self.0, topic].concat()).filter(|topic| topic.len() <= usize::from(u16::MAX))
    }
}

pub fn parse_filter(filter: &str) -> Result<ParsedFilter<'_>, String> {
    let fits = filter.len() <= usize::from(u16::MAX) && !filter.contains('\0');
    ParsedFilter::parse(filter, None).filter(|_| fits).ok_or_else(|| format!("{filter:?} is no topic filter"))
}

pub fn parse_mqtt_version(proto_ver: &str) -> Version {
    match proto_ver {
        "mqttv3" => Version::V31,
        "mqttv5" => Version::V5,
        _ => Version::V311,
    }
}

/// Appends `_` and 12 random hex digits. That leaves 10 of the 23 characters that MQTT 3.1 allows in a client id.
pub fn with_random_suffix(client_id: &str) -> String {
    format!("{client_id}_{:012x}", u64::from_ne_bytes(platform::random::bytes()) >> 16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_host_and_no_node_or_url() {
        assert_eq!(Address::parse("LocalHost").unwrap().key(), Address::parse("127.0.0.1:1883").unwrap().key());
        assert!(Address::parse("edge@plant.example").err().unwrap().contains("Erlang RPC: use HOST:PORT"));
        for text in ["", "h:0", "h:port", "mqtt://h:1883", "u:secret@h:1", "a:1,b:2"] {
            assert!(Address::parse(text).err().unwrap().starts_with("address must be"), "{text}");
        }
    }

    #[test]
    fn a_mountpoint_gets_one_slash() {
        let mount = |text, topic: &str| Mountpoint::new(text, "n@h").ok()?.mount(topic);
        assert_eq!(["", "a", "${node}/"].map(|text| mount(text, "t").unwrap()), ["t", "a/t", "n@h/t"]);
        assert_eq!((mount("a/#", "t"), mount("a", &"t".repeat(65_534))), (None, None));
    }
}
