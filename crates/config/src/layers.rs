//! The sources of settings, by precedence: environment variables, cluster-wide values, files, and then the defaults.

use std::path::PathBuf;
use std::sync::Arc;

use crate::cluster_values::{ClusterValues, object_prefix};
use crate::environment::Environment;
use crate::front_end::Translated;
use crate::overrides::overrides;
use crate::problem::Origin;
use crate::values::Values;

/// The sources of settings (files, cluster values, variables) as they were last read. They are kept so that a change of one
/// source does not also apply unfinished edits of another.
#[derive(Debug, Clone, Default)]
pub struct Layers {
    /// The values from the files, before `$(key)` and `file://` are replaced.
    pub files: Arc<Values>,
    pub cluster: ClusterValues,
    pub environment: Arc<Environment>,
    /// The result of the environment's front end, if it has one. `files` has those of its values that rank as files.
    pub translated: Option<Arc<Translated>>,
    /// The directory that replaces a read-only `etc/certs`.
    pub(crate) certificate_dir: Option<PathBuf>,
    /// The values for the next start, if some changes still wait for a restart.
    pub(crate) after_restart: Option<Arc<Values>>,
}

impl Layers {
    pub(crate) fn merged(&self) -> Values {
        let mut values = Values::clone(&self.files);
        values.entries.retain(|key, _| self.cluster_value(key).is_none());
        let of_cluster = self.cluster.iter().map(|(key, value)| (key.clone(), value.clone(), Origin::Cluster));
        for (key, value, origin) in of_cluster.chain(self.variables()) {
            if value.is_empty() {
                values.entries.remove(&key);
            } else {
                values.entries.insert(key, (value, origin));
            }
        }
        values
    }

    /// Returns the cluster-wide value of a key. The value is empty if the key, or its whole listener or zone, was removed.
    pub fn cluster_value(&self, key: &str) -> Option<&str> {
        let of_object = || self.cluster.get(&format!("{}.*", object_prefix(key)?));
        self.cluster.get(key).or_else(of_object).map(String::as_str)
    }

    /// Returns the variable that sets or unsets a key.
    pub(crate) fn overriding_variable(&self, key: &str) -> Option<Origin> {
        self.variables().into_iter().rfind(|(its, ..)| its == key).map(|(.., origin)| origin)
    }

    /// Returns the keys and values that variables set, in the order in which they apply.
    fn variables(&self) -> Vec<(String, String, Origin)> {
        let Some(translated) = &self.translated else {
            let all = overrides(&self.environment).into_iter();
            return all.map(|(key, value, name)| (key, value, Origin::Variable(name))).collect();
        };
        let strong = translated.values.iter().filter(|(_, value)| value.wins_over_cluster);
        strong.map(|(key, value)| (key.clone(), value.text.clone(), value.origin.clone())).collect()
    }
}
