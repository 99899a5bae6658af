//! One tus upload: its bytes so far, and the lock that lets one request add to them.
//!
//! The last byte counts only once the cluster has accepted the image: to a client, an offset that equals the length means success.
//!
//! The newest request always gets the lock. An older one that waits for bytes is ended, since its client has probably
//! lost the connection. One that waits for the disk or the cluster finishes that first.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use futures_lite::future::or;
use heliograph::Receipt;
use http_body_util::BodyExt;
use proto::checksum::{CRC64_EMPTY, crc64, crc64_combine};
use proto::ids::Fingerprint;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::timeout;

use super::checksum::PatchChecksum;
use super::upload_spec::UploadSpec;
use crate::shared::body::plain::check_plain_trailers;
use crate::shared::body_files::BodyFile;
use crate::shared::limits::CLUSTER_TIMEOUT;
use crate::shared::offload::offload;
use crate::shared::problem::Problem;
use crate::shared::spool::{self, SpooledImage};

/// An upload that was created here.
pub struct TusUpload {
    /// Only requests with this token see it.
    pub token: Option<String>,
    pub spec: UploadSpec,
    used: Mutex<Instant>,
    /// Bytes in the file; the length only once the image is accepted.
    offset: AtomicU64,
    /// The number of the last request.
    newest: watch::Sender<u64>,
    progress: Arc<tokio::sync::Mutex<UploadProgress>>,
}

struct UploadProgress {
    /// `None` once the image is accepted.
    file: Option<Arc<BodyFile>>,
    /// Length and checksum of the bytes kept so far. `kept.length < spec.length`.
    kept: Fingerprint,
    receipt: Option<Receipt>,
}

/// The right of one request to change an upload.
pub struct UploadGuard {
    upload: Arc<TusUpload>,
    number: u64,
    progress: OwnedMutexGuard<UploadProgress>,
}

impl TusUpload {
    /// Its bytes will wait in `file`.
    pub fn new(token: Option<String>, spec: UploadSpec, file: BodyFile) -> TusUpload {
        let kept = Fingerprint { length: 0, checksum: CRC64_EMPTY };
        let progress = UploadProgress { file: Some(Arc::new(file)), kept, receipt: None };
        let used = Mutex::new(Instant::now());
        let progress = Arc::new(tokio::sync::Mutex::new(progress));
        TusUpload { token, spec, used, offset: AtomicU64::new(0), newest: watch::Sender::new(0), progress }
    }

    /// The time since its last request or byte.
    pub fn idle(&self) -> Duration {
        self.used.lock().unwrap_or_else(PoisonError::into_inner).elapsed()
    }

    /// How many bytes have arrived. Only an `UploadGuard` knows the exact offset.
    pub fn arrived(&self) -> u64 {
        self.offset.load(Ordering::Relaxed)
    }

    /// Whether the cluster has accepted its image.
    pub fn is_accepted(&self) -> bool {
        self.arrived() == self.spec.length
    }

    /// Ends the request that waits for bytes, if there is one. Returns a number that no request had.
    pub fn interrupt(&self) -> u64 {
        let mut number = 0;
        self.newest.send_modify(|newest| {
            *newest += 1;
            number = *newest;
        });
        number
    }

    /// Takes the upload over from earlier requests.
    pub async fn take_over(self: &Arc<TusUpload>) -> Result<UploadGuard, Problem> {
        let number = self.interrupt();
        let Ok(progress) = timeout(CLUSTER_TIMEOUT, self.progress.clone().lock_owned()).await else {
            return Err(Problem::new(StatusCode::LOCKED, "this upload is being sent to the cluster; try again"));
        };
        self.touch();
        Ok(UploadGuard { upload: self.clone(), number, progress })
    }

    /// Notes that it is in use.
    pub fn touch(&self) {
        *self.used.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }
}

