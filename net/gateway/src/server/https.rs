//! Loads the certificates for HTTPS, and reloads them when their files change: the one in a node's key file, and the
//! operator's own.
//!
//! A client that asks for a node's name within the cluster, such as `node-1.heliograph`, gets the first. All others get the operator's,
//! if there is one.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use heliograph::{KeyError, KeySource, read_key_file};
use proto::tls::{ANY_NODE, has_name};
use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, kx_group};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;
use x509_parser::time::ASN1Time;

use crate::shared::limits::RELOAD_INTERVAL;
use crate::shared::offload::offload;

/// The certificates that a gateway presents for HTTPS. The default has none, so it speaks only plain HTTP.
#[derive(Debug, Default)]
pub struct Certificates {
    from_node_key: Option<ReloadingCertificate>,
    own: Option<ReloadingCertificate>,
}

/// Why a certificate cannot be used, with the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}: {why}")]
pub struct CertificateError {
    file: String,
    why: String,
}

#[derive(Debug)]
enum CertificateSource {
    Node(KeySource),
    Files { chain: PathBuf, private: PathBuf },
}

/// A certificate that is reloaded when its files change.
#[derive(Debug)]
struct ReloadingCertificate {
    source: CertificateSource,
    in_use: Mutex<Option<Arc<CertifiedKey>>>,
}

impl Certificates {
    /// The certificate in `key`, if that is a node's. Nothing is reported here: whoever uses the key itself says what is wrong with it.
    pub fn from_key(key: Option<&KeySource>) -> Certificates {
        let source = key.cloned().map(CertificateSource::Node).filter(CertificateSource::can_be_read_again);
        let from_node_key =
            source.map(|source| ReloadingCertificate { in_use: Mutex::new(source.load().ok()), source });
        Certificates { from_node_key, own: None }
    }

    /// Adds the operator's own certificate. `chain` is a PEM file that begins with it, and `private` one with its
    /// private key. They may be the same file.
    pub fn with_files(self, chain: &Path, private: &Path) -> Result<Certificates, CertificateError> {
        let source = CertificateSource::Files { chain: chain.to_owned(), private: private.to_owned() };
        let in_use = Mutex::new(Some(source.load()?));
        Ok(Certificates { own: Some(ReloadingCertificate { source, in_use }), ..self })
    }

    /// Whether there is no certificate.
    pub fn is_empty(&self) -> bool {
        self.in_use().next().is_none()
    }

    /// Why clients would refuse the operator's certificate now. This does not keep a node from starting.
    pub fn warning(&self) -> Option<CertificateError> {
        let own = self.own.as_ref()?;
        own.source.check_time(&*own.get()?).err()
    }

    /// Whether a certificate is valid for this host.
    pub(crate) fn has_name(&self, host: &str) -> bool {
        self.in_use().any(|certified| has_name(&certified.cert[0], host))
    }

    /// `None` if there are no files to take a certificate from.
    pub(crate) fn acceptor(self: &Arc<Certificates>) -> Option<TlsAcceptor> {
        self.own.as_ref().or(self.from_node_key.as_ref())?;
        let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        let builder = builder.expect("the provider has ciphers for all versions");
        let mut config = builder.with_no_client_auth().with_cert_resolver(self.clone());
        config.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        Some(Arc::new(config).into())
    }

    /// Reloads the files whenever they change. Open connections stay open. Never returns.
    pub(crate) async fn watch_files(self: Arc<Certificates>) {
        let mut reported = None;
        loop {
            let all = self.clone();
            let reload = move || {
                // The node reports the faults of its key file.
                let _ = all.from_node_key.as_ref().map(ReloadingCertificate::reload);
                all.own.as_ref().and_then(|own| own.reload().err())
            };
            let fault = offload(reload).await.unwrap_or(None);
            if let Some(error) = &fault
                && fault != reported
            {
                tracing::warn!(%error, "the certificate for HTTPS needs attention; the one that was read last stays in use");
            }
            reported = fault;
            sleep(RELOAD_INTERVAL).await;
        }
    }

    fn in_use(&self) -> impl Iterator<Item = Arc<CertifiedKey>> {
        self.own.iter().chain(&self.from_node_key).filter_map(ReloadingCertificate::get)
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = hello.server_name().filter(|name| name.ends_with(".heliograph"));
        let from_node_key = self.from_node_key.as_ref().and_then(ReloadingCertificate::get);
        let matching = from_node_key.filter(|certified| name.is_some_and(|name| has_name(&certified.cert[0], name)));
        matching.or_else(|| self.in_use().next())
    }
}

