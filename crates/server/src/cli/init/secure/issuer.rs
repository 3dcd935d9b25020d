//! Chooses the certificates of each host: from the private CA, from a given CA, or from given files.
//!
//! Listeners and the cluster port have separate files, so that new certificates for clients cannot split the cluster.

use std::path::{Path, PathBuf};

use net::tls::pem::read_certificates;
use openssl::pkey::Id;
use openssl::x509::{X509, X509VerifyResult};

use super::certificates::{Identity, as_pem, new_key, read_key};
use super::files::{self, CA_CERT, CA_KEY, NewFile};
use super::host::Host;
use super::options::Options;
use super::state::State;

/// The paths of one set of TLS files in an installation.
pub(super) struct TlsPaths {
    pub cert: &'static str,
    key: &'static str,
    cacert: &'static str,
}

pub(super) const FOR_CLIENTS: TlsPaths =
    TlsPaths { cert: "etc/certs/cert.pem", key: "etc/certs/key.pem", cacert: "etc/certs/cacert.pem" };
pub(super) const FOR_NODES: TlsPaths =
    TlsPaths { cert: "etc/certs/node-cert.pem", key: "etc/certs/node-key.pem", cacert: "etc/certs/node-cacert.pem" };

impl TlsPaths {
    fn files(&self, identity: &Identity) -> [NewFile; 2] {
        [NewFile::private(self.key, identity.key_as_pem()), NewFile::public(self.cert, as_pem(&identity.chain))]
    }
}

pub(super) struct Issuer<'a> {
    options: &'a Options,
    state: &'a State,
    /// The CA certificates that the nodes trust.
    trusted: Vec<X509>,
    /// The CA, if its key is at hand.
    authority: Option<Identity>,
    /// The files of the CA that the directory lacks so far.
    pub new_files: Vec<NewFile>,
}

