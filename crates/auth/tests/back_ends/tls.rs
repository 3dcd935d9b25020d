//! TLS with certificates as guides create them.

use std::path::Path;

use config::BackEndTls;
use net::tls::outbound::OutboundTls;

use crate::process::{Process, certificates, free_port, openssl, wait_for};

/// Performs a handshake with `localhost` and returns its error.
async fn handshake(port: u16, tls: &BackEndTls) -> Option<String> {
    let tls = OutboundTls::with_openssl_checks(tls).expect("a configuration");
    let socket = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.expect("a connection");
    tls.connect(tls.server_name("localhost").expect("a name"), socket).await.err()
}

#[tokio::test]
async fn certificates_of_guides_are_verified() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    certificates(dir);
    let sign = |name: &str, extension: &str| {
        std::fs::write(dir.join("extension"), extension).unwrap();
        let options = "x509 -req -in server.csr -CA ca.pem -CAkey key.pem -CAcreateserial -extfile extension -days 2";
        openssl(dir, &format!("{options} -out {name}.pem"));
    };
    sign("device", "extendedKeyUsage=clientAuth");
    sign("other-name", "subjectAltName=DNS:db.example.org");
    sign("named", "subjectAltName=DNS:localhost");
    // The server's certificate, the trusted file, the name, and a part of the error.
    let cases = [
        ("self", "self", None, ""),
        ("self", "ca", None, "self"),
        ("server", "ca", None, ""),
        ("server", "self", None, "certificate"),
        ("server", "ca", Some("db.example.org"), "name"),
        ("server", "ca", Some("disable"), ""),
        ("named", "ca", None, ""),
        ("device", "ca", None, "purpose"),
        ("other-name", "ca", None, "name"),
        ("other-name", "ca", Some("db.example.org"), ""),
    ];
    for (certificate, trusted, name, expected) in cases {
        for version in ["-tls1_2", "-tls1_3"] {
            let port = free_port();
            let _server = s_server(dir, certificate, port, version);
            let mut tls = BackEndTls {
                cacertfile: Some(dir.join(format!("{trusted}.pem"))),
                verify: true,
                server_name_indication: name.map(str::to_owned),
                ..BackEndTls::default()
            };
            let error = handshake(port, &tls).await;
            let case = format!("{certificate} {trusted} {name:?} {version}: {error:?}");
            assert_eq!(error.is_none(), expected.is_empty(), "{case}");
            assert!(error.unwrap_or_default().to_lowercase().contains(expected), "{case}");
            tls.verify = false;
            assert_eq!(handshake(port, &tls).await, None, "{case} without a check");
        }
    }
}

fn s_server(dir: &Path, certificate: &str, port: u16, version: &str) -> Process {
    let (certificate, address) = (format!("{certificate}.pem"), format!("127.0.0.1:{port}"));
    let arguments = ["s_server", "-accept", &address, "-cert", &certificate, "-key", "key.pem", "-quiet", version];
    let server = Process::start("openssl", &arguments, dir, "s_server");
    wait_for("s_server", || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok());
    server
}
