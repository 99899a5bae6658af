//! Counts the bytes that HTTP and S3 clients send and receive. Without them, a node would mistake a saturated network
//! port for a slow one.

use std::sync::atomic::{AtomicU64, Ordering};

static RECEIVED: AtomicU64 = AtomicU64::new(0);
static SENT: AtomicU64 = AtomicU64::new(0);

/// What the gateways of this process have received and sent since the last call.
#[doc(hidden)]
pub fn take_traffic() -> (u64, u64) {
    (RECEIVED.swap(0, Ordering::Relaxed), SENT.swap(0, Ordering::Relaxed))
}

pub(super) fn count_received(bytes: usize) {
    RECEIVED.fetch_add(bytes as u64, Ordering::Relaxed);
}

pub(super) fn count_sent(bytes: usize) {
    SENT.fetch_add(bytes as u64, Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::take_traffic;
    use crate::server::connection::{HttpConnection, TimedSocket};

    #[test]
    fn bytes_of_clients_are_counted() -> std::io::Result<()> {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let mut client = TcpStream::connect(listener.local_addr()?).await?;
            let mut socket =
                TimedSocket::new(Arc::new(HttpConnection::new(listener.accept().await?.0, Duration::from_secs(30))));
            client.write_all(&[0; 3000]).await?;
            socket.read_exact(&mut [0; 3000]).await?;
            socket.write_all(&[0; 2000]).await?;
            let (received, sent) = take_traffic();
            assert!(received >= 3000 && sent >= 2000, "{received} received, {sent} sent");
            Ok(())
        })
    }
}
