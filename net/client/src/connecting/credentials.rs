//! Key files: who a client or node is, and which cluster it trusts.
//!
//! ```text
//! Name: camera-1                    of a client
//! Token: 5f1c…                      of a client: 64 hex digits. The cluster knows only their hash
//! -----BEGIN CERTIFICATE-----       of a node or an administrator: its own certificate comes first, with its private key
//! -----BEGIN PRIVATE KEY-----
//! -----BEGIN CERTIFICATE-----       the authorities of the cluster: whoever answers must have a certificate from one of them
//! ```
//! Other lines are for people. A file is read again for each connection, so it may be replaced at any time.

use std::collections::BTreeSet;
use std::fmt;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use hex::FromHex;
use proto::tls::{ADMINISTRATOR, has_name};
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, cipher_suite, kx_group};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};

use crate::clock::{self, TlsClock};
use crate::files::text_file;

/// Bytes of a client's token.
pub const TOKEN_BYTES: usize = 32;
/// The size limit of a key file.
const FILE_BYTES_MAX: u64 = 256 << 10;
/// Files that are remembered as reported by `warn_if_public`. Further ones are not reported.
const PUBLIC_FILES_MAX: usize = 64;

/// Where a key comes from.
#[derive(Clone, PartialEq, Eq)]
pub enum KeySource {
    /// A key file.
    File(PathBuf),
    /// The text of one.
    Text(Arc<str>),
}

impl KeySource {
    /// Reads the key, without caching. Refuses an administrator's key in a world-readable file.
    #[doc(hidden)]
    pub fn load(&self) -> Result<Credentials, KeyError> {
        match self {
            KeySource::File(path) => {
                let text = read_text(path)?;
                let credentials = Credentials::parse(&text)?;
                if credentials.certificate().is_some_and(|own| has_name(own, ADMINISTRATOR)) {
                    refuse_if_public(path)?;
                }
                warn_of_secret(path, &text);
                Ok(credentials)
            }
            KeySource::Text(text) => Credentials::parse(text),
        }
    }
}

impl KeySource {
    /// The key of a client of the same cluster that has this token, 64 hex digits.
    #[doc(hidden)]
    pub fn with_client_token(&self, token: &str) -> Result<KeySource, KeyError> {
        let text = match self {
            KeySource::File(path) => read_key_file(path)?,
            KeySource::Text(text) => text.to_string(),
        };
        let begin = "-----BEGIN CERTIFICATE-----";
        // The first certificate is the node's own.
        let own = usize::from(Credentials::parse(&text)?.identity.is_some());
        let authorities = text.split(begin).skip(1 + own).map(|rest| format!("{begin}{rest}"));
        let text = format!("Token: {token}\n{}", authorities.collect::<String>());
        Credentials::parse(&text)?;
        Ok(KeySource::Text(text.into()))
    }
}

/// Shows the path, never a secret.
impl fmt::Display for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeySource::File(path) => path.display().fmt(f),
            KeySource::Text(_) => f.write_str("key"),
        }
    }
}

impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The contents of a key file.
pub struct Credentials {
    authorities: Vec<CertificateDer<'static>>,
    identity: Option<(CertificateDer<'static>, PrivateKeyDer<'static>)>,
    token: Option<[u8; TOKEN_BYTES]>,
    name: Option<String>,
}

/// Why a key file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The file cannot be read.
    #[error("{0}; check the path, and that the user of this process may read the file")]
    Unreadable(#[from] io::Error),
    /// It is not a key file.
    #[error("this is no key file ({0}): make one with `helio keys`")]
    Malformed(String),
    /// A node was given a client's key.
    #[error("this key is of the wrong kind: it is a client's, not a node's. Name the node's own, such as node-1.pem")]
    WrongKind,
    /// The key allows everything, and every user of this machine can read it.
    #[error("everybody on this machine can read this key, which allows everything: run `chmod o-rwx {}`", .0.display())]
    Public(PathBuf),
}

impl Credentials {
    /// Reads a key file.
    #[doc(hidden)]
    pub fn load(path: &Path) -> Result<Credentials, KeyError> {
        Credentials::parse(&read_key_file(path)?)
    }

    /// Reads the text of a key file.
    pub fn parse(text: &str) -> Result<Credentials, KeyError> {
        let text = text_file::plain(text);
        let malformed = |_| KeyError::Malformed("it is cut short or damaged".to_owned());
        let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        let mut authorities = certificates.map_err(malformed)?;
        let private = PrivateKeyDer::pem_slice_iter(text.as_bytes()).next().transpose().map_err(malformed)?;
        let identity = match private {
            Some(private) if !authorities.is_empty() => Some((authorities.remove(0), private)),
            Some(_) => return Err(KeyError::Malformed("it has no certificate".to_owned())),
            None => None,
        };
        if authorities.is_empty() {
            return Err(KeyError::Malformed("it names no authority".to_owned()));
        }
        let token = text.lines().find_map(|line| line.strip_prefix("Token:")).map(|digits| {
            read_token(digits.trim()).ok_or_else(|| KeyError::Malformed("its token is not 64 hex digits".to_owned()))
        });
        let name = text.lines().find_map(|line| line.strip_prefix("Name:")).map(|name| name.trim().to_owned());
        Ok(Credentials { authorities, identity, token: token.transpose()?, name })
    }

    /// The token that a client presents instead of a certificate.
    pub fn token(&self) -> &[u8] {
        self.token.as_ref().map_or(&[], |token| &token[..])
    }

