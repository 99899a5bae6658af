//! The listener's side of a link, on the core that the dialler asked for.
//!
//! Messages come in, only credit goes back. Each message must be between the two shards that the hello named. A frame
//! for other shards, one that is no peer message, or a body without credit ends the link.

use std::io;

use futures_lite::future;
use proto::codec::{
    DecodeError, Encoder, decode_peer_hello, decode_peer_message, encode_link_credit, encode_peer_welcome,
};
use proto::error::Refusal;
use proto::frame::FrameLimits;
use proto::ids::{Address, Incarnation};
use proto::peer::{Lane, LinkCredit, PeerHello, PeerMessage, PeerWelcome};

use crate::connection::{Connection, ConnectionEnd};
use crate::credit::CreditMeter;
use crate::limits::OutboxLimits;
use crate::listen::Accepted;
use crate::outbox::Outbox;
use crate::reader::{BufferSource, FrameReader, ReadError, ReadStats, ReceivedBody};

/// Why there is no link.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// The first frame is not a peer's hello.
    #[error("the connection does not begin with the greeting of a node: {0}")]
    Hello(#[from] DecodeError),
    /// The caller's check refused the link, and the dialler was told.
    #[error("refused a link from {from} ({refusal:?}): {text}", from = source_address)]
    Refused {
        /// Who dialled.
        source_address: Address,
        /// Why.
        refusal: Refusal,
        /// For people.
        text: String,
    },
    /// The connection failed.
    #[error("cannot answer the hello: {0}")]
    Io(#[from] io::Error),
}

/// One message from a peer.
pub struct LinkMessage<B> {
    /// The shard that sent it.
    pub from: Address,
    /// Which life of its node, as the hello said.
    pub incarnation: Incarnation,
    /// The number of the link. Of two links between the same shards, the newer has the larger number.
    pub link: u64,
    /// The message.
    pub message: PeerMessage,
    /// Its body, if it has one.
    pub body: Option<ReceivedBody<B>>,
}

/// A link that was welcomed and does not run yet.
pub struct IncomingLink {
    hello: PeerHello,
    number: u64,
    connection: Connection,
    reader: FrameReader,
    meter: CreditMeter,
}

impl IncomingLink {
    /// Answers the hello of `accepted` with the result of `check`. The credit in a welcome is the link's window: 0 for
    /// a lane without bodies.
    pub async fn welcome(
        accepted: Accepted,
        check: impl FnOnce(&PeerHello) -> PeerWelcome,
    ) -> Result<IncomingLink, LinkError> {
        let number = accepted.number;
        let hello = decode_peer_hello(&accepted.header, &accepted.meta)?;
        let mut connection = accepted.into_connection()?;
        connection.mark_as_of_node();
        let answer = check(&hello);
        let mut bytes = Vec::new();
        encode_peer_welcome(&mut Encoder::new(), &answer, &mut bytes);
        connection.write_first(&bytes).await?;
        match answer {
            PeerWelcome::Welcome { credit, .. } => {
                let meter = CreditMeter::new(credit);
                let reader = connection.reader(FrameLimits::PEER).with_credit(meter.clone());
                Ok(IncomingLink { hello, number, connection, reader, meter })
            }
            PeerWelcome::Refused { refusal, text } => {
                connection.linger().await;
                Err(LinkError::Refused { source_address: hello.source, refusal, text })
            }
        }
    }

    /// The dialler's hello.
    pub fn hello(&self) -> &PeerHello {
        &self.hello
    }

    /// The lane that this link carries.
    pub fn lane(&self) -> Lane {
        self.hello.lane
    }

    /// See `LinkMessage::link`.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// While bytes queue up on their way here, calls `on_pulse` and tells the dialler, too: see `FrameReader::with_pulse`.
    pub fn with_pulse(self, on_pulse: impl Fn() + 'static) -> IncomingLink {
        let meter = self.meter.clone();
        let reader = self.reader.with_pulse(move |_| {
            meter.pulse();
            on_pulse();
        });
        IncomingLink { reader, ..self }
    }

    /// Body bytes received and not yet freed.
    pub fn meter(&self) -> &CreditMeter {
        &self.meter
    }

    /// Gives each message to `take`, in order, and waits until `take` is done before it reads the next. Returns when
    /// the link has ended. Credit of bodies that are still held is then lost, and no longer needed.
    pub async fn run<S: BufferSource>(
        self,
        buffers: &S,
        mut take: impl AsyncFnMut(LinkMessage<S::Buffer>),
    ) -> (ConnectionEnd, ReadStats) {
        let IncomingLink { hello, number, connection, mut reader, meter } = self;
        let outbox = Outbox::new(OutboxLimits::CONTROL);
        let mut stats = ReadStats::default();
        let reading = async {
            loop {
                let frame = match reader.next(buffers).await {
                    Ok(frame) => frame,
                    Err(error) => break error,
                };
                let (source_address, target_address) = (frame.header.source(), frame.header.target());
                let message = match decode_peer_message(&frame.header, frame.meta) {
                    Ok(message) => message,
                    Err(error) => break error.into(),
                };
                if (source_address, target_address) != (hello.source, hello.target) {
                    break ReadError::Misrouted { source_address, target_address };
                }
                let (from, incarnation, body) = (hello.source, hello.incarnation, frame.body);
                take(LinkMessage { from, incarnation, link: number, message, body }).await;
                stats = reader.stats();
            }
        };
        let end = connection.serve(&outbox, future::or(reading, grant(&meter, &outbox))).await;
        (end, stats)
    }
}

/// Tells the dialler each time it has more credit.
async fn grant(meter: &CreditMeter, outbox: &Outbox) -> ReadError {
    let mut encoder = Encoder::new();
    loop {
        let credit = LinkCredit { credit: meter.grant().await };
        let sent = outbox.try_send(None, |out| encode_link_credit(&mut encoder, &credit, out));
        if sent.is_err() {
            // Thousands of grants are queued and the dialler reads none: it does not follow the protocol.
            return ReadError::Io(io::ErrorKind::WriteZero.into());
        }
    }
}
