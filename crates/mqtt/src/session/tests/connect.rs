//! The first packets of a connection.

use super::*;

/// [MQTT-3.2.2-2] [MQTT-3.2.2-9] [MQTT-3.2.2-16] [MQTT-3.1.2-28]
#[test]
fn a_connack_contains_only_limits_that_differ_from_the_defaults() {
    let connack = |connect: &Connect<'_>, zone: &Zone, present: bool, assigned: Option<&str>, expiry: u32| {
        let mut session = Session::open(connect, zone, InflightState::default(), Now(0));
        let mut out = OutputBuffer::default();
        session.send_connack(
            connect,
            zone,
            ConnackParams { session_present: present, assigned_id: assigned, expiry, ..ConnackParams::default() },
            &mut out,
        );
        describe(connect.version, &out.take_bytes()).concat()
    };
    let plain = connect(V5, &[]);
    assert_eq!(
        connack(&plain, &Zone::default(), true, None, 0),
        "CONNACK true success TopicAliasMax(65535) MaxPacketSize(1048576) ReceiveMax(100)"
    );
    let unlimited = Zone { max_awaiting_rel: None, max_packet_size: None, max_topic_alias: 0, ..Zone::default() };
    assert_eq!(connack(&plain, &unlimited, false, None, 0), "CONNACK false success");
    assert_eq!(
        connack(&plain, &unlimited, false, Some("id"), 7),
        "CONNACK false success SessionExpiry(7) AssignedClientId(\"id\")"
    );
    let capped = Zone { max_keepalive: Some(30), ..unlimited.clone() };
    for (keep_alive, told) in [(0, " ServerKeepAlive(30)"), (31, " ServerKeepAlive(30)"), (30, ""), (5, "")] {
        let answer = connack(&Connect { keep_alive, ..plain }, &capped, false, None, 0);
        assert_eq!(answer, format!("CONNACK false success{told}"));
    }
    let limited = Zone {
        max_qos_allowed: 0,
        retain_available: false,
        wildcard_subscription: false,
        shared_subscription: false,
        server_keepalive: Some(9),
        response_information: Some("r".into()),
        ..unlimited
    };
    let expected =
        "CONNACK false success ServerKeepAlive(9) RetainAvailable(0) MaxQos(0) WildcardAvailable(0) SharedAvailable(0)";
    assert_eq!(connack(&plain, &limited, false, None, 0), expected);
    let requesting = connect(V5, &[Property::RequestResponseInfo(1)]);
    assert_eq!(connack(&requesting, &limited, false, None, 0), format!("{expected} ResponseInfo(\"r\")"));
    assert_eq!(connack(&connect(V311, &[]), &limited, true, None, 0), "CONNACK true success");
    assert_eq!(connack(&connect(Version::V31, &[]), &limited, true, None, 0), "CONNACK false success");
}

/// [MQTT-3.2.2-12] [MQTT-3.2.2-13] [MQTT-3.1.3-6], [MQTT-3.1.3-8] (3.1.1)
#[test]
fn a_connect_that_violates_the_rules_or_limits_is_refused() {
    let will = Will { topic: "a/b", payload: b"", qos: QoS::ExactlyOnce, retain: true, properties: Properties::NONE };
    let with_will = Connect { will: Some(will), ..connect(V5, &[]) };
    let defaults = Zone::default();
    let without_id = |version, clean_start| Connect { client_id: "", clean_start, ..connect(version, &[]) };
    let prefixed = Zone { clientid_prefix: Some("dev-".into()), ..defaults.clone() };
    let only_5 = Zone { refused_protocol_levels: vec![3, 4], ..defaults.clone() };
    let table = [
        (Connect { client_id: "dev-1", ..with_will }, prefixed.clone(), Ok(())),
        (Connect { client_id: "a-dev-1", ..with_will }, prefixed.clone(), Err(Reason::NotAuthorized)),
        (without_id(V5, true), prefixed, Err(Reason::NotAuthorized)),
        (without_id(V5, true), Zone { allow_empty_clientid: false, ..defaults.clone() }, Err(Reason::ClientIdNotValid)),
        (with_will, only_5.clone(), Ok(())),
        (connect(V311, &[]), only_5, Err(Reason::UnsupportedProtocolVersion)),
        (with_will, defaults.clone(), Ok(())),
        (with_will, Zone { max_qos_allowed: 1, ..defaults.clone() }, Err(Reason::QosNotSupported)),
        (with_will, Zone { retain_available: false, ..defaults.clone() }, Err(Reason::RetainNotSupported)),
        (with_will, Zone { max_topic_levels: Some(1), ..defaults.clone() }, Err(Reason::TopicNameInvalid)),
        (
            Connect { will: Some(Will { topic: "a/#", ..will }), ..with_will },
            defaults.clone(),
            Err(Reason::TopicNameInvalid),
        ),
        (connect(V5, &[Property::AuthMethod("m")]), defaults.clone(), Err(Reason::BadAuthenticationMethod)),
        (without_id(V5, false), defaults.clone(), Ok(())),
        (without_id(V311, true), defaults.clone(), Ok(())),
        (without_id(V311, false), defaults.clone(), Err(Reason::ClientIdNotValid)),
        (without_id(Version::V31, true), defaults.clone(), Err(Reason::ClientIdNotValid)),
    ];
    for (connect, zone, expected) in table {
        assert_eq!(check_connect(&connect, &zone, false), expected, "{connect:?}");
    }
}