impl<'a> Issuer<'a> {
    pub fn new(options: &'a Options, state: &'a State) -> Result<Issuer<'a>, String> {
        let (certfile, keyfile) = (options.dir.join(CA_CERT), options.dir.join(CA_KEY));
        let is_in_use = files::exists(&certfile)
            || state.has_printed_secrets
            || state.hosts().any(|host| files::exists(&host.root(&options.dir)));
        let mut authority = match (&options.cacert, &options.cakey) {
            (Some(cert), Some(key)) => Some(Identity::read_authority(cert, key)?),
            _ if is_in_use && keyfile.exists() => Some(Identity::read(&certfile, &keyfile)?),
            _ => None,
        };
        let given = options.cacert.as_deref().map(read_certificates).transpose()?;
        let mut new_files = Vec::new();
        let trusted = match &given {
            _ if is_in_use => read_certificates(&certfile)?,
            Some(given) => given.clone(),
            None => {
                let new = Identity::new_authority("Cluster", state.key_kind())
                    .map_err(|why| format!("No CA can be made: {why}"))?;
                new_files.push(NewFile::private(CA_KEY, new.key_as_pem()));
                authority.insert(new).chain.clone()
            }
        };
        if given.is_some_and(|given| !given.iter().any(|it| trusted.contains(it))) {
            return Err(format!("--cacert is not the CA that the nodes trust, which is {}", certfile.display()));
        }
        if !is_in_use {
            new_files.push(NewFile::public(CA_CERT, as_pem(&trusted)));
        }
        Ok(Issuer { options, state, trusted, authority, new_files })
    }

    /// The warning for a CA that shortens the new certificates.
    pub fn warning(&self) -> Option<String> {
        let end = self.authority.as_ref()?.early_end()?;
        Some(format!(
            "WARNING: The CA ends on {end}, and the certificates end with it. Clients and nodes need a new CA before then."
        ))
    }

    /// Returns the files in `etc/certs` of a new installation.
    pub fn first_files(&self, host: &Host) -> Result<Vec<NewFile>, String> {
        let given = self.given(host)?;
        if given.is_none() && self.state.has_given_certificates {
            return Err(format!("The other hosts have given certificates, so {host} needs --cert and --key too"));
        }
        let node = self.for_nodes(host, given.as_ref(), &self.trusted)?;
        let authorities = [FOR_NODES.cacert, FOR_CLIENTS.cacert].map(|it| NewFile::public(it, as_pem(&self.trusted)));
        let for_clients = FOR_CLIENTS.files(given.as_ref().unwrap_or(&node));
        Ok([authorities, FOR_NODES.files(&node), for_clients].into_iter().flatten().collect())
    }

    /// Returns new certificates for an installation. Only a given file replaces a certificate for clients from another CA.
    pub fn renewed_files(&self, host: &Host) -> Result<Vec<NewFile>, String> {
        let (root, given) = (host.root(&self.options.dir), self.given(host)?);
        let node = self.for_nodes(host, given.as_ref(), &read_certificates(&root.join(FOR_NODES.cacert))?)?;
        let for_clients = given.as_ref().or((!self.is_foreign(&root.join(FOR_CLIENTS.cert))).then_some(&node));
        let for_clients = for_clients.into_iter().flat_map(|identity| FOR_CLIENTS.files(identity));
        Ok(FOR_NODES.files(&node).into_iter().chain(for_clients).collect())
    }

    fn is_foreign(&self, certfile: &Path) -> bool {
        let is_ours = |own: &X509| self.trusted.iter().any(|it| it.issued(own) == X509VerifyResult::OK);
        self.state.has_given_certificates || read_certificates(certfile).is_ok_and(|chain| !is_ours(&chain[0]))
    }

    fn given(&self, host: &Host) -> Result<Option<Identity>, String> {
        let Some(paths) = &self.options.cert_and_key else { return Ok(None) };
        let [cert, key] = paths.each_ref().map(|path| PathBuf::from(path.replace("{host}", host.as_str())));
        let given = Identity::read(&cert, &key)?;
        if self.trusted.iter().any(|it| it.public_key().is_ok_and(|public| public.public_eq(&given.key))) {
            return Err(format!(
                "{} is the key of the CA, which no node may have. Give it as --cakey, or leave out --cacert",
                key.display()
            ));
        }
        Ok(Some(given))
    }

    /// Returns the certificate that a node shows to its peers.
    fn for_nodes(&self, host: &Host, given: Option<&Identity>, trusted: &[X509]) -> Result<Identity, String> {
        let (identity, remedy) = match (&self.authority, given) {
            (Some(authority), _) => {
                let local = host.loopback().map(|_| "localhost");
                let names: Vec<&str> = self.state.names.iter().map(Host::as_str).chain(local).collect();
                // A renewal keeps the key, so that a running node never reads a certificate with the wrong one.
                let key = read_key(&host.root(&self.options.dir).join(FOR_NODES.key)).ok();
                let key = key
                    .filter(|key| !self.state.rsa || key.id() == Id::RSA)
                    .map_or_else(|| new_key(self.state.key_kind()), Ok);
                let issued = key.and_then(|key| authority.issue(host.as_str(), &names, key));
                (issued.map_err(|why| format!("No certificate can be made for {host}: {why}"))?, "")
            }
            (None, Some(given)) => (
                given.clone(),
                ". In a new cluster without --cacert, only clients see this certificate, and the nodes get a private CA",
            ),
            (None, None) => {
                return Err(format!(
                    "{host} needs a certificate, and there is no {}. Give --cacert with --cakey, or --cert with --key",
                    self.options.dir.join(CA_KEY).display()
                ));
            }
        };
        match identity.verify_as_node(host.as_str(), trusted) {
            Ok(()) => Ok(identity),
            Err(why) => Err(format!("Other nodes would refuse the certificate of {host}: {why}{remedy}")),
        }
    }
}
