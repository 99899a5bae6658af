//! A bare model of three nodes on this machine: only the transfers and durable writes of an image, in plain blocking threads.
//!
//! ```text
//! sender --image--> leader --image--> holder        both write it
//! holder --> leader --> holder and third node       all three write a block of their log
//! holder --> leader --> sender
//! ```
//! It has no checksums, no event loop, no decisions and no receiver, and the sender's node leads. Unlike the baselines of single
//! writes, it shows what it costs that the nodes share one disk and the CPUs.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::thread;
use std::time::Instant;

use hdrhistogram::Histogram;

use ::disk::baseline::FloorFile;
use proto::limits::BLOCK_BYTES;

use crate::loopback::{join, pair};
use crate::numbers::{histogram, record};

/// Sends `count` images of `bytes` (whole blocks), one at a time. Returns the nanoseconds until each was accepted.
pub fn acceptances(dir: &Path, bytes: usize, count: usize) -> io::Result<Histogram<u64>> {
    let node = || Node::new(dir, bytes);
    let (mut leader, mut holder, mut third) = (node()?, node()?, node()?);
    let ((sender, to_sender), (to_holder, of_holder), (to_third, of_third)) = (pair()?, pair()?, pair()?);
    // A thread that fails closes its sockets, and so ends the others.
    let threads = [
        thread::spawn(move || (0..count).try_for_each(|_| leader.lead(&to_sender, &to_holder, &to_third))),
        thread::spawn(move || (0..count).try_for_each(|_| holder.hold(&of_holder))),
        thread::spawn(move || (0..count).try_for_each(|_| third.follow(&of_third))),
    ];
    let found = send(sender, bytes, count);
    threads.map(join).into_iter().collect::<io::Result<()>>().and(found)
}

fn send(mut leader: TcpStream, bytes: usize, count: usize) -> io::Result<Histogram<u64>> {
    let (image, mut found) = (vec![7; bytes], histogram());
    for _ in 0..count {
        let sent = Instant::now();
        leader.write_all(&image)?;
        hear(&leader)?;
        record(&mut found, sent.elapsed());
    }
    Ok(found)
}

struct Node {
    image: Vec<u8>,
    store: FloorFile,
    log: FloorFile,
}

impl Node {
    fn new(dir: &Path, bytes: usize) -> io::Result<Node> {
        Ok(Node { image: vec![0; bytes], store: FloorFile::new(dir, bytes)?, log: FloorFile::new(dir, BLOCK_BYTES)? })
    }

    fn lead(&mut self, mut sender: &TcpStream, mut holder: &TcpStream, third: &TcpStream) -> io::Result<()> {
        sender.read_exact(&mut self.image)?;
        holder.write_all(&self.image)?;
        self.store.write()?;
        hear(holder)?;
        tell(holder)?;
        tell(third)?;
        self.log.write()?;
        hear(holder)?;
        tell(sender)
    }

    fn hold(&mut self, mut leader: &TcpStream) -> io::Result<()> {
        leader.read_exact(&mut self.image)?;
        self.store.write()?;
        tell(leader)?;
        self.follow(leader)?;
        tell(leader)
    }

    fn follow(&mut self, leader: &TcpStream) -> io::Result<()> {
        hear(leader)?;
        self.log.write()
    }
}

fn tell(mut other: &TcpStream) -> io::Result<()> {
    other.write_all(&[0])
}

fn hear(mut other: &TcpStream) -> io::Result<()> {
    other.read_exact(&mut [0])
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    #[test]
    fn every_image_is_answered_and_no_file_stays() {
        let dir = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
        assert_eq!(super::acceptances(dir.path(), 1 << 20, 20).unwrap().len(), 20);
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    }
}
