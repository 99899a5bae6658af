//! Gives each image an id that was never used for another, and finds out what became of earlier ones.
//!
//! A track is a session that never expires and carries one image at a time. It is free, or belongs to a file that is
//! under way or in doubt. Only tracks that this process opened become free again: a copy of the journal on another
//! machine must never use the same id for another file.

// A watcher has one track for each image in flight, and closes them when it ends or starts again. These rules keep a
// file from being lost or repeated:
// - An id is durable before its image is sent, and stands for one version of one file. Otherwise the answer about it
//   could be taken for another file, which would then be removed.
// - After a failure the file keeps its id, and the cluster is asked first. Otherwise an image that was accepted after a
//   timeout would arrive twice.
// - An id that is still undecided is used again for its file, or the old and the new attempt could both be accepted. If
//   the receivers have changed, it proves acceptance only for those that both attempts name, unless its receipt
//   arrives.

use std::collections::BTreeSet;

use heliograph::{ClientError, SendError, Sender, Track};

use crate::journal::{JournalRecord, WatchJournal};

/// What to do with an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendAction {
    Send(Track),
    /// The cluster cannot tell whether its earlier id was accepted.
    SendPerhapsAgain(Track),
    /// Its earlier id was accepted.
    Accepted(Track),
}

/// Allocates the ids by which the cluster recognises a file that is sent again.
#[derive(Default)]
pub struct TrackPool {
    /// The unused tracks, each with its next id.
    free: Vec<Track>,
    own: BTreeSet<u128>,
}

impl TrackPool {
    /// The action for each image, given the id of its earlier attempt, if any. Asks the cluster at most twice.
    pub fn find(
        &mut self,
        sender: &Sender,
        journal: &mut WatchJournal,
        attempts: &[Option<Track>],
    ) -> Result<Vec<SendAction>, SendError> {
        let asked =
            attempts.iter().flatten().map(|track| sender.open_track(track.name)).collect::<Result<Vec<_>, _>>()?;
        let fresh = (self.free.len()..attempts.len()).map(|_| sender.open_track(random_name()?));
        for pending in fresh.collect::<Result<Vec<_>, _>>()? {
            let track = pending.wait()?.next;
            journal.add(JournalRecord::Open(track));
            self.own.insert(track.name);
            self.free.push(track);
        }
        let mut states = asked.into_iter().map(|pending| pending.wait()).collect::<Result<Vec<_>, _>>()?.into_iter();
        let action = |attempt: &Option<Track>| {
            let mut fresh = || self.free.pop().expect("one was opened for each");
            let Some(track) = *attempt else { return SendAction::Send(fresh()) };
            let state = states.next().expect("one was asked for each");
            let own = track.image;
            let next = state.next.image;
            if state.accepted == Some(own) {
                SendAction::Accepted(track)
            } else if next.session != own.session || next.sequence > track.following().image.sequence {
                journal.add(JournalRecord::Open(state.next));
                SendAction::SendPerhapsAgain(fresh())
            } else if next.sequence > own.sequence {
                SendAction::Send(fresh()) // It was refused.
            } else {
                SendAction::Send(track) // It may still be accepted, so only this id is safe.
            }
        };
        Ok(attempts.iter().map(action).collect())
    }

    /// Releases a track whose image was accepted. Returns whether the track is used again.
    pub fn release(&mut self, track: Track) -> bool {
        let is_own = self.own.contains(&track.name);
        if is_own {
            self.free.push(track.following());
        }
        is_own
    }

    /// Closes all tracks that are neither free nor `held` by a file. The journal must have no uncommitted record.
    pub fn close_others(&mut self, sender: &Sender, journal: &mut WatchJournal, mut held: BTreeSet<u128>) {
        held.extend(self.free.iter().map(|track| track.name));
        for track in journal.tracks().filter(|track| !held.contains(&track.name)).collect::<Vec<_>>() {
            sender.close_track(track);
            journal.add(JournalRecord::Closed(track));
            self.own.remove(&track.name);
        }
    }

    /// Stops using the free tracks, since the next connection may lead to another cluster.
    pub fn retire_free_tracks(&mut self) {
        *self = TrackPool::default();
    }
}

fn random_name() -> Result<u128, ClientError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| ClientError::Resources(std::io::Error::other(error.to_string())))?;
    Ok(u128::from_le_bytes(bytes))
}
