//! Compares the endpoint name of a device with the name in its DTLS credential (LwM2M Transport 1.1, §5.2.6).

use config::gateways::IdentityCheck;
use mqtt::Now;

use super::registration::RequestRefusal;
use super::turn::GatewayTables;
use crate::coap::code;
use crate::datagram::{DtlsCredential, Peer};

const MISMATCH: &str = "ep is not the PSK identity or the common name; see lwm2m.check_identity";

/// Checks that the endpoint name matches the device's DTLS credential. `proof` is `None` if the association has ended
/// meanwhile.
pub fn check_name(
    name: &str,
    peer: &Peer,
    proof: Option<&DtlsCredential>,
    shared: &mut GatewayTables,
    now: Now,
) -> Result<(), RequestRefusal> {
    let identity = proof.map_or("", |proof| &proof.name);
    if peer.credential.is_none() || identity == name {
        return Ok(());
    }
    match shared.settings.check_identity {
        IdentityCheck::On => Err((code::BAD_REQUEST, MISMATCH)),
        IdentityCheck::Off => Ok(()),
        IdentityCheck::Warn => {
            shared.warnings.log("an LwM2M device has the name of another", MISMATCH, name, identity, now);
            shared.storage.store.iter_mut().for_each(|store| store.report_identity_mismatch(name, identity));
            Ok(())
        }
    }
}

/// Keeps a device without a DTLS credential from taking an endpoint name that was registered with a credential. `current` is
/// the peer of that registration on this node.
pub fn check_without_credential(
    name: &str,
    peer: &Peer,
    current: Option<Peer>,
    shared: &GatewayTables,
) -> Result<(), RequestRefusal> {
    let holder = || current.or_else(|| Some(shared.storage.find_by_name(name)?.1.peer));
    if peer.credential.is_none()
        && shared.settings.check_identity == IdentityCheck::On
        && holder().is_some_and(|it| it.credential.is_some())
    {
        return Err((code::FORBIDDEN, "a device with a key or certificate has this name"));
    }
    Ok(())
}
