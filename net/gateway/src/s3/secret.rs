//! Derives S3 credentials from a client's token. An endpoint needs no table of them, and the cluster stores nothing
//! new.
//!
//! ```text
//! access key id   SENDER.base64url(nonce, token encrypted by ChaCha20-Poly1305 with S3Secret, tag over it and SENDER)
//! secret key      hex of the first 20 bytes of HMAC-SHA256(token, "s3")
//! ```
//! An access key id is public: every presigned address has it.

use std::path::{Path, PathBuf};
use std::{fs, io};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use heliograph::connecting::credentials::{TOKEN_BYTES, warn_if_public};
use heliograph::files::text_file;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;

const FIELD_PREFIX: &str = "S3-Secret:";
const FILE_BYTES_MAX: u64 = 4096;

/// The secret that the S3 endpoints of a cluster share with its administrator.
///
/// An endpoint rereads the file every second. A new secret invalidates all credentials made with the old one.
pub struct S3Secret {
    key: LessSafeKey,
    bytes: Vec<u8>,
    path: PathBuf,
}

/// Why there is no `S3Secret`.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum S3SecretError {
    /// The file cannot be read, or the system has no random numbers.
    #[error(transparent)]
    System(#[from] io::Error),
    /// The file contains no valid secret.
    #[error("it is not the file s3.secret of `helio keys`")]
    Malformed,
}

/// The file of a secret that is in use cannot be read again.
#[derive(Debug, thiserror::Error)]
#[error("{}: {error}", path.display())]
pub(super) struct ReloadError {
    path: PathBuf,
    error: S3SecretError,
}

/// What an access key id stands for.
pub struct S3Credentials {
    pub sender: String,
    pub token: String,
    pub secret_key: String,
}

impl S3Secret {
    /// The text of a new secret file.
    pub fn new_text() -> Result<String, S3SecretError> {
        let about = "Secret of the S3 doors of a Heliograph cluster. Whoever has it can act as any client whose access key id is known.";
        Ok(format!("{about}\n{FIELD_PREFIX} {}\n", URL_SAFE_NO_PAD.encode(random::<32>()?)))
    }

    /// Reads a secret file.
    pub fn load(path: &Path) -> Result<S3Secret, S3SecretError> {
        let text = text_file::read_at_most(path, FILE_BYTES_MAX)?;
        warn_if_public(path);
        let bytes = text.lines().find_map(|line| URL_SAFE_NO_PAD.decode(line.strip_prefix(FIELD_PREFIX)?.trim()).ok());
        let bytes = bytes.ok_or(S3SecretError::Malformed)?;
        let key = UnboundKey::new(&CHACHA20_POLY1305, &bytes).map_err(|_| S3SecretError::Malformed)?;
        Ok(S3Secret { key: LessSafeKey::new(key), bytes, path: std::path::absolute(path)? })
    }

    /// An access key id and a secret key, with which a client acts as this token, and sends under that name.
    pub fn credentials(&self, sender: &str, token: &[u8; TOKEN_BYTES]) -> Result<(String, String), S3SecretError> {
        let nonce = random::<NONCE_LEN>()?;
        let mut sealed = token.to_vec();
        let sealing =
            self.key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(sender), &mut sealed);
        sealing.expect("a token is short");
        Ok((format!("{sender}.{}", URL_SAFE_NO_PAD.encode([&nonce[..], &sealed].concat())), secret_key_of(token)))
    }

    /// Rereads the file, and returns its secret if that has changed. May block.
    pub(super) fn successor(&self) -> Result<Option<S3Secret>, ReloadError> {
        // A pipe can be read only once.
        if fs::metadata(&self.path).is_ok_and(|found| !found.is_file()) {
            return Ok(None);
        }
        let found = S3Secret::load(&self.path).map_err(|error| ReloadError { path: self.path.clone(), error })?;
        Ok(if found.bytes == self.bytes { None } else { Some(found) })
    }

    pub(super) fn open(&self, access_key_id: &str) -> Option<S3Credentials> {
        let (sender, rest) = access_key_id.rsplit_once('.')?;
        let mut bytes = URL_SAFE_NO_PAD.decode(rest).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk_mut()?;
        let token = self.key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(sender), sealed).ok()?;
        Some(S3Credentials { sender: sender.to_owned(), token: hex::encode(&token), secret_key: secret_key_of(token) })
    }
}

fn secret_key_of(token: &[u8]) -> String {
    hex::encode(&hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, token), b"s3").as_ref()[..20])
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(bytes)
}
