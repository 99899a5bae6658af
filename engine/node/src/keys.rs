//! A node's TLS key file: loaded at the start, and reloaded whenever it changes.

// While the file is incomplete, expired or not valid yet, the node keeps its former key. It does not start with such a
// file, and exits with 5.

use std::fs;
use std::future;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use heliograph::health::AUTHORITY_DAYS;
use heliograph::{Credentials, KeyError, clock, read_key_file};
use ring::digest::{SHA256, digest};
use transport::{AcceptedConnection, TlsConfigs, TlsKeys, with_timeout};

use logic::io::events::Caller;
use proto::grants::KeyId;
use proto::ids::NodeId;
use proto::tls::{ADMINISTRATOR, ANY_NODE, has_name, node_name};

use crate::error::NodeError;
use crate::limits::{KEY_EXPIRY_WARNING, KEY_POLL_INTERVAL, KEY_WARNING_INTERVAL};

/// A node's key file, and the keys last loaded from it.
pub(crate) struct KeyFile {
    node: NodeId,
    path: PathBuf,
    text: String,            // the source of `keys`
    refused: Option<String>, // why the file could not be used at the last poll
    last_polled: Instant,
    expires_at: Option<SystemTime>,
    last_warning: Option<ExpiryWarning>,
    keys: TlsKeys,
}

#[derive(Clone, Copy)]
struct ExpiryWarning {
    at: Instant,
    had_expired: bool,
}

/// Why a node cannot use its key file.
#[derive(Debug, thiserror::Error)]
enum KeyFileError {
    #[error(transparent)]
    Invalid(#[from] KeyError),
    #[error("this key is not of node {0}: make one with `helio keys node {0}`", .node.0)]
    OtherNode { node: NodeId },
    #[error("{problem}")]
    Certificate { problem: String },
}

impl KeyFile {
    /// Reads the file for the first time. Fails for a key that nobody would accept now.
    pub(crate) fn open(node: NodeId, path: &Path) -> Result<KeyFile, NodeError> {
        let unusable = |error: KeyFileError| NodeError::data(format!("key = {}: {error}", path.display()));
        let text = read_key_file(path).map_err(|error| unusable(error.into()))?;
        let (configs, expires_at) = parse(node, &text).map_err(unusable)?;
        let mut file = KeyFile {
            node,
            path: path.to_owned(),
            text,
            refused: None,
            last_polled: Instant::now(),
            expires_at,
            last_warning: None,
            keys: TlsKeys::new(configs),
        };
        file.warn();
        Ok(file)
    }

    /// A handle to the TLS keys, which follows reloads.
    pub(crate) fn keys(&self) -> TlsKeys {
        self.keys.clone()
    }

    /// Warns once a day that the key expires soon, or has expired.
    fn warn(&mut self) {
        let Some(expires_at) = self.expires_at else { return };
        let left = expires_at.duration_since(clock::now()).unwrap_or_default();
        let has_expired = left.is_zero();
        let is_due = self
            .last_warning
            .is_none_or(|last| last.at.elapsed() >= KEY_WARNING_INTERVAL || last.had_expired != has_expired);
        if left >= KEY_EXPIRY_WARNING || !is_due {
            return;
        }
        self.last_warning = Some(ExpiryWarning { at: Instant::now(), had_expired: has_expired });
        let remedy = "make a new one with `helio keys renew`, and copy it over the old one";
        if has_expired {
            tracing::error!("this node's key has expired, so new connections fail: {remedy}");
        } else {
            tracing::warn!(days = left.as_secs() / 86_400, "this node's key expires soon: {remedy}");
        }
    }

    /// Reloads the file if it has changed. Open connections stay open, except as `until_distrusted` says.
    pub(crate) fn poll(&mut self) {
        if self.last_polled.elapsed() < KEY_POLL_INTERVAL {
            return;
        }
        self.last_polled = Instant::now();
        // The file may be half written, or become valid later, so every poll tries again.
        let refused = self.reload().err().map(|error| error.to_string());
        if refused != self.refused
            && let Some(error) = &refused
        {
            let path = self.path.display();
            tracing::warn!(%path, error, "the key file changed and cannot be used; the former key stays in use");
        }
        self.refused = refused;
        self.warn();
    }