impl ReloadingCertificate {
    fn get(&self) -> Option<Arc<CertifiedKey>> {
        self.lock().clone()
    }

    /// Reloads the certificate. Files may be half written, or become valid later, so every call tries again. May block.
    fn reload(&self) -> Result<(), CertificateError> {
        if !self.source.can_be_read_again() {
            return self.get().map_or(Ok(()), |certified| self.source.check_time(&certified));
        }
        let found = self.source.load()?;
        self.source.check_time(&found)?;
        let former = self.lock().replace(found.clone());
        if former.is_none_or(|former| former.cert != found.cert) {
            tracing::info!(file = self.source.name(), "HTTPS uses the new certificate");
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Option<Arc<CertifiedKey>>> {
        self.in_use.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CertificateSource {
    fn name(&self) -> String {
        match self {
            CertificateSource::Node(key) => key.to_string(),
            CertificateSource::Files { chain, .. } => chain.display().to_string(),
        }
    }

    /// A pipe can be read only once.
    fn can_be_read_again(&self) -> bool {
        let is_pipe = |path: &Path| fs::metadata(path).is_ok_and(|found| !found.is_file());
        match self {
            CertificateSource::Node(KeySource::Text(_)) => true,
            CertificateSource::Node(KeySource::File(path)) => !is_pipe(path),
            CertificateSource::Files { chain, private } => !is_pipe(chain) && !is_pipe(private),
        }
    }

    fn load(&self) -> Result<Arc<CertifiedKey>, CertificateError> {
        let text = match self {
            CertificateSource::Node(KeySource::Text(text)) => heliograph::files::text_file::plain(text),
            CertificateSource::Node(KeySource::File(path)) | CertificateSource::Files { chain: path, .. } => {
                read(path)?
            }
        };
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        let mut chain =
            chain.map_err(|error| self.fault(format!("it is incomplete or damaged ({error}): copy it again")))?;
        let Some(first) = chain.first() else {
            return Err(self.fault("it has no certificate: name a PEM file that has one"));
        };
        if let CertificateSource::Node(_) = self {
            if !has_name(first, ANY_NODE) {
                return Err(self.fault("it is not a node's key"));
            }
            // The others are the authorities, which clients have.
            chain.truncate(1);
        }
        let (file, text) = match self {
            CertificateSource::Files { chain, private } if chain != private => {
                (private.display().to_string(), read(private)?)
            }
            _ => (self.name(), text),
        };
        let Ok(private) = PrivateKeyDer::from_pem_slice(text.as_bytes()) else {
            let why = "it has no private key in PEM without a password: name a file that has one with --https-key";
            return Err(CertificateError { file, why: why.to_owned() });
        };
        CertifiedKey::from_der(chain, private, &provider()).map(Arc::new).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => self
                .fault(format!("its first certificate does not belong to the private key in {file}: check both files")),
            error => self.fault(format!("it cannot be used ({error}): take X.509 v3 with RSA, ECDSA or Ed25519")),
        })
    }

    fn check_time(&self, certified: &CertifiedKey) -> Result<(), CertificateError> {
        let (_, parsed) = x509_parser::parse_x509_certificate(&certified.cert[0]).map_err(|error| self.fault(error))?;
        let validity = parsed.validity();
        let now = ASN1Time::from_timestamp(heliograph::clock::since_epoch().as_secs().cast_signed())
            .map_err(|error| self.fault(error))?;
        if now > validity.not_after {
            return Err(self.fault(format!("it expired on {}: copy a new one over it", validity.not_after)));
        }
        if now < validity.not_before {
            return Err(
                self.fault(format!("it is not valid until {}: check this machine's clock", validity.not_before))
            );
        }
        Ok(())
    }

    fn fault(&self, why: impl ToString) -> CertificateError {
        CertificateError { file: self.name(), why: why.to_string() }
    }
}

fn read(path: &Path) -> Result<String, CertificateError> {
    read_key_file(path).map_err(|error| {
        let why = match error {
            KeyError::Unreadable(error) if error.kind() != std::io::ErrorKind::InvalidData => {
                KeyError::Unreadable(error).to_string()
            }
            _ => "it is not a PEM file: name one that has `-----BEGIN` lines, saved as UTF-8".to_owned(),
        };
        CertificateError { file: path.display().to_string(), why }
    })
}

#[allow(deprecated, reason = "providers with post-quantum algorithms need more than Rust and a C compiler to build")]
fn provider() -> Arc<CryptoProvider> {
    // The provider's first choice, P-384, costs ten times as much for each new connection.
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    Arc::new(CryptoProvider { kx_groups, ..ring::default_provider() })
}
