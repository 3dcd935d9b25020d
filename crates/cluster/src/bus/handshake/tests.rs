use super::*;

fn local(name: &str, byte: u8, cookies: &[&str]) -> HandshakeIdentity {
    HandshakeIdentity {
        id: NodeId([byte; 16]),
        name: NodeName::parse(name).expect("a name"),
        incarnation: u64::from(byte),
        cluster: ClusterId { born_at: 9, id: NodeId([byte; 16]) },
        cookies: cookies.iter().map(|c| c.as_bytes().to_vec()).collect(),
        capabilities: 0b11_1111,
        standing: RankFactors::default(),
    }
}

fn name(text: &str) -> NodeName {
    NodeName::parse(text).expect("a name")
}

/// Runs both sides against each other, `step` bytes at a time.
fn run(
    a: HandshakeIdentity,
    b: HandshakeIdentity,
    dialled_name: &str,
    step: usize,
) -> (HandshakeProgress, HandshakeProgress) {
    let mut to_b = Vec::new();
    let mut to_a = Vec::new();
    let mut a = Handshake::dial(a, name(dialled_name), ConnectionPurpose::Data(3), [1; 32], Now::default(), &mut to_b);
    let mut b = Handshake::accept(b, [2; 32], Now::default());
    let (mut seen_a, mut seen_b) = (HandshakeProgress::More, HandshakeProgress::More);
    while !to_a.is_empty() || !to_b.is_empty() {
        for chunk in std::mem::take(&mut to_b).chunks(step) {
            if seen_b == HandshakeProgress::More {
                seen_b = b.receive(chunk, &mut to_a);
            }
        }
        for chunk in std::mem::take(&mut to_a).chunks(step) {
            if seen_a == HandshakeProgress::More {
                seen_a = a.receive(chunk, &mut to_b);
            }
        }
    }
    (seen_a, seen_b)
}

#[test]
fn both_sides_identify_each_other_for_any_size_of_reads() {
    for step in [1, 7, 5_000] {
        let (a, b) = run(local("a@h", 1, &["s"]), local("b@h", 2, &["s"]), "b@h", step);
        let (HandshakeProgress::Done { peer: b_seen, .. }, HandshakeProgress::Done { peer: a_seen, .. }) = (a, b)
        else {
            panic!("not done")
        };
        assert_eq!((b_seen.name.as_str(), b_seen.id), ("b@h", NodeId([2; 16])));
        assert_eq!((a_seen.name.as_str(), a_seen.incarnation, a_seen.purpose), ("a@h", 1, ConnectionPurpose::Data(3)));
        assert!(!a_seen.by_further_cookie);
    }
}

#[test]
fn a_wrong_cookie_is_reported_on_both_sides() {
    let (a, b) = run(local("a@h", 1, &["s"]), local("b@h", 2, &["other"]), "b@h", 100);
    assert_eq!((a, b), (HandshakeProgress::Close(Cause::BadCookie), HandshakeProgress::Close(Cause::BadCookie)));
}

#[test]
fn a_cluster_and_its_restored_copy_refuse_each_other() {
    let (original, mut copy) = (local("a@h", 1, &["s"]), local("b@h", 2, &["s"]));
    copy.cluster.set_lineage(original.cluster.lineage());
    let refused = [(); 2].map(|()| HandshakeProgress::Close(Cause::RestoredCopy)).into();
    assert_eq!(run(original.clone(), copy.clone(), "b@h", 100), refused);
    assert_eq!(run(copy.clone(), original, "a@h", 100), refused);
    let member = HandshakeIdentity { cluster: copy.cluster, ..local("c@h", 3, &["s"]) };
    assert!(matches!(run(member, copy, "b@h", 100).0, HandshakeProgress::Done { .. }));
}

#[test]
fn nodes_before_0_6_are_refused_in_both_directions() {
    for capabilities in [0, 0b11, 0b111, 0b1_1111] {
        let (old, new) = (HandshakeIdentity { capabilities, ..local("a@h", 1, &["s"]) }, local("b@h", 2, &["s"]));
        let refused = [(); 2].map(|()| HandshakeProgress::Close(Cause::IncompatibleVersion)).into();
        assert_eq!(run(old.clone(), new.clone(), "b@h", 100), refused);
        assert_eq!(run(new, old, "a@h", 100), refused);
    }
}

