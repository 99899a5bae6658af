//! A pool of idle connections of one kind, which a key keeps open between its requests.
//!
//! Each key may keep one. Further ones need a permit, and all keys share those. So a thousand keys with one connection each take
//! little more than a few busy ones.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// One key's pool of idle connections to the cluster.
pub struct IdlePool<T> {
    /// The most recently used one is last.
    items: Vec<T>,
    /// One for each item but the first.
    permits: Vec<OwnedSemaphorePermit>,
    spare: Arc<Semaphore>,
    items_max: usize,
}

impl<T> IdlePool<T> {
    pub fn new(spare: &Arc<Semaphore>, items_max: usize) -> IdlePool<T> {
        IdlePool { items: Vec::new(), permits: Vec::new(), spare: spare.clone(), items_max }
    }

    /// Adds an item. If the pool cannot grow, its oldest item is evicted and returned.
    pub fn keep(&mut self, item: T) -> Option<T> {
        self.items.push(item);
        if self.items.len() <= self.items_max && self.items.len() > 1 {
            self.permits.extend(self.spare.clone().try_acquire_owned());
        }
        if self.items.len() > self.permits.len() + 1 { Some(self.items.remove(0)) } else { None }
    }

    /// All of them, the oldest first.
    pub fn items(&self) -> &[T] {
        &self.items
    }

    /// The newest item that fits. It stays in the pool, and becomes the most recently used.
    pub fn touch(&mut self, fits: impl Fn(&T) -> bool) -> Option<&mut T> {
        let place = self.items.iter().rposition(fits)?;
        self.items[place..].rotate_left(1);
        self.items.last_mut()
    }

    /// Takes the newest one that fits.
    pub fn take(&mut self, fits: impl Fn(&T) -> bool) -> Option<T> {
        self.touch(fits)?;
        self.permits.pop();
        self.items.pop()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_keeps_one_and_more_while_permits_last() {
        let spare = Arc::new(Semaphore::new(3));
        let [mut first, mut second, mut third] = [(); 3].map(|()| IdlePool::new(&spare, 3));
        assert_eq!([1, 2, 3, 4].map(|item| first.keep(item)), [None, None, None, Some(1)]);
        assert_eq!([1, 2, 3].map(|item| second.keep(item)), [None, None, Some(1)]);
        assert_eq!([1, 2].map(|item| third.keep(item)), [None, Some(1)]);
        assert_eq!(first.touch(|item| *item == 2), Some(&mut 2));
        assert_eq!(
            [first.keep(5), first.take(|item| *item < 5), first.take(|item| *item > 5)],
            [Some(3), Some(2), None]
        );
        assert_eq!(third.keep(3), None, "a permit is free again");
        drop((first, second, third));
        assert_eq!(spare.available_permits(), 3);
    }
}
