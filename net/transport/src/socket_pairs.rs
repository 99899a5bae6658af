//! Connections from other threads of this process, as socket pairs. They have no address, so no other process can make
//! or read one.

use std::io;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use glommio::io::PollableFd;
use socket2::SockRef;

use crate::limits::{ACCEPT_BACKLOG, PAIR_BUFFER_BYTES};

/// Opens in-process connections, from any thread.
pub struct PairDialer {
    queue: SyncSender<UnixStream>,
    wakeup: UnixDatagram,
}

/// Accepts the connections of a `PairDialer`, for `Listener::run_pairs`.
pub struct PairAcceptor {
    queue: Receiver<UnixStream>,
    wakeup: PollableFd<UnixDatagram>,
}

impl PairDialer {
    /// Returns a non-blocking socket. Fails if the acceptor is gone, or its backlog is full.
    pub fn dial(&self) -> io::Result<UnixStream> {
        let (near, far) = UnixStream::pair()?;
        for end in [&near, &far] {
            SockRef::from(end).set_send_buffer_size(PAIR_BUFFER_BYTES)?;
        }
        near.set_nonblocking(true)?;
        self.queue.try_send(far).map_err(|_| io::ErrorKind::ConnectionRefused)?;
        // If its buffer is full, the listener wakes anyway.
        let _ = self.wakeup.send(&[0]);
        Ok(near)
    }
}

impl PairAcceptor {
    /// Makes an acceptor and its dialer. Call it on the core that accepts.
    pub fn new() -> io::Result<(PairAcceptor, PairDialer)> {
        let (wakeup_sender, wakeup_receiver) = UnixDatagram::pair()?;
        wakeup_sender.set_nonblocking(true)?;
        wakeup_receiver.set_nonblocking(true)?;
        let (sender, queue) = sync_channel(ACCEPT_BACKLOG as usize);
        Ok((
            PairAcceptor { queue, wakeup: PollableFd::new(wakeup_receiver)? },
            PairDialer { queue: sender, wakeup: wakeup_sender },
        ))
    }

    pub(crate) async fn accept(&self) -> io::Result<UnixStream> {
        loop {
            if let Ok(stream) = self.queue.try_recv() {
                return Ok(stream);
            }
            if self.wakeup.get_ref().recv(&mut [0]).is_err() {
                self.wakeup.readable().await?;
            }
        }
    }
}
