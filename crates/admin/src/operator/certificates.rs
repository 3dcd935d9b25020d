//! The certificates in use on the nodes.

use crate::api::certificates::{Certificate, Certificates};
use crate::api::{Refusal, Result, Scope};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum CertificatesQuestion {
    Certificates,
}

impl Question for CertificatesQuestion {
    async fn answer(self, node: &Operator) -> Value {
        json!(node.local_certificates())
    }
}

impl Certificates for Operator {
    async fn certificates(&self, scope: Scope) -> Result<Vec<Certificate>> {
        let answer = self.ask_nodes(scope, CertificatesQuestion::Certificates).await?.pop();
        answer.map(|(_, certificates)| certificates).ok_or_else(|| Refusal::node_down(&self.name))
    }
}

impl Operator {
    /// The certificates of this node: those of its listeners, of its HTTP ports, and for connections between nodes.
    pub fn local_certificates(&self) -> Vec<Certificate> {
        let mut all = self.listeners.certificates();
        all.extend(self.http_certificates.lock().iter().cloned());
        all.extend(self.dialer.bus.certificate());
        all
    }

    /// Forgets the certificate of an HTTP port that is closed.
    pub fn forget_http_certificate(&self, listener: &str) {
        self.http_certificates.lock().retain(|known| known.listener != listener);
    }

    /// Notes the certificate of an HTTP port that is opened.
    pub fn note_http_certificate(&self, certificate: Certificate) {
        let mut all = self.http_certificates.lock();
        all.retain(|known| known.listener != certificate.listener);
        all.push(certificate);
    }
}
