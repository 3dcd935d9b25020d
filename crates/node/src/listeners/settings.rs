//! Turns the settings of a listener into its rules, and checks them for `check_conf`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use config::{ListenAddress, Protocol, Rate, Settings, Zone};
use net::tls::TlsError;
use net::tls::client_auth::{ClientAuth, RevocationLists};
use net::tls::identity::CertNameMapping;
use net::tls::listener::{ListenerTls, OcspStapling, ServerTls};
use net::websocket::{AllowedOrigins, InnerProtocol, WebSocketRules};
use parking_lot::Mutex;

use crate::listener::Listener;
use crate::shard::flapping::FlappingPolicy;
use crate::shard::rate_limit::{RateLimits, TokenBucket};

pub(super) fn build_listener(
    settings: &Settings,
    from: &config::Listener,
    tls: Option<Arc<ArcSwapOption<ServerTls>>>,
    quotas: &RoutingQuotas,
    shards: usize,
) -> Listener {
    let web = from.websocket.as_ref().map(|web| {
        Arc::new(WebSocketRules {
            path: web.path.clone(),
            subprotocols: web.subprotocols.clone(),
            subprotocol_required: web.fail_if_no_subprotocol,
            message_bytes_max: web.max_frame_size.map_or(1 << 24, |bytes| bytes as usize),
            origins: web
                .origins
                .as_ref()
                .map(|origins| AllowedOrigins { allowed: origins.allowed.clone(), absence: origins.allow_absence }),
            // The forwarded address and port headers are ignored if the load balancer sends a PROXY protocol header.
            address_header: forwarded_header_name(
                web.proxy_address_header.as_deref().unwrap_or("X-Forwarded-For"),
                from,
            ),
            port_header: forwarded_header_name(&web.proxy_port_header, from),
            proxies: web.proxies.clone(),
            compression: web.compression,
            content: InnerProtocol::from_gateway(from.gateway),
        })
    });
    Listener {
        generation: 0,
        id: from.full_name().into(),
        protocol: from.protocol,
        address: from.address.clone(),
        endpoint: match from.address {
            config::ListenAddress::Socket(address) => {
                let gateway = from.gateway.map(|kind| broker::Gateway::new(kind, from.publish_qos));
                Arc::new(broker::Endpoint { id: from.full_name(), address, gateway })
            }
            config::ListenAddress::Path(_) => broker::Endpoint::from_listener_id(&from.full_name()),
        },
        versions: Arc::default(),
        backlog: from.backlog,
        acceptors: if from.gateway.is_some() { 1 } else { shards as u64 },
        access: from.access.clone(),
        connections_max: from.max_connections as u64,
        connections_per_second_max: from.max_conn_rate.map_or(0, u64::from),
        nodelay: from.nodelay.unwrap_or(true),
        recv_buffer_bytes: from.recbuf,
        send_buffer_bytes: from.sndbuf,
        proxy_timeout: from.proxy_protocol,
        handshake_timeout: from.tls.as_ref().map_or(from.zone.idle_timeout, |tls| tls.handshake_timeout),
        connect_timeout: from.websocket.as_ref().and_then(|web| web.idle_timeout).unwrap_or(from.zone.idle_timeout),
        send_timeout: from.send_timeout_close.then_some(from.send_timeout),
        rate_limits: RateLimits {
            messages: from.zone.conn_messages_in.or(from.zone.publish_limit),
            bytes: [from.zone.conn_bytes_in, from.rate_limit],
            routing: from.zone.conn_messages_routing,
            routing_all: quotas.get(&from.zone.name).map(|(_, bucket)| bucket.clone()),
        },
        flapping: from.zone.enable_flapping_detect.then(|| {
            let (connects_max, within, banned_for) = settings.access.flapping;
            FlappingPolicy { connects_max, within, banned_for }
        }),
        zone: Arc::clone(&from.zone),
        identity: CertNameMapping {
            is_login: from.tls.as_ref().is_some_and(|tls| tls.certificate_is_login),
            psk_is_login: from.tls.as_ref().is_some_and(|tls| tls.psk_is_login),
            username: from.peer_cert_as_username,
            client_id: from.peer_cert_as_clientid,
        },
        tls,
        weak_tls: Default::default(),
        web,
        counts: Default::default(),
    }
}

/// Message quotas that all connections of a zone share, over all its listeners, by the name of the zone.
pub(super) type RoutingQuotas = BTreeMap<String, (Rate, Arc<Mutex<TokenBucket>>)>;

/// Builds the message quotas of all zones. A quota whose rate is unchanged keeps its token bucket from `before`.
pub(super) fn routing_quotas(settings: &Settings, before: &RoutingQuotas) -> RoutingQuotas {
    let quota = |zone: &Zone| {
        let rate = zone.overall_messages_routing?;
        let kept = before.get(&zone.name).filter(|(known, _)| *known == rate).cloned();
        kept.or_else(|| Some((rate, Arc::new(Mutex::new(TokenBucket::new(rate))))))
    };
    settings.zones.iter().filter_map(|(name, zone)| Some((name.clone(), quota(zone)?))).collect()
}

/// Returns the name of a header with the client's address or port; empty if it must be ignored.
fn forwarded_header_name(name: &str, from: &config::Listener) -> String {
    if from.proxy_protocol.is_some() { String::new() } else { name.to_owned() }
}

/// Returns the plugins of the gateways with invalid settings, and the reasons.
pub(super) fn invalid_gateways(settings: &Settings) -> Vec<(String, String)> {
    let invalid = settings.gateways.iter().filter(|gateway| !gateway.faults.is_empty());
    invalid.map(|gateway| (gateway.kind.plugin().to_owned(), gateway.faults.join("; "))).collect()
}

