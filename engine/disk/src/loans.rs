//! A chunk buffer that one core has lent to another, so that bytes change cores without a copy.
//!
//! ```text
//! lender's core                       borrower's core
//! Lender::lend ---- LentBuffer -----> BufferPool::borrow: a ChunkBuffer on the same memory
//! drops the guard <--- Admitted ----- it counts in the borrower's pool
//! drops the buffer <-- Returned ----- it is dropped
//! ```
//! glommio's buffers cannot leave their thread, so the lender keeps each one until it is returned. An event wakes
//! nobody: the lender polls for them with `collect`.
//!
//! Invariants:
//! - Lent memory stays allocated until its `LoanToken` is dropped, also if the lender ends first.
//! - Nobody writes a lent payload. At most one core may write or read the header.

use std::mem::{self, ManuallyDrop};
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use glommio::io::DmaBuffer;

/// The events that borrowers report to one lender.
#[derive(Default)]
pub(crate) struct LoanEvents(Mutex<Vec<LoanEvent>>);

pub(crate) enum LoanEvent {
    Admitted(u64),
    Returned(u64),
}

/// A buffer on its way to another core. Dropping it ends the loan.
pub struct LentBuffer {
    span: *const [u8],
    alias: Option<ManuallyDrop<DmaBuffer>>, // if the borrower may write the header
    token: LoanToken,
}

// SAFETY: the lender keeps the memory until the token is dropped, and nobody writes the payload. An alias is of a
// buffer from the global allocator, which is a pointer and a length without any state of its thread. It is never
// dropped.
#[allow(unsafe_code)]
unsafe impl Send for LentBuffer {}

/// The memory of a buffer that another core has lent.
pub(crate) struct BorrowedBuffer {
    pub(crate) span: *const [u8],
    pub(crate) alias: Option<Rc<DmaBuffer>>,
    token: Option<LoanToken>,
}

struct LoanToken {
    loan: u64,
    events: Arc<LoanEvents>,
}

impl LentBuffer {
    /// # Safety
    /// `span` must stay allocated, and its payload unchanged, until `events` has `Returned(loan)`. `alias` must be of
    /// that memory, and its only holder of the right to write the header.
    #[allow(unsafe_code)]
    pub(crate) unsafe fn new(
        span: *const [u8],
        alias: Option<ManuallyDrop<DmaBuffer>>,
        loan: u64,
        events: Arc<LoanEvents>,
    ) -> LentBuffer {
        LentBuffer { span, alias, token: LoanToken { loan, events } }
    }

    /// The size in bytes of header, payload and padding.
    pub(crate) fn bytes(&self) -> usize {
        self.span.len()
    }

    /// Tells the lender that the borrower's pool has admitted the buffer.
    pub(crate) fn admit(self) -> BorrowedBuffer {
        let LentBuffer { span, alias, token } = self;
        token.events.lock().push(LoanEvent::Admitted(token.loan));
        BorrowedBuffer { span, alias: alias.map(|alias| Rc::new(ManuallyDrop::into_inner(alias))), token: Some(token) }
    }
}

impl Drop for BorrowedBuffer {
    fn drop(&mut self) {
        match self.alias.take().map(Rc::try_unwrap) {
            None => {}
            Some(Ok(alias)) => mem::forget(alias),
            // A write was cancelled at the node's end, and the kernel may still read the memory. It is never returned.
            Some(Err(in_use)) => mem::forget((in_use, self.token.take())),
        }
    }
}

impl Drop for LoanToken {
    fn drop(&mut self) {
        self.events.lock().push(LoanEvent::Returned(self.loan));
    }
}

impl LoanEvents {
    pub(crate) fn take(&self) -> Vec<LoanEvent> {
        mem::take(&mut *self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, Vec<LoanEvent>> {
        // Nothing that holds the lock can panic in the middle of a change.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
