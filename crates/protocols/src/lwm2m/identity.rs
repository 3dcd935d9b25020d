//! Compares the endpoint name of a device with the name in its DTLS credential (LwM2M Transport 1.1, §5.2.6).

use config::gateways::IdentityCheck;
use mqtt::Now;

use super::registration::Refused;
use super::turn::Shared;
use crate::coap::code;
use crate::datagram::{Peer, Proof};

const MISMATCH: &str = "ep is not the PSK identity or the common name; see lwm2m.check_identity";

/// Checks a device that has a credential. Its proof is missing if the association has ended meanwhile.
pub fn check(
    name: &str,
    peer: &Peer,
    proof: Option<&Proof>,
    shared: &mut Shared,
    now: Now,
) -> Result<(), Refused> {
    let identity = proof.map_or("", |proof| &proof.name);
    if peer.credential.is_none() || identity == name {
        return Ok(());
    }
    match mode(shared) {
        IdentityCheck::On => Err((code::BAD_REQUEST, MISMATCH)),
        IdentityCheck::Auto => Err((code::UNAVAILABLE, "the node is joining its cluster")),
        IdentityCheck::Off => Ok(()),
        IdentityCheck::Warn => {
            shared.warnings.log("an LwM2M device has the name of another", MISMATCH, name, identity, now);
            shared.storage.store.iter_mut().for_each(|store| store.report_mismatch(name, identity));
            Ok(())
        }
    }
}

/// Refuses a device without a credential the name of a registration that has one. `current` is the peer of that on this node.
pub fn check_unproved(
    name: &str,
    peer: &Peer,
    current: Option<Peer>,
    shared: &Shared,
) -> Result<(), Refused> {
    let holder = || current.or_else(|| Some(shared.storage.named(name)?.1.peer));
    if peer.credential.is_none()
        && mode(shared) == IdentityCheck::On
        && holder().is_some_and(|it| it.credential.is_some())
    {
        return Err((code::FORBIDDEN, "a device with a key or certificate has this name"));
    }
    Ok(())
}

/// The setting in force. It is `Auto` only while the node cannot tell.
fn mode(shared: &Shared) -> IdentityCheck {
    if shared.settings.check_identity != IdentityCheck::Auto {
        return shared.settings.check_identity;
    }
    match shared.storage.store.as_ref().map_or(Some(true), |store| store.is_new_installation()) {
        Some(true) => IdentityCheck::On,
        Some(false) => IdentityCheck::Warn,
        None => IdentityCheck::Auto,
    }
}
