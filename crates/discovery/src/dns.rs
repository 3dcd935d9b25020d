//! `cluster.discovery = dns`: the DNS records of a name list the hosts of the nodes.
//!
//! Each round queries the host's DNS servers directly, so that neither `/etc/hosts` nor a cache hides a change.

use std::time::Duration;

use config::{DnsDiscovery, DnsRecords};
use hickory_resolver::TokioResolver;
use hickory_resolver::config::ResolveHosts;
use hickory_resolver::net::{DnsError, NetError};
use hickory_resolver::proto::rr::{Name, RData, RecordType};

/// Time limit for one answer of one server.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// The DNS strategy: the name to look up, and how its records become node names.
pub(super) struct Dns {
    settings: DnsDiscovery,
    /// Whether the last DNS answer said that the name has no records.
    pub is_without_records: bool,
}

impl Dns {
    pub fn new(settings: DnsDiscovery) -> Dns {
        Dns { settings, is_without_records: false }
    }

    fn record_type(&self) -> RecordType {
        match self.settings.records {
            DnsRecords::A => RecordType::A,
            DnsRecords::Aaaa => RecordType::AAAA,
            DnsRecords::Srv => RecordType::SRV,
        }
    }

    pub fn gives_addresses(&self) -> bool {
        self.record_type() != RecordType::SRV
    }

    pub fn describe_query(&self) -> String {
        format!("DNS for the {} records of {}", self.record_type(), self.settings.name)
    }

    /// Looks up the DNS records, and returns the node names, sorted and without duplicates.
    pub async fn discover_nodes(&mut self) -> Result<Vec<String>, String> {
        let mut name =
            Name::from_utf8(&self.settings.name).map_err(|e| format!("{} is no name: {e}", self.settings.name))?;
        // Do not append the search domains of the host.
        name.set_fqdn(true);
        // Read /etc/resolv.conf again: it may have changed.
        let mut builder =
            TokioResolver::builder_tokio().map_err(|e| format!("/etc/resolv.conf cannot be used: {e}"))?;
        let options = builder.options_mut();
        options.use_hosts_file = ResolveHosts::Never;
        options.cache_size = 0;
        options.timeout = ANSWER_LIMIT;
        options.attempts = 1;
        let resolver = builder.build().map_err(|e| format!("no DNS server can be asked: {e}"))?;
        let answer = resolver.lookup(name, self.record_type()).await;
        self.is_without_records = answer.as_ref().is_err_and(|e| e.is_nx_domain() || e.is_no_records_found());
        let answer = answer.map_err(|error| self.describe_error(&error))?;
        let mut nodes: Vec<String> =
            answer.answers().iter().filter_map(|record| self.node_name(&record.data)).collect();
        nodes.sort();
        nodes.dedup();
        Ok(nodes)
    }

    fn node_name(&self, record: &RData) -> Option<String> {
        let host = match (self.settings.records, record) {
            (DnsRecords::A, RData::A(address)) => address.to_string(),
            (DnsRecords::Aaaa, RData::AAAA(address)) => address.to_string(),
            (DnsRecords::Srv, RData::SRV(service)) => service.target.to_string().trim_end_matches('.').to_owned(),
            _ => return None,
        };
        Some(format!("{}@{host}", self.settings.app))
    }

    fn describe_error(&self, error: &NetError) -> String {
        let name = &self.settings.name;
        match error {
            error if error.is_nx_domain() => format!("there is no name {name} (NXDOMAIN)"),
            error if error.is_no_records_found() => format!("{name} has no {} record", self.record_type()),
            NetError::Dns(DnsError::ResponseCode(code)) => format!("the server cannot tell: {code}"),
            other => format!("no server answers: {other}"),
        }
    }
}
