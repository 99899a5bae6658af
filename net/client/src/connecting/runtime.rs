//! How a driver waits: by blocking its thread, or on tokio. Everything above this file is the same for both.

use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use event_listener::{EventListener, Listener};
use futures_lite::future::block_on;

/// Whether a driver waits by blocking its thread, or on tokio.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Runtime {
    /// Futures block while they are polled, so each needs a thread for itself.
    Threads,
    /// The runtime of the calling task.
    #[cfg(feature = "tokio")]
    Tokio,
}

/// A TCP stream of either runtime.
pub(crate) enum Tcp {
    Std(TcpStream),
    #[cfg(feature = "tokio")]
    Tokio(tokio::net::TcpStream),
}

impl AsFd for Tcp {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Tcp::Std(stream) => stream.as_fd(),
            #[cfg(feature = "tokio")]
            Tcp::Tokio(stream) => stream.as_fd(),
        }
    }
}

impl Runtime {
    pub(crate) async fn sleep(self, time: Duration) {
        match self {
            Runtime::Threads => thread::sleep(time),
            #[cfg(feature = "tokio")]
            Runtime::Tokio => tokio::time::sleep(time).await,
        }
    }

    /// Lets the other tasks of this thread run.
    pub(crate) async fn yield_now(self) {
        #[cfg(feature = "tokio")]
        if self == Runtime::Tokio {
            tokio::task::yield_now().await;
        }
    }

    /// Waits for the event, at most for `time`.
    pub(crate) async fn wait(self, event: EventListener, time: Duration) {
        match self {
            Runtime::Threads => _ = event.wait_timeout(time),
            #[cfg(feature = "tokio")]
            Runtime::Tokio => _ = tokio::time::timeout(time, event).await,
        }
    }

    /// Runs `work` on a new thread or task. Returns the thread, if there is one.
    pub(crate) fn spawn(
        self,
        name: &str,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<Option<JoinHandle<()>>> {
        match self {
            Runtime::Threads => thread::Builder::new().name(name.to_owned()).spawn(move || block_on(work)).map(Some),
            #[cfg(feature = "tokio")]
            Runtime::Tokio => {
                tokio::spawn(work);
                Ok(None)
            }
        }
    }

    /// Runs `work`; on tokio's blocking pool if `is_heavy`, that is, if it uses a disk or computes for long.
    pub(crate) async fn offload<T: Send + 'static>(
        self,
        is_heavy: bool,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        match (self, is_heavy) {
            #[cfg(feature = "tokio")]
            (Runtime::Tokio, true) => match tokio::task::spawn_blocking(work).await {
                Ok(value) => value,
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                // The runtime shuts down, and drops this task, too.
                Err(_) => std::future::pending().await,
            },
            _ => work(),
        }
    }

    /// Takes a connected, non-blocking stream socket of any kind.
    pub(crate) fn adopt(self, socket: OwnedFd) -> io::Result<Tcp> {
        match self {
            Runtime::Threads => Ok(Tcp::Std(socket.into())),
            #[cfg(feature = "tokio")]
            Runtime::Tokio => tokio::net::TcpStream::from_std(socket.into()).map(Tcp::Tokio),
        }
    }

    /// The addresses of "host:port". Each call looks a name up again.
    pub(crate) async fn resolve(self, address: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = address.parse() {
            return Ok(vec![address]);
        }
        let name = address.to_owned();
        self.offload(true, move || Ok(name.to_socket_addrs()?.collect())).await
    }

    pub(crate) async fn dial(self, address: SocketAddr, timeout: Duration) -> io::Result<Tcp> {
        match self {
            Runtime::Threads => TcpStream::connect_timeout(&address, timeout).map(Tcp::Std),
            #[cfg(feature = "tokio")]
            Runtime::Tokio => {
                tokio::time::timeout(timeout, tokio::net::TcpStream::connect(address)).await?.map(Tcp::Tokio)
            }
        }
    }
}
