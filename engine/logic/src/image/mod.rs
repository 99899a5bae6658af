//! The way of an image on every core: from the sender's connection to the store, and from there to the receiver.

pub(crate) mod clients;
mod crowding;
pub(crate) mod delivery;
mod detours;
pub(crate) mod holder;
pub(crate) mod ingest;
pub(crate) mod relays;
pub(crate) mod rights;
mod rivals;
pub(crate) mod shares;
pub mod store;
mod strangers;
