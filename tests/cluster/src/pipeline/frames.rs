//! The frames of the pipeline, and what a worker makes of each. All bytes follow from the names.

use std::fmt;

use crate::ledger::bytes_of;
use crate::random::Random;

/// The ordered pool.
pub const POOL: &str = "track";
/// It gets the results and the outputs.
pub const INBOX: &str = "tracked";
/// The label that orders the pool.
pub const KEY_LABEL: &str = "lane";
/// A label of a result: the frame that its worker had before, unless the job began the key.
pub const PREVIOUS_LABEL: &str = "previous";

/// A small image of a camera.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Frame {
    pub key: String,
    /// Counts the frames of its key from 0, in the order in which they are sent.
    pub number: u64,
}

/// An image that a worker makes of a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Product {
    pub name: String,
    pub bytes: Vec<u8>,
}

impl Frame {
    /// The inverse of `to_string`.
    pub fn from_name(name: &str) -> Option<Frame> {
        let (key, number) = name.rsplit_once('-')?;
        Some(Frame { key: key.to_owned(), number: number.parse().ok()? })
    }

    pub fn bytes(&self) -> Vec<u8> {
        product(self.to_string()).bytes
    }

    /// Whether the frame itself is its result.
    pub fn is_passed_on(&self) -> bool {
        self.number % 4 == 1
    }

    /// Whether its first attempt fails, so that the frames behind it have to wait.
    pub fn fails_once(&self) -> bool {
        self.number % 13 == 2
    }

    /// Most frames have none, since a worker sends only the results of those together.
    pub fn outputs(&self) -> Vec<Product> {
        let count = if self.number.is_multiple_of(5) { 3 } else { 0 };
        (1..=count).map(|output| product(format!("{self}.crop{output}"))).collect()
    }

    pub fn result(&self) -> Product {
        let result = product(format!("{self}.result"));
        if self.is_passed_on() { Product { bytes: self.bytes(), ..result } } else { result }
    }
}

impl fmt::Display for Frame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.key, self.number)
    }
}

fn product(name: String) -> Product {
    let mut random = Random::new(0, &name);
    let length = random.between(16, 2000) as usize;
    Product { bytes: bytes_of(random.number(), length).to_vec(), name }
}
