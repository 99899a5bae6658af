//! Uploads in parts that are under way at this gateway. Their parts are files without a name, so they end with the process.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use client::Details;
use proto::ids::NodeId;
use proto::slips::REPEAT_MS;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::fault::Fault;
use super::sums::{COMPOSITE, FULL_OBJECT, Sums};
use super::xml::{Xml, now_ms};
use crate::shared::spool::Spooled;
use crate::shared::uploads::{Expiring, Table};

/// Unfinished ones, in all and of one client.
const UPLOADS_MAX: usize = 1024;
const UPLOADS_OF_ONE_MAX: usize = 256;
/// Finished ones whose answer can be repeated.
const FINISHED_MAX: usize = 4096;

/// Who has begun an upload, and for which bucket and key.
pub type Subject = ((Option<String>, String), String, String);

/// The unfinished multipart uploads of this gateway.
pub struct Uploads {
    idle: Duration,
    parts: Arc<Semaphore>,
    pub table: Table<Upload>,
}

#[derive(Clone)]
pub struct Upload {
    subject: Subject,
    pub details: Details,
    pub checksum: Option<Checksum>,
    begun_ms: u64,
    pub parts: BTreeMap<u16, Arc<Part>>,
    /// Once it is accepted.
    pub finished: Option<Finished>,
    used: Instant,
    idle_max: Duration,
    busy: Arc<()>, // has a clone for each request that is under way
}

/// What a repeated completion is answered with.
#[derive(Clone)]
pub struct Finished {
    /// A hash of the list of parts.
    pub listed: u128,
    pub etag: String,
    pub checksum: Checksum,
    /// The value of that checksum.
    pub sum: String,
}

/// The kind of checksum that a whole upload gets.
#[derive(Clone, Serialize, Deserialize)]
pub struct Checksum {
    /// In lower case.
    pub algorithm: String,
    pub is_composite: bool,
}

impl Checksum {
    pub fn kind(&self) -> &'static str {
        if self.is_composite { COMPOSITE } else { FULL_OBJECT }
    }

    pub fn write<'a>(&self, xml: &'a mut Xml) -> &'a mut Xml {
        xml.add("ChecksumAlgorithm", self.algorithm.to_uppercase()).add("ChecksumType", self.kind())
    }
}

/// An upload in a list. Gateways tell each other theirs in JSON.
#[derive(Serialize, Deserialize)]
pub struct Unfinished {
    pub key: String,
    pub id: String,
    pub begun_ms: u64,
    pub checksum: Option<Checksum>,
}

pub struct Part {
    pub bytes: Spooled,
    pub sums: Sums,
    pub arrived_ms: u64,
    pub _room: OwnedSemaphorePermit,
}

impl Uploads {
    pub fn new(node: Option<NodeId>, idle: Duration, parts_max: usize) -> Uploads {
        Uploads { idle, parts: Arc::new(Semaphore::new(parts_max)), table: Table::new(node.map_or(0, |node| node.0)) }
    }

    /// Returns its id.
    pub fn begin(&self, subject: Subject, details: Details, checksum: Option<Checksum>) -> Result<String, Fault> {
        let mut all = self.table.lock();
        let unfinished = || all.values().filter(|upload| upload.finished.is_none());
        if unfinished().count() >= UPLOADS_MAX
            || unfinished().filter(|upload| upload.subject.0 == subject.0).count() >= UPLOADS_OF_ONE_MAX
        {
            return Err(crowded("uploads"));
        }
        if all.len() >= UPLOADS_MAX + FINISHED_MAX {
            let oldest =
                all.iter().min_by_key(|(_, upload)| (upload.finished.is_none(), upload.used)).map(|(id, _)| id.clone());
            oldest.iter().for_each(|id| drop(all.remove(id)));
        }
        let id = self.table.new_id("-")?;
        all.insert(
            id.clone(),
            Upload {
                subject,
                details,
                checksum,
                begun_ms: now_ms(),
                parts: BTreeMap::new(),
                finished: None,
                used: Instant::now(),
                idle_max: self.idle,
                busy: Arc::default(),
            },
        );
        Ok(id)
    }

    /// Those of one client in one bucket.
    pub fn unfinished(&self, owner: &(Option<String>, String), bucket: &str) -> Vec<Unfinished> {
        let listed = |(id, upload): (&String, &Upload)| {
            let (own_owner, own_bucket, key) = &upload.subject;
            let is_listed = upload.finished.is_none() && own_owner == owner && own_bucket == bucket;
            is_listed.then(|| Unfinished {
                key: key.clone(),
                id: id.clone(),
                begun_ms: upload.begun_ms,
                checksum: upload.checksum.clone(),
            })
        };
        self.table.lock().iter().filter_map(listed).collect()
    }

    pub fn with<T>(
        &self,
        id: &str,
        subject: &Subject,
        work: impl FnOnce(&mut Upload) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let mut all = self.table.lock();
        let upload = all.get_mut(id).filter(|upload| upload.subject == *subject).ok_or_else(no_such_upload)?;
        upload.used = Instant::now();
        work(upload)
    }

    pub fn room_for_part(&self) -> Result<OwnedSemaphorePermit, Fault> {
        self.parts.clone().try_acquire_owned().map_err(|_| crowded("parts"))
    }
}

impl Expiring for Upload {
    fn has_expired(&mut self) -> bool {
        if Arc::strong_count(&self.busy) > 1 {
            self.used = Instant::now();
        }
        self.used.elapsed() > if self.finished.is_some() { Duration::from_millis(REPEAT_MS) } else { self.idle_max }
    }
}

impl Upload {
    /// It does not expire while the result lives.
    pub fn hold(&self) -> Arc<()> {
        self.busy.clone()
    }

    /// Of all parts but this one.
    pub fn bytes_without(&self, number: u16) -> u64 {
        self.parts.iter().filter(|(other, _)| **other != number).map(|(_, part)| part.bytes.fingerprint.length).sum()
    }
}

pub fn no_such_upload() -> Fault {
    let text = "there is no such upload: it has ended, was unused for long, or began at a server that was restarted. Begin it again";
    Fault::new(StatusCode::NOT_FOUND, "NoSuchUpload", text)
}

fn crowded(what: &str) -> Fault {
    Fault::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "SlowDown",
        format!("too many {what} are unfinished at this server: finish or abort some"),
    )
}
