//! TLS settings of the MQTT listeners. As in EMQ X 4.4, `wss` lacks some of the keys, and uses their default values.

use std::path::PathBuf;
use std::time::Duration;

use crate::reader::{Reader, Setting, choice_converter, duration, flag, list, number, optional, path, secret, string};
use crate::table::settings;
use crate::value::{self, Secret};
use crate::values::Values;

settings! {
    /// TLS settings of a listener. `identity` is the part of a certificate that names its client.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct ListenerTls(reader, identity: Option<CertPart>) @ NewConnections {
        /// `verify_peer` asks clients for a certificate and verifies it, `verify_none` does not.
        verify_peer: bool = verify_peer, ["listener.{ssl,wss,quic}.$name.verify": Atom];
        /// Refuses clients without a certificate, if `verify` is `verify_peer`.
        fail_if_no_peer_cert: bool = flag, ["listener.{ssl,wss,quic}.$name.fail_if_no_peer_cert": Boolean];
        /// File of the CA certificates that verify client certificates.
        cacertfile: Option<PathBuf> = optional(path), ["listener.{ssl,wss,quic}.$name.cacertfile": Text];
        /// Trusted certificates of `cacertfile`: the last one (`true`, `cacert_from_cacertfile`) or the last two
        /// (`two_cacerts_from_cacertfile`). Without this line `node.partial_chains` decides.
        partial_chain: Option<usize> = |it| optional(choice_converter([Some(1), None, Some(2), Some(1)]))(it)?,
            ["listener.{ssl,quic}.$name.partial_chain": OneOf["true", "false", "two_cacerts_from_cacertfile", "cacert_from_cacertfile"]];
        /// Extended key usages that a client certificate must have, separated by commas: `clientAuth`, `serverAuth`, … or
        /// `OID:1.2.3`.
        ext_key_usage: Vec<String> = read_extended_key_usages, ["listener.{ssl,quic}.$name.verify_peer_ext_key_usage": Text = "undefined"];
        /// Revocation lists; `None`: revocation is not checked.
        revoked: Option<RevocationLists> = |it| revocation_lists(it, verify_peer), {
            /// Looks up client certificates in revocation lists (CRL). A client is refused if its issuer has no list.
            "listener.{ssl,quic}.$name.enable_crl_check": Boolean = "false";
            /// URLs of revocation lists, separated by commas. The node fetches them by HTTP when it starts and then every
            /// `crl_cache_refresh_interval`.
            "listener.{ssl,quic}.$name.crl_cache_urls": Text;
            /// File of revocation lists, PEM or DER. A client is refused if its certificate is revoked or its issuer has no list
            /// there. EMQ X does not have this setting.
            "listener.{ssl,wss,quic}.$name.crlfile": Text;
            /// With `enable_crl_check`: fetches the list from the address in each verified client certificate, in place of `crlfile` and
            /// `crl_cache_urls`.
            "listener.ssl.$name.crl_from_certificates": Boolean = "false";
        };
        /// Lets clients in by their certificate alone, without a password. Needs `verify = verify_peer`, and
        /// `peer_cert_as_username` or `peer_cert_as_clientid`.
        certificate_is_login: bool = |it| read_certificate_is_login(it, identity.filter(|_| verify_peer)),
            ["listener.{ssl,wss,quic}.$name.certificate_is_login": Boolean = "false"];
        /// Versions of TLS, separated by commas: tlsv1.3, tlsv1.2, tlsv1.1, tlsv1. Without this line: the first two. If the list
        /// has a gap, the versions below it are off.
        versions: Vec<String> = list, ["listener.{ssl,wss}.$name.tls_versions": Text];
        /// Cipher suites by their OpenSSL names, separated by commas. Unsupported ones (`DHE-…`, `ECDH-…`, RC4) are skipped
        /// and logged. If none is left, the node does not start.
        ciphers: Vec<String> = list, [
            "listener.ssl.$name.ciphers": Text;
            /// Cipher suites by their OpenSSL names, separated by commas. Unsupported ones (no forward secrecy, CBC, CCM) are skipped
            /// and logged. If none is left, the node does not start.
            "listener.{wss,quic}.$name.ciphers": Text
        ];
        /// Prefers cipher suites in the order of `ciphers`, not of the client.
        honor_cipher_order: bool = flag, ["listener.{ssl,wss,quic}.$name.honor_cipher_order": Flag];
        /// Cipher suites for pre-shared keys (`psk.file.path`), such as `PSK-AES128-CBC-SHA,PSK-AES256-CBC-SHA`. They limit the
        /// listener to TLS 1.2 and older. Without `ciphers` it accepts only clients with such a key.
        psk: Option<Psk> = psk, ["listener.{ssl,wss}.$name.psk_ciphers": Text];
        /// Lets clients in by their pre-shared key alone, without a password. Its identity becomes their user name.
        psk_is_login: bool = flag, ["listener.{ssl,wss}.$name.psk_is_login": Boolean = "false"];
        /// Files of the certificate chains, each with the file of its private key.
        certificates: Vec<(PathBuf, PathBuf)> = |it| certificates(it, psk.as_ref()), {
            /// File of the private key. Several files are separated by commas, one for each certificate and in the same order.
            "listener.{ssl,wss,quic}.$name.keyfile": Text;
            /// File of the certificate and its chain. Several files are separated by commas: a client that sends a server name (SNI)
            /// gets the first certificate for that name, every other client the first one.
            "listener.{ssl,wss,quic}.$name.certfile": Text;
        };
        /// Password of an encrypted private key.
        key_password: Option<Secret> = optional(secret), [
            "listener.ssl.$name.key_password": Text;
            /// Password of an encrypted private key (PKCS #8, AES).
            "listener.{wss,quic}.$name.key_password": Text
        ];
        /// Maximum time for the TLS handshake.
        handshake_timeout: Duration = duration, ["listener.{ssl,quic}.$name.handshake_timeout": Duration = "15s"];
        /// Maximum number of intermediate certificates in the chain of a client.
        depth: u8 = number, ["listener.{ssl,wss,quic}.$name.depth": Integer = "10"];
        /// Allows clients to resume TLS sessions.
        reuse_sessions: bool = flag, ["listener.{ssl,wss,quic}.$name.reuse_sessions": Flag = "on"];
        /// OCSP stapling of the first certificate; `None`: off.
        stapling: Option<OcspStaplingSettings> = read_ocsp_stapling, {
            /// Staples the OCSP status of the server certificate to the handshake.
            "listener.{ssl,quic}.$name.enable_ocsp_stapling": Boolean = "false";
            /// URL of the OCSP responder.
            "listener.{ssl,quic}.$name.ocsp_responder_url": Text;
            /// File of the certificate of the issuer.
            "listener.{ssl,quic}.$name.ocsp_issuer_pem": File;
            /// Interval between requests to the OCSP responder.
            "listener.{ssl,quic}.$name.ocsp_refresh_interval": Duration = "5m";
            /// Maximum time for an answer of the OCSP responder.
            "listener.{ssl,quic}.$name.ocsp_refresh_http_timeout": Duration = "15s";
        };
        /// Outdated TLS of clients: versions below 1.2, certificates signed with SHA-1, RSA keys below 2,048 bits. `allow` warns once
        /// a day of each kind. Without this line a listener whose `tls_versions` names such a version allows all three.
        refuse_weak: bool = |it| it.has_value("deny") && !asks_for_weak_tls(reader, &versions),
            ["node.weak_tls": OneOf["allow", "deny"] = "deny"];
        /// `allow` trusts every certificate of a `cacertfile`. With `deny` the chain of a client must end at a root of that file, on
        /// all listeners, gateways and HTTPS ports. Only an `ssl` listener with `partial_chain` is exempt.
        needs_root: bool = |it| it.has_value("deny"), ["node.partial_chains": OneOf["allow", "deny"] = "deny"];
        /// `strict` lets listeners and gateways refuse a client if `nsCertType` or an extended key usage anywhere in its chain is not
        /// for clients. `basic` checks only the usages of the client's own certificate.
        has_strict_purpose: bool = |it| it.has_value("strict"), ["node.client_cert_purpose": OneOf["basic", "strict"] = "basic"];
    }

    /// Settings of pre-shared keys.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Psk(reader, ciphers: Vec<String>) @ NewConnections {
        /// Cipher suites by their OpenSSL names.
        ciphers: Vec<String> = ciphers;
        /// File of pre-shared keys for the listeners with `psk_ciphers`, one `IDENTITY:KEY` per line. The key is its bytes
        /// as they are, and hexadecimal after a line `[hex]`.
        file: PathBuf = path, ["psk.file.path": Text = "etc/psk.txt"];
        /// Separator between identity and key.
        delimiter: String = string, ["psk.file.delimiter": Text = ":"];
        /// False: the plugin `emqx_psk_file` is unloaded, and no key is valid.
        is_loaded: bool = true;
    }

    /// Intervals for the download of revocation lists.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct RevocationPace(reader) @ AtOnce {
        /// Maximum time to fetch a revocation list.
        limit: Duration = duration, ["crl_cache_http_timeout": Duration = "15s"];
        /// Interval at which revocation lists are fetched.
        every: Duration = duration, ["crl_cache_refresh_interval": Duration = "15m"];
        /// Maximum number of lists that the node keeps for `crl_from_certificates`.
        capacity: usize = crate::reader::positive_number, ["crl_cache_capacity": Integer = "100"];
    }
}

