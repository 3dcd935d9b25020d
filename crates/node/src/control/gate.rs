//! Checks a peer that has proved neither a cookie nor the secret of the cluster. [`cluster::Machine::admission_of`] has the rules.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use cluster::bus::handshake::{ConnectionPurpose, Peer, Trust};
use cluster::{Admission, Cause, NodeName};
use discovery::DiscoveryHandle;

use super::message::{ControlCommand, ControlHandle};

/// Time in which discovery usually has a new answer. A peer waits a second for the end of its probe.
const REFRESH_TIME: Duration = Duration::from_millis(300);

/// Asks the control thread and discovery about a peer.
#[derive(Clone)]
pub struct Gate {
    pub control: ControlHandle,
    pub discovery: Arc<DiscoveryHandle>,
}

impl Gate {
    /// Sets the trust in a peer that has connected from that address, or returns the reason to refuse it.
    pub(super) async fn check_caller(&self, peer: &mut Peer, from: IpAddr) -> Result<(), Cause> {
        let mut admission = self.ask(peer, from).await;
        if matches!(admission, Admission::AsGuest | Admission::Refused(Cause::NotInvited))
            && self.discovery.refresh_listing()
        {
            tokio::time::sleep(REFRESH_TIME).await;
            admission = self.ask(peer, from).await;
        }
        match admission {
            Admission::Granted => {}
            Admission::FromOwnAddress if is_address_of(&peer.name, from).await => {}
            Admission::FromOwnAddress => {
                if platform::log::admit_client_line((&peer.name, from)) {
                    tracing::warn!(
                        node = %peer.name, %from,
                        "a node was refused, as it does not connect from the address of its name. Behind a NAT, set the same \
                         node.cookie on all nodes"
                    );
                }
                return Err(Cause::NotInvited);
            }
            Admission::AsGuest if peer.purpose == ConnectionPurpose::Control => return Ok(()),
            Admission::AsGuest | Admission::Refused(Cause::NotInvited) => {
                log_refusal(&peer.name, Some(from));
                return Err(Cause::NotInvited);
            }
            Admission::Refused(cause) => return Err(cause),
        }
        peer.trust = Trust::Admitted;
        Ok(())
    }

    /// Sets the trust in a peer that has answered at the address of its name, or returns the reason why it is only a guest.
    pub(super) async fn check_dialled(&self, peer: &mut Peer, at: IpAddr) -> Result<(), Cause> {
        if peer.trust == Trust::Guest {
            match self.ask(peer, at).await {
                Admission::Granted | Admission::FromOwnAddress => peer.trust = Trust::Admitted,
                Admission::AsGuest | Admission::Refused(Cause::NotInvited) => return Err(Cause::PeerNotInvited),
                Admission::Refused(cause) => return Err(cause),
            }
        }
        Ok(())
    }

    async fn ask(&self, peer: &Peer, address: IpAddr) -> Admission {
        let (peer, is_near) = (Box::new(peer.clone()), net::interfaces::is_near(address));
        let answer = self.control.ask(|reply| ControlCommand::Admission { peer, is_near, reply });
        answer.await.unwrap_or(Admission::Refused(Cause::Closed))
    }
}

pub(super) fn log_refusal(name: &NodeName, from: Option<IpAddr>) {
    if platform::log::admit_client_line(name) {
        let from = from.map(tracing::field::display);
        tracing::warn!(
            from,
            "{name} was refused, as it is not invited. To let it join: `flockmq cluster invite {name}`"
        );
    }
}

/// Whether the host in a name has that address. All loopback addresses are one host, whose kernel chooses the source.
async fn is_address_of(name: &NodeName, address: IpAddr) -> bool {
    let is_same = |own: IpAddr| own == address || (own.is_loopback() && address.is_loopback());
    tokio::net::lookup_host((name.host(), 0)).await.is_ok_and(|mut all| all.any(|own| is_same(own.ip())))
}
