//! An unbounded queue from any task of a core to the one task that consumes it.

use std::cell::RefCell;
use std::collections::VecDeque;

use transport::Notify;

/// Items in order of arrival. Those who fill the queue must limit its length.
pub(crate) struct TaskQueue<T> {
    items: RefCell<VecDeque<T>>,
    filled: Notify,
}

impl<T> Default for TaskQueue<T> {
    fn default() -> TaskQueue<T> {
        TaskQueue { items: RefCell::default(), filled: Notify::new() }
    }
}

impl<T> TaskQueue<T> {
    /// Appends at once.
    pub(crate) fn push(&self, item: T) {
        self.items.borrow_mut().push_back(item);
        self.filled.notify();
    }

    pub(crate) fn len(&self) -> usize {
        self.items.borrow().len()
    }

    /// Takes the first item as soon as there is one.
    pub(crate) async fn next(&self) -> T {
        self.filled.until(|| self.items.borrow_mut().pop_front()).await
    }
}