impl ListenerTls {
    /// Returns the defaults, without a certificate.
    pub(super) fn with_defaults(reader: &Reader) -> ListenerTls {
        // Read the defaults through the listener name ".", which no key has. A separate reader discards the error about the
        // missing certificate.
        ListenerTls::read(&Reader::from_values(reader.values).with_scope(&["listener", "ssl", "."]), None)
    }
}

/// Part of a client certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CertPart {
    /// Common name.
    CommonName,
    /// Distinguished name.
    DistinguishedName,
    /// Whole certificate, DER.
    Der,
    /// Whole certificate, PEM.
    Pem,
    /// MD5 hash of the DER bytes, in hexadecimal.
    Md5,
    /// Distinguished name, as `openssl x509 -nameopt RFC2253` prints it.
    Rfc2253,
}

/// Settings of OCSP stapling.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OcspStaplingSettings {
    /// URL of the OCSP responder.
    pub url: String,
    /// File of the issuer's certificate.
    pub issuer: PathBuf,
    /// Interval between requests.
    pub every: Duration,
    /// Timeout for a response of the OCSP responder.
    pub limit: Duration,
}

/// Sources of revocation lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RevocationLists {
    /// File of revocation lists.
    pub file: Option<PathBuf>,
    /// URLs of revocation lists.
    pub urls: Vec<String>,
    /// True if the client certificates name the lists.
    pub from_certificates: bool,
}

