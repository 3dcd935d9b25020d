//! The negotiation of permessage-deflate in the upgrade request (RFC 7692 §7.1).

use config::{Deflate, DeflateWindow};

const NAME: &str = "permessage-deflate";

/// Accepts the first valid offer among the elements of Sec-WebSocket-Extensions. Returns the options of the connection, and the
/// value of that header in the response.
pub fn negotiate<'a>(listener: Deflate, mut offers: impl Iterator<Item = &'a str>) -> Option<(Deflate, String)> {
    offers.find_map(|offer| accept_offer(listener, offer))
}

/// Declines an offer with an unknown, repeated or invalid parameter.
fn accept_offer(mut agreed: Deflate, offer: &str) -> Option<(Deflate, String)> {
    let offer = offer.to_ascii_lowercase();
    let mut parameters = offer.split(';').map(str::trim);
    parameters.next().filter(|name| *name == NAME)?;
    let Deflate { server, client, .. } = &mut agreed;
    let mut seen = Vec::new();
    for parameter in parameters {
        let (name, value) =
            parameter.split_once('=').map_or((parameter, None), |(name, value)| (name.trim(), Some(value.trim())));
        match (name, value) {
            _ if seen.contains(&name) => return None,
            ("server_no_context_takeover", None) => server.takeover = false,
            ("client_no_context_takeover", None) => client.takeover = false,
            ("server_max_window_bits", Some(value)) => server.bits = server.bits.min(parse_window_bits(value)?),
            ("client_max_window_bits", Some(value)) => client.bits = client.bits.min(parse_window_bits(value)?),
            ("client_max_window_bits", None) => {}
            _ => return None,
        }
        seen.push(name);
    }
    let largest = *DeflateWindow::BITS.end();
    // The server may limit the window of a client only if the client has offered that (§7.1.2.2).
    if !seen.contains(&"client_max_window_bits") {
        client.bits = largest;
    }
    let mut response = NAME.to_owned();
    for (side, window) in [("server", server), ("client", client)] {
        if !window.takeover {
            response += &format!("; {side}_no_context_takeover");
        }
        let name = format!("{side}_max_window_bits");
        if window.bits < largest || seen.contains(&name.as_str()) {
            response += &format!("; {name}={}", window.bits);
        }
    }
    Some((agreed, response))
}

/// Parses the size of a window. It may be quoted, and has no sign or leading zero.
fn parse_window_bits(value: &str) -> Option<u8> {
    let digits = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(value);
    digits.parse().ok().filter(|bits| DeflateWindow::BITS.contains(bits) && !digits.starts_with(['0', '+']))
}
