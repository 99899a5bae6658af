//! The shape of the clusters in tests: cores, keys, drives, history and nodes.
//!
//! The file `tests/shape` has the default. The environment variable `HELIO_SHAPE` overrides any of its words, as in
//! `HELIO_SHAPE='cores=8 keys=on'`. `tests/shape.py` reads the same two places.

use std::env::{self, VarError};
use std::fmt;

use super::Problem;

/// The environment variable that overrides words of the default.
pub const VARIABLE: &str = "HELIO_SHAPE";

pub(crate) const DEFAULT: &str = include_str!("../../shape");
const WORDS: &str = "cores=1..256, keys=on|off, drives=1..64, history=on|off, nodes=1|3";

/// What a cluster is made of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// Event loops of each node.
    pub cores: u16,
    /// Whether nodes and clients have keys.
    pub has_keys: bool,
    /// Directories for images on each node, including its data directory.
    pub drives: u16,
    /// Whether delivered images are retained, as in a new cluster.
    pub has_history: bool,
    /// The number of nodes, for tests whose subject needs no certain number.
    pub nodes: u64,
}

impl Shape {
    /// Three nodes with one core and one drive each, without keys.
    pub const PLAIN: Shape = Shape { cores: 1, has_keys: false, drives: 1, has_history: true, nodes: 3 };

    /// The shape of this test run: the default, with the words of `HELIO_SHAPE`.
    pub fn from_environment() -> Result<Shape, Problem> {
        let default = Shape::PLAIN.with(DEFAULT).map_err(|Problem(text)| Problem(format!("tests/shape: {text}")))?;
        match env::var(VARIABLE) {
            Ok(words) => default.with(&words).map_err(|Problem(text)| Problem(format!("{VARIABLE}: {text}"))),
            Err(VarError::NotPresent) => Ok(default),
            Err(error) => Err(Problem(format!("{VARIABLE}: {error}"))),
        }
    }

    /// This shape, changed by words such as `cores=8 keys=on`. Of two words for one dimension, the last one counts.
    pub fn with(mut self, words: &str) -> Result<Shape, Problem> {
        for word in words.split_whitespace() {
            self.set(word).ok_or_else(|| Problem(format!("bad word {word:?}; use {WORDS}")))?;
        }
        Ok(self)
    }

    fn set(&mut self, word: &str) -> Option<()> {
        match word.split_once('=')? {
            ("cores", value) => self.cores = count(value, 256)?,
            ("keys", value) => self.has_keys = is_on(value)?,
            ("drives", value) => self.drives = count(value, 64)?,
            ("history", value) => self.has_history = is_on(value)?,
            ("nodes", "1") => self.nodes = 1,
            ("nodes", "3") => self.nodes = 3,
            _ => return None,
        }
        Some(())
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Shape { cores, has_keys, drives, has_history, nodes } = *self;
        let word = |is_on| if is_on { "on" } else { "off" };
        write!(f, "cores={cores} keys={} drives={drives} history={} nodes={nodes}", word(has_keys), word(has_history))
    }
}

fn count(value: &str, max: u16) -> Option<u16> {
    value.parse().ok().filter(|count| (1..=max).contains(count))
}

fn is_on(value: &str) -> Option<bool> {
    match value {
        "on" => Some(true),
        "off" => Some(false),
        _ => None,
    }
}