/// Returns true if these are the cipher suites in the files of EMQ X 4.4.
pub fn are_shipped_ciphers(names: &[String]) -> bool {
    Values::distributed().iter().any(|(key, text)| key.ends_with(".ciphers") && value::split_list(text) == names)
}

/// True if a listener's own line names a version below 1.2, and no line of the node forbids that.
pub(super) fn asks_for_weak_tls(reader: &Reader, versions: &[String]) -> bool {
    reader.values.text("node.weak_tls").is_none() && versions.iter().any(|it| it == "tlsv1" || it == "tlsv1.1")
}

pub(super) fn verify_peer(setting: &Setting) -> bool {
    if let Some(other) = setting.text().filter(|word| !["verify_peer", "verify_none"].contains(word)) {
        setting.report_invalid(&format!("\"{other}\" is neither verify_peer nor verify_none"));
    }
    setting.has_value("verify_peer")
}

/// Reads words such as `clientAuth` or `OID:1.2.3` as object identifiers.
fn read_extended_key_usages(setting: &Setting) -> Vec<String> {
    let mut usages = Vec::new();
    for word in list(setting).iter().filter(|word| *word != "undefined") {
        match object_identifier(word) {
            Some(usage) => usages.push(usage.to_owned()),
            None => {
                setting.report_invalid(&format!("\"{word}\" is no usage such as clientAuth, or OID:1.3.6.1.5.5.7.3.2"))
            }
        }
    }
    usages
}

