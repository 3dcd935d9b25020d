//! The guard against losses: a change that would delete waiting data names the numbers, and needs consent
//! (decisions/management.md#nothing-deletes-waiting-data-unasked).

use serde::{Deserialize, Serialize};

use crate::refusal::{Code, Refusal, Result};

/// Maximum number of the sentences in a refusal.
const SENTENCES_MAX: usize = 50;

/// Says whether the sender of a change has allowed its losses, by `--yes`, by `yes=true` or in a dialog.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consent {
    #[default]
    Missing,
    Given,
}

impl Consent {
    /// Reads the value of the parameter `yes`.
    pub fn from_word(word: Option<&str>) -> Consent {
        Consent::from(word == Some("true"))
    }
}

impl From<bool> for Consent {
    fn from(is_given: bool) -> Consent {
        if is_given { Consent::Given } else { Consent::Missing }
    }
}

/// The consequences of a change that need consent. Each is a sentence such as `20 jobs of the queue print are deleted`.
#[derive(Debug, Default)]
pub struct Losses(pub Vec<String>);

impl Losses {
    /// Returns the first sentences, and the number of the others.
    pub fn into_sentences(mut self) -> Vec<String> {
        if self.0.len() > SENTENCES_MAX {
            let more = self.0.drain(SENTENCES_MAX..).len();
            self.0.push(format!("{more} more such consequences"));
        }
        self.0
    }

    /// Refuses a change that has losses and no consent. It must be called before the first write.
    pub fn allow(self, consent: Consent) -> Result<()> {
        if consent == Consent::Given || self.0.is_empty() {
            return Ok(());
        }
        let sentences = self.into_sentences();
        let message = format!("This needs --yes: {}. Nothing has changed.", sentences.join("; "));
        Err(Refusal::new(Code::BadRequest, "needs_yes", message).with_field("needs_yes", sentences))
    }
}
