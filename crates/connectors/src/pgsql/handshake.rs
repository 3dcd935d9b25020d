//! The handshake with which the node authenticates at a PostgreSQL server.

use bytes::BytesMut;
use config::Secret;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::wire::{ExchangeError, MessageStream};
use crate::server::Server;
use crate::sql::Account;

/// Connects and logs in.
pub(crate) async fn open(server: &Server, account: &Account) -> Result<MessageStream, ExchangeError> {
    let mut socket = server.connect().await.map_err(ExchangeError::Broken)?;
    if server.tls.is_some() {
        let mut request = BytesMut::new();
        frontend::ssl_request(&mut request);
        socket.write_all(&request).await?;
        // Fail if the server refuses TLS. EMQ X 4.4 would continue, and send passwords in clear text.
        if socket.read_u8().await? != b'S' {
            return Err(ExchangeError::Broken("the server does not support TLS".into()));
        }
    }
    log_in(MessageStream::new(server.upgrade_to_tls(socket).await.map_err(ExchangeError::Broken)?), account).await
}

pub(super) async fn log_in(mut wire: MessageStream, account: &Account) -> Result<MessageStream, ExchangeError> {
    let user = account.username.as_str();
    let database = if account.database.is_empty() { user } else { &account.database };
    let parameters =
        [("user", user), ("database", database), ("client_encoding", "UTF8"), ("application_name", "flockmq")];
    frontend::startup_message(parameters, &mut wire.output)?;
    let password = || {
        let password = account.password.as_ref().map(Secret::reveal).map(str::as_bytes);
        password.ok_or_else(|| ExchangeError::Broken("the server needs a password, and none is set".into()))
    };
    loop {
        match wire.next().await? {
            Message::AuthenticationCleartextPassword => frontend::password_message(password()?, &mut wire.output)?,
            Message::AuthenticationMd5Password(request) => {
                let hash = md5_hash(user.as_bytes(), password()?, request.salt());
                frontend::password_message(hash.as_bytes(), &mut wire.output)?;
            }
            Message::AuthenticationSasl(_) => authenticate_with_scram(&mut wire, password()?).await?,
            Message::AuthenticationOk => {}
            Message::BackendKeyData(key) => (wire.process_id, wire.secret_key) = (key.process_id(), key.secret_key()),
            Message::ReadyForQuery(_) => return Ok(wire),
            _ => {
                return Err(ExchangeError::Broken("the account of the node has an unknown login method".into()));
            }
        }
    }
}

async fn authenticate_with_scram(wire: &mut MessageStream, password: &[u8]) -> Result<(), ExchangeError> {
    let mut scram = ScramSha256::new(password, ChannelBinding::unsupported());
    frontend::sasl_initial_response(SCRAM_SHA_256, scram.message(), &mut wire.output)?;
    let Message::AuthenticationSaslContinue(challenge) = wire.next().await? else {
        return Err(ExchangeError::malformed());
    };
    scram.update(challenge.data())?;
    frontend::sasl_response(scram.message(), &mut wire.output)?;
    let Message::AuthenticationSaslFinal(proof) = wire.next().await? else {
        return Err(ExchangeError::malformed());
    };
    Ok(scram.finish(proof.data())?)
}
