//! The checks, by subject.

mod arrows;
mod builds;
mod container;
mod documents;
mod modules;
mod stages;
mod tree;
