//! Handles the control requests that gateways send between the MQTT packets of their clients (decisions/gateways.md#gateways-are-clients-of-the-node).

use broker::ConnId;
use mqtt::gateway::{CONTROL, Control};
use mqtt::{Frame, Now};

use super::Worker;

impl Worker {
    /// Decodes the gateway control request in a frame; `None` if there is none, or the connection does not belong to a
    /// gateway.
    #[cold]
    pub(super) fn decode_gateway_control<'a>(&self, at: u32, frame: &Frame<'a>) -> Option<Control<'a>> {
        self.conns[at as usize].gateway().filter(|_| frame.kind == CONTROL)?;
        Control::decode(frame.body).ok()
    }

    pub(super) fn handle_gateway_control(&mut self, at: u32, control: Control<'_>, now: Now) {
        if let Control::Moved(peer) = control
            && let Some(client) = self.asked_clients.get_mut(&at)
            && peer.ip() != client.profile.peer.ip()
        {
            client.renew_profile(peer);
        }
        self.shard.handle_gateway_control(ConnId(at), control, now, &mut self.effects);
        if let Control::Moved(_) = control
            && self.conns[at as usize].listener.zone.enable_ban
            && self
                .shard
                .directory()
                .client_identity_at(ConnId(at))
                .is_some_and(|client| self.sources.is_banned(&client))
            && let Some(client) = self.shard.directory().client_info_at(ConnId(at))
        {
            self.shard.kick(&client.client_id, now, &mut self.effects);
        }
    }
}