    /// Reloads the keys if the file's text has changed. Metadata is not enough: a file that is moved, copied or linked
    /// into place may have any time, size and inode.
    fn reload(&mut self) -> Result<(), KeyFileError> {
        // A pipe can be read only once.
        if fs::metadata(&self.path).is_ok_and(|found| !found.is_file()) {
            return Ok(());
        }
        let text = read_key_file(&self.path)?;
        if text != self.text {
            let (configs, expires_at) = parse(self.node, &text)?;
            let trusted = authorities_in(&text);
            let drops_authority = authorities_in(&self.text).iter().any(|former| !trusted.contains(former));
            self.text = text;
            self.expires_at = expires_at;
            self.last_warning = None;
            self.keys.replace(configs);
            tracing::info!(path = %self.path.display(), "new connections use the new key");
            if drops_authority {
                self.keys.on_distrusted();
                tracing::info!("an authority is no longer trusted: nodes and administrators must connect again");
            }
        }
        Ok(())
    }
}

/// Returns when a reload drops a certificate authority, but only for a connection that presented a certificate. The
/// other end must then reconnect, which succeeds only if its certificate is still trusted.
pub(crate) fn until_distrusted(
    keys: Option<&TlsKeys>,
    accepted: &AcceptedConnection,
) -> impl Future<Output = ()> + use<> {
    let watched = accepted.certificate().and(keys).map(|keys| (keys.clone(), keys.distrusted()));
    async move {
        let Some((keys, before)) = watched else { return future::pending().await };
        while keys.distrusted() == before {
            // Unlike a plain timer, this costs nothing when the connection's frames wake the task.
            with_timeout(KEY_POLL_INTERVAL, future::pending::<()>()).await;
        }
    }
}

/// The id under which the replicated state knows a token or certificate: its SHA-256.
pub fn key_id(secret: &[u8]) -> KeyId {
    let hash = digest(&SHA256, secret);
    KeyId(hash.as_ref().try_into().expect("SHA-256 has 32 bytes"))
}

/// Identifies the caller by its certificate, or else by its token.
pub(crate) fn caller(accepted: &AcceptedConnection, has_keys: bool, token: &[u8]) -> Caller {
    match accepted.certificate() {
        _ if !has_keys => Caller::Anyone,
        Some(certificate) if has_name(certificate, ADMINISTRATOR) => Caller::Administrator(key_id(certificate)),
        Some(certificate) if has_name(certificate, ANY_NODE) => Caller::Node(key_id(certificate)),
        _ => Caller::Client(key_id(token)),
    }
}

/// When a certificate expires. `None` if it cannot be read.
fn expiry_of(certificate: &[u8]) -> Option<SystemTime> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let seconds = u64::try_from(parsed.validity().not_after.timestamp()).ok()?;
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
}

fn authorities_in(text: &str) -> Vec<KeyId> {
    let Ok(credentials) = Credentials::parse(text) else { return Vec::new() };
    credentials.authorities().iter().map(|authority| key_id(authority)).collect()
}

/// Returns the TLS configuration in a key file, and when its certificate expires.
fn parse(node: NodeId, text: &str) -> Result<(TlsConfigs, Option<SystemTime>), KeyFileError> {
    let credentials = Credentials::parse(text)?;
    let configs = TlsConfigs { server: credentials.server_config()?, client: credentials.client_config()? };
    let Some(certificate) = credentials.certificate().filter(|certificate| has_name(certificate, &node_name(node)))
    else {
        return Err(KeyFileError::OtherNode { node });
    };
    let authority_expiry = credentials.authorities().iter().filter_map(|authority| expiry_of(authority)).min();
    let warn_from = clock::now() + Duration::from_secs(AUTHORITY_DAYS.unsigned_abs() * 86_400);
    if authority_expiry.is_some_and(|expires_at| expires_at < warn_from) {
        tracing::warn!("the certificate authority expires soon, or has expired: see `helio status`");
    }
    if let Some(problem) = credentials.certificate_problem() {
        return Err(KeyFileError::Certificate { problem });
    }
    Ok((configs, expiry_of(certificate)))
}