#[test]
fn the_probe_before_a_start_is_accepted() {
    let (mut sent, mut answer, now) = (Vec::new(), Vec::new(), Now::default());
    let starting = HandshakeIdentity { capabilities: 0, ..local("a@h", 1, &["s"]) };
    let mut dialler = Handshake::dial(starting, name("b@h"), ConnectionPurpose::Probe, [1; 32], now, &mut sent);
    let mut acceptor = Handshake::accept(local("b@h", 2, &["s"]), [2; 32], now);
    acceptor.receive(&std::mem::take(&mut sent), &mut answer);
    dialler.receive(&std::mem::take(&mut answer), &mut sent);
    assert!(matches!(acceptor.receive(&sent, &mut answer), HandshakeProgress::Done { .. }));
    assert!(matches!(dialler.receive(&answer, &mut sent), HandshakeProgress::Done { .. }));
}

#[test]
fn only_a_dialled_link_names_an_old_node_without_the_cookie() {
    use ConnectionPurpose::{Control, Probe};
    let cases = [
        (true, Control, "s", Cause::IncompatibleVersion),
        (true, Probe, "s", Cause::IncompatibleVersion),
        (true, Control, "other", Cause::BadCookie),
        (false, Control, "s", Cause::IncompatibleVersion),
        (false, Control, "other", Cause::IncompatibleVersion),
        (false, Probe, "s", Cause::IncompatibleVersion),
        (false, Probe, "other", Cause::BadCookie),
    ];
    for (is_dialler_old, purpose, cookie, cause) in cases {
        let (mut to_a, mut to_b, now) = (Vec::new(), Vec::new(), Now::default());
        let (mut a, mut b) = (local("a@h", 1, &["s"]), local("b@h", 2, &[cookie]));
        let old = if is_dialler_old { &mut a } else { &mut b };
        old.capabilities = 0b1_1111;
        let old_name = old.name.clone();
        let mut a = Handshake::dial(a, name("b@h"), purpose, [1; 32], now, &mut to_b);
        let mut b = Handshake::accept(b, [2; 32], now);
        b.receive(&std::mem::take(&mut to_b), &mut to_a);
        a.receive(&std::mem::take(&mut to_a), &mut to_b);
        let end_of_b = b.receive(&to_b, &mut to_a);
        assert_eq!(
            a.receive(&to_a, &mut to_b),
            HandshakeProgress::Close(cause),
            "{is_dialler_old} {purpose:?} {cookie}"
        );
        assert!(purpose == Probe || end_of_b == HandshakeProgress::Close(cause), "{end_of_b:?}");
        let new = if is_dialler_old { &b } else { &a };
        assert_eq!(new.refused_old_peer(), (cause == Cause::IncompatibleVersion).then_some(&old_name));
    }
}

#[test]
fn a_further_cookie_is_enough_in_both_directions() {
    for (one, two) in [(["new", "old"].as_slice(), ["old"].as_slice()), (&["old"], &["new", "old"])] {
        let (a, b) = run(local("a@h", 1, one), local("b@h", 2, two), "b@h", 100);
        assert!(matches!(a, HandshakeProgress::Done { .. }), "{a:?}");
        assert!(matches!(b, HandshakeProgress::Done { .. }), "{b:?}");
    }
}

#[test]
fn a_node_refuses_connections_for_another_name() {
    let (a, b) = run(local("a@h", 1, &["s"]), local("b@h", 2, &["s"]), "c@h", 100);
    assert_eq!((a, b), (HandshakeProgress::Close(Cause::NameMismatch), HandshakeProgress::Close(Cause::NameMismatch)));
}

#[test]
fn a_connection_to_the_node_itself_is_detected() {
    let (a, _) = run(local("a@h", 1, &["s"]), local("a@h", 1, &["s"]), "a@h", 100);
    assert_eq!(a, HandshakeProgress::Close(Cause::Myself));
}

#[test]
fn a_proof_is_invalid_on_another_tls_channel() {
    for (theirs, fits) in [("channel", true), ("other channel", false)] {
        let (mut sent, mut answer) = (Vec::new(), Vec::new());
        let now = Now::default();
        let mut dialler =
            Handshake::dial(local("a@h", 1, &["s"]), name("b@h"), ConnectionPurpose::Control, [1; 32], now, &mut sent);
        let mut acceptor = Handshake::accept(local("b@h", 2, &["s"]), [2; 32], now);
        dialler.bind_to_tls_channel(b"channel", &mut sent);
        acceptor.bind_to_tls_channel(theirs.as_bytes(), &mut answer);
        acceptor.receive(&sent, &mut answer);
        sent.clear();
        dialler.receive(&answer, &mut sent);
        let end = acceptor.receive(&sent, &mut answer);
        assert_eq!(matches!(end, HandshakeProgress::Done { .. }), fits, "{end:?}");
        assert!(fits || end == HandshakeProgress::Close(Cause::BadCookie));
    }
}

