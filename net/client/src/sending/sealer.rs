//! How a sender seals images: it asks the cluster for the receivers' public keys, checks that they are the ones it
//! knows, and encrypts each image once, before its checksum is taken. A retry sends the same bytes.
//!
//! An image needs its checksum before it is sent, so the sealed bytes wait in memory, or in an anonymous file if they
//! are large.

use std::collections::BTreeMap;
use std::env;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use proto::checksum::session_key;
use proto::description::Description;
use proto::ids::{ClusterId, Fingerprint};
use proto::reasons::Reason;
use proto::refusal::Refusal;
use proto::seals::digest;
use tempfile::{SpooledData, SpooledTempFile};

use crate::administering::client::AsyncClient;
use crate::connecting::options::Options;
use crate::connecting::runtime::Runtime;
use crate::error::{ClientError, SendError};
use crate::limits::{CHECKSUM_INLINE_BYTES_MAX, SEALED_MEMORY_BYTES_MAX, SEALS_KNOWN_MAX};
use crate::sending::image::{Image, SealRule};
use crate::sending::known_receivers;
use crate::sending::sealed_cache::{CacheFiles, CachedImage, SealedCache};
use crate::sending::source::{FileSource, ImageSource, MemorySource, compute_checksums};

/// The public keys of an image's receivers, in their order; empty if they take plain images.
type Seals = Arc<[String]>;

/// An image as it is sent.
pub(crate) struct Outgoing {
    pub source: Arc<dyn ImageSource>,
    pub fingerprint: Fingerprint,
    /// The CRC-32 of each chunk, if the source was read here.
    pub chunks: Option<Vec<u32>>,
    pub description: Description,
    pub receivers: Vec<String>,
    pub seals: u64,
    pub cache_files: Option<Box<CacheFiles>>,
}

/// A sender's end-to-end encryption, with the receivers' public keys.
#[derive(Debug)]
pub(super) struct Sealer {
    options: Options,
    /// The sender's cluster.
    cluster: Mutex<ClusterId>,
    /// The secret of the sender's session, if another process may send its images again.
    secret: Option<u128>,
    cache: SealedCache,
    runtime: Runtime,
    client: async_lock::Mutex<Option<AsyncClient>>,
    known: Mutex<BTreeMap<Vec<String>, Seals>>,
}

impl Sealer {
    pub(crate) fn new(runtime: Runtime, options: &Options, sender: &str) -> Sealer {
        let secret = options.idempotency_key.as_ref().map(|key| session_key(sender, key));
        let cache = SealedCache::new(&options.seals);
        // The client that asks for keys opens no session, so it needs no idempotency key.
        let options = Options { idempotency_key: None, ..options.clone() };
        let cluster = Mutex::new(options.cluster);
        Sealer {
            options,
            cluster,
            secret,
            cache,
            runtime,
            client: async_lock::Mutex::default(),
            known: Mutex::default(),
        }
    }

    /// Makes an image ready to be sent: sealed if its receivers have keys. `secret` is that of its own idempotency key.
    pub(crate) async fn prepare(self: &Arc<Sealer>, image: Image, secret: Option<u128>) -> Result<Outgoing, SendError> {
        if image.seal_rule == SealRule::Never && !self.seals_of(&image.receivers).await?.is_empty() {
            let text = "the receivers take only sealed images".to_owned();
            return Err(SendError::Refused { refusal: Refusal::WrongSeal, text });
        }
        if let Some(fingerprint) = image.fingerprint {
            let Image { source, description, receivers, .. } = image;
            let seals = self.seals_digest_for(source.clone(), &receivers).await?;
            return Ok(Outgoing {
                source,
                fingerprint,
                chunks: None,
                description,
                receivers,
                seals,
                cache_files: None,
            });
        }
        let seals = self.seals_of(&image.receivers).await?;
        if image.seal_rule == SealRule::Always && seals.is_empty() {
            self.forget(); // They may have keys by the next image.
            let text = format!(
                "{}: register the receivers with --seal, or allow a plain copy with --reveal-details \
                 (`with_revealed_details` in Rust)",
                Reason::PlainReceivers
            );
            return Err(SendError::Refused { refusal: Refusal::BadRequest, text });
        }
        let is_light = seals.is_empty()
            && image.source.in_memory().is_some()
            && image.source.length() <= CHECKSUM_INLINE_BYTES_MAX;
        let own = self.clone();
        self.runtime.offload(!is_light, move || own.read(image, &seals, secret)).await
    }

    fn read(&self, image: Image, seals: &[String], secret: Option<u128>) -> Result<Outgoing, SendError> {
        let Image { source, description, if_plain, receivers, .. } = image;
        let failed = |error| SendError::source(description.shown(), error);
        if seals.is_empty() {
            let reading = compute_checksums(&*source).map_err(failed)?;
            return Ok(Outgoing {
                source,
                fingerprint: reading.fingerprint,
                chunks: Some(reading.chunks),
                description: if_plain.unwrap_or(description),
                receivers,
                seals: 0,
                cache_files: None,
            });
        }
        let number = digest(seals.iter().map(String::as_str));
        let seal = |out: &mut dyn io::Write| {
            let reader = SourceReader { source: &*source, offset: 0 };
            seal::seal_with(
                seals,
                description.name(),
                &description.details().to_fields(),
                (reader, source.length()),
                out,
            )
        };
        let outer = Description::named(seal::OUTER_NAME);
        if let Some(secret) = secret.or(self.secret) {
            let kept = self.cache.prepare(secret, &*source, &description, &receivers, number, seal).map_err(failed)?;
            let CachedImage { source, fingerprint, seals, cache_files } = kept;
            return Ok(Outgoing {
                source,
                fingerprint,
                chunks: None,
                description: outer,
                receivers,
                seals,
                cache_files: Some(Box::new(cache_files)),
            });
        }
        let mut sealed = tempfile::spooled_tempfile_in(SEALED_MEMORY_BYTES_MAX, spool_folder());
        seal(&mut sealed).map_err(failed)?;
        let source = source_of(sealed).map_err(failed)?;
        let reading = compute_checksums(&*source).map_err(failed)?;
        let fingerprint = reading.fingerprint;
        let chunks = Some(reading.chunks);
        Ok(Outgoing { source, fingerprint, chunks, description: outer, receivers, seals: number, cache_files: None })
    }

