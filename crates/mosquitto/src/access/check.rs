//! Asks the converted ACL, as the new node will.

use std::net::Ipv4Addr;

use auth::Lists;
use broker::access::rules::Rules;
use broker::access::{Access, AclSubject, Operation, Verdict};
use config::PlaceholderRules;

use super::permissions::FILE;
use crate::conversion::Conversion;

pub(crate) struct ConvertedAcl {
    lists: Lists,
    file: Rules,
    zones_with_lists: Vec<String>,
}

impl ConvertedAcl {
    /// Reads the rules that [`super::convert`] has added. A file that cannot be parsed denies everything.
    pub fn new(conversion: &Conversion) -> ConvertedAcl {
        let mut lists = Lists::default();
        for record in conversion.data.more_records.iter().filter(|record| record.kind == "ACL lists") {
            lists.apply(&record.key, Some(&record.value));
        }
        let text = conversion.files.get(FILE).and_then(|file| str::from_utf8(&file.bytes).ok());
        let file = text.and_then(|text| auth::acl_file::parse(text).ok()).unwrap_or_default().rules;
        let with_lists = conversion.settings.iter().filter(|(_, setting)| setting.value.starts_with("mnesia"));
        let zones = with_lists.filter_map(|(key, _)| key.strip_prefix("zone.")?.strip_suffix(".acl_sources"));
        ConvertedAcl { lists, file, zones_with_lists: zones.map(str::to_owned).collect() }
    }

    /// `names` are the client id and the user name. `topic` is without the mount point.
    pub fn allows(&self, zone: &str, names: (&str, Option<&str>), operation: Operation, topic: &str) -> bool {
        let placeholders = PlaceholderRules { has_percent_forms: false, allows_slashes: false };
        let who =
            AclSubject { zone, placeholders, ..AclSubject::new(names.0, names.1, (Ipv4Addr::UNSPECIFIED, 0).into()) };
        let has_lists = self.zones_with_lists.iter().any(|known| known == zone);
        match has_lists.then(|| self.lists.first_matching_acl_entry(&who, operation, topic)).flatten() {
            Some((_, entry)) => entry.allow,
            None => self.file.check_permission(&who, operation, topic) == Verdict::Allow,
        }
    }
}
