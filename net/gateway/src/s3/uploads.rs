//! The table of this gateway's multipart uploads. Their parts are unnamed files, so they end with the process.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use heliograph::Details;
use proto::dedup::DEDUP_WINDOW_MS;
use proto::ids::NodeId;
use proto::time::WallTime;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::checksums::{COMPOSITE, FULL_OBJECT, Sums};
use super::client::S3Client;
use super::error::S3Error;
use super::xml::{Xml, now};
use crate::shared::spool::SpooledImage;
use crate::shared::uploads::{Expiring, UploadTable};

/// The most unfinished uploads, in total and for one client.
const UPLOADS_MAX: usize = 1024;
const UPLOADS_PER_CLIENT_MAX: usize = 256;
/// How many finished uploads are kept, so that their response can be repeated.
const FINISHED_MAX: usize = 4096;

/// Who has begun an upload, and for which bucket and key.
#[derive(Clone, PartialEq, Eq)]
pub struct UploadTarget {
    pub owner: S3Client,
    pub bucket: String,
    pub key: String,
}

/// The unfinished multipart uploads of this gateway.
pub struct MultipartUploads {
    idle: Duration,
    parts: Arc<Semaphore>,
    pub table: UploadTable<MultipartUpload>,
}

#[derive(Clone)]
pub struct MultipartUpload {
    target: UploadTarget,
    pub details: Details,
    pub checksum: Option<UploadChecksum>,
    started_at: WallTime,
    pub parts: BTreeMap<u16, Arc<UploadedPart>>,
    /// Set once the cluster has accepted the image.
    pub finished: Option<CompletedUpload>,
    used: Instant,
    idle_max: Duration,
    /// Has a clone for each request that is under way.
    busy: Arc<()>,
}

/// What a repeated completion is answered with.
#[derive(Clone)]
pub struct CompletedUpload {
    /// A hash of the list of parts.
    pub listed: u128,
    pub etag: String,
    pub checksum: UploadChecksum,
    /// The value of that checksum.
    pub sum: String,
}

/// The kind of checksum that a whole upload gets.
#[derive(Clone, Serialize, Deserialize)]
pub struct UploadChecksum {
    /// In lower case.
    pub algorithm: String,
    pub is_composite: bool,
}

impl UploadChecksum {
    pub fn kind(&self) -> &'static str {
        if self.is_composite { COMPOSITE } else { FULL_OBJECT }
    }

    pub fn write<'a>(&self, xml: &'a mut Xml) -> &'a mut Xml {
        xml.add("ChecksumAlgorithm", self.algorithm.to_uppercase()).add("ChecksumType", self.kind())
    }
}

/// An upload in a list. Gateways tell each other theirs in JSON.
#[derive(Serialize, Deserialize)]
pub struct ListedUpload {
    pub key: String,
    pub id: String,
    pub begun_ms: u64,
    pub checksum: Option<UploadChecksum>,
}

pub struct UploadedPart {
    pub bytes: SpooledImage,
    pub sums: Sums,
    pub arrived_at: WallTime,
    pub _permit: OwnedSemaphorePermit,
}

impl MultipartUploads {
    pub fn new(node: Option<NodeId>, idle: Duration, parts_max: usize) -> MultipartUploads {
        MultipartUploads {
            idle,
            parts: Arc::new(Semaphore::new(parts_max)),
            table: UploadTable::new(node.map_or(0, |node| node.0)),
        }
    }

    /// Begins an upload, and returns its id.
    pub fn begin(
        &self,
        target: UploadTarget,
        details: Details,
        checksum: Option<UploadChecksum>,
    ) -> Result<String, S3Error> {
        let mut all = self.table.lock();
        let unfinished = || all.values().filter(|upload| upload.finished.is_none());
        if unfinished().count() >= UPLOADS_MAX
            || unfinished().filter(|upload| upload.target.owner == target.owner).count() >= UPLOADS_PER_CLIENT_MAX
        {
            return Err(too_many("uploads"));
        }
        if all.len() >= UPLOADS_MAX + FINISHED_MAX {
            let oldest =
                all.iter().min_by_key(|(_, upload)| (upload.finished.is_none(), upload.used)).map(|(id, _)| id.clone());
            if let Some(id) = &oldest {
                all.remove(id);
            }
        }
        let id = self.table.new_id("-")?;
        all.insert(
            id.clone(),
            MultipartUpload {
                target,
                details,
                checksum,
                started_at: now(),
                parts: BTreeMap::new(),
                finished: None,
                used: Instant::now(),
                idle_max: self.idle,
                busy: Arc::default(),
            },
        );
        Ok(id)
    }

    /// The unfinished uploads of one client in one bucket.
    pub fn unfinished(&self, owner: &S3Client, bucket: &str) -> Vec<ListedUpload> {
        let mut listed = Vec::new();
        for (id, upload) in self.table.lock().iter() {
            if upload.finished.is_none() && upload.target.owner == *owner && upload.target.bucket == bucket {
                listed.push(ListedUpload {
                    key: upload.target.key.clone(),
                    id: id.clone(),
                    begun_ms: upload.started_at.as_millis(),
                    checksum: upload.checksum.clone(),
                });
            }
        }
        listed
    }

    pub fn with<T>(
        &self,
        id: &str,
        target: &UploadTarget,
        work: impl FnOnce(&mut MultipartUpload) -> Result<T, S3Error>,
    ) -> Result<T, S3Error> {
        let mut all = self.table.lock();
        let upload = all.get_mut(id).filter(|upload| upload.target == *target).ok_or_else(no_such_upload)?;
        upload.used = Instant::now();
        work(upload)
    }

    pub fn reserve_part(&self) -> Result<OwnedSemaphorePermit, S3Error> {
        self.parts.clone().try_acquire_owned().map_err(|_| too_many("parts"))
    }
}

impl Expiring for MultipartUpload {
    fn has_expired(&mut self) -> bool {
        if Arc::strong_count(&self.busy) > 1 {
            self.used = Instant::now();
        }
        self.used.elapsed()
            > if self.finished.is_some() { Duration::from_millis(DEDUP_WINDOW_MS) } else { self.idle_max }
    }
}

impl MultipartUpload {
    /// Keeps the upload from expiring while the returned value lives.
    pub fn hold(&self) -> Arc<()> {
        self.busy.clone()
    }

    /// The total length of all parts but this one.
    pub fn bytes_without(&self, number: u16) -> u64 {
        self.parts.iter().filter(|(other, _)| **other != number).map(|(_, part)| part.bytes.fingerprint.length).sum()
    }
}

pub fn no_such_upload() -> S3Error {
    let text = "there is no such upload: it has ended, was unused for long, or began at a server that was restarted. Begin it again";
    S3Error::new(StatusCode::NOT_FOUND, "NoSuchUpload", text)
}

fn too_many(what: &str) -> S3Error {
    S3Error::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "SlowDown",
        format!("too many {what} are unfinished at this server: finish or abort some"),
    )
}
