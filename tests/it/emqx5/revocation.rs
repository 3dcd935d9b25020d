//! Revocation lists from the distribution points of client certificates.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use super::installation;
use crate::devices::{ACCEPTED, EC, LIBRARIES, answer, authority, issue, openssl};
use crate::node::{Node, until};
use crate::revocation::{index, serve};

/// Starts a node that trusts `ca`. Its folder also has the intermediate authority `issuer`.
fn started() -> (Node, PathBuf) {
    let mut node = installation::with_conf(
        r#"crl_cache { refresh_interval = 1s, http_timeout = 10m }
           listeners.ssl.default.ssl_options {
             cacertfile = "etc/own/ca.pem", verify = verify_peer, enable_crl_check = true, handshake_timeout = 10m
           }"#,
    );
    let folder = authority(&node);
    issue(&folder, "issuer", EC, "ca", "-days 9", "basicConstraints=CA:TRUE");
    fs::write(folder.join("ca.cnf"), "[ca]\ndefault_ca=own\n[own]\ndatabase=index\n").unwrap();
    node.start();
    (node, folder)
}

/// Writes a list that revokes one serial number.
fn write_list(folder: &Path, by: &str, serial: u8, dates: &str) {
    index(folder, "R", serial);
    openssl(
        folder,
        &format!("ca -gencrl -config ca.cnf -cert {by}.pem -keyfile {by}.key {dates} -md sha256 -out next"),
    );
    fs::rename(folder.join("next"), folder.join("list")).unwrap();
}

/// Issues `device.pem`, whose list is at this path of the server.
fn issue_device(folder: &Path, by: &str, serial: u8, server: &TcpListener, path: &str) {
    let point = format!("crlDistributionPoints=URI:http://{}/{path}", server.local_addr().unwrap());
    issue(folder, "device", EC, by, &format!("-days 9 -set_serial {serial}"), &point);
}

fn enters(folder: &Path, port: u16, library: &str) -> bool {
    answer(folder, port, &format!("-cert device.pem -key device.key -cert_chain issuer.pem {library}")) == ACCEPTED
}

#[test]
fn the_list_that_a_certificate_names_decides_from_the_first_connection_on() {
    let ((node, folder), server) = (started(), TcpListener::bind("127.0.0.1:0").unwrap());
    let (socket, file, port) = (server.try_clone().unwrap(), folder.join("list"), node.port(2));
    std::thread::spawn(move || serve(&socket, &file));
    write_list(&folder, "issuer", 2, "-crldays 9");
    for (number, library) in LIBRARIES.into_iter().enumerate() {
        for serial in [2, 1] {
            issue_device(&folder, "issuer", serial, &server, &format!("{number}-{serial}"));
            assert_eq!(
                [(); 2].map(|()| enters(&folder, port, library)),
                [serial == 1; 2],
                "{library}: {}",
                node.console()
            );
        }
    }
    fs::write(folder.join("list"), "no list").unwrap();
    until("the refresh fails", || node.console().matches("cannot be fetched").count() >= 16);
    assert!(enters(&folder, port, ""), "the last list stays");
    write_list(&folder, "issuer", 1, "-crldays 9");
    until("a refresh revokes it", || !enters(&folder, port, ""));

    let expired = "-crl_lastupdate 20240101000000Z -crl_nextupdate 20240102000000Z";
    for (by, dates) in [("ca", "-crldays 9"), ("issuer", expired)] {
        write_list(&folder, by, 2, dates);
        issue_device(&folder, "issuer", 3, &server, by);
        assert!(!enters(&folder, port, ""), "{by} {dates}");
    }
    issue(&folder, "device", EC, "issuer", "-days 9", "");
    assert!(!enters(&folder, port, ""), "it names no list");
}

#[test]
fn only_a_verified_certificate_causes_a_request_and_only_its_client_waits() {
    let (node, folder) = started();
    let [unasked, silent] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    openssl(&folder, "req -new -x509 -days 9 -keyout other.key -out other.pem -nodes -subj /CN=Authority");
    issue_device(&folder, "other", 1, &unasked, "");
    let port = node.port(2);
    assert!(LIBRARIES.iter().all(|library| !enters(&folder, port, library)));

    issue_device(&folder, "issuer", 1, &silent, "");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| enters(&folder, port, ""));
        let request = silent.accept().unwrap();
        assert!(
            LIBRARIES.iter().all(|library| answer(&folder, port, library) == ACCEPTED),
            "these have no certificate"
        );
        assert!(!waiting.is_finished());
        drop(request);
        assert!(!waiting.join().unwrap());
    });
    unasked.set_nonblocking(true).unwrap();
    assert_eq!(unasked.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}
