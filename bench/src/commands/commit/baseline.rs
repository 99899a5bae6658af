//! A baseline for commits: plain threads do the transfers and durable writes of three nodes, without Raft, frames,
//! checksums or TLS.
//!
//! ```text
//! client --records--> leader --records--> two followers
//! all three: two durable writes at once, of the records that have arrived and of the round's identifier
//! follower --durable bytes--> leader --committed bytes--> client, once the leader and one follower have them
//! ```
//! A disk stalls far more often under six writers than under one, so a lone writer says nothing about a commit's tail.
//!
//! It is no strict lower bound: its leader has one flush under way at a time, and each flush wakes a second thread.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::Path;
use std::sync::mpsc::sync_channel;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use ::disk::baseline::BaselineFile;
use proto::limits::BLOCK_BYTES;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;

use crate::measure::loopback;
use crate::report::output::note;
use crate::traffic::commits::generator::{CommitReply, CommitService};

/// The most that one flush writes.
const ROUND_BYTES_MAX: usize = 1 << 20;

/// The client's end. Dropping it ends the threads and removes their files.
pub struct Baseline {
    leader: TcpStream,
    queued: Vec<u8>,
    queued_bytes_total: usize,
    /// The ids of the unanswered records. An id is the offset at which its record ends.
    open: VecDeque<u64>,
    threads: Vec<JoinHandle<io::Result<()>>>,
}

/// The files of one node.
struct BaselineLog {
    segment: BaselineFile,
    rounds: BaselineFile,
}

struct BaselineFollower {
    stream: TcpStream,
    durable_bytes: usize,
}

impl Baseline {
    pub fn start(dir: &Path) -> io::Result<Baseline> {
        let logs = [BaselineLog::new(dir)?, BaselineLog::new(dir)?, BaselineLog::new(dir)?];
        let (leader, client) = loopback::pair()?;
        let (to_second, second) = loopback::pair()?;
        let (to_third, third) = loopback::pair()?;
        let followers = [to_second, to_third].map(|stream| BaselineFollower { stream, durable_bytes: 0 });
        let roles = [(client, Vec::from(followers)), (second, Vec::new()), (third, Vec::new())];
        let nodes = logs.into_iter().zip(roles);
        let threads = nodes.map(|(log, (source, followers))| thread::spawn(|| serve(log, source, followers))).collect();
        Ok(Baseline { leader, queued: Vec::new(), queued_bytes_total: 0, open: VecDeque::new(), threads })
    }
}

impl CommitService for Baseline {
    fn queue(&mut self, bytes: usize) -> io::Result<u64> {
        self.queued.resize(self.queued.len() + bytes, 0x5a);
        self.queued_bytes_total += bytes;
        self.open.push_back(self.queued_bytes_total as u64);
        Ok(self.queued_bytes_total as u64)
    }

    fn exchange(&mut self, timeout: Duration, answers: &mut Vec<CommitReply>) -> io::Result<()> {
        self.leader.write_all(&self.queued)?;
        self.queued.clear();
        // A socket's own timeout is rounded to the kernel's ticks.
        let timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
        if retry_on_intr(|| poll(&mut [PollFd::new(&self.leader, PollFlags::IN)], Some(&timeout)))? > 0 {
            let committed_bytes = loopback::read_count(&self.leader)? as u64;
            let committed = self.open.partition_point(|end| *end <= committed_bytes);
            answers.extend(self.open.drain(..committed).map(|id| CommitReply { id, refusal: None }));
        }
        Ok(())
    }
}

impl Drop for Baseline {
    fn drop(&mut self) {
        _ = self.leader.shutdown(Shutdown::Write);
        for error in self.threads.drain(..).filter_map(|thread| loopback::join(thread).err()) {
            note(&format!("the baseline: {error}"));
        }
    }
}

impl BaselineLog {
    fn new(dir: &Path) -> io::Result<BaselineLog> {
        Ok(BaselineLog {
            segment: BaselineFile::new(dir, ROUND_BYTES_MAX)?,
            rounds: BaselineFile::new(dir, BLOCK_BYTES)?,
        })
    }
}

/// Runs one node until its source closes. Only the leader has followers.
fn serve(log: BaselineLog, mut source: TcpStream, mut followers: Vec<BaselineFollower>) -> io::Result<()> {
    let BaselineLog { mut segment, mut rounds } = log;
    thread::scope(|scope| {
        let (begin, begun) = sync_channel(1);
        let (finish, finished) = sync_channel(1);
        scope.spawn(move || begun.iter().try_for_each(|()| finish.send(rounds.write())));
        let mut records = vec![0; ROUND_BYTES_MAX];
        let mut durable_bytes = 0;
        while let bytes @ 1.. = source.read(&mut records)? {
            for follower in followers.iter_mut() {
                follower.stream.write_all(&records[..bytes])?;
            }
            begin.send(()).map_err(io::Error::other)?;
            segment.write_only(bytes)?;
            finished.recv().map_err(io::Error::other)??;
            durable_bytes += bytes;
            wait_for_one(&mut followers, durable_bytes)?;
            loopback::write_count(&source, durable_bytes)?;
        }
        // Closing with an unread answer would reset the slower follower's connection.
        followers.chunks_mut(1).try_for_each(|follower| wait_for_one(follower, durable_bytes))
    })
}

/// Waits until a follower has this many bytes on disk, unless there are no followers.
fn wait_for_one(followers: &mut [BaselineFollower], bytes: usize) -> io::Result<()> {
    while followers.iter().map(|follower| follower.durable_bytes).max().is_some_and(|most| most < bytes) {
        let mut sockets = Vec::from_iter(followers.iter().map(|follower| PollFd::new(&follower.stream, PollFlags::IN)));
        retry_on_intr(|| poll(&mut sockets, None))?;
        let events = Vec::from_iter(sockets.iter().map(PollFd::revents));
        for (follower, _) in followers.iter_mut().zip(events).filter(|(_, events)| !events.is_empty()) {
            follower.durable_bytes = loopback::read_count(&follower.stream)?;
        }
    }
    Ok(())
}
