//! Credit-based flow control, as in QUIC's MAX_DATA: the receiver announces a total of body bytes that may be sent.
//!
//! ```text
//! permitted = window + freed        never falls; announced to the sender as a total since the connection began
//! received <= announced <= permitted
//! ```
//! The receiver holds at most `window` bytes of bodies for one connection: a body counts from its receipt until the
//! last clone of its `CreditGuard` is dropped. A new total is announced when it is worth a frame, or at once if the
//! sender may have too little credit for one more chunk. The same total once more is a keepalive: the sender's bytes
//! are arriving.

use std::cell::Cell;
use std::rc::Rc;

use proto::limits::CHUNK_BYTES_MAX;

use crate::limits::GRANT_BYTES_MIN;
use crate::tasks::Notify;

/// The receiver's count of the credit of one connection.
#[derive(Clone)]
pub struct CreditMeter {
    account: Rc<CreditAccount>,
}

struct CreditAccount {
    window: u64,
    announced: Cell<u64>,
    received: Cell<u64>,
    freed: Cell<u64>,
    is_keepalive_due: Cell<bool>,
    changed: Notify,
}

/// A body arrived without credit for it: the sender breaks the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{received} body bytes were sent, only {announced} were permitted")]
pub struct CreditExceeded {
    /// Total of body bytes, including this body.
    pub received: u64,
    /// The total announced to the sender.
    pub announced: u64,
}

/// Counts the bytes of one body as held. When the last clone is dropped, the credit is given back.
#[derive(Clone)]
pub struct CreditGuard {
    _held: Rc<HeldCredit>,
}

struct HeldCredit {
    account: Rc<CreditAccount>,
    bytes: u64,
}

impl CreditMeter {
    /// Permits `window` bytes of bodies to be held. It must be at least a chunk, or 0 to permit no bodies. The answer
    /// to the hello announces the window.
    pub fn new(window: u64) -> CreditMeter {
        assert!(window == 0 || window >= CHUNK_BYTES_MAX as u64, "a window of {window} bytes cannot take a chunk");
        let account = CreditAccount {
            window,
            announced: Cell::new(window),
            received: Cell::new(0),
            freed: Cell::new(0),
            is_keepalive_due: Cell::new(false),
            changed: Notify::new(),
        };
        CreditMeter { account: Rc::new(account) }
    }

    /// The total announced to the sender.
    pub fn announced(&self) -> u64 {
        self.account.announced.get()
    }

    /// Body bytes received and not yet freed.
    pub fn held(&self) -> u64 {
        self.account.received.get() - self.account.freed.get()
    }

    /// Counts a received body. Keep the guard for as long as the bytes are kept.
    pub fn on_body(&self, bytes: u64) -> Result<CreditGuard, CreditExceeded> {
        let account = &self.account;
        let received = account.received.get() + bytes;
        let announced = account.announced.get();
        if received > announced {
            return Err(CreditExceeded { received, announced });
        }
        account.received.set(received);
        // If less credit than a chunk is left, `grant` now announces what was freed so far.
        account.changed.notify();
        Ok(CreditGuard { _held: Rc::new(HeldCredit { account: Rc::clone(account), bytes }) })
    }

    /// The new total, if it is worth announcing. It then counts as announced.
    pub fn take_grant(&self) -> Option<u64> {
        self.account.take_grant()
    }

    /// Makes `grant` repeat the total, as a keepalive.
    pub fn keepalive(&self) {
        self.account.is_keepalive_due.set(true);
        self.account.changed.notify();
    }

    /// Waits until a new total is worth announcing, or a keepalive is due. The total then counts as announced.
    pub async fn grant(&self) -> u64 {
        let account = &self.account;
        let keepalive = || if account.is_keepalive_due.take() { Some(account.announced.get()) } else { None };
        account.changed.until(|| account.take_grant().or_else(keepalive)).await
    }
}

impl CreditAccount {
    fn take_grant(&self) -> Option<u64> {
        let announced = self.announced.get();
        let received = self.received.get();
        let permitted = self.window + self.freed.get();
        assert!(received <= announced, "received {received} announced {announced}");
        assert!(announced <= permitted, "announced {announced} permitted {permitted}");
        let gain = permitted - announced;
        let left = announced - received;
        let is_worth_sending = gain >= GRANT_BYTES_MIN.min(self.window / 4);
        let starved = left < CHUNK_BYTES_MAX as u64;
        if gain == 0 || !(is_worth_sending || starved) {
            return None;
        }
        self.announced.set(permitted);
        Some(permitted)
    }
}

impl Drop for HeldCredit {
    fn drop(&mut self) {
        let freed = self.account.freed.get() + self.bytes;
        assert!(freed <= self.account.received.get(), "freed {freed} received {}", self.account.received.get());
        self.account.freed.set(freed);
        self.account.changed.notify();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::{CreditExceeded, CreditMeter};

    const MIB: u64 = 1 << 20;

    #[test]
    fn freed_bytes_are_granted_when_worth_a_frame() {
        let meter = CreditMeter::new(8 * MIB);
        let large = meter.on_body(MIB).unwrap();
        let other = meter.on_body(MIB).unwrap();
        assert_eq!(meter.take_grant(), None);
        drop(other);
        assert_eq!(meter.take_grant(), None, "one chunk is not worth a frame yet");
        let other_hold = large.clone();
        drop(large);
        assert_eq!(meter.take_grant(), None, "a clone still holds the bytes");
        drop(other_hold);
        assert_eq!(meter.take_grant(), Some(10 * MIB));
        assert_eq!(meter.held(), 0);
    }

    #[test]
    fn sender_without_credit_for_a_chunk_gets_every_freed_byte() {
        let meter = CreditMeter::new(MIB);
        let one = meter.on_body(1).unwrap();
        drop(one);
        assert_eq!(meter.take_grant(), Some(MIB + 1));
    }

    #[test]
    fn without_a_window_no_credit_is_granted() {
        let meter = CreditMeter::new(0);
        assert_eq!(meter.take_grant(), None);
        assert!(meter.on_body(1).is_err());
    }

    #[test]
    fn body_without_credit_is_refused() {
        let meter = CreditMeter::new(MIB);
        let _held = meter.on_body(MIB).unwrap();
        let refused = meter.on_body(1).err();
        assert_eq!(refused, Some(CreditExceeded { received: MIB + 1, announced: MIB }));
    }
}
