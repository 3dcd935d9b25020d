//! Revoked authorities and OCSP staples. OpenSSL's commands make the lists and responses, and act as the device.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::Path;

use crate::devices::{ACCEPTED, EC, LIBRARIES, answer, authority, issue, listener, openssl};
use crate::node::{Node, until};

pub fn join(folder: &Path, file: &str, parts: &[&str]) {
    let parts = parts.iter().map(|part| fs::read_to_string(folder.join(part)).unwrap());
    fs::write(folder.join(file), parts.collect::<String>()).unwrap();
}

/// Writes the database of an authority with one certificate, `V` for valid or `R` for revoked.
pub fn index(folder: &Path, state: &str, serial: u8) {
    let since = if state == "R" { "240101000000Z" } else { "" };
    fs::write(folder.join("index"), format!("{state}\t491231000000Z\t{since}\t{serial:02X}\tunknown\t/CN=x\n"))
        .unwrap();
}

#[test]
fn devices_below_a_revoked_authority_are_refused() {
    let mut node = Node::new();
    let folder = authority(&node);
    issue(&folder, "upper", EC, "ca", "-days 9 -set_serial 1", "basicConstraints=CA:TRUE");
    issue(&folder, "lower", EC, "upper", "-days 9 -set_serial 2", "basicConstraints=CA:TRUE");
    issue(&folder, "device", EC, "lower", "-days 9 -set_serial 3", "");
    join(&folder, "chain.pem", &["lower.pem", "upper.pem"]);
    fs::write(folder.join("ca.cnf"), "[ca]\ndefault_ca=own\n[own]\ndatabase=index\n").unwrap();
    let prepare = |trusted: &[&str], lists: &[(&str, u8)]| {
        join(&folder, "trusted.pem", trusted);
        let list = |(by, serial): &(&str, u8)| {
            index(&folder, "R", *serial);
            openssl(
                &folder,
                &format!("ca -gencrl -config ca.cnf -cert {by}.pem -keyfile {by}.key -crldays 9 -md sha256"),
            )
        };
        fs::write(folder.join("lists.pem"), lists.iter().map(list).collect::<String>()).unwrap();
    };
    let (root, bundle) = (&["ca.pem"][..], &["ca.pem", "upper.pem", "lower.pem"][..]);
    prepare(root, &[("ca", 9)]);
    listener(
        &node,
        &[("cacertfile", "etc/own/trusted.pem"), ("verify", "verify_peer"), ("crlfile", "etc/own/lists.pem")],
    );
    node.start();
    for (case, trusted, lists, is_admitted) in [
        ("nothing is revoked", root, &[("ca", 9), ("upper", 9), ("lower", 9)][..], true),
        ("the device", root, &[("ca", 9), ("upper", 9), ("lower", 3)], false),
        ("its issuer", root, &[("ca", 9), ("upper", 2), ("lower", 9)], false),
        ("the one above", root, &[("ca", 1), ("upper", 9), ("lower", 9)], false),
        ("its issuer, which is in cacertfile", bundle, &[("upper", 2), ("lower", 9)], false),
        ("the one above, which is in cacertfile", bundle, &[("ca", 1), ("lower", 9)], false),
        ("the same numbers at other authorities", bundle, &[("ca", 2), ("upper", 3), ("lower", 1)], true),
        ("only its issuer has a list", root, &[("lower", 9)], true),
        ("its issuer has none", root, &[("ca", 9), ("upper", 9)], false),
    ] {
        prepare(trusted, lists);
        node.ctl(&["pem_cache", "clean", "all"]).ok();
        for library in LIBRARIES {
            let device = format!("-cert device.pem -key device.key -cert_chain chain.pem {library}");
            assert_eq!(answer(&folder, node.port(2), &device) == ACCEPTED, is_admitted, "{case} {library}");
        }
    }
}

/// Answers each request with the file as it is then.
pub fn serve(socket: &TcpListener, file: &Path) {
    for mut stream in socket.incoming().flatten() {
        let _ = stream.read(&mut [0; 4096]);
        let body = fs::read(file).unwrap_or_default();
        let head = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", body.len());
        let _ = stream.write_all(&[head.as_bytes(), &body].concat());
        let _ = stream.read_to_end(&mut Vec::new());
    }
}

#[test]
fn only_a_valid_ocsp_response_is_stapled() {
    let mut node = Node::new();
    let folder = authority(&node);
    issue(&folder, "issuer", EC, "ca", "-days 9", "basicConstraints=CA:TRUE");
    issue(&folder, "server", EC, "issuer", "-days 9 -set_serial 1", "");
    issue(&folder, "other", EC, "issuer", "-days 9 -set_serial 2", "");
    issue(&folder, "delegate", EC, "issuer", "-days 9", "extendedKeyUsage=OCSPSigning");
    let respond = |about: &str, state: &str, serial: u8, signer: &str| {
        index(&folder, state, serial);
        openssl(&folder, &format!("ocsp -issuer issuer.pem -cert {about}.pem -no_nonce -reqout request"));
        let signer = format!("-CA issuer.pem -rsigner {signer}.pem -rkey {signer}.key");
        openssl(&folder, &format!("ocsp -index index {signer} -reqin request -respout next -ndays 1 -noverify"));
        fs::rename(folder.join("next"), folder.join("response")).unwrap();
    };
    respond("server", "V", 1, "delegate");
    let (socket, file) = (TcpListener::bind("127.0.0.1:0").unwrap(), folder.join("response"));
    listener(
        &node,
        &[
            ("certfile", "etc/own/server.pem"),
            ("keyfile", "etc/own/server.key"),
            ("enable_ocsp_stapling", "true"),
            ("ocsp_responder_url", &format!("http://{}/", socket.local_addr().unwrap())),
            ("ocsp_issuer_pem", "etc/own/issuer.pem"),
            ("ocsp_refresh_interval", "1s"),
        ],
    );
    std::thread::spawn(move || serve(&socket, &file));
    node.start();
    let all_see = |text: &str| {
        let device = format!("s_client -connect 127.0.0.1:{} -status", node.port(2));
        LIBRARIES.iter().all(|library| openssl(&folder, &format!("{device} {library}")).contains(text))
    };
    until("a delegate is believed", || all_see("Cert Status: good"));
    let is_refused = |cause: &str| {
        until(cause, || node.console().contains(cause));
        assert!(all_see("Cert Status: good"), "{cause}");
    };
    respond("server", "V", 9, "issuer");
    is_refused("does not know the certificate");
    respond("other", "R", 2, "issuer");
    is_refused("about another certificate");
    respond("server", "R", 1, "other");
    is_refused("the issuer has not signed");
    fs::write(folder.join("response"), [0x30, 3, 0x0a, 1, 3]).unwrap();
    is_refused("refuses the request with status 3");
    respond("server", "R", 1, "issuer");
    until("a revocation is passed on", || all_see("Cert Status: revoked"));
    issue(&folder, "server", EC, "issuer", "-days 9 -set_serial 3", "");
    until("a new certificate does not get the old response", || all_see("no response sent"));
    respond("server", "V", 3, "issuer");
    until("it gets its own", || all_see("Cert Status: good"));
    // New TLS settings keep the response while the responder fails, and go on asking.
    fs::write(folder.join("response"), "").unwrap();
    crate::live::reload(&node, "listener.ssl.external.depth = 5");
    assert!(all_see("Cert Status: good"));
    respond("server", "R", 3, "issuer");
    until("the new settings get a response", || all_see("Cert Status: revoked"));
}
