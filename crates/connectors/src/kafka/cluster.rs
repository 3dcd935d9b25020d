//! The settings that all clients of a cluster share: addresses, login, TLS and time limits.

use std::sync::Arc;
use std::time::Duration;

use config::value::Secret;
use config::{BackEndTls, ServerAddress};
use net::tls::in_use::InUse;
use net::tls::{outbound, pem};
use rdkafka::ClientConfig;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::KafkaError;

use super::log::{ClientLog, WarningThrottle};

pub struct Options {
    pub servers: Vec<ServerAddress>,
    pub login: Option<Login>,
    pub tls: Option<BackEndTls>,
    /// Size of the socket's send buffer in bytes; 0 uses the system's default.
    pub send_buffer: u64,
    pub has_keepalive: bool,
    /// A connection ends if its setup or a request takes longer.
    pub request_timeout: Duration,
}

pub struct Login {
    /// The SASL mechanism, such as `SCRAM-SHA-256`.
    pub mechanism: String,
    pub username: String,
    pub password: Secret,
}

/// A Kafka cluster. This value has no connection and no thread.
#[derive(Clone)]
pub struct Cluster {
    pub(super) config: ClientConfig,
    pub(super) request_timeout: Duration,
    throttle: Arc<WarningThrottle>,
    _in_use: Option<Arc<InUse>>,
}

impl Cluster {
    /// Reads the files for TLS.
    ///
    /// # Errors
    /// The option or file that cannot be used.
    pub fn new(options: &Options) -> Result<Cluster, String> {
        let servers = Vec::from_iter(options.servers.iter().map(ToString::to_string)).join(",");
        let limit = options.request_timeout.as_millis().to_string();
        let protocol = match (&options.login, &options.tls) {
            (None, None) => "plaintext",
            (None, Some(_)) => "ssl",
            (Some(_), None) => "sasl_plaintext",
            (Some(_), Some(_)) => "sasl_ssl",
        };
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", servers)
            .set("security.protocol", protocol)
            .set("client.id", "flockmq")
            .set("socket.send.buffer.bytes", options.send_buffer.to_string())
            .set("socket.keepalive.enable", options.has_keepalive.to_string())
            .set("socket.timeout.ms", &limit)
            .set("socket.connection.setup.timeout.ms", &limit)
            .set("api.version.request.timeout.ms", &limit)
            .set("reconnect.backoff.max.ms", "1000")
            .set("allow.auto.create.topics", "false")
            .set("enable.metrics.push", "false")
            .set("log.thread.name", "false")
            .set_log_level(RDKafkaLogLevel::Info);
        if let Some(Login { mechanism, username, password }) = &options.login {
            config.set("sasl.mechanism", mechanism).set("sasl.username", username);
            config.set("sasl.password", password.reveal());
        }
        let _in_use = options.tls.as_ref().map(InUse::new);
        if let Some(tls) = &options.tls {
            set_tls(&mut config, tls, &options.servers)?;
        }
        config.create_native_config().map_err(describe_setup_error)?;
        Ok(Cluster { config, request_timeout: options.request_timeout, throttle: Arc::default(), _in_use })
    }

    /// Returns the log handler for a new client.
    pub(super) fn new_client_log(&self) -> ClientLog {
        ClientLog::new(self.throttle.clone())
    }
}

/// Sets the TLS options. It passes file contents, not paths, because the files may be gone when a client is created.
fn set_tls(config: &mut ClientConfig, tls: &BackEndTls, servers: &[ServerAddress]) -> Result<(), String> {
    let checks_name = match tls.server_name_indication.as_deref() {
        Some("disable") => false,
        Some(name) if tls.verify && servers.iter().all(|server| server.host != name) => {
            return Err("server_name_indication can only be auto or disable: each broker has its own name".into());
        }
        _ => tls.verify,
    };
    config.set("enable.ssl.certificate.verification", tls.verify.to_string());
    config.set("ssl.endpoint.identification.algorithm", if checks_name { "https" } else { "none" });
    if tls.verify {
        match &tls.cacertfile {
            Some(file) => config.set("ssl.ca.pem", pem::certificates_as_text(file)?),
            // Set the CA file explicitly, because the statically linked OpenSSL does not know where the system keeps its
            // certificates.
            None => config.set("ssl.ca.location", outbound::ca_file_or_system_default(None)?.to_string_lossy()),
        };
    }
    match (&tls.certfile, &tls.keyfile) {
        (Some(certfile), keyfile) => {
            config.set("ssl.certificate.pem", pem::certificates_as_text(certfile)?);
            config.set("ssl.key.pem", pem::key_as_text(keyfile.as_ref().unwrap_or(certfile), certfile)?);
            Ok(())
        }
        (None, Some(_)) => Err("keyfile needs certfile".into()),
        (None, None) => Ok(()),
    }
}

/// Describes a setup error. librdkafka's own text would quote the value of a setting, which may be a secret.
pub(super) fn describe_setup_error(error: KafkaError) -> String {
    match error {
        KafkaError::ClientConfig(_, why, ..) | KafkaError::ClientCreation(why) => why,
        KafkaError::Nul(_) => "a setting has the character U+0000".into(),
        other => other.to_string(),
    }
}