/// Handles the bytes of a new connection as the server would. Returns the response or the state of the connection.
fn respond(mut bytes: &[u8]) -> String {
    let zone = Zone::default();
    let mut out = OutputBuffer::default();
    let mut session: Option<Session> = None;
    let mut version = V311;
    while out.close_cause().is_none() {
        let whole = match frame(bytes, packet_bytes_max(&zone)) {
            Ok(Some(whole)) => whole,
            Ok(None) => break,
            Err(error) => {
                match &mut session {
                    Some(session) => session.close(error.0, &mut out),
                    None => out.close(CloseCause::ByServer(error.0)),
                }
                break;
            }
        };
        bytes = &bytes[whole.length..];
        if let Some(session) = &mut session {
            match Packet::decode(version, &whole) {
                Ok(packet) => match session.receive(packet, Now(0), &mut out) {
                    Some(Request::Publish(p)) => session.acknowledge(p.ticket, Reason::Success, &mut out),
                    Some(Request::Subscribe(s)) => session.send_suback(s.packet_id, &[0], &mut out),
                    Some(Request::Unsubscribe(u)) => session.send_unsuback(u.packet_id, &[0], &mut out),
                    _ => {}
                },
                Err(reason) => session.close(reason, &mut out),
            }
        } else if whole.kind != packet::kind::CONNECT {
            out.close(CloseCause::ByServer(Reason::ProtocolError));
        } else {
            match Connect::decode(whole.body) {
                Ok(connect) => match check_connect(&connect, &zone, false) {
                    Ok(()) => {
                        version = connect.version;
                        session = Some(Session::open(&connect, &zone, InflightState::default(), Now(0)));
                    }
                    Err(reason) => refuse_connect(&connect, reason, &mut out),
                },
                Err(error) => {
                    version = error.version.unwrap_or(V311);
                    match error.version {
                        Some(version) => refuse_connect(version, error.reason, &mut out),
                        None => out.close(CloseCause::ByServer(error.reason)),
                    }
                }
            }
        }
    }
    let is_closed = out.close_cause().is_some();
    let answer = out.take_bytes();
    let whole = frame(&answer, 1000).unwrap();
    match whole.map(|w| (w.kind, w.body)) {
        _ if !is_closed && !bytes.is_empty() => "waiting".into(),
        _ if !is_closed => "open".into(),
        Some((packet::kind::CONNACK, body)) => format!("connack:{:02x}", body[1]),
        Some((packet::kind::DISCONNECT, body)) => format!("disconnect:{:02x}", body[0]),
        _ => "close".into(),
    }
}

