//! Drafts, and the proof that one was renamed although its file has been moved away since.
//!
//! ```text
//! .heliograph-partial-RUN-nN   a draft: an image that has no name yet; RUN is random, and N counts
//! ```
//! A draft gets its final name by `renameat2` with `RENAME_WHITEOUT`, which atomically leaves a whiteout (a character
//! device 0:0) under the draft's name. So a draft was delivered if the receiver's journal file (`ReceiveRecord`, "the
//! record") lists it and a whiteout has its name, which is never used twice. Whoever deletes one of these files only
//! takes proof away. docs/design/clients.md#receiving-directories has the reasons.
//!
//! A whiteout proves nothing if the directory could not be synced and the file was taken back, so the draft is first
//! struck from the record. A pool gives an unfinished image to any worker, so there the proof only keeps it from the
//! same directory, until 1,024 further places have passed.

// If striking the draft from the record cannot be written and synced, the file stays.
//
// The proof costs one `unlink` for each image. A backup that was made during the renames, and is written over the
// record in place, may keep a whiteout without its file. After a crash, a pool's whiteouts stay until a run sees the
// pool empty, or the record has moved on.

use std::collections::VecDeque;
use std::io;

use proto::checksum::crc64;
use proto::ids::InboxSeq;

use crate::connecting::options::random_u64;
use crate::limits::INBOX_RECORD_PLACES;
use crate::receiving::directory::LockedDirectory;
use crate::receiving::filesystem::AtomicRenames;
use crate::receiving::record::{DraftId, ReceiveRecord};

/// How the names of drafts begin.
pub(super) const PARTIAL: &str = ".heliograph-partial";

/// Names the drafts of one receiver, and keeps their whiteouts until the cluster has confirmed the images.
#[derive(Debug)]
pub(super) struct DeliveryProofs {
    renames: AtomicRenames,
    /// Random, so that no receiver on another machine takes our draft for its own.
    run: u64,
    /// The number of the next draft.
    number: u64,
    /// A hash of the record file's identity and, where renames may not survive a power cut, of the boot and mount. Only
    /// drafts with this hash count. None without a record, or where a whiteout proves nothing.
    stamp: Option<u64>,
    /// Oldest first; at most INBOX_RECORD_PLACES.
    whiteouts: VecDeque<(InboxSeq, DraftId)>,
}

impl DeliveryProofs {
    pub(crate) fn new(renames: AtomicRenames) -> DeliveryProofs {
        DeliveryProofs { renames, run: random_u64(), number: 0, stamp: None, whiteouts: VecDeque::new() }
    }

    /// A name for a file that is not an image, and is renamed or removed at once.
    pub(crate) fn scratch_name(&self) -> String {
        format!("{PARTIAL}-{:016x}-0", self.run)
    }

    /// From now on, proofs hold only for this very record file, not for a restored copy. A backup may look for the
    /// image before the rename and for the whiteout after it, and so contain the proof without the image.
    pub(crate) fn bind(&mut self, record: &ReceiveRecord) {
        let boot_and_mount = match &self.renames {
            AtomicRenames::Always => "",
            AtomicRenames::While(boot_and_mount) => boot_and_mount,
            AtomicRenames::Never => return,
        };
        self.stamp = record.identity().ok().map(|identity| crc64(format!("{identity} {boot_and_mount}").as_bytes()));
    }

    /// Removes what earlier receivers have left, except whiteouts that prove a delivery. Returns the highest
    /// sequence number among these.
    pub(crate) fn inherit(
        &mut self,
        directory: &LockedDirectory,
        record: Option<&ReceiveRecord>,
    ) -> io::Result<Option<InboxSeq>> {
        let mut left = directory.names_matching(is_partial)?;
        if let Some(record) = record {
            self.bind(record);
            let mut lines = if left.is_empty() { Vec::new() } else { record.drafts()? };
            lines.retain(|(_, draft)| self.is_delivered(directory, draft) && left.remove(&name_of(draft)));
            lines.sort_by_key(|(seq, _)| *seq);
            self.whiteouts = lines.into();
        }
        // Errors are ignored: the files may belong to another user.
        for name in &left {
            let _ = directory.remove(name);
        }
        Ok(self.whiteouts.back().map(|(seq, _)| *seq))
    }

    /// The name of a new draft, and its line for the record if a whiteout proves anything here.
    pub(crate) fn next_draft(&mut self) -> (String, Option<DraftId>) {
        let draft = DraftId { run: self.run, number: self.number, stamp: self.stamp.unwrap_or_default() };
        self.number += 1;
        (name_of(&draft), self.stamp.map(|_| draft))
    }

    /// This draft is about to be renamed.
    pub(crate) fn track_rename(&mut self, directory: &LockedDirectory, seq: InboxSeq, draft: DraftId) {
        // The record has moved past the oldest one.
        if self.whiteouts.len() as u64 >= INBOX_RECORD_PLACES
            && let Some((_, oldest)) = self.whiteouts.pop_front()
        {
            let _ = directory.remove(&name_of(&oldest));
        }
        self.whiteouts.push_back((seq, draft));
    }

    /// Whether this draft of the record was renamed.
    pub(crate) fn is_delivered(&self, directory: &LockedDirectory, draft: &DraftId) -> bool {
        self.stamp == Some(draft.stamp) && directory.has_whiteout(&name_of(draft))
    }

    /// Removes the whiteouts up to a sequence number. One that stays is removed after the next start.
    pub(crate) fn release(&mut self, directory: &LockedDirectory, upto: InboxSeq) {
        while let Some((_, draft)) = self.whiteouts.pop_front_if(|(seq, _)| *seq <= upto) {
            let _ = directory.remove(&name_of(&draft));
        }
    }
}

fn name_of(DraftId { run, number, .. }: &DraftId) -> String {
    format!("{PARTIAL}-{run:016x}-n{number}")
}

/// Whether a receiver has made this name. Earlier versions also made some without a run, or without a number.
fn is_partial(name: &str) -> bool {
    let Some(rest) = name.strip_prefix(PARTIAL) else { return false };
    let is_ours = |letter: char| matches!(letter, '-' | 'n') || letter.is_ascii_hexdigit();
    rest.is_empty() || rest.starts_with('-') && rest.chars().all(is_ours)
}
