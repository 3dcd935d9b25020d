//! Named sources as a form edits them: the description of their settings, and a source made of the form's values.

use std::collections::BTreeMap;
use std::path::Path;

use super::NamedSource;
use super::fields::{JSON_FIELDS, SourceField, SourcePurpose, SourceType};
use crate::groups::find_declaration;
use crate::overrides::SECRET_FILE;
use crate::problem::{Origin, Problems};
use crate::reader::Reader;
use crate::secrets::is_secret;
use crate::table::Kind;
use crate::values::Values;

impl SourceType {
    /// Describes the type's settings.
    pub fn fields(self, purpose: SourcePurpose) -> Vec<SourceField> {
        let describe = |(name, is_required): (&'static str, bool)| {
            let key = format!("{}.{name}", purpose.key_of("a"));
            let (_, row) = find_declaration(&key)?;
            let (kind, choices): (_, &[&str]) = match row.kind {
                _ if JSON_FIELDS.contains(&name) => ("json", &[]),
                _ if name == "topology" && self == Self::Redis => ("choice", &["single", "sentinel", "cluster"]),
                _ if name == "topology" => ("choice", &["single", "rs", "sharded"]),
                Kind::OneOf(words) => ("choice", words),
                Kind::File => ("path", &[]),
                Kind::Boolean => ("boolean", &[]),
                Kind::Integer => ("integer", &[]),
                Kind::Duration => ("duration", &[]),
                _ => ("text", &[]),
            };
            let (default, description, is_secret) = (row.default, row.doc, is_secret(&key) && kind != "json");
            Some(SourceField { name, kind, choices, default, description, is_required, is_secret })
        };
        self.field_names(purpose).filter_map(describe).collect()
    }
}

impl NamedSource {
    /// Makes a source that is not among the settings, for a test. `fields` has the keys without their prefix.
    ///
    /// # Errors
    /// A line for each fault, without secrets.
    pub fn from_fields(
        root: &Path,
        purpose: SourcePurpose,
        name: &str,
        fields: &BTreeMap<String, String>,
    ) -> Result<NamedSource, String> {
        let mut values = Values::default();
        for (field, value) in fields.iter().filter(|(field, _)| !["listener", "enable"].contains(&field.as_str())) {
            let key = format!("{}.{field}", purpose.key_of(name));
            crate::cluster_values::check(&key, value)?;
            if let Some(path) = value.strip_prefix(SECRET_FILE).filter(|_| is_secret(&key)) {
                values.secret_files.insert(key.clone(), root.join(path));
            }
            values.entries.insert(key, (value.clone(), Origin::Cluster));
        }
        let problems = values.read_secret_files(|_| true);
        let reader = Reader::new(root, &values, problems);
        let source = NamedSource::read(&reader, purpose, name);
        let lines = |problems: Problems| Vec::from_iter(problems.0.into_iter().map(|it| it.text)).join("\n");
        reader.finish().map_err(lines)?;
        source.ok_or_else(|| "a source needs a type".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_of_a_type_is_a_setting() {
        for purpose in [SourcePurpose::Login, SourcePurpose::Acl] {
            for kind in SourceType::ALL.into_iter().filter(|kind| kind.serves(purpose)) {
                assert_eq!(kind.fields(purpose).len(), kind.field_names(purpose).count(), "{kind:?} {purpose:?}");
            }
        }
    }
}
