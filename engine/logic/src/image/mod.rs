//! The way of an image on every core: from the sender's connection to the store, and from there to the receiver.
//!
//! | file | decides |
//! |---|---|
//! | `clients` | handshake of clients; passes their requests to the leader |
//! | `rights`, `shares` | what each key allows, and how much of a core one client may take |
//! | `redaction` | how much of the leader's refusal a key may see |
//! | `strangers` | clients whose key is unknown wait until the node has caught up |
//! | `ingest` | takes images from senders, feeds all holders, and asks the leader until the image is decided |
//! | `placing` | which cores store an image |
//! | `refusals` | which answers to senders an operator must hear of, and for how long |
//! | `batching` | which small images go to the leader together |
//! | `rivals` | when a late holder's image is stored on another node, too |
//! | `crowding`, `detours` | when a busy home's images are spread; which core stands in for a full one |
//! | `holder` | stores bytes, and keeps them until the log says that nobody needs them |
//! | `store` | where chunks lie on disk and in memory |
//! | `delivery` | sends images to connected receivers, in order; collects acknowledgements |
//! | `relays` | which outboxes this core sends to other clusters |

mod batching;
pub(crate) mod clients;
mod crowding;
pub(crate) mod delivery;
mod detours;
pub(crate) mod holder;
pub(crate) mod ingest;
mod placing;
mod redaction;
mod refusals;
pub(crate) mod relays;
pub(crate) mod rights;
mod rivals;
pub(crate) mod shares;
pub mod store;
mod strangers;
