//! The lender's side of `loans`: it keeps each buffer until the borrower returns it.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::mem::{self, ManuallyDrop};
use std::ptr;
use std::rc::Rc;
use std::sync::Arc;

use crate::buffers::ChunkBuffer;
use crate::loans::{LentBuffer, LoanEvent, LoanEvents};

/// The buffers that one core has lent. Each loan keeps a guard `G` until the borrower admits the buffer.
pub struct Lender<G> {
    loans: RefCell<HashMap<u64, Loan<G>>>,
    last: Cell<u64>,
    events: Arc<LoanEvents>,
}

struct Loan<G> {
    chunk: Rc<ChunkBuffer>,
    guard: Option<G>,
}

impl<G> Default for Lender<G> {
    fn default() -> Lender<G> {
        Lender { loans: RefCell::default(), last: Cell::default(), events: Arc::default() }
    }
}

impl<G> Lender<G> {
    /// Lends a filled buffer. The right to write its header goes with it, unless it was used or given away before.
    #[allow(unsafe_code)]
    pub fn lend(&self, chunk: Rc<ChunkBuffer>, guard: G) -> LentBuffer {
        // SAFETY: the copy is never dropped, so the memory is freed once. The original outlives it in `loans`.
        let alias = chunk.take_header().map(|dma| ManuallyDrop::new(unsafe { ptr::read(Rc::as_ptr(dma)) }));
        let span = chunk.span();
        let loan = self.last.get() + 1;
        self.last.set(loan);
        self.loans.borrow_mut().insert(loan, Loan { chunk, guard: Some(guard) });
        // SAFETY: `loans` keeps the shared, and so read-only, buffer until it is returned. `take_header` gives the
        // header once.
        unsafe { LentBuffer::new(span, alias, loan, Arc::clone(&self.events)) }
    }

    /// Drops the guards of admitted buffers, and the buffers that were returned.
    pub fn collect(&self) {
        if self.count() == 0 {
            return;
        }
        for event in self.events.take() {
            // Dropped after the borrow has ended, since that may wake tasks.
            match event {
                LoanEvent::Admitted(loan) => {
                    let guard = self.loans.borrow_mut().get_mut(&loan).and_then(|loan| loan.guard.take());
                    drop(guard);
                }
                LoanEvent::Returned(loan) => {
                    let returned = self.loans.borrow_mut().remove(&loan);
                    drop(returned);
                }
            }
        }
    }

    /// Buffers that are lent, as of the last `collect`.
    pub fn count(&self) -> usize {
        self.loans.borrow().len()
    }
}

impl<G> Drop for Lender<G> {
    fn drop(&mut self) {
        self.collect();
        // The node is ending, and the borrowers may still use these.
        for loan in self.loans.take().into_values() {
            mem::forget(loan.chunk);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::mpsc;
    use std::thread;

    use logic::image::store::layout::SLOT_BYTES;
    use logic::io::events::{Extent, FileId};
    use proto::ids::{CoreId, NodeId};
    use proto::limits::CHUNK_HEADER_BYTES;

    use super::*;
    use crate::test_dir::test_dir;
    use crate::{BufferPool, ChunkFiles, DataDir};

    const PAYLOAD: usize = 100_000;

    async fn filled(pool: &BufferPool) -> Rc<ChunkBuffer> {
        let mut chunk = pool.take(PAYLOAD).await;
        chunk.bytes_mut()[CHUNK_HEADER_BYTES..][..PAYLOAD].fill(7);
        Rc::new(chunk)
    }

    #[test]
    fn other_core_writes_from_the_same_memory_and_returns_it() {
        let temp = test_dir();
        let dir = DataDir::open(temp.path(), NodeId(1), 2, true).unwrap();
        executor::run("lender", async {
            let (pool, lender, guard) = (BufferPool::new(4 << 20), Lender::default(), Rc::new(()));
            let chunk = filled(&pool).await;
            let address = chunk.payload(PAYLOAD).as_ptr() as usize;
            let lent = lender.lend(chunk, Rc::clone(&guard));
            lender.collect();
            assert_eq!(Rc::strong_count(&guard), 2, "it is on its way");
            let (written, is_written) = mpsc::channel();
            let (checked, is_checked) = mpsc::channel::<()>();
            let borrower = async |lent| {
                let pool = BufferPool::new(4 << 20);
                let files = ChunkFiles::new(&dir, CoreId(1), pool.clone());
                files.create(FileId(1), 5).await.unwrap().unwrap();
                let chunk = Rc::new(pool.borrow(lent).await);
                assert_eq!(chunk.payload(PAYLOAD).as_ptr() as usize, address);
                let extent = Extent { file: FileId(1), block: 0, blocks: chunk.blocks() };
                files
                    .write(extent, vec![(crate::ChunkBytes::Whole(Rc::clone(&chunk)), [9; SLOT_BYTES])])
                    .await
                    .unwrap();
                let read = files.read(extent).await.unwrap();
                assert!(read.payload(PAYLOAD).iter().all(|byte| *byte == 7));
                assert_eq!(read.header()[..SLOT_BYTES], [9; SLOT_BYTES]);
                assert_eq!(chunk.header(), read.header(), "it was written in place");
                files.close().await.unwrap();
                chunk
            };
            thread::scope(|scope| {
                scope.spawn(move || {
                    let run = async move {
                        let _chunk = borrower(lent).await;
                        written.send(()).unwrap();
                        let _ = is_checked.recv();
                    };
                    executor::run("borrower", run).unwrap();
                });
                let _checked = checked;
                is_written.recv().unwrap();
                lender.collect();
                assert_eq!((Rc::strong_count(&guard), lender.count()), (1, 1), "admitted, and still in use");
            });
            lender.collect();
            assert_eq!((lender.count(), pool.used_bytes()), (0, 0));
        })
        .unwrap();
    }

    #[test]
    fn one_borrower_gets_the_header_and_a_lost_loan_ends() {
        executor::run("lender", async {
            let (pool, lender) = (BufferPool::new(4 << 20), Lender::default());
            let chunk = filled(&pool).await;
            let loans = [(); 2].map(|()| lender.lend(Rc::clone(&chunk), ()));
            let loans = loans.map(LentBuffer::admit);
            assert_eq!(loans.each_ref().map(|borrowed| borrowed.alias.is_some()), [true, false]);
            assert!(chunk.take_header().is_none());
            let lost = lender.lend(Rc::clone(&chunk), ());
            drop((chunk, loans, lost));
            lender.collect();
            assert_eq!((lender.count(), pool.used_bytes()), (0, 0));
        })
        .unwrap();
    }

    #[test]
    fn memory_outlives_its_lender() {
        executor::run("lender", async {
            let (pool, lender) = (BufferPool::new(4 << 20), Lender::default());
            let lent = lender.lend(filled(&pool).await, ());
            drop(lender);
            assert!(pool.used_bytes() > 0, "it was not freed");
            assert!(pool.borrow(lent).await.payload(PAYLOAD).iter().all(|byte| *byte == 7));
        })
        .unwrap();
    }
}
