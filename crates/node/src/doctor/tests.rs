use tokio::net::TcpListener;

use super::*;

#[test]
fn connection_errors_name_the_firewall_as_one_possible_cause() {
    use io::ErrorKind::*;
    for (kind, other) in [
        (ConnectionRefused, "nothing listens there"),
        (TimedOut, "the host is down"),
        (HostUnreachable, "no route"),
        (NetworkUnreachable, "no route"),
        (PermissionDenied, "a route of this host"),
    ] {
        let text = describe_connect_error(&kind.into());
        assert!(text.contains("firewall") && text.contains(other), "{text}");
    }
}

struct FakeProbe(Result<PeerInfo, ProbeError>, Result<(), String>);

impl Probe for FakeProbe {
    async fn handshake(&self, _: SocketAddr, _: &str) -> Result<PeerInfo, ProbeError> {
        self.0.clone()
    }
    async fn connect_back(&self, _: SocketAddr, _: &str) -> Result<(), String> {
        self.1.clone()
    }
}

/// In these tests the number at the end of a node's name is its port.
fn port_in_name(name: &str) -> u16 {
    let node = name.split('@').next().unwrap_or_default();
    node.trim_start_matches(|c: char| !c.is_ascii_digit()).parse().unwrap_or(1)
}

fn own() -> LocalNode {
    LocalNode {
        name: "emqx@127.0.0.1".into(),
        mode: PortMode::Ekka,
        ekka_port: port_in_name,
        ipv6: false,
        tls: false,
        certificate_until_ms: None,
    }
}

fn good() -> PeerInfo {
    PeerInfo {
        version: "1.2.3".into(),
        clock_ms: 1_500,
        own_clock_ms: 1_000,
        makes_keys: true,
        certificate_until_ms: None,
    }
}

async fn run(own: LocalNode, probe: FakeProbe, target: &str) -> String {
    let found = diagnose_connections(own, Arc::new(probe), vec![target.into()]).await;
    found.iter().map(|f| format!("{:?} {}: {} [{}]\n", f.result, f.check, f.found, f.advice)).collect()
}

async fn listening() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let name = format!("n{}@127.0.0.1", listener.local_addr().expect("it is bound").port());
    (listener, name)
}

#[tokio::test]
async fn two_healthy_nodes_have_no_faults() {
    let (_listener, name) = listening().await;
    let text = run(own(), FakeProbe(Ok(good()), Ok(())), &name).await;
    assert!(!text.contains("Wrong") && !text.contains("Skipped"), "{text}");
    for words in
        ["127.0.0.1 is this machine", "accepts connections", "version 1.2.3", "0.500 s apart", "reaches this node"]
    {
        assert!(text.contains(words), "{words}: {text}");
    }
}

#[tokio::test]
async fn a_failed_step_is_named_and_the_following_steps_are_skipped() {
    let cases = [
        (ProbeError::Silent, "Wrong node: the port is open, but nothing answers"),
        (ProbeError::NotANode("HTTP".into()), "Wrong node: something else answers: HTTP"),
        (ProbeError::OnlyPeerUsesTls, "Wrong tls: it uses TLS, this node does not"),
        (ProbeError::OnlyWeUseTls, "Wrong tls: this node uses TLS, it does not"),
        (ProbeError::Certificate("unknown issuer".into()), "Wrong certificate: unknown issuer"),
        (ProbeError::Version, "Wrong version: it speaks no version of the protocol that this node knows"),
        (ProbeError::NotInvited, "Wrong cookie: it has not invited this node"),
        (ProbeError::Cookie, "Wrong cookie: the cookies differ"),
        (ProbeError::Name("b@h".into()), "Wrong name: the node there is called b@h"),
    ];
    for (error, words) in cases {
        let (_listener, name) = listening().await;
        let text = run(own(), FakeProbe(Err(error), Ok(())), &name).await;
        assert!(text.contains(words), "{words}: {text}");
        assert_eq!(text.matches("Wrong").count(), 1, "{text}");
        assert!(text.ends_with("Skipped way back: not checked, because of the above []\n"), "{text}");
    }
}

#[tokio::test]
async fn a_clock_difference_and_a_blocked_connection_back_are_both_reported() {
    let (_listener, name) = listening().await;
    let peer = PeerInfo { clock_ms: 10_000, ..good() };
    let text = run(own(), FakeProbe(Ok(peer), Err("connection refused".into())), &name).await;
    assert!(text.contains("Wrong clock: the clocks are 9.000 s apart"), "{text}");
    assert!(text.contains("does not reach this node: connection refused"), "{text}");
}

#[tokio::test]
async fn closed_ports_unknown_hosts_and_invalid_names_have_different_findings() {
    let (listener, name) = listening().await;
    drop(listener);
    let text = run(own(), FakeProbe(Ok(good()), Ok(())), &name).await;
    assert!(text.contains("Wrong port: 127.0.0.1:") && text.contains("nothing listens there"), "{text}");
    let text = run(own(), FakeProbe(Ok(good()), Ok(())), "emqx@no-such-host.invalid").await;
    assert!(text.contains("Wrong name resolution: no-such-host.invalid cannot be resolved"), "{text}");
    let text = run(own(), FakeProbe(Ok(good()), Ok(())), "em!qx@h").await;
    assert!(text.contains("Wrong name: that is no node name"), "{text}");
    let text = run(own(), FakeProbe(Ok(good()), Ok(())), "emqx@127.0.0.1").await;
    assert!(text.ends_with("Ok name: that is this node []\n"), "{text}");
}

#[tokio::test]
async fn the_address_of_another_machine_and_an_expired_certificate_are_reported() {
    let own = LocalNode { name: "emqx@192.0.2.1".into(), certificate_until_ms: Some(1), ..own() };
    let text = run(own, FakeProbe(Ok(good()), Ok(())), "em!qx@h").await;
    assert!(text.contains("Wrong own name: 192.0.2.1 is 192.0.2.1, which is no address of this machine"), "{text}");
    assert!(text.contains("Wrong own certificate: it ended 19"), "{text}");
}
