//! Asks the converted ACL, as the new node will.

use std::net::Ipv4Addr;

use auth::Lists;
use auth::acl_file::RuleFile;
use broker::access::{AclSubject, Operation, Verdict};
use config::PlaceholderRules;

use super::permissions::FILE;
use crate::conversion::Conversion;

pub(crate) struct ConvertedAcl {
    lists: Lists,
    file: RuleFile,
    /// The keys `acl_nomatch` of the node and the zones that have the value `allow`.
    open_keys: Vec<String>,
}

impl ConvertedAcl {
    /// Reads the rules that [`super::convert`] has added.
    pub fn new(conversion: &Conversion) -> ConvertedAcl {
        let mut lists = Lists::default();
        for record in conversion.data.more_records.iter().filter(|record| record.kind == "ACL lists") {
            lists.apply(&record.key, Some(&record.value));
        }
        let text = conversion.files.get(FILE).and_then(|file| str::from_utf8(&file.bytes).ok());
        let file = text.and_then(|text| auth::acl_file::parse(text).ok()).unwrap_or_default();
        let open = conversion.settings.iter().filter(|(key, it)| key.ends_with("acl_nomatch") && it.value == "allow");
        ConvertedAcl { lists, file, open_keys: open.map(|(key, _)| key.clone()).collect() }
    }

    /// `names` are the client id and the user name. `topic` is without the mount point.
    pub fn allows(&self, zone: &str, names: (&str, Option<&str>), operation: Operation, topic: &str) -> bool {
        let placeholders = PlaceholderRules { has_percent_forms: false, allows_slashes: false };
        let is_open = self.open_keys.iter().any(|key| key.split('.').nth(1).is_none_or(|name| name == zone));
        let no_match = if is_open { Verdict::Allow } else { Verdict::Deny };
        let who = AclSubject::new(names.0, names.1, (Ipv4Addr::UNSPECIFIED, 0).into());
        let who = AclSubject { zone, placeholders, ..who };
        match self.lists.first_matching_acl_entry(&who, operation, topic) {
            Some((_, entry)) => entry.allow,
            None => {
                self.file.first_match(&who, operation, topic).map_or(no_match, |(_, rule)| rule.verdict)
                    == Verdict::Allow
            }
        }
    }
}
