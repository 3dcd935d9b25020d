//! Certificates and private keys of listeners, from PEM files.

use std::path::Path;

use config::text_file::{self, Comments};
use openssl::error::ErrorStack;
use openssl::pkey::{Id, PKey, Private};
use openssl::provider::Provider;
use openssl::x509::{X509, X509KeyUsage, X509VerifyResult};

use super::error::TlsError;
use super::ffi;

/// A certificate of a listener with its chain and key. The certificate itself comes first in the chain.
#[derive(Clone, Debug)]
pub struct ServerCertificate {
    pub chain: Vec<X509>,
    pub key: PKey<Private>,
}

impl ServerCertificate {
    pub fn read(
        certfile: &Path,
        keyfile: &Path,
        password: Option<&str>,
        authorities: &[X509],
    ) -> Result<ServerCertificate, TlsError> {
        let mut chain = read_chain(certfile)?;
        let key = read_private_key(keyfile, password)?;
        let is_own = |it: &X509| it.public_key().is_ok_and(|public| public.public_eq(&key));
        let Some(at) = chain.iter().position(is_own) else {
            let cause = format!("it is not the key of {}", certfile.display());
            return Err(TlsError::file(keyfile, cause));
        };
        if at > 0 {
            // The file is not in chain order: rebuild the chain, starting with the listener's certificate.
            let own = chain.remove(at);
            let others = std::mem::replace(&mut chain, vec![own]);
            add_intermediates(&mut chain, &others);
        }
        let usage = chain[0].key_usage();
        if key.id() == Id::EC && usage.is_some_and(|usage| !usage.contains(X509KeyUsage::DIGITAL_SIGNATURE)) {
            let cause = "its keyUsage has no digitalSignature, which TLS needs of such a key".to_owned();
            return Err(TlsError::file(certfile, cause));
        }
        add_intermediates(&mut chain, authorities);
        Ok(ServerCertificate { chain, key })
    }

    /// Returns whether this certificate is valid for a host name of the other one.
    pub fn shares_host_name(&self, other: &ServerCertificate) -> bool {
        let certificate = &other.chain[0];
        let alternative = certificate.subject_alt_names();
        let names = alternative.iter().flatten().filter_map(|name| name.dnsname());
        let common = certificate.subject_name().entries_by_nid(openssl::nid::Nid::COMMONNAME);
        let common: Vec<String> = common.filter_map(|name| name.data().to_string().ok()).collect();
        names.chain(common.iter().map(String::as_str)).any(|host| ffi::is_for_host(&self.chain[0], host))
    }
}

/// Adds missing intermediate certificates to a chain, if `authorities` has them. Roots are left out, as clients have them.
pub(super) fn add_intermediates(chain: &mut Vec<X509>, authorities: &[X509]) {
    let issued = |issuer: &X509, subject: &X509| issuer.issued(subject) == X509VerifyResult::OK;
    while let Some(last) = chain.last() {
        let next = authorities.iter().find(|it| issued(it, last) && !issued(it, it));
        match next.filter(|it| chain.len() <= authorities.len() && !issued(last, last) && !chain.contains(it)) {
            Some(next) => chain.push(next.clone()),
            None => return,
        }
    }
}

/// Reads the certificates of a file. There must be at least one.
pub fn read_chain(path: &Path) -> Result<Vec<X509>, TlsError> {
    let text = read_pem(path)?;
    let wrong = |cause: String| TlsError::file(path, cause);
    let chain = X509::stack_from_pem(text.as_bytes()).map_err(|why| wrong(openssl_error_text(&why)))?;
    if chain.is_empty() {
        return Err(TlsError::file(path, "it holds no certificate in PEM"));
    }
    Ok(chain)
}

fn read_private_key(path: &Path, password: Option<&str>) -> Result<PKey<Private>, TlsError> {
    let text = read_pem(path)?;
    let mut is_encrypted = false;
    let mut read = || {
        PKey::private_key_from_pem_callback(text.as_bytes(), |buffer| {
            is_encrypted = true;
            let password = password.unwrap_or_default().as_bytes();
            let Some(buffer) = buffer.get_mut(..password.len()) else { return Ok(0) };
            buffer.copy_from_slice(password);
            Ok(password.len())
        })
    };
    // Retry with the legacy provider, because old guides tell users to encrypt keys with DES or RC2.
    let key = read().or_else(|_| Provider::try_load(None, "legacy", true).and_then(|_legacy| read()));
    key.map_err(|why| {
        let cause = match (is_encrypted, password) {
            (true, None) => "the key is encrypted; set key_password".to_owned(),
            (true, Some(_)) => "key_password does not open it".to_owned(),
            (false, _) if !text.contains("PRIVATE KEY-----") => "it holds no private key in PEM".to_owned(),
            (false, _) => openssl_error_text(&why),
        };
        TlsError::file(path, cause)
    })
}

pub(super) fn read_pem(path: &Path) -> Result<String, TlsError> {
    text_file::read(path, Comments::Pem).map_err(|why| match why.kind() {
        std::io::ErrorKind::InvalidData => TlsError::file(path, format!("PEM is expected, and {why}")),
        _ => TlsError::file(path, why),
    })
}

/// Returns OpenSSL's text for the first error of the stack.
pub fn openssl_error_text(why: &ErrorStack) -> String {
    let reason = why.errors().first().and_then(|error| error.reason());
    reason.map_or_else(|| why.to_string(), |reason| reason.replace('_', " ").to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    /// Creates a key with OpenSSL. The command encrypts it with the password `secret`.
    fn written(command: &str) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let made = format!(
            "openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 | openssl {command} -out '{}'",
            file.path().display()
        );
        assert!(Command::new("sh").args(["-c", &made]).status().expect("a shell").success(), "{made}");
        file
    }

    #[test]
    fn encrypted_keys_need_the_right_password() {
        for command in [
            "pkcs8 -topk8 -passout pass:secret",
            "pkcs8 -topk8 -v2 aes128 -passout pass:secret",
            "pkcs8 -topk8 -v2 aes-192-cbc -v2prf hmacWithSHA512 -passout pass:secret",
            "pkcs8 -topk8 -v2 des3 -passout pass:secret",
            "ec -provider legacy -provider default -des -passout pass:secret",
            "ec -aes256 -passout pass:secret",
            "ec -des3 -passout pass:secret",
        ] {
            let file = written(command);
            let said = |password| read_private_key(file.path(), password).map(drop).map_err(|why| why.to_string());
            assert_eq!(said(Some("secret")), Ok(()), "{command}");
            for wrong in ["secre", "", "another"] {
                let why = said(Some(wrong)).expect_err("no other one does");
                assert!(why.ends_with("key_password does not open it"), "{command}: {why}");
            }
            assert!(said(None).expect_err("none").ends_with("set key_password"));
        }
        assert!(read_private_key(written("pkcs8 -topk8 -nocrypt").path(), None).is_ok());
    }

    #[test]
    fn an_error_names_the_file_and_the_cause() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "\u{feff}no PEM\n").expect("written");
        let said = |why: TlsError| why.to_string();
        assert!(said(read_chain(file.path()).expect_err("none")).ends_with("it holds no certificate in PEM"));
        assert!(
            said(read_private_key(file.path(), None).expect_err("none")).ends_with("it holds no private key in PEM")
        );
        assert!(said(read_chain(Path::new("/no/such.pem")).expect_err("none")).contains("/no/such.pem"));
    }
}
