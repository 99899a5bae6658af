//! Sockets and the core-to-core mesh, on glommio. Knows frames, not uploads.
//!
//! ```text
//!             Bound -> Listener -> Accepted (Send: moves to its core) -> Connection
//!  clients:   Connection.reader() -> FrameReader      Connection.serve(&Outbox, reading loop)      CreditMeter
//!  peers:     IncomingLink::welcome(accepted) .run(messages)      Peers.send(to, lane, message, body)
//!  cores:     mesh() -> MeshSeat.send / receive
//! ```
//! Everything but `Bound`, `Accepted` and `MeshSeat` belongs to one core and is not `Send`. Bodies are not copied in
//! user space, in either direction, except for the few bytes that were read ahead with earlier frames.

mod arrival;
mod breaths;
pub mod connection;
pub mod credit;
pub mod dial;
pub mod incoming;
pub mod limits;
pub mod listen;
pub mod local;
pub mod mesh;
pub mod outbox;
mod packets;
mod pairs;
pub mod peers;
pub mod raw;
mod read_error;
pub mod reader;
pub mod secure;
mod slots;
mod stream;
mod tcp_state;
mod timers;
mod traffic;
mod whereabouts;

pub use breaths::Busy;
pub use connection::{Connection, ConnectionEnd};
pub use credit::{CreditGuard, CreditMeter};
pub use dial::{DialError, connect, refusal_of};
pub use incoming::{IncomingLink, LinkError, LinkMessage};
pub use limits::OutboxLimits;
pub use listen::{Accepted, Bound, ListenError, Listener};
pub use local::{Event, Tasks, breathe, guarded, within};
pub use mesh::{MeshError, MeshSeat, mesh};
pub use outbox::{OutBody, Outbox, SendError};
pub use pairs::{PairDialer, Pairs};
pub use peers::{PeerEvent, PeerIdentity, PeerStats, Peers};
pub use raw::RawStream;
pub use reader::{BufferSource, Frame, FrameReader, FreshBuffers, ReadError, ReadStats, ReceivedBody};
pub use secure::{Expected, KeyPair, Keys};
pub use timers::sleep;
pub use traffic::Traffic;