/// Invalid input on a new connection, and the response. In the table, `+` stands for a valid CONNECT of 3.1.1 and `5`
/// for one of 5.0.
/// [MQTT-3.1.0-1] [MQTT-3.1.0-2] [MQTT-3.1.4-1] [MQTT-3.2.2-7] [MQTT-4.13.1-1] [MQTT-4.13.2-1] [MQTT-3.14.0-1],
/// [MQTT-3.1.0-1] (3.1.1) [MQTT-3.1.4-1] (3.1.1) [MQTT-3.2.2-6] (3.1.1) [MQTT-4.8.0-1] (3.1.1)
#[test]
fn invalid_input_gets_the_right_response_or_closes_the_connection() {
    let table = [
        ("publish before connect", "30060003612f6278", "close"),
        ("ping before connect", "c000", "close"),
        ("http", "474554202f20485454502f312e310d0a486f73743a20780d0a0d0a", "close"),
        ("tls", "16030100c8010000c40303", "close"),
        ("a long length before connect", "30ffffff7f", "close"),
        ("incomplete connect", "100f00044d5154540402003c0003", "waiting"),
        ("incomplete length", "10ff", "waiting"),
        ("second connect", "+ 100f00044d5154540402003c0003626164", "close"),
        ("wrong protocol name", "100f00044d5154580402003c0003626164", "close"),
        ("level 6", "100f00044d5154540602003c0003626164", "connack:01"),
        ("reserved connect flag", "100f00044d5154540403003c0003626164", "close"),
        ("will QoS 3", "101500044d515454041e003c000362616400017700016d", "close"),
        ("will QoS without will", "100f00044d515454040a003c0003626164", "close"),
        ("will retain without will", "100f00044d5154540422003c0003626164", "close"),
        ("will topic with wildcard", "101500044d5154540406003c000362616400012300016d", "close"),
        ("password without user", "101300044d5154540442003c000362616400027077", "close"),
        ("no client id, not clean", "100c00044d5154540400003c0000", "connack:02"),
        ("client id not UTF-8", "100f00044d5154540402003c000361c328", "close"),
        ("client id longer than the packet", "100f00044d5154540402003c000a616263", "close"),
        ("length of five bytes", "10ffffffff01", "close"),
        ("length not minimal", "108f0000044d5154540402003c0003626164", "close"),
        ("publish QoS 3", "+ 3606000161000178", "close"),
        ("publish topic with plus", "+ 30060003612f2b78", "close"),
        ("publish topic with hash", "+ 300400012378", "close"),
        ("publish empty topic", "+ 3003000078", "close"),
        ("publish identifier 0", "+ 3206000161000078", "close"),
        ("publish topic too long", "+ 3005ffff616263", "close"),
        ("publish without body", "+ 3000", "close"),
        ("a packet larger than allowed", "+ 30ffffff7f", "close"),
        ("subscribe flags 0", "+ 8006000100016100", "close"),
        ("subscribe with DUP", "+ 8a06000100016100", "close"),
        ("subscribe without filter", "+ 82020001", "close"),
        ("subscribe QoS 3", "+ 8206000100016103", "close"),
        ("subscribe hash in the middle", "+ 820a00010005612f232f6200", "close"),
        ("subscribe plus in a level", "+ 820900010004612b2f6200", "close"),
        ("truncated subscribe", "+ 820400010001", "close"),
        ("unsubscribe flags 0", "+ a0050001000161", "close"),
        ("unsubscribe without filter", "+ a2020001", "close"),
        ("pubrel flags 0", "+ 60020001", "close"),
        ("type 0", "+ 0000", "close"),
        ("type 15 in 3.1.1", "+ f000", "close"),
        ("puback of an unknown identifier", "+ 40021234", "open"),
        ("pubrel of an unknown identifier", "+ 62021234", "open"),
        ("incomplete publish", "+ 3210000161", "waiting"),
        ("5.0 second connect", "5 101000044d5154540502003c000003626164", "disconnect:82"),
        ("5.0 session expiry twice", "101a00044d5154540502003c0a110000000111000000010003626164", "connack:82"),
        ("5.0 receive maximum 0", "101300044d5154540502003c032100000003626164", "connack:82"),
        ("5.0 unknown property", "101200044d5154540502003c0204010003626164", "connack:81"),
        ("5.0 properties past the end", "101500044d5154540502003c7f11000000010003626164", "connack:81"),
        ("5.0 reserved connect flag", "101000044d5154540503003c000003626164", "connack:81"),
        ("5.0 authentication method", "101400044d5154540502003c0415000161 0003626164", "connack:8c"),
        ("5.0 will topic with wildcard", "101700044d5154540506003c000003626164000001 230001 6d", "connack:90"),
        ("5.0 topic alias 0", "5 30080001610323000078", "disconnect:94"),
        ("5.0 empty topic without alias", "5 300400000078", "disconnect:82"),
        ("5.0 topic with hash", "5 30050001230078", "disconnect:90"),
        ("5.0 subscription identifier from a client", "5 300700016102 0b0178", "disconnect:82"),
        ("5.0 retain handling 3", "5 8207000100 000161 30", "disconnect:82"),
        ("5.0 no local on a shared filter", "5 8210000100000a2473686172652f672f6104", "disconnect:82"),
        ("5.0 invalid filter", "5 820800010000026123 00", "disconnect:8f"),
        ("5.0 a packet larger than allowed", "5 30ffffff7f", "disconnect:95"),
        ("5.0 length not minimal", "5 c08000", "disconnect:81"),
        ("5.0 type 0", "5 0000", "disconnect:81"),
        ("5.0 auth", "5 f000", "disconnect:82"),
        ("5.0 disconnect that extends the session", "5 e00700051100000005", "disconnect:82"),
    ];
    for (name, input, expected) in table {
        let input = input
            .replace('+', "100f00044d5154540402003c0003626164")
            .replace("5 ", "101000044d5154540502003c000003626164")
            .replace(' ', "");
        let bytes: Vec<u8> =
            (0..input.len() / 2).map(|i| u8::from_str_radix(&input[2 * i..2 * i + 2], 16).unwrap()).collect();
        assert_eq!(respond(&bytes), expected, "{name}");
    }
}