    /// Whose key it is, if it is a client's.
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// The own certificate, of a node or an administrator.
    pub fn certificate(&self) -> Option<&CertificateDer<'static>> {
        self.identity.as_ref().map(|(certificate, _)| certificate)
    }

    /// The authorities whose certificates are trusted.
    pub fn authorities(&self) -> &[CertificateDer<'static>] {
        &self.authorities
    }

    /// The TLS configuration for connections to nodes.
    pub fn client_config(&self) -> Result<Arc<ClientConfig>, KeyError> {
        let roots = self.roots()?;
        let builder = ClientConfig::builder_with_details(provider(), Arc::new(TlsClock))
            .with_protocol_versions(&[&TLS13])
            .map_err(malformed)?;
        let builder = builder.with_root_certificates(roots);
        let config = match &self.identity {
            Some((certificate, private)) => {
                builder.with_client_auth_cert(vec![certificate.clone()], private.clone_key()).map_err(malformed)?
            }
            None => builder.with_no_client_auth(),
        };
        Ok(Arc::new(config))
    }

    /// The TLS configuration for incoming connections. A client certificate is optional.
    pub fn server_config(&self) -> Result<Arc<ServerConfig>, KeyError> {
        let Some((certificate, private)) = &self.identity else {
            return Err(KeyError::WrongKind);
        };
        let mut config = ServerConfig::builder_with_details(provider(), Arc::new(TlsClock))
            .with_protocol_versions(&[&TLS13])
            .map_err(malformed)?
            .with_client_cert_verifier(self.verifier()?)
            .with_single_cert(vec![certificate.clone()], private.clone_key())
            .map_err(malformed)?;
        config.send_tls13_tickets = 0; // Connections last, and each one shows its certificate.
        Ok(Arc::new(config))
    }

    /// Why those who trust the same authorities would refuse the own certificate now, with the remedy.
    pub fn certificate_problem(&self) -> Option<String> {
        let certificate = self.certificate()?;
        let verifier = self.verifier();
        let error = match verifier {
            Ok(verifier) => {
                verifier.verify_client_cert(certificate, &[], UnixTime::since_unix_epoch(clock::since_epoch())).err()?
            }
            Err(error) => return Some(error.to_string()),
        };
        let hours = |from: UnixTime, to: UnixTime| to.as_secs().saturating_sub(from.as_secs()).div_ceil(3600);
        Some(match error {
            rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { time, not_after }) => format!(
                "this key has expired, {} h ago by this machine's clock: make a new one with `helio keys renew`, and copy it \
                 over this file",
                hours(not_after, time)
            ),
            rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext { time, not_before }) => format!(
                "this key is not valid yet, only in {} h: correct the clock of this machine, or of the one that made the key",
                hours(time, not_before)
            ),
            error => format!(
                "no authority in this file vouches for its certificate ({error}): copy the whole file again, or make a new one \
                 with `helio keys renew`"
            ),
        })
    }

    fn verifier(&self) -> Result<Arc<dyn ClientCertVerifier>, KeyError> {
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(self.roots()?), provider());
        verifier.allow_unauthenticated().build().map_err(|error| KeyError::Malformed(error.to_string()))
    }

    fn roots(&self) -> Result<RootCertStore, KeyError> {
        let mut roots = RootCertStore::empty();
        for authority in &self.authorities {
            roots.add(authority.clone()).map_err(malformed)?;
        }
        Ok(roots)
    }
}

/// The text of a key file. Warns if it has a secret that everybody can read.
pub fn read_key_file(path: &Path) -> Result<String, KeyError> {
    read_text(path).inspect(|text| warn_of_secret(path, text))
}

fn read_text(path: &Path) -> Result<String, KeyError> {
    text_file::read_at_most(path, FILE_BYTES_MAX).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => KeyError::Malformed(error.to_string()),
        _ => KeyError::Unreadable(error),
    })
}

fn warn_of_secret(path: &Path, text: &str) {
    if text.contains("PRIVATE KEY") || text.contains("Token:") {
        warn_if_public(path);
    }
}

/// Fails if every user of this machine may read the file of an administrator or an authority.
pub fn refuse_if_public(path: &Path) -> Result<(), KeyError> {
    if is_public(path) { Err(KeyError::Public(path.to_owned())) } else { Ok(()) }
}

fn is_public(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o004 != 0)
}

/// Logs a warning if every user of this machine may read a file that has a secret. It does so once, until that is
/// mended.
pub fn warn_if_public(path: &Path) {
    static REPORTED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
    let is_public = is_public(path);
    let mut reported = REPORTED.lock().unwrap_or_else(PoisonError::into_inner);
    if !is_public {
        reported.remove(path);
    } else if reported.len() < PUBLIC_FILES_MAX && reported.insert(path.to_owned()) {
        let path = path.display();
        tracing::warn!("everybody on this machine can read the private key in {path}: run `chmod o-rwx {path}`");
    }
}

/// The fastest cipher comes first: each image is encrypted on every hop.
#[allow(deprecated, reason = "providers with post-quantum algorithms need more than Rust and a C compiler to build")]
fn provider() -> Arc<CryptoProvider> {
    let mut provider = ring::default_provider();
    provider.cipher_suites = vec![
        cipher_suite::TLS13_AES_128_GCM_SHA256,
        cipher_suite::TLS13_AES_256_GCM_SHA384,
        cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
    ];
    // The provider's first choice, P-384, costs a node ten times as much for each new connection.
    provider.kx_groups = vec![kx_group::X25519, kx_group::SECP256R1];
    Arc::new(provider)
}

fn malformed(error: rustls::Error) -> KeyError {
    KeyError::Malformed(error.to_string())
}

fn read_token(digits: &str) -> Option<[u8; TOKEN_BYTES]> {
    FromHex::from_hex(digits).ok()
}
