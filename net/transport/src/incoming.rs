//! The listener's side of a connection, on the core that the dialler asked for.
//!
//! Messages come in, only credit goes back. Each message must be between the two shards that the hello named. A frame
//! for other shards, one that is no peer message, or a body without credit ends the connection.

use std::io;

use futures_lite::future;
use proto::codec::{
    DecodeError, Encoder, decode_peer_hello, decode_peer_message, encode_credit_update, encode_peer_welcome,
};
use proto::frame::FrameLimits;
use proto::ids::{CoreAddress, Incarnation};
use proto::peer::{CreditUpdate, Lane, PeerHello, PeerMessage, PeerWelcome};
use proto::refusal::Refusal;

use crate::connection::{ConnectionEnd, TcpConnection};
use crate::credit::CreditMeter;
use crate::limits::SendQueueLimits;
use crate::listener::AcceptedConnection;
use crate::reader::{BufferSource, FrameReader, ReadError, ReadStats, ReceivedBody};
use crate::send_queue::SendQueue;
use crate::timed_reader::ReaderGauge;

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum WelcomeError {
    /// The first frame is not a peer's hello.
    #[error("the connection does not begin with the greeting of a node: {0}")]
    Hello(#[from] DecodeError),
    /// The caller's check refused the connection, and the dialler was told.
    #[error("refused a connection from {from} ({refusal:?}): {text}", from = source_address)]
    Refused {
        /// Who dialled.
        source_address: CoreAddress,
        /// The reason code.
        refusal: Refusal,
        /// The reason as text.
        text: String,
    },
    /// The connection failed.
    #[error("cannot answer the hello: {0}")]
    Io(#[from] io::Error),
}

/// One message from a peer.
pub struct IncomingMessage<B> {
    /// The shard that sent it.
    pub from: CoreAddress,
    /// Which incarnation of its node, as the hello said.
    pub incarnation: Incarnation,
    /// The number of the connection. Of two connections between the same shards, the newer has the larger number.
    pub connection_number: u64,
    /// The message.
    pub message: PeerMessage,
    /// Its body, if it has one.
    pub body: Option<ReceivedBody<B>>,
}

/// A connection that was welcomed and does not run yet.
pub struct IncomingPeer {
    hello: PeerHello,
    number: u64,
    connection: TcpConnection,
    reader: FrameReader,
    meter: CreditMeter,
}

impl IncomingPeer {
    /// Answers the hello of `accepted` with the result of `check`. The credit in a welcome is the connection's window:
    /// 0 for a lane without bodies.
    pub async fn welcome(
        accepted: AcceptedConnection,
        check: impl FnOnce(&PeerHello) -> PeerWelcome,
    ) -> Result<IncomingPeer, WelcomeError> {
        let number = accepted.number;
        let hello = decode_peer_hello(&accepted.header, &accepted.meta)?;
        let mut connection = accepted.into_connection()?;
        connection.mark_as_peer();
        let answer = check(&hello);
        let mut bytes = Vec::new();
        encode_peer_welcome(&mut Encoder::new(), &answer, &mut bytes);
        connection.write_first(&bytes).await?;
        match answer {
            PeerWelcome::Welcome { credit, .. } => {
                let meter = CreditMeter::new(credit);
                let reader = connection.reader(FrameLimits::PEER).with_credit(meter.clone());
                Ok(IncomingPeer { hello, number, connection, reader, meter })
            }
            PeerWelcome::Refused { refusal, text } => {
                connection.linger().await;
                Err(WelcomeError::Refused { source_address: hello.source, refusal, text })
            }
        }
    }

    /// The dialler's hello.
    pub fn hello(&self) -> &PeerHello {
        &self.hello
    }

    /// The lane that this connection carries.
    pub fn lane(&self) -> Lane {
        self.hello.lane
    }

    /// See `IncomingMessage::connection_number`.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// While bytes are slow to arrive, calls `on_keepalive` and sends the dialler a keepalive: see
    /// `FrameReader::with_keepalive`.
    pub fn with_keepalive(self, on_keepalive: impl Fn() + 'static) -> IncomingPeer {
        let meter = self.meter.clone();
        let reader = self.reader.with_keepalive(move |_| {
            meter.keepalive();
            on_keepalive();
        });
        IncomingPeer { reader, ..self }
    }

    /// See `FrameReader::gauge`.
    pub fn gauge(&self) -> ReaderGauge {
        self.reader.gauge()
    }

    /// Body bytes received and not yet freed.
    pub fn meter(&self) -> &CreditMeter {
        &self.meter
    }

    /// Gives each message to `on_message`, in order, and waits until `on_message` is done before it reads the next.
    /// Returns when the connection has ended. Credit of bodies that are still held is then lost, and no longer needed.
    pub async fn run<S: BufferSource>(
        self,
        buffers: &S,
        mut on_message: impl AsyncFnMut(IncomingMessage<S::Buffer>),
    ) -> (ConnectionEnd, ReadStats) {
        let IncomingPeer { hello, number, connection, mut reader, meter } = self;
        let send_queue = SendQueue::new(SendQueueLimits::CONTROL);
        let mut stats = ReadStats::default();
        let reading = async {
            loop {
                let frame = match reader.next(buffers).await {
                    Ok(frame) => frame,
                    Err(error) => break error,
                };
                let source_address = frame.header.source();
                let target_address = frame.header.target();
                let message = match decode_peer_message(&frame.header, frame.meta) {
                    Ok(message) => message,
                    Err(error) => break error.into(),
                };
                if (source_address, target_address) != (hello.source, hello.target) {
                    break ReadError::Misrouted { source_address, target_address };
                }
                let from = hello.source;
                let incarnation = hello.incarnation;
                let body = frame.body;
                on_message(IncomingMessage { from, incarnation, connection_number: number, message, body }).await;
                stats = reader.stats();
            }
        };
        let end = connection.serve(&send_queue, future::or(reading, send_credit(&meter, &send_queue))).await;
        (end, stats)
    }
}

/// Tells the dialler each time it has more credit.
async fn send_credit(meter: &CreditMeter, send_queue: &SendQueue) -> ReadError {
    let mut encoder = Encoder::new();
    loop {
        let credit = CreditUpdate { credit: meter.grant().await };
        let sent = send_queue.try_send(None, |out| encode_credit_update(&mut encoder, &credit, out));
        if sent.is_err() {
            // Thousands of grants are queued and the dialler reads none: it does not follow the protocol.
            return ReadError::Io(io::ErrorKind::WriteZero.into());
        }
    }
}
