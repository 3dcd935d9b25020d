//! The place where a configuration in another format replaces the files and variables of 4.x (decisions/migration.md#the-hocon-reader).

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use crate::environment::Environment;
use crate::problem::{Origin, Problems};

/// A reader that translates the files and variables of an installation into values of the settings.
/// [`Environment::with_front_end`] selects it for all loads and reloads.
pub trait FrontEnd: fmt::Debug + Send + Sync {
    /// Reads and translates the whole configuration. The loader checks the values like those of any file.
    ///
    /// # Errors
    /// All problems in the configuration.
    fn read(&self, root: &Path, environment: &Environment) -> Result<Translated, Problems>;

    /// Returns the values of `node.name` and `node.data_dir`, even if the configuration is invalid.
    fn locate_node(&self, root: &Path, environment: &Environment) -> (String, String);
}

/// A configuration that a [`FrontEnd`] has read.
#[derive(Debug)]
pub struct Translated {
    /// The values by key. `$(key)` has no meaning in them.
    pub values: BTreeMap<String, TranslatedValue>,
    /// The files that were read, the main one first.
    pub files: Vec<String>,
    pub warnings: Vec<String>,
    /// The keys of the other format that have no effect, each behind the reason.
    pub ignored: Vec<(&'static str, String)>,
    /// Data that the front end keeps for itself and for the features that know it.
    pub source: Arc<dyn Any + Send + Sync>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TranslatedValue {
    /// An empty text unsets the key.
    pub text: String,
    pub origin: Origin,
    /// True if the value ranks as a variable, and false if it ranks as a file.
    pub wins_over_cluster: bool,
}
