//! A full-duplex connection that belongs to one core.

use std::future::{Future, poll_fn};
use std::io::{self, IoSlice};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::OwnedFd;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use proto::frame::FrameLimits;
use proto::tls::TlsConnection;

use crate::connection_limit::ConnectionPermit;
use crate::limits::{LINGER_BYTES_MAX, LINGER_TIMEOUT};
use crate::raw::RawStream;
use crate::reader::{FrameReader, ReadError};
use crate::send_queue::{SendQueue, WriteEnd, WriteError};
use crate::stream::SharedStream;
use crate::tasks::{with_timeout, yield_to_io};

/// A TCP connection that belongs to this core's executor. It closes when both it and its reader are dropped.
pub struct TcpConnection {
    stream: SharedStream,
    peer: SocketAddr,
    slot: Option<ConnectionPermit>, // counts as one of the listener's connections until dropped
}

/// Why a connection ended.
#[derive(Debug)]
pub enum ConnectionEnd {
    /// The send queue was closed and everything in it was written.
    Finished,
    /// The send queue was aborted.
    Aborted,
    /// Reading failed, or the other end closed.
    Read(ReadError),
    /// Writing failed.
    Write(WriteError),
}

impl TcpConnection {
    /// Moves a connected socket into this core's executor.
    pub fn from_fd(descriptor: OwnedFd, peer: SocketAddr) -> io::Result<TcpConnection> {
        TcpConnection::new(descriptor, peer, None, None)
    }

    pub(crate) fn new(
        descriptor: OwnedFd,
        peer: SocketAddr,
        tls: Option<Box<TlsConnection>>,
        slot: Option<ConnectionPermit>,
    ) -> io::Result<TcpConnection> {
        Ok(TcpConnection { stream: SharedStream::adopt(descriptor, tls)?, peer, slot })
    }

    /// The other end's address.
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// Whether the other end is on another machine.
    pub fn is_remote(&self) -> bool {
        self.stream.is_remote()
    }

    /// The reader of this connection. Make only one.
    pub fn reader(&self, limits: FrameLimits) -> FrameReader {
        FrameReader::new(self.stream.clone(), limits)
    }

    /// A handle to the connection's raw bytes, without framing.
    pub fn raw(&self) -> RawStream {
        RawStream { stream: self.stream.clone(), slots: self.slot.as_ref().map(|slot| Arc::clone(&slot.limit)) }
    }

    pub(crate) fn stream(&self) -> &SharedStream {
        &self.stream
    }

    /// From now on, its bytes and those of new readers count as traffic with another node.
    pub(crate) fn mark_as_peer(&mut self) {
        self.stream.is_peer = true;
    }

    /// Counts this connection against a listener's limit.
    pub(crate) fn with_slot(self, slot: ConnectionPermit) -> TcpConnection {
        TcpConnection { slot: Some(slot), ..self }
    }

    /// Writes the frames of `send_queue` while `reading` runs. The connection ends when either ends.
    ///
    /// `reading` is a loop over the reader's frames. It is dropped when writing ends. If the send queue was closed, the
    /// other end gets everything that was in it: this end then closes its direction and waits a moment for the other to
    /// do so. So a loop that wants to report an error to the other end sends it, closes the send queue, and never
    /// returns. On return the send queue is closed and empty.
    pub async fn serve(self, send_queue: &SendQueue, reading: impl Future<Output = ReadError>) -> ConnectionEnd {
        let end = self.serve_keeping_queue(send_queue, reading).await;
        send_queue.abort();
        end
    }

    /// As `serve`, but leaves the send queue as it is, with the frames that are still queued.
    pub(crate) async fn serve_keeping_queue(
        self,
        send_queue: &SendQueue,
        reading: impl Future<Output = ReadError>,
    ) -> ConnectionEnd {
        let end = first_to_end(send_queue.write_to(&self.stream), reading).await;
        if let ConnectionEnd::Finished = end {
            self.linger().await;
        }
        self.stream.shutdown(Shutdown::Both);
        end
    }

    /// Writes `bytes` at once, without a send queue. Only before `serve`.
    pub async fn write_first(&self, bytes: &[u8]) -> io::Result<()> {
        let mut written = 0;
        while written < bytes.len() {
            let rest = &bytes[written..];
            written += poll_fn(|context| self.stream.poll_write(context, &[IoSlice::new(rest)])).await?;
        }
        Ok(())
    }

    /// Closes this direction and reads until the other end has closed, too. Closing a socket with unread bytes would
    /// reset the connection, and the other end would lose the last frames.
    pub(crate) async fn linger(&self) {
        self.stream.shutdown(Shutdown::Write);
        let drain = async {
            let mut discarded = vec![0; 64 << 10];
            let mut discarded_bytes = 0;
            while let Ok(read @ 1..) = self.stream.read(&mut discarded).await {
                discarded_bytes += read;
                if discarded_bytes > LINGER_BYTES_MAX {
                    break;
                }
                yield_to_io().await;
            }
        };
        with_timeout(LINGER_TIMEOUT, drain).await;
    }
}

async fn first_to_end(
    writing: impl Future<Output = Result<WriteEnd, WriteError>>,
    reading: impl Future<Output = ReadError>,
) -> ConnectionEnd {
    let mut writing = pin!(writing);
    let mut reading = pin!(reading);
    poll_fn(|context| {
        if let Poll::Ready(written) = writing.as_mut().poll(context) {
            return Poll::Ready(match written {
                Ok(WriteEnd::Finished) => ConnectionEnd::Finished,
                Ok(WriteEnd::Aborted) => ConnectionEnd::Aborted,
                Err(error) => ConnectionEnd::Write(error),
            });
        }
        reading.as_mut().poll(context).map(ConnectionEnd::Read)
    })
    .await
}