fn object_identifier(usage: &str) -> Option<&str> {
    let is_valid = |oid: &&str| oid.contains('.') && oid.bytes().all(|b| b == b'.' || b.is_ascii_digit());
    Some(match usage {
        "serverAuth" => "1.3.6.1.5.5.7.3.1",
        "clientAuth" => "1.3.6.1.5.5.7.3.2",
        "codeSigning" => "1.3.6.1.5.5.7.3.3",
        "emailProtection" => "1.3.6.1.5.5.7.3.4",
        "timeStamping" => "1.3.6.1.5.5.7.3.8",
        "ocspSigning" | "OCSPSigning" => "1.3.6.1.5.5.7.3.9",
        other => other.strip_prefix("OID:").filter(is_valid)?,
    })
}

fn revocation_lists([on, urls, file, points]: &[Setting; 4], verify_peer: bool) -> Option<RevocationLists> {
    let file = optional(path)(file);
    if !flag(on) && file.is_none() {
        return None;
    }
    let urls = if flag(on) { list(urls) } else { Vec::new() };
    let (has_lists, from_certificates) = (file.is_some() || !urls.is_empty(), flag(points));
    on.require(has_lists || from_certificates, "crlfile or crl_cache_urls must say where the lists are");
    points.require(!(has_lists && from_certificates), "cannot be combined with crlfile or crl_cache_urls");
    if !verify_peer {
        let (listener, _) = on.key.rsplit_once('.')?;
        let why = "must be verify_peer where certificates are looked up in revocation lists";
        on.reader.report_invalid(&format!("{listener}.verify"), why);
    }
    Some(RevocationLists { file, urls, from_certificates })
}

fn read_certificate_is_login(setting: &Setting, verified_identity: Option<CertPart>) -> bool {
    let why = "needs verify = verify_peer, and peer_cert_as_username or peer_cert_as_clientid";
    setting.require(!flag(setting) || verified_identity.is_some(), why);
    flag(setting)
}

pub(super) fn psk(ciphers: &Setting) -> Option<Psk> {
    let psk = Psk::read(ciphers.reader, list(ciphers));
    (!psk.ciphers.is_empty()).then_some(psk)
}

fn certificates([keyfile, certfile]: &[Setting; 2], psk: Option<&Psk>) -> Vec<(PathBuf, PathBuf)> {
    let [chains, keys] = [certfile, keyfile].map(|setting| {
        let files: Vec<PathBuf> = list(setting).iter().map(|file| setting.reader.root.join(file)).collect();
        setting.require(!files.is_empty() || psk.is_some(), "must be set, as the listener speaks TLS");
        files
    });
    let why = format!("must name as many files as certfile, {} and not {}", chains.len(), keys.len());
    keyfile.require(chains.len() == keys.len() || chains.is_empty() || keys.is_empty(), &why);
    chains.into_iter().zip(keys).collect()
}

fn read_ocsp_stapling([on, url, issuer, every, limit]: &[Setting; 5]) -> Option<OcspStaplingSettings> {
    flag(on).then(|| {
        for needed in [url, issuer] {
            needed.require(needed.text().is_some(), "must be set where enable_ocsp_stapling is true");
        }
        OcspStaplingSettings { url: string(url), issuer: path(issuer), every: duration(every), limit: duration(limit) }
    })
}
