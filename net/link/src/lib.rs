//! Sockets and the core-to-core mesh, on glommio. Knows frames, not uploads.
//!
//! ```text
//!             Bound -> Listener -> Accepted (Send: moves to its core) -> Connection
//!  clients:   Connection.reader() -> FrameReader      Connection.serve(&Outbox, reading loop)      CreditMeter
//!  peers:     IncomingLink::welcome(accepted) .run(messages)      Peers.send(to, lane, message, body)
//!  cores:     mesh() -> MeshSeat.send / receive
//! ```
//! Everything but `BoundPort`, `Accepted` and `MeshEndpoint` belongs to one core and is not `Send`. Bodies are not copied in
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

pub use breaths::YieldBudget;
pub use connection::{Connection, ConnectionEnd};
pub use credit::{CreditGuard, CreditMeter};
pub use dial::{DialError, connect, probe_hello};
pub use incoming::{IncomingMessage, IncomingPeer, WelcomeError};
pub use limits::SendQueueLimits;
pub use listen::{AcceptedConnection, BoundPort, ListenError, Listener};
pub use local::{Notify, TaskSet, catch_panic, with_timeout, yield_to_io};
pub use mesh::{MeshEndpoint, MeshError, mesh};
pub use outbox::{OutBody, SendQueue, SendQueueError};
pub use pairs::{PairAcceptor, PairDialer};
pub use peers::{PeerEvent, PeerIdentity, PeerStats, Peers};
pub use raw::RawStream;
pub use reader::{BufferSource, FrameReader, FreshBuffers, ReadError, ReadStats, ReceivedBody, ReceivedFrame};
pub use secure::{ExpectedPeer, TlsConfigs, TlsKeys};
pub use timers::sleep;
pub use traffic::SocketTraffic;
