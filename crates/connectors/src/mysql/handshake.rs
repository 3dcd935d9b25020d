//! The handshake with which the node authenticates at a MySQL server.

use config::Secret;
use mysql_common::auth::plugins::caching_sha2_password::scramble_sha256;
use mysql_common::auth::plugins::mysql_native_password::scramble_native;
use mysql_common::io::{BufMutExt, ParseBuf};
use net::dial::AsyncStream;
use openssl::encrypt::Encrypter;
use openssl::pkey::PKey;
use openssl::rsa::Padding;

use super::packet::parse_error_packet;
use super::{read_packet, write_packet};
use crate::server::Server;
use crate::sql::Account;

/// Capabilities: long passwords, a database, the protocol since 4.1 with its logins, transactions, several results (which
/// procedures have) of plain and of prepared statements, named login methods.
const CAPABILITIES: u32 = 0x1 | 0x8 | 0x200 | 0x2000 | 0x8000 | 0x2_0000 | 0x4_0000 | 0x8_0000;
/// The errors of a refused, locked or expired account. Their messages may be in any language.
const OF_LOGIN: [u16; 7] = [1044, 1045, 1698, 1862, 3118, 3955, 4151];
const TLS: u32 = 0x800;
const PACKET_BYTES_MAX: u32 = 1 << 24;
/// `utf8mb4_general_ci`.
const CHARACTER_SET: u8 = 45;
/// Length of the random bytes that the server sends.
const NONCE_BYTES: usize = 20;
const OTHER_PROTOCOL: &str = "the server does not speak the protocol of MySQL";

/// The first packet of a server.
pub(super) struct Greeting {
    capabilities: u32,
    nonce: Vec<u8>,
    method: String,
}

/// Connects and logs in.
pub(crate) async fn open(server: &Server, account: &Account) -> Result<Box<dyn AsyncStream>, String> {
    let mut socket = server.connect().await?;
    let has_tls = server.tls.is_some();
    let (_, packet) = read_packet(&mut socket).await?.ok_or(OTHER_PROTOCOL)?;
    if let Some((_, why)) = parse_error_packet(&packet) {
        return Err(why);
    }
    let greeting = parse_greeting(&packet).ok_or(OTHER_PROTOCOL)?;
    if has_tls && greeting.capabilities & TLS == 0 {
        return Err("the server does not support TLS".into());
    }
    let capabilities = if has_tls { CAPABILITIES | TLS } else { CAPABILITIES };
    let mut answer = Vec::new();
    answer.extend_from_slice(&capabilities.to_le_bytes());
    answer.extend_from_slice(&PACKET_BYTES_MAX.to_le_bytes());
    answer.push(CHARACTER_SET);
    answer.resize(32, 0);
    let mut number = 1;
    if has_tls {
        // The fixed header of the handshake response, sent alone, is the request for TLS.
        write_packet(&mut socket, number, &answer).await?;
        number += 1;
    }
    let mut stream = server.upgrade_to_tls(socket).await?;
    let password = account.password.as_ref().map_or("", Secret::reveal);
    answer.extend_from_slice(account.username.as_bytes());
    answer.push(0);
    answer.put_lenenc_str(&password_proof(&greeting.method, password, &greeting.nonce, has_tls).unwrap_or_default());
    answer.extend_from_slice(account.database.as_bytes());
    answer.push(0);
    answer.extend_from_slice(greeting.method.as_bytes());
    answer.push(0);
    write_packet(&mut stream, number, &answer).await?;
    finish_authentication(&mut stream, greeting, password, has_tls).await?;
    Ok(stream)
}

/// The library's `HandshakePacket` has an arithmetic overflow for some lengths of the nonce.
pub(super) fn parse_greeting(packet: &[u8]) -> Option<Greeting> {
    let mut rest = ParseBuf(packet.strip_prefix(&[10])?);
    let (_version, _connection) = (rest.eat_null_str(), rest.checked_eat(4)?);
    let (first, _filler) = (rest.checked_eat(8)?, rest.checked_eat(1)?);
    let (low, _character_set_and_status) = (rest.checked_eat_u16_le()?, rest.checked_eat(3)?);
    let (high, _nonce_length_and_reserved) = (rest.checked_eat_u16_le()?, rest.checked_eat(11)?);
    let (second, _zero) = (rest.checked_eat(NONCE_BYTES - first.len())?, rest.checked_eat(1)?);
    Some(Greeting {
        capabilities: u32::from(high) << 16 | u32::from(low),
        nonce: [first, second].concat(),
        method: String::from_utf8_lossy(rest.eat_null_str()).into_owned(),
    })
}

