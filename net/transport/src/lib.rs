//! Sockets and the core-to-core mesh, on glommio. This crate moves frames, and knows nothing of uploads.
//!
//! ```text
//! accepting:  BoundPort -> Listener -> AcceptedConnection (Send: moves to its core) -> Connection
//! clients:    Connection::reader -> FrameReader     Connection::serve(&SendQueue, reading loop)     CreditMeter
//! uploads:    NodeIntake -> CoreIntake -> IntakeShare -> FrameReader::with_intake
//! peers:      IncomingPeer::welcome(accepted).run(messages)     Peers::send(to, lane, message, body)
//! cores:      mesh() -> MeshEndpoint::send, MeshEndpoint::receive
//! ```
//! Everything but `BoundPort`, `AcceptedConnection`, `MeshEndpoint` and `NodeIntake` belongs to one core and is not
//! `Send`. Bodies are not copied in user space, in either direction, except for the few bytes that were read ahead with
//! earlier frames.

pub mod connection;
mod connection_limit;
pub mod credit;
pub mod dial;
mod fair_queue;
pub mod handshake;
pub mod incoming;
mod initial_windows;
pub mod intake;
pub mod limits;
pub mod listener;
pub mod mesh;
mod mtu_probe;
mod path_meter;
mod peer_addresses;
pub mod peers;
pub mod raw;
mod read_error;
pub mod reader;
pub mod send_queue;
mod socket_pairs;
mod stream;
pub mod tasks;
mod tcp_state;
mod timed_reader;
mod timers;
mod traffic;
mod yield_budget;

pub use connection::{ConnectionEnd, TcpConnection};
pub use credit::{CreditGuard, CreditMeter};
pub use dial::{DialError, connect, probe_hello};
pub use fair_queue::FairQueue;
pub use handshake::{ExpectedPeer, TlsConfigs, TlsKeys};
pub use incoming::{IncomingMessage, IncomingPeer, WelcomeError};
pub use intake::{CoreIntake, IntakeShare, NodeIntake};
pub use limits::SendQueueLimits;
pub use listener::{AcceptedConnection, BoundPort, ListenError, Listener, listen_for_senders};
pub use mesh::{MeshEndpoint, MeshError, mesh};
pub use path_meter::PathSample;
pub use peers::{PeerEvent, PeerIdentity, PeerStats, Peers};
pub use raw::RawStream;
pub use reader::{BufferSource, FrameReader, FreshBuffers, ReadError, ReadStats, ReceivedBody, ReceivedFrame};
pub use send_queue::{OutBody, SendQueue, SendQueueError};
pub use socket_pairs::{PairAcceptor, PairDialer};
pub use tasks::{Notify, TaskSet, catch_panic, with_timeout, yield_to_io};
pub use timed_reader::ReaderGauge;
pub use timers::sleep;
pub use traffic::SocketTraffic;
pub use yield_budget::YieldBudget;
