//! The chunk store of one core: where chunks lie, which image they belong to, when their space is free again.

pub mod cache;
pub(crate) mod chunks;
mod drive;
pub(crate) mod drives;
mod faults;
mod file;
pub mod layout;
pub mod slot;
mod slots;
pub mod space;
mod upkeep;
