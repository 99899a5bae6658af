//! The receive window with which a client's connection begins.
//!
//! No limit on reading stops what a window permits. With the usual one, a hundred new senders overflow a slow port for
//! many seconds. But a window that the handshake has offered cannot be taken back, and a crowd has shaken hands before
//! the node can notice it. So the handshake always offers about TCP's first flight, and a connection gets the usual
//! buffer when it is accepted, unless `intake` sees a crowd. Either way, the kernel grows the buffer as it is read.
//!
//! The listener is set up before it listens, and never changed. That takes several calls, and a handshake between two
//! of them would get a small window for good.

use std::io;
use std::os::fd::BorrowedFd;
use std::sync::LazyLock;

use socket2::{Domain, SockRef, Socket, Type};

use crate::limits::{INITIAL_RECEIVE_BUFFER_BYTES, SOCKET_BUFFER_BYTES};
use crate::tcp_state::{set_window_clamp, unlock_buffers};

/// The receive buffer that this machine gives a new socket.
static USUAL_BUFFER_BYTES: LazyLock<usize> = LazyLock::new(|| {
    let bytes = Socket::new(Domain::IPV4, Type::STREAM, None).and_then(|socket| socket.recv_buffer_size());
    bytes.unwrap_or(SOCKET_BUFFER_BYTES as usize)
});

/// Lets the connections of a socket that does not listen yet begin with a small window, and with the usual scale.
pub(crate) fn shrink(listener: &Socket) -> io::Result<()> {
    if let Err(error) = unlock_buffers(listener) {
        // Before Linux 5.14, a buffer that was set never grows.
        tracing::debug!(%error, "connections begin with the usual receive window");
        return Ok(());
    }
    set_growing_buffer(listener, INITIAL_RECEIVE_BUFFER_BYTES)?;
    // Linux 7.1 and 7.2 clamp the window to that buffer, and the handshake would choose the scale 0 for it.
    set_window_clamp(listener, 0)
}

/// Gives an accepted connection the usual buffer, if it has less.
pub(crate) fn widen(connection: BorrowedFd<'_>) -> io::Result<()> {
    let socket = SockRef::from(&connection);
    let bytes = *USUAL_BUFFER_BYTES;
    if socket.recv_buffer_size()? >= bytes {
        return Ok(());
    }
    unlock_buffers(&socket)?;
    set_growing_buffer(&socket, bytes)?;
    // The kernel raises the clamp only when it grows the buffer itself, so the window would stay small.
    set_window_clamp(&socket, bytes)
}

fn set_growing_buffer(socket: &Socket, bytes: usize) -> io::Result<()> {
    // The kernel doubles the value, and takes it as a wish never to change it.
    socket.set_recv_buffer_size(bytes / 2)?;
    unlock_buffers(socket)
}

#[cfg(test)]
#[path = "initial_windows_test.rs"]
mod tests;