impl UploadGuard {
    /// The next byte that the client must send.
    pub fn offset(&self) -> u64 {
        if self.progress.file.is_some() { self.progress.kept.length } else { self.upload.spec.length }
    }

    /// The proof that the image is accepted.
    pub fn receipt(&self) -> Option<&Receipt> {
        self.progress.receipt.as_ref()
    }

    /// Whether no later request waits for the lock.
    pub fn is_newest(&self) -> bool {
        *self.upload.newest.borrow() == self.number
    }

    /// Adds a body, and returns the image if it is whole now.
    ///
    /// What arrived of a body that breaks off is kept, unless it has a checksum. Nothing is kept of a body that is refused. The caller
    /// must not drop the future: a write that is under way could overtake that of the next request.
    pub async fn append(
        &mut self,
        mut body: Body,
        mut sum: Option<PatchChecksum>,
    ) -> Result<Option<SpooledImage>, Problem> {
        let length = self.upload.spec.length;
        let mut kept = self.progress.kept;
        let mut whole = None;
        let mut bytes_left = length - self.offset();
        let outcome = loop {
            let frame = match or(self.until_taken_over(), async { Ok(body.frame().await) }).await {
                Ok(Some(Ok(frame))) => frame,
                Ok(Some(Err(error))) => break Err(Problem::bad(format!("the rest did not arrive: {error}"))),
                Ok(None) => break Ok(()),
                Err(problem) => break Err(problem),
            };
            if let Some(trailers) = frame.trailers_ref() {
                check_plain_trailers(trailers)?;
            }
            let Some(piece) = frame.into_data().ok().filter(|piece| !piece.is_empty()) else { continue };
            bytes_left = bytes_left.checked_sub(piece.len() as u64).ok_or_else(|| too_long(length))?;
            if let Err(problem) = self.write(piece.clone(), kept.length).await {
                break Err(problem);
            }
            if let Some(sum) = &mut sum {
                sum.add(&piece);
            }
            let (head, last) = piece.split_at(piece.len() - usize::from(bytes_left == 0));
            kept = extended(kept, head);
            whole = if bytes_left == 0 { Some(extended(kept, last)) } else { None };
            self.upload.offset.store(kept.length, Ordering::Relaxed);
            self.upload.touch();
        };
        match sum {
            Some(sum) => {
                outcome?;
                sum.check()?;
                self.progress.kept = kept;
            }
            None => {
                self.progress.kept = kept;
                outcome?;
            }
        }
        Ok(self.progress.file.clone().zip(whole).map(|(file, whole)| SpooledImage::from_file(file, whole)))
    }

    /// The cluster has accepted the image.
    pub fn on_accepted(&mut self, receipt: Receipt) {
        self.progress.file = None;
        self.progress.receipt = Some(receipt);
        self.upload.offset.store(self.upload.spec.length, Ordering::Relaxed);
    }

    async fn until_taken_over<T>(&self) -> Result<T, Problem> {
        // The sender lives as long as the upload.
        let _ = self.upload.newest.subscribe().wait_for(|newest| *newest != self.number).await;
        let text = "a later request has taken this upload over, or ended it: ask with HEAD how far it is";
        Err(Problem::new(StatusCode::CONFLICT, text))
    }

    async fn write(&self, piece: Bytes, at: u64) -> Result<(), Problem> {
        let file = self.progress.file.clone().expect("an accepted upload has no room for bytes");
        let write = move || file.write_at(&piece, at, 0);
        offload(write).await?.map_err(spool::no_space)
    }
}

/// The error for a body that goes past the end of its upload.
pub fn too_long(length: u64) -> Problem {
    Problem::bad(format!("the upload has {length} bytes, and more came: nothing of this request was kept"))
}

fn extended(before: Fingerprint, bytes: &[u8]) -> Fingerprint {
    let length = bytes.len() as u64;
    Fingerprint { length: before.length + length, checksum: crc64_combine(before.checksum, crc64(bytes), length) }
}