/// Returns true if two different listeners have conflicting addresses.
pub(super) fn have_address_conflict(a: &config::Listener, b: &config::Listener) -> bool {
    a.full_name() != b.full_name()
        && a.protocol.is_over_udp() == b.protocol.is_over_udp()
        && addresses_overlap(&a.address, &b.address)
}

pub(super) fn addresses_overlap(a: &ListenAddress, b: &ListenAddress) -> bool {
    match (a, b) {
        (ListenAddress::Socket(a), ListenAddress::Socket(b)) => net::listen::addresses_conflict(*a, *b),
        _ => a == b,
    }
}

/// Listeners that cannot open, with a message for each.
#[derive(Default)]
pub struct UnusableListeners {
    /// Faults that prevent the node from starting.
    pub fatal: Vec<String>,
    /// Faults that keep one listener closed while the other listeners serve.
    pub closed: Vec<String>,
}

impl UnusableListeners {
    /// Checks the TLS files of the settings, and the gateways. No fault of a gateway is fatal.
    pub fn from_settings(settings: &Settings) -> UnusableListeners {
        let mut found = UnusableListeners::check_tls_files(settings, &settings.listeners);
        if found.closed.len() == settings.listeners.len() {
            found.fatal.append(&mut found.closed);
        }
        found.closed.extend(invalid_gateways(settings).iter().map(|(plugin, why)| format!("{plugin}: {why}")));
        for gateway in &settings.gateways {
            let UnusableListeners { fatal, closed } = UnusableListeners::check_tls_files(settings, &gateway.listeners);
            found.closed.extend([fatal, closed].concat());
        }
        for (at, from) in settings.all_listeners().enumerate().skip(settings.listeners.len()) {
            if let Some(rival) = settings.all_listeners().take(at).find(|other| have_address_conflict(from, other)) {
                let (name, rival) = (from.full_name(), rival.full_name());
                found.closed.push(format!("{name} listener on {}: {rival} has this address too", from.address));
            }
        }
        found
    }

    /// Checks the TLS files of the listeners. Files that the first start of the node creates may be missing.
    fn check_tls_files(settings: &Settings, listeners: &[config::Listener]) -> UnusableListeners {
        let created = settings.certificate_dirs();
        let mut found = UnusableListeners::default();
        for from in listeners {
            let Some(mut tls) = from.tls.clone() else { continue };
            let missing = settings.missing_test_files(&tls);
            let is_created_later = |file: &Path| {
                missing.iter().any(|it| it == file) || created.iter().any(|dir| !dir.exists() && file.starts_with(dir))
            };
            if tls.certificates.iter().any(|(cert, key)| is_created_later(cert) || is_created_later(key)) {
                continue;
            }
            tls.cacertfile.take_if(|file| missing.contains(file));
            let message =
                |why: &dyn std::fmt::Display| format!("{} listener on {}: {why}", from.full_name(), from.address);
            match tls_settings(&tls, from.protocol).map(|tls| tls.build_config(from.protocol == Protocol::Quic)) {
                Ok(Ok(_)) => {}
                Ok(Err(why @ TlsError::File { .. })) => found.closed.push(message(&why)),
                Ok(Err(why @ TlsError::Config(_))) => found.fatal.push(message(&why)),
                Err(why) => found.fatal.push(message(&why)),
            }
        }
        found
    }
}

pub(super) fn tls_settings(from: &config::ListenerTls, protocol: Protocol) -> Result<ListenerTls, String> {
    let client_auth = match (&from.cacertfile, from.verify_peer) {
        (_, false) => None,
        (None, true) => return Err("verify_peer needs a cacertfile to check against".to_owned()),
        (Some(cacertfile), true) => Some(ClientAuth {
            cacertfile: cacertfile.clone(),
            last: from.partial_chain,
            // The QUIC of EMQX 5 accepts no partial chain, whatever `partial_chain` is.
            needs_root: from.needs_root && (from.partial_chain.is_none() || protocol == Protocol::Quic),
            has_strict_purpose: from.has_strict_purpose,
            required: from.fail_if_no_peer_cert,
            depth: usize::from(from.depth),
            usages: from.ext_key_usage.clone(),
            refuse_weak: from.refuse_weak,
            revoked: from.revoked.as_ref().map(|lists| RevocationLists {
                file: lists.file.clone(),
                urls: lists.urls.clone(),
                fetched: Arc::default(),
                of_certificates: (lists.from_certificates && protocol == Protocol::Ssl)
                    .then(|| super::distribution_points::CACHE.clone()),
            }),
        }),
    };
    let stapled = from.stapling.as_ref().filter(|_| !from.certificates.is_empty()).map(|how| OcspStapling {
        issuer: how.issuer.clone(),
        url: how.url.clone(),
        every: how.every,
        limit: how.limit,
        staple: Arc::default(),
    });
    let quic = protocol == Protocol::Quic;
    Ok(ListenerTls {
        stapled,
        is_datagram: protocol == Protocol::Dtls,
        certificates: from.certificates.clone(),
        password: from.key_password.clone(),
        versions: if quic { vec!["tlsv1.3".to_owned()] } else { from.versions.clone() },
        ciphers: from.ciphers.clone(),
        prefers_own_order: from.honor_cipher_order,
        resumption: from.reuse_sessions,
        cacertfile: from.cacertfile.clone(),
        psk: from.psk.clone(),
        refuse_weak: from.refuse_weak,
        client_auth,
        last_valid: Arc::default(),
    })
}