/// Answers the server's authentication requests until it accepts or refuses the account.
pub(super) async fn finish_authentication(
    stream: &mut Box<dyn AsyncStream>,
    Greeting { mut nonce, .. }: Greeting,
    password: &str,
    is_encrypted: bool,
) -> Result<(), String> {
    loop {
        let (number, packet) = read_packet(stream).await?.ok_or(OTHER_PROTOCOL)?;
        match parse_error_packet(&packet) {
            Some((code, why)) if OF_LOGIN.contains(&code) => {
                return Err(format!("the server refuses the login: {why}"));
            }
            Some((_, why)) => return Err(why),
            None => {}
        }
        let answer = match packet.as_slice() {
            [0, ..] => return Ok(()),
            // Authentication switch request: the account uses another authentication method.
            [0xfe, rest @ ..] => {
                let mut rest = ParseBuf(rest);
                let method = String::from_utf8_lossy(rest.eat_null_str()).into_owned();
                nonce = rest.eat_null_str().to_vec();
                password_proof(&method, password, &nonce, is_encrypted)
                    .ok_or_else(|| format!("the account of the node has the unknown login method {method:?}"))?
            }
            // Fast authentication has succeeded, as the server has the password cached. An OK packet follows.
            [1, 3] => continue,
            // The server has not cached the password, and needs the password itself (full authentication).
            [1, 4] if is_encrypted => [password.as_bytes(), &[0]].concat(),
            // Without TLS, request the server's public key in order to encrypt the password.
            [1, 4] => vec![2],
            [1, key @ ..] => encrypt(password, &nonce, key).ok_or("the server sends an unusable key")?,
            _ => return Err(OTHER_PROTOCOL.into()),
        };
        write_packet(stream, number.wrapping_add(1), &answer).await?;
    }
}

/// Returns the proof that the node knows the password; `None` for an unknown method.
fn password_proof(method: &str, password: &str, nonce: &[u8], is_encrypted: bool) -> Option<Vec<u8>> {
    match method {
        "mysql_native_password" => Some(scramble_native(nonce, password.as_bytes()).map_or(Vec::new(), Vec::from)),
        "caching_sha2_password" => {
            Some(scramble_sha256(nonce.first_chunk()?, password.as_bytes()).map_or(Vec::new(), Vec::from))
        }
        // Request the server's public key, unless TLS protects the password or the password is empty.
        "sha256_password" if !is_encrypted && !password.is_empty() => Some(vec![1]),
        "sha256_password" => Some([password.as_bytes(), &[0]].concat()),
        _ => None,
    }
}

/// Encrypts the password with the public key of the server.
fn encrypt(password: &str, nonce: &[u8], key: &[u8]) -> Option<Vec<u8>> {
    let key = PKey::public_key_from_pem(key).ok()?;
    let mut encrypter = Encrypter::new(&key).ok()?;
    encrypter.set_rsa_padding(Padding::PKCS1_OAEP).ok()?;
    let masked: Vec<u8> =
        password.bytes().chain([0]).zip(nonce.iter().cycle()).map(|(byte, mask)| byte ^ mask).collect();
    let mut encrypted = vec![0; encrypter.encrypt_len(&masked).ok()?];
    let length = encrypter.encrypt(&masked, &mut encrypted).ok()?;
    encrypted.truncate(length);
    Some(encrypted)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// The expected bytes are PyMySQL's.
    #[test]
    fn proofs_are_those_of_other_clients() {
        let nonce: Vec<u8> = (1..=20).collect();
        for (method, expected) in [
            ("mysql_native_password", "b32bb3a583e1340c0a1108d58b1be49781ad8c2f"),
            ("caching_sha2_password", "746ebe205d56a0707acb3e796e834e0dd7b1d61743b26bd5202c7a623230c7c9"),
        ] {
            let proof = password_proof(method, "secret", &nonce, false).expect("a known method");
            assert_eq!(hex(&proof), expected, "{method}");
        }
    }
}
