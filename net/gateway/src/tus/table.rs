//! The table of this gateway's tus uploads, with fair eviction when it is full.
//!
//! Each upload takes an entry, and an unfinished one its length in disk space. While there is enough, one client may
//! have all of it. When either runs out, a finished upload is evicted first. Failing that, the client that holds the
//! most loses its longest idle upload, and may begin it again. A client is a key, or a sender's name in a cluster
//! without keys.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use axum::http::StatusCode;
use proto::ids::NodeId;

use super::upload::TusUpload;
use crate::shared::limits::{RESUMABLE_IDLE, RESUMABLE_MAX};
use crate::shared::problem::Problem;
use crate::shared::uploads::{Expiring, UploadTable};

/// An upload that is idle for so long no longer counts as under way.
const STALE: Duration = Duration::from_secs(60);

/// The uploads of this gateway.
pub struct TusUploads {
    port: u16,
    table: UploadTable<OwnedUpload>,
}

type UploadMap = BTreeMap<String, OwnedUpload>;

struct OwnedUpload {
    client: String,
    upload: Arc<TusUpload>,
}

impl Expiring for OwnedUpload {
    fn has_expired(&mut self) -> bool {
        self.upload.idle() >= RESUMABLE_IDLE
    }
}

/// Where an upload lives, by its name: `NODE.PORT.RANDOM`. The port only tells gateways without a node apart.
pub enum UploadLocation {
    Here,
    Node(NodeId),
    /// Another gateway that has no node.
    OtherStandalone,
}

impl TusUploads {
    /// `node` is 0 for a gateway without one.
    pub fn new(node: u64, port: u16) -> TusUploads {
        TusUploads { port, table: UploadTable::new(node) }
    }

    /// A name that no upload has.
    pub(super) fn new_name(&self) -> Result<String, Problem> {
        self.table.new_id(&format!(".{}.", self.port))
    }

    /// Finds the gateway that has this upload. `None` if no gateway makes such names.
    pub(super) fn locate(&self, name: &str) -> Option<UploadLocation> {
        let mut parts = name.splitn(3, '.');
        let node = parts.next()?.parse::<u64>().ok()?;
        let port = parts.next()?.parse::<u16>().ok()?;
        Some(match node {
            0 if self.table.node != 0 || port != self.port => UploadLocation::OtherStandalone,
            _ => self.table.other_node_of(name).map_or(UploadLocation::Here, UploadLocation::Node),
        })
    }

    pub(super) fn find(&self, name: &str) -> Option<Arc<TusUpload>> {
        self.lock().get(name).map(|entry| entry.upload.clone())
    }

    pub(super) fn remove(&self, name: &str) {
        self.table.remove(name);
    }

    /// Adds an upload of `client`. The disk has `free_bytes` for bodies now.
    pub(super) fn add(
        &self,
        name: &str,
        client: String,
        upload: Arc<TusUpload>,
        free_bytes: u64,
    ) -> Result<(), Problem> {
        let new = OwnedUpload { client, upload };
        let mut open = self.lock();
        // The other half is for the node, which stores each image again, and for plain requests.
        let spooled: u64 = unfinished(&open).map(|entry| entry.upload.arrived()).sum();
        let bytes_max = (free_bytes + spooled) / 2;
        let bytes = |entry: &OwnedUpload| if entry.upload.is_accepted() { 0 } else { entry.upload.spec.length };
        while open.values().chain([&new]).map(bytes).sum::<u64>() > bytes_max {
            if !evict(&mut open, &new, bytes) {
                // Every client may have one upload, if the disk has space for it.
                if unfinished(&open).all(|entry| entry.client != new.client) {
                    break;
                }
                return Err(full());
            }
        }
        if open.len() >= RESUMABLE_MAX && !evict(&mut open, &new, |_| 1) {
            return Err(full());
        }
        open.insert(name.to_owned(), new);
        Ok(())
    }

    /// The uploads that have not expired.
    fn lock(&self) -> MutexGuard<'_, UploadMap> {
        self.table.sweep();
        self.table.lock()
    }
}

fn unfinished(open: &UploadMap) -> impl Iterator<Item = &OwnedUpload> {
    open.values().filter(|entry| !entry.upload.is_accepted())
}

/// Evicts one upload for `new`, if that is fair. `cost` is an upload's use of the scarce resource: disk space or
/// entries.
fn evict(open: &mut UploadMap, new: &OwnedUpload, cost: impl Fn(&OwnedUpload) -> u64) -> bool {
    let mut held: HashMap<&str, u64> = HashMap::new();
    for entry in open.values() {
        *held.entry(&entry.client).or_default() += cost(entry);
    }
    let own = held.get(&*new.client).copied().unwrap_or(0);
    let may_go = |entry: &OwnedUpload| {
        let upload = &entry.upload;
        let theirs = held[&*entry.client];
        let is_unused = upload.idle() >= STALE || upload.arrived() == 0 && entry.client == new.client;
        let has_more = theirs > cost(entry) && theirs > own + cost(new);
        cost(entry) > 0 && (upload.is_accepted() || is_unused && theirs >= own || has_more)
    };
    let rank = |entry: &OwnedUpload| (entry.upload.is_accepted(), held[&*entry.client], entry.upload.idle());
    let chosen = open.iter().filter(|(_, entry)| may_go(entry)).max_by_key(|(_, entry)| rank(entry));
    let Some(name) = chosen.map(|(name, _)| name.clone()) else { return false };
    if let Some(entry) = open.remove(&name) {
        entry.upload.interrupt();
    }
    true
}

fn full() -> Problem {
    Problem::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "too many uploads are unfinished here; finish or delete some, or try again",
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use axum::body::Body;

    use super::*;
    use crate::tus::upload_spec::UploadSpec;

    /// Leaves 1,000 bytes for uploads.
    const FREE_BYTES: u64 = 2000;

    fn add(table: &TusUploads, client: &str, length: u64) -> Result<String, StatusCode> {
        let upload = TusUpload::new(
            None,
            UploadSpec { length, ..UploadSpec::default() },
            Arc::new(crate::shared::body_files::BodyFiles::standalone(std::env::temp_dir())).file(0).unwrap(),
        );
        let name = table.new_name().unwrap();
        table.add(&name, client.to_owned(), Arc::new(upload), FREE_BYTES).map_err(|problem| problem.status)?;
        Ok(name)
    }

    fn begin(table: &TusUploads, name: &str) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let upload = table.find(name).unwrap();
        runtime.block_on(async { upload.take_over().await.unwrap().append(Body::from("a"), None).await.unwrap() });
    }

    #[test]
    fn client_that_fills_the_disk_is_evicted_for_others_and_not_for_itself() {
        let table = TusUploads::new(1, 7480);
        let modest = add(&table, "modest", 100).unwrap();
        let greedy = [300; 3].map(|length| add(&table, "greedy", length).unwrap());
        for name in &greedy {
            begin(&table, name);
        }
        assert_eq!(add(&table, "greedy", 300), Err(StatusCode::SERVICE_UNAVAILABLE));
        add(&table, "third", 200).unwrap();
        assert_eq!(greedy.map(|name| table.find(&name).is_some()), [false, true, true]);
        assert!(table.find(&modest).is_some());
    }

    #[test]
    fn only_upload_of_a_client_is_neither_refused_nor_ended_for_its_size() {
        let table = TusUploads::new(1, 7480);
        let large = add(&table, "large", 1500).unwrap();
        add(&table, "small", 10).unwrap();
        assert!(table.find(&large).is_some());
    }
}
