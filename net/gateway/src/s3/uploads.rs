//! Uploads in parts that are under way at this gateway. Their parts are files without a name, so they end with the process.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use client::Details;
use proto::ids::NodeId;
use proto::slips::REPEAT_MS;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::fault::Fault;
use super::sums::Sums;
use super::xml::hex;
use crate::spool::Spooled;

/// Unfinished ones, in all and of one client.
const UPLOADS_MAX: usize = 1024;
const UPLOADS_OF_ONE_MAX: usize = 256;
/// Finished ones whose answer can be repeated.
const FINISHED_MAX: usize = 4096;

/// Who has begun an upload, and for which bucket and key.
pub type Subject = ((Option<String>, String), String, String);

/// See the top of this file.
pub struct Uploads {
    node: u64, // 0 for a gateway without one
    idle: Duration,
    parts: Arc<Semaphore>,
    all: Mutex<BTreeMap<String, Upload>>,
}

pub struct Upload {
    subject: Subject,
    pub details: Details,
    pub parts: BTreeMap<u16, Arc<Part>>,
    /// Once it is accepted.
    pub finished: Option<Finished>,
    used: Instant,
    busy: Arc<()>, // has a clone for each request that is under way
}

/// What a repeated completion is answered with.
#[derive(Clone)]
pub struct Finished {
    /// A hash of the list of parts.
    pub listed: u128,
    pub etag: String,
}

pub struct Part {
    pub bytes: Spooled,
    pub sums: Sums,
    pub _room: OwnedSemaphorePermit,
}

impl Uploads {
    pub fn new(node: Option<NodeId>, idle: Duration, parts_max: usize) -> Uploads {
        Uploads {
            node: node.map_or(0, |node| node.0),
            idle,
            parts: Arc::new(Semaphore::new(parts_max)),
            all: Mutex::default(),
        }
    }

    /// Returns its id.
    pub fn begin(&self, subject: Subject, details: Details) -> Result<String, Fault> {
        let (mut all, mut random) = (self.lock(), [0; 16]);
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
        getrandom::fill(&mut random).map_err(Fault::unavailable)?;
        let id = format!("{}-{}", self.node, hex(&random));
        all.insert(
            id.clone(),
            Upload {
                subject,
                details,
                parts: BTreeMap::new(),
                finished: None,
                used: Instant::now(),
                busy: Arc::default(),
            },
        );
        Ok(id)
    }

    /// The node whose gateway has the upload, unless it is this one.
    pub fn other_node_of(&self, id: &str) -> Option<NodeId> {
        id.split_once('-')?.0.parse().ok().filter(|node| ![0, self.node].contains(node)).map(NodeId)
    }

    pub fn with<T>(
        &self,
        id: &str,
        subject: &Subject,
        work: impl FnOnce(&mut Upload) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let mut all = self.lock();
        let upload = all.get_mut(id).filter(|upload| upload.subject == *subject).ok_or_else(no_such_upload)?;
        upload.used = Instant::now();
        work(upload)
    }

    pub fn remove(&self, id: &str) {
        let removed = self.lock().remove(id);
        drop(removed);
    }

    pub fn room_for_part(&self) -> Result<OwnedSemaphorePermit, Fault> {
        self.parts.clone().try_acquire_owned().map_err(|_| crowded("parts"))
    }

    /// Frees those that nobody has used for long. May block.
    pub fn sweep(&self) {
        let is_over = |_: &String, upload: &mut Upload| {
            if Arc::strong_count(&upload.busy) > 1 {
                upload.used = Instant::now();
            }
            upload.used.elapsed() > if upload.finished.is_some() { Duration::from_millis(REPEAT_MS) } else { self.idle }
        };
        let over: Vec<_> = self.lock().extract_if(.., is_over).collect();
        drop(over);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Upload>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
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