#[test]
fn a_probe_learns_the_name_of_the_node_that_answers() {
    let (mut sent, mut answer) = (Vec::new(), Vec::new());
    let now = Now::default();
    let mut dialler =
        Handshake::dial(local("a@h", 1, &["s"]), name("c@h"), ConnectionPurpose::Probe, [1; 32], now, &mut sent);
    let mut acceptor = Handshake::accept(local("b@h", 2, &["s"]), [2; 32], now);
    acceptor.receive(&sent, &mut answer);
    sent.clear();
    dialler.receive(&std::mem::take(&mut answer), &mut sent);
    assert!(matches!(acceptor.receive(&sent, &mut answer), HandshakeProgress::Done { .. }));
    let HandshakeProgress::Done { peer, .. } = dialler.receive(&answer, &mut sent) else { panic!("refused") };
    assert_eq!(peer.name.as_str(), "b@h");
}

#[test]
fn reflected_and_replayed_proofs_are_refused() {
    // The messages of a dialler are recorded and replayed to another acceptor.
    let mut sent = Vec::new();
    let mut dialler = Handshake::dial(
        local("a@h", 1, &["s"]),
        name("b@h"),
        ConnectionPurpose::Control,
        [1; 32],
        Now::default(),
        &mut sent,
    );
    let mut acceptor = Handshake::accept(local("b@h", 2, &["s"]), [2; 32], Now::default());
    let mut answer = Vec::new();
    assert_eq!(acceptor.receive(&sent, &mut answer), HandshakeProgress::More);
    let mut proof = Vec::new();
    dialler.receive(&answer, &mut proof);
    let mut second = Handshake::accept(local("b@h", 2, &["s"]), [3; 32], Now::default());
    let mut out = Vec::new();
    second.receive(&sent, &mut out);
    assert_eq!(second.receive(&proof, &mut out), HandshakeProgress::Close(Cause::BadCookie));
    // A proof reflected to its own dialler is not an acceptance.
    let (mut to, mut out) = (Vec::new(), Vec::new());
    let mut dialler = Handshake::dial(
        local("a@h", 1, &["s"]),
        name("b@h"),
        ConnectionPurpose::Control,
        [1; 32],
        Now::default(),
        &mut to,
    );
    dialler.receive(&answer, &mut out);
    assert!(matches!(dialler.receive(&proof, &mut out), HandshakeProgress::Close(_)));
}

#[test]
fn other_protocols_are_refused_at_once_and_use_little_memory() {
    for noise in [
        b"GET / HTTP/1.1\r\n\r\n".to_vec(),
        vec![0x16, 3, 1, 2, 0],
        vec![0; 70_000],
        [&MAGIC[..], &[0xFF; 70_000]].concat(),
        [&MAGIC[..], &[0, 0]].concat(),
        [&MAGIC[..], &[0, 1, 9]].concat(),
    ] {
        let mut handshake = Handshake::accept(local("b@h", 2, &["s"]), [2; 32], Now::default());
        let mut out = Vec::new();
        assert!(matches!(handshake.receive(&noise, &mut out), HandshakeProgress::Close(_)));
        assert!(out.len() + handshake.partial.capacity() < 64 * 1024);
    }
    let mut slow = Handshake::accept(local("b@h", 2, &["s"]), [2; 32], Now::default());
    assert_eq!(slow.receive(&MAGIC[..5], &mut Vec::new()), HandshakeProgress::More);
    assert_eq!(slow.wake_at(), Some(TIME_LIMIT));
    assert_eq!(slow.expire(Now::new(TIME_LIMIT - 1, 0)), None);
    assert_eq!(slow.expire(Now::new(TIME_LIMIT, 0)), Some(Cause::TimedOut));
}

#[test]
fn any_altered_byte_fails_the_handshake() {
    let mut sent = Vec::new();
    let mut dialler = Handshake::dial(
        local("a@h", 1, &["s"]),
        name("b@h"),
        ConnectionPurpose::Control,
        [1; 32],
        Now::default(),
        &mut sent,
    );
    let mut first = Handshake::accept(local("b@h", 2, &["s"]), [2; 32], Now::default());
    let mut answer = Vec::new();
    first.receive(&sent, &mut answer);
    let mut proof = Vec::new();
    dialler.receive(&answer, &mut proof);
    let whole = [sent, proof].concat();
    for at in 0..whole.len() {
        for flip in [1, 0x80] {
            let mut bad = whole.clone();
            bad[at] ^= flip;
            let mut acceptor = Handshake::accept(local("b@h", 2, &["s"]), [2; 32], Now::default());
            assert!(!matches!(acceptor.receive(&bad, &mut Vec::new()), HandshakeProgress::Done { .. }), "byte {at}");
        }
    }
}

