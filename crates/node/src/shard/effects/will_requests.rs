//! ACL requests about wills. They are built from the session, as the connection may have ended.

use std::sync::Arc;

use auth::{AclRequest, ClientProfile};
use broker::Profile;
use broker::access::Operation;

pub(super) fn request_for(client: Profile<'_>, wanted: Vec<(Operation, String)>) -> AclRequest {
    let (names, zone, grant) = (client.identity(), client.zone().clone(), client.grant());
    let nonempty = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let certificate = grant.and_then(|grant| grant.certificate.as_deref());
    let profile = ClientProfile {
        listener_port: client.local_address().port(),
        gateway: client.protocol().gateway,
        common_name: certificate.and_then(|[name, _]| nonempty(name)),
        subject: certificate.and_then(|[_, subject]| nonempty(subject)),
        mountpoint: nonempty(mqtt::tenant::device_name(client.mountpoint())),
        is_verified: grant.is_some_and(|grant| grant.is_verified),
        has_unproved_username: grant.is_some_and(|grant| grant.has_unproved_username),
        cert_pem: grant.and_then(|grant| grant.cert_pem.as_deref()).map(str::to_owned),
        zone: zone.name.clone(),
        placeholders: zone.placeholders,
        attributes: client.attributes().clone(),
        ..ClientProfile::new(names.client_id.to_owned(), names.username.map(str::to_owned), names.peer)
    };
    AclRequest { client: Arc::new(profile), zone, wanted }
}
