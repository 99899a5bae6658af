//! The data path on every core: from the sender's connection to the store, and from there to the receiver.
//!
//! An image is *decided* once a committed log record has accepted or refused it for good. A receiver's *home* is the
//! node that serves it now.
//!
//! | file | decides |
//! |---|---|
//! | `clients` | handshake of clients; passes their requests to the leader |
//! | `rights`, `quotas` | what each key allows, and how much of a core one client may take |
//! | `redaction` | how much of the leader's refusal a key may see |
//! | `unknown_keys` | clients whose key is unknown wait until the node has caught up |
//! | `ingest` | takes images from senders, feeds all holders, and asks the leader until the image is decided |
//! | `placement` | which cores store an image |
//! | `refusals` | which answers to senders an operator must hear of, and for how long |
//! | `batches` | which small images go to the leader together |
//! | `hedged_writes` | when a late holder's image is stored on another node, too |
//! | `backlogs`, `core_redirects` | when a busy home's images are spread; which core stands in for a full one |
//! | `holder` | stores bytes, and keeps them until the log says that nobody needs them |
//! | `store` | where chunks lie on disk and in memory |
//! | `delivery` | sends images to connected receivers, in order; collects acknowledgements |
//! | `relays` | which outboxes this core sends to other clusters |

mod backlogs;
mod batches;
pub(crate) mod clients;
mod core_redirects;
pub(crate) mod delivery;
mod hedged_writes;
pub(crate) mod holder;
pub(crate) mod ingest;
mod placement;
pub(crate) mod quotas;
mod redaction;
mod refusals;
pub(crate) mod relays;
pub(crate) mod rights;
pub mod store;
mod unknown_keys;
