//! The settings for TLS in the form that the driver takes.

use std::fs::File;
use std::io::Write;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Arc;

use config::BackEndTls;
use mongodb::options::{Tls, TlsOptions};
use net::tls::TlsError;
use net::tls::in_use::InUse;
use net::tls::pem::{certificates_as_text, key_as_text, read_certificates};
use rustix::fs::{MemfdFlags, memfd_create};

pub(crate) struct DriverTls {
    options: TlsOptions,
    /// Certificate and key in one in-memory file. The driver needs a path, and no copy of the key may be on a disk.
    identity: Option<File>,
    /// An in-memory copy of the CA file, because an uploaded file is gone by the time the driver reads it.
    authorities: Option<File>,
    _in_use: Arc<InUse>,
}

impl DriverTls {
    /// Validates the TLS files now. The driver reads them later, and invalid files must not replace the files in use.
    ///
    /// # Errors
    /// A file cannot be used, or the driver does not support a setting.
    pub fn new(settings: &BackEndTls) -> Result<DriverTls, String> {
        let name = settings.server_name_indication.as_deref();
        if settings.verify && name.is_some_and(|name| name != "disable") {
            return Err("ssl.server_name_indication can only be disable".into());
        }
        let _in_use = InUse::new(settings);
        let authorities = settings.cacertfile.as_deref().map(copy_ca_file_to_memory).transpose()?;
        let identity = match (&settings.certfile, &settings.keyfile) {
            (Some(certfile), keyfile) => Some(cert_and_key_in_memory(certfile, keyfile.as_ref().unwrap_or(certfile))?),
            (None, Some(_)) => return Err("ssl.keyfile needs ssl.certfile".into()),
            (None, None) => None,
        };
        let mut options = TlsOptions::default();
        options.allow_invalid_certificates = Some(!settings.verify);
        options.allow_invalid_hostnames = Some(!settings.verify || name.is_some());
        Ok(DriverTls { options, identity, authorities, _in_use })
    }

    /// Returns the driver's TLS options. Their file paths are valid only while `self` exists.
    pub fn options(&self) -> Tls {
        let mut options = self.options.clone();
        let path = |file: &File| format!("/proc/self/fd/{}", file.as_raw_fd()).into();
        options.cert_key_file_path = self.identity.as_ref().map(path);
        options.ca_file_path = self.authorities.as_ref().map(path);
        Tls::Enabled(options)
    }
}

fn copy_ca_file_to_memory(cacertfile: &Path) -> Result<File, TlsError> {
    read_certificates(cacertfile)?;
    let copy = || -> std::io::Result<File> {
        let mut file = File::from(memfd_create("mongo-authorities", MemfdFlags::CLOEXEC)?);
        file.write_all(&std::fs::read(cacertfile)?)?;
        Ok(file)
    };
    copy().map_err(|why| TlsError::file(cacertfile, why))
}

fn cert_and_key_in_memory(certfile: &Path, keyfile: &Path) -> Result<File, TlsError> {
    let (chain, key) = (certificates_as_text(certfile)?, key_as_text(keyfile, certfile)?);
    let join = || -> std::io::Result<File> {
        let mut file = File::from(memfd_create("mongo-identity", MemfdFlags::CLOEXEC)?);
        write!(file, "{key}{chain}")?;
        Ok(file)
    };
    join().map_err(|why| TlsError::file(keyfile, why))
}