    /// The digest of the receivers' keys for an image that the program has sealed itself; 0 for a plain image.
    async fn seals_digest_for(&self, source: Arc<dyn ImageSource>, receivers: &[String]) -> Result<u64, SendError> {
        let is_sealed = self.runtime.offload(source.in_memory().is_none(), move || {
            let mut start = [0; seal::MAGIC.len()];
            source.length() > start.len() as u64 && source.read_at(0, &mut start).is_ok() && start == seal::MAGIC
        });
        if !is_sealed.await {
            return Ok(0);
        }
        Ok(digest(self.ask(receivers).await?.iter().map(String::as_str)))
    }

    /// Clears the cached keys, as when the cluster says that an image was not sealed for the present ones.
    pub(crate) fn forget(&self) {
        self.known().clear();
    }

    /// Only this cluster is asked from now on.
    pub(crate) fn follow(&self, cluster: ClusterId) {
        if std::mem::replace(&mut *self.cluster.lock().unwrap_or_else(PoisonError::into_inner), cluster) != cluster {
            self.forget();
        }
    }

    /// Whether the cluster knows all these receivers. It asks on the connection that their keys will need.
    pub(crate) async fn knows_all(&self, receivers: &[String]) -> Result<bool, ClientError> {
        let mut kept = self.client.lock().await;
        let mut client = self.client_from(kept.take())?;
        let knows_all = client.knows_all(receivers).await?;
        *kept = Some(client);
        Ok(knows_all)
    }

    fn client_from(&self, kept: Option<AsyncClient>) -> Result<AsyncClient, ClientError> {
        let cluster = *self.cluster.lock().unwrap_or_else(PoisonError::into_inner);
        match kept {
            Some(client) if client.cluster() == cluster => Ok(client),
            _ => AsyncClient::on(self.runtime, Options { cluster, ..self.options.clone() }),
        }
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<Vec<String>, Seals>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The keys for which an image is sealed here; none if it is sent as it is.
    pub(crate) async fn seals_of(&self, receivers: &[String]) -> Result<Seals, SendError> {
        let seals = self.ask(receivers).await?;
        if seals.is_empty() {
            return Ok(seals);
        }
        if let Some(at) = seals.iter().position(String::is_empty) {
            let with = seals.iter().position(|seal| !seal.is_empty()).expect("else the list is empty");
            let open = receivers[at].clone();
            let sealed = receivers[with].clone();
            return Err(SendError::MixedSeals { open, sealed });
        }
        Ok(seals)
    }

    /// The keys that the cluster knows, once they are checked.
    async fn ask(&self, receivers: &[String]) -> Result<Seals, SendError> {
        let mut kept = self.client.lock().await;
        if let Some(known) = self.known().get(receivers) {
            return Ok(Arc::clone(known));
        }
        let mut client = self.client_from(kept.take())?;
        let seals = client.seals(receivers).await.map_err(|error| match error {
            ClientError::Refused { refusal, text } => SendError::Refused { refusal, text },
            error => error.into(),
        })?;
        if seals.len() != receivers.len() {
            return Err(ClientError::ThreadEnded.into());
        }
        let options = self.options.seals.clone();
        let names = receivers.to_vec();
        let check = move || known_receivers::check(&options, &names, &seals).map(|()| seals);
        let seals = self.runtime.offload(self.options.seals.known.is_some(), check).await?;
        *kept = Some(client);
        let seals: Seals = if seals.iter().all(String::is_empty) { Arc::default() } else { seals.into() };
        if self.known().len() >= SEALS_KNOWN_MAX {
            self.known().clear();
        }
        self.known().insert(receivers.to_vec(), Arc::clone(&seals));
        Ok(seals)
    }
}

/// Where large sealed images wait. The usual folder for temporary files may be in memory.
fn spool_folder() -> PathBuf {
    let disk = PathBuf::from("/var/tmp");
    if env::var_os("TMPDIR").is_none() && disk.is_dir() { disk } else { env::temp_dir() }
}

fn source_of(sealed: SpooledTempFile) -> io::Result<Arc<dyn ImageSource>> {
    Ok(match sealed.into_inner() {
        SpooledData::InMemory(bytes) => Arc::new(MemorySource(Arc::new(bytes.into_inner()))),
        SpooledData::OnDisk(file) => Arc::new(FileSource::of(file)?),
    })
}

/// Reads a source from its beginning.
struct SourceReader<'a> {
    source: &'a dyn ImageSource,
    offset: u64,
}

impl Read for SourceReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = self.source.length() - self.offset;
        let count = buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        self.source.read_at(self.offset, &mut buffer[..count])?;
        self.offset += count as u64;
        Ok(count)
    }
}
