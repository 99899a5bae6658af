//! A flag that is set when a client half-closes its connection. It may still be reading, so its response is sent
//! anyway.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The flag, which every request carries as an extension.
#[derive(Clone, Default)]
pub struct Hangup(Arc<AtomicBool>);

impl Hangup {
    pub fn on_closed(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub fn has_happened(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