#[test]
fn bytes_after_the_handshake_are_left_to_the_lane() {
    let mut sent = Vec::new();
    let mut dialler = Handshake::dial(
        local("a@h", 1, &["s"]),
        name("b@h"),
        ConnectionPurpose::Control,
        [1; 32],
        Now::default(),
        &mut sent,
    );
    let mut acceptor = Handshake::accept(local("b@h", 2, &["s"]), [2; 32], Now::default());
    let (mut answer, mut proof) = (Vec::new(), Vec::new());
    acceptor.receive(&sent, &mut answer);
    dialler.receive(&answer, &mut proof);
    let length = proof.len();
    proof.extend_from_slice(&[7; 20_000]);
    let HandshakeProgress::Done { used, .. } = acceptor.receive(&proof, &mut answer) else { panic!("not done") };
    assert_eq!(used, length);
}

/// Returns both sides after their HELLOs, which `alter` may change on the way.
fn after_hellos(cookie: &str, alter: impl Fn(&mut Vec<u8>)) -> [(Handshake, HandshakeProgress, Vec<u8>); 2] {
    let new = |name, byte| HandshakeIdentity { capabilities: 0b11_1111 | ENCRYPTS, ..local(name, byte, &[cookie]) };
    let (mut to_a, mut to_b, mut proof, now) = (Vec::new(), Vec::new(), Vec::new(), Now::default());
    let mut a = Handshake::dial(new("a@h", 1), name("b@h"), ConnectionPurpose::Control, [1; 32], now, &mut to_b);
    let mut b = Handshake::accept(new("b@h", 2), [2; 32], now);
    alter(&mut to_b);
    let of_b = b.receive(&to_b, &mut to_a);
    alter(&mut to_a);
    let of_a = a.receive(&to_a, &mut proof);
    [(a, of_a, proof), (b, of_b, Vec::new())]
}

#[test]
fn the_proofs_wait_for_tls_and_fit_only_its_channel() {
    for (cookie, trust) in [("s", Trust::Proved), ("emqxsecretcookie", Trust::Guest)] {
        for channel in ["channel", "channel of a relay"] {
            let [(mut a, of_a, mut proof), (mut b, of_b, mut answer)] = after_hellos(cookie, |_| {});
            assert_eq!((of_a, of_b, proof.len()), (HandshakeProgress::Encrypt, HandshakeProgress::Encrypt, 0));
            a.bind_to_tls_channel(b"channel", &mut proof);
            b.bind_to_tls_channel(channel.as_bytes(), &mut answer);
            for end in [b.receive(&proof, &mut answer), a.receive(&answer, &mut Vec::new())] {
                match end {
                    HandshakeProgress::Done { peer, .. } => assert_eq!((channel, peer.trust), ("channel", trust)),
                    end => assert!(channel != "channel" && end == HandshakeProgress::Close(Cause::BadCookie)),
                }
            }
        }
    }
}

#[test]
fn tls_cannot_be_removed_or_preceded_by_other_bytes() {
    let [(_, of_a, proof), (mut b, ..)] = after_hellos("s", |hello| {
        let at = hello.windows(13).position(|it| it == [7, 0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0, 0x7F]);
        hello[at.expect("the capabilities") + 12] = 0x3F;
    });
    assert_eq!(of_a, HandshakeProgress::More);
    assert_eq!(b.receive(&proof, &mut Vec::new()), HandshakeProgress::Close(Cause::BadCookie));
    let [_, (_, of_b, _)] = after_hellos("s", |hello| hello.push(0));
    assert_eq!(of_b, HandshakeProgress::Close(Cause::NotAPeer));
}

#[test]
fn only_a_node_without_a_cookie_uses_the_secret() {
    let cookies = |configured: &[&str]| {
        let mut it = local("a@h", 1, configured);
        it.set_cookies(&it.cookies.clone(), Some(b"secret"));
        it.cookies.into_iter().map(|it| String::from_utf8(it).expect("a text")).collect::<Vec<_>>()
    };
    assert_eq!(cookies(&["own", "old"]), ["own", "old"]);
    assert_eq!(cookies(&["emqxsecretcookie", "new"]), ["secret", "new", "emqxsecretcookie"]);
}
