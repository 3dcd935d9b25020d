//! The certificates that a node shows to clients, operators and other nodes.

use std::future::Future;
use std::sync::Arc;

pub use net::tls::installation::Certificate;

use super::answer::Answer;
use super::endpoint::{Endpoint, endpoint_table};
use super::refusal::Result;
use super::request::{Request, Scope};

pub(super) fn endpoints<N: Certificates>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/certificates" certificates, "Lists the certificates in use on this node, with their ends." -> Vec<Certificate>;
        GET "/api/v4/nodes/{node}/certificates" certificates, "Lists the certificates in use on one node." -> Vec<Certificate>;
    }
}

pub trait Certificates: Send + Sync + 'static {
    fn certificates(&self, scope: Scope) -> impl Future<Output = Result<Vec<Certificate>>> + Send;
}

async fn certificates<N: Certificates>(node: Arc<N>, request: Request) -> Result<Answer> {
    Answer::data(&node.certificates(request.one_node()).await?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, check_endpoints};

    impl Certificates for FakeNode {
        async fn certificates(&self, _: Scope) -> Result<Vec<Certificate>> {
            Ok(vec![Certificate {
                listener: "mqtt:ssl:external".into(),
                file: "etc/certs/cert.pem".into(),
                subject: "CN=Server".into(),
                names: vec!["localhost".into()],
                issuer: "CN=FlockMQ installation".into(),
                not_before: 1_582_249_657_000,
                not_after: 1_882_249_657_000,
            }])
        }
    }

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({"node": "self"}));
    }
}
