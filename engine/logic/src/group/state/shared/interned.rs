//! A reference-counted interner for values that many rows share. A row stores the value's number, which may differ
//! between nodes and must therefore decide nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::io::limits::POSITION_MAX;

/// Interned values. Each is kept for as long as a row refers to it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Interned<T> {
    numbers: BTreeMap<Arc<T>, u64>,
    values: BTreeMap<u64, (Arc<T>, u64)>, // with the count of their rows
}

impl<T: Ord + Clone> Interned<T> {
    /// Adds a reference to a value, and returns its number. A new value gets a number above all that are in use, and at
    /// least `number_min`. With 0, the highest numbers are used again once they are released.
    pub fn hold(&mut self, value: &T, number_min: u64) -> u64 {
        let number = self.numbers.get(value).copied().unwrap_or_else(|| {
            let number = self.values.last_key_value().map_or(0, |(last, _)| last + 1).max(number_min);
            self.insert(number, value.clone());
            number
        });
        self.hold_number(number).expect("it was found or added");
        number
    }

    /// Adds a reference to the value with this number. `None` if there is none.
    pub fn hold_number(&mut self, number: u64) -> Option<&T> {
        let (value, rows) = self.values.get_mut(&number)?;
        *rows += 1;
        Some(value)
    }

    pub fn release(&mut self, number: u64) {
        let (value, rows) = self.values.get_mut(&number).expect("a row had it");
        *rows -= 1;
        if *rows == 0 {
            self.numbers.remove(value);
            self.values.remove(&number);
        }
    }

    pub fn get(&self, number: u64) -> &Arc<T> {
        &self.values[&number].0
    }

    pub fn len(&self) -> u64 {
        self.values.len() as u64
    }

    /// The values, each with the count of its rows.
    pub fn in_use(&self) -> impl Iterator<Item = (&T, u64)> {
        self.values.values().filter(|(_, rows)| *rows > 0).map(|(value, rows)| (&**value, *rows))
    }

    /// Adds a value of a snapshot, whose rows follow. `None` if the snapshot is damaged: the value or its number is
    /// known, or the number is so large that later ones could overflow.
    pub fn restore(&mut self, number: u64, value: T) -> Option<()> {
        let is_new = number <= POSITION_MAX && !self.values.contains_key(&number) && !self.numbers.contains_key(&value);
        if !is_new {
            return None;
        }
        self.insert(number, value);
        Some(())
    }

    /// Removes the first value of a frozen copy.
    pub fn take_first(&mut self) -> Option<(u64, T)> {
        let (number, (value, _)) = self.values.pop_first()?;
        self.numbers.remove(&value);
        Some((number, Arc::unwrap_or_clone(value)))
    }

    fn insert(&mut self, number: u64, value: T) {
        let value = Arc::new(value);
        self.numbers.insert(value.clone(), number);
        self.values.insert(number, (value, 0));
    }
}
