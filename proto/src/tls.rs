//! One end of an encrypted connection, without its socket: TLS 1.3 by `rustls`.
//!
//! ```text
//! socket --receive_buffer, on_received--> incoming --read--> plain bytes    decrypted in place, then copied out
//! socket <--pending_output, on_sent------ outgoing <--write-- plain bytes
//! ```
//! The end of a connection is not authenticated (`close_notify`): whatever matters is confirmed by a message.
//!
//! `aws-lc-rs` was not chosen: it adds a post-quantum key exchange, but its cipher is faster only on CPUs with VAES.

use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use rustls::client::{UnbufferedClientConnection, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{ParsedCertificate, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus};
use rustls::{AlertDescription, CertificateError, ClientConfig, Error, InvalidMessage, ServerConfig};

use crate::frame::MAGIC;
use crate::ids::NodeId;

/// Buffer for encrypted bytes that were received: several records, or the largest message of a handshake. It ends just
/// past a whole record, because a partial one is copied to the front.
const INCOMING_BYTES: usize = 5 * (RECORD_BYTES + RECORD_OVERHEAD_BYTES);
/// The most that a record adds to its bytes, and about the least that a record carries.
const RECORD_OVERHEAD_BYTES: usize = 64;
const RECORD_BYTES: usize = 16 << 10;
/// Where records begin in an empty send buffer. At 0, every fourth one would be copied to just past the page offset of
/// its source, which is slow on some processors.
const OUTGOING_OFFSET: usize = 2 << 10;
/// `rustls` copies a full record to 5 bytes past the start of a page. From the same place in another page, or just before
/// it, that is 25 times slower on AMD's Zen 3. So bytes that begin within this distance of a page's start are shifted by
/// a first record of twice this size.
const ALIASING_BYTES: usize = 64;
const PAGE_BYTES: usize = 4 << 10;
/// Send buffers that a thread keeps for its connections.
const SPARE_BUFFERS_MAX: usize = 8;
/// The first byte of an encrypted connection. No frame begins with it.
const HANDSHAKE_BYTE: u8 = 22;
const _: () = assert!(HANDSHAKE_BYTE != MAGIC[0]);

thread_local! {
    /// A connection has a send buffer only while bytes wait in it. So thousands can share a few, which stay in the
    /// processor's cache.
    static SPARE_BUFFERS: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

/// A name in the certificate of every node.
pub const ANY_NODE: &str = "node.heliograph";
/// The name in the certificate of an administrator.
pub const ADMINISTRATOR: &str = "admin.heliograph";

/// The name that only the certificate of this node has.
pub fn node_name(node: NodeId) -> String {
    format!("node-{}.heliograph", node.0)
}

/// Whether a certificate has this name.
pub fn has_name(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let Ok(parsed) = ParsedCertificate::try_from(certificate) else { return false };
    let Ok(name) = ServerName::try_from(name) else { return false };
    verify_server_name(&parsed, &name).is_ok()
}

/// One end of an encrypted connection.
pub struct TlsConnection {
    side: Side,
    incoming: TlsBuffer,
    outgoing: TlsBuffer,
    plain: TlsBuffer,       // decrypted, and not read yet
    failure: Option<Error>, // a fatal error, already reported to the other end
}

enum Side {
    Client(UnbufferedClientConnection),
    Server(UnbufferedServerConnection),
}

/// What a handshake waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HandshakeState {
    /// `pending_output` must be sent.
    Sending,
    /// More bytes must arrive from the other end.
    Receiving,
    /// The handshake is complete.
    Done,
}

/// How a call to `rustls` ended.
#[derive(PartialEq, Eq)]
enum TlsProgress {
    /// There may be more to do.
    Again,
    /// More bytes must be received.
    Blocked,
    /// The connection is open, and everything received was decrypted.
    Open,
}

impl TlsConnection {
    /// The end that connects, to a node whose certificate has the name `server`.
    pub fn client(config: Arc<ClientConfig>, server: ServerName<'static>) -> io::Result<TlsConnection> {
        let client = UnbufferedClientConnection::new(config, server).map_err(|error| explain(&error))?;
        Ok(TlsConnection::new(Side::Client(client)))
    }

    /// The end that was connected to.
    pub fn server(config: Arc<ServerConfig>) -> io::Result<TlsConnection> {
        let server = UnbufferedServerConnection::new(config).map_err(|error| explain(&error))?;
        Ok(TlsConnection::new(Side::Server(server)))
    }

    /// Whether an encrypted connection begins with this byte.
    pub fn begins_with(byte: u8) -> bool {
        byte == HANDSHAKE_BYTE
    }

    fn new(side: Side) -> TlsConnection {
        let incoming = TlsBuffer { bytes: vec![0; INCOMING_BYTES], ..TlsBuffer::default() };
        TlsConnection { side, incoming, outgoing: TlsBuffer::default(), plain: TlsBuffer::default(), failure: None }
    }

    /// Goes on with the handshake as far as possible. If bytes are to be sent, they must be, even after an error: they
    /// tell the other end why.
    pub fn handshake(&mut self) -> io::Result<HandshakeState> {
        let turn = self.process(&mut [], &[])?.0;
        Ok(match turn {
            _ if !self.pending_output().is_empty() => HandshakeState::Sending,
            TlsProgress::Open => HandshakeState::Done,
            TlsProgress::Again | TlsProgress::Blocked => HandshakeState::Receiving,
        })
    }

    /// The certificate of the other end, if it has one. It is signed by an authority that this end trusts.
    pub fn certificate(&self) -> Option<&CertificateDer<'static>> {
        let certificates = match &self.side {
            Side::Client(client) => client.peer_certificates(),
            Side::Server(server) => server.peer_certificates(),
        };
        certificates?.first()
    }

    /// Where bytes from the socket go. Empty if the other end violates the protocol: what it sent makes no whole
    /// record.
    pub fn receive_buffer(&mut self) -> &mut [u8] {
        self.incoming.rest()
    }

    /// Notes that `count` bytes from the socket were written into `receive_buffer`.
    pub fn on_received(&mut self, count: usize) {
        self.incoming.end += count;
    }

    /// After `read` found nothing: whether the beginning of a record has arrived.
    pub fn is_inside_record(&self) -> bool {
        self.incoming.start < self.incoming.end
    }

    /// The most bytes that `read` can give before more are received.
    pub fn readable_max(&self) -> usize {
        (self.plain.end - self.plain.start) + (self.incoming.end - self.incoming.start)
    }

    /// Decrypts bytes that were received. Returns how many are now in `into`; 0 if more must be received first.
    pub fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let ready = self.plain.filled().len().min(into.len());
        if ready > 0 {
            into[..ready].copy_from_slice(&self.plain.filled()[..ready]);
            self.plain.discard(ready);
            return Ok(ready);
        }
        Ok(self.process(into, &[])?.1)
    }

    /// Encrypts `bytes`. They are then part of `pending_output`. Only after the handshake.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        if self.pending_output().is_empty() {
            self.outgoing = TlsBuffer::spare();
        }
        let is_aliased = bytes.as_ptr().addr().wrapping_add(ALIASING_BYTES) % PAGE_BYTES < 2 * ALIASING_BYTES;
        let (first, rest) =
            bytes.split_at(if is_aliased && bytes.len() >= RECORD_BYTES { 2 * ALIASING_BYTES } else { 0 });
        for part in [first, rest].into_iter().filter(|part| !part.is_empty()) {
            self.process(&mut [], part)?;
        }
        Ok(())
    }

    /// Encrypted bytes for the socket.
    pub fn pending_output(&self) -> &[u8] {
        &self.outgoing.bytes[self.outgoing.start..self.outgoing.end]
    }

    /// Notes that the first `count` bytes of `pending_output` were written to the socket.
    pub fn on_sent(&mut self, count: usize) {
        self.outgoing.discard(count);
        if self.pending_output().is_empty() {
            std::mem::take(&mut self.outgoing).recycle();
        }
    }

    /// Handles all that was received, or as much as fits into `into`, and encrypts `bytes`. Returns the bytes in
    /// `into`.
    fn process(&mut self, into: &mut [u8], bytes: &[u8]) -> io::Result<(TlsProgress, usize)> {
        if let Some(error) = &self.failure {
            return Err(explain(error));
        }
        let mut read = 0;
        loop {
            let (turn, count) = self.step(&mut into[read..], bytes);
            read += count;
            match turn {
                Ok(TlsProgress::Again) if read == 0 || read < into.len() => {}
                Ok(turn) => return Ok((turn, read)),
                Err(error) => {
                    // The other end is told why, if it can be.
                    let _ = self.step(&mut [], &[]);
                    return Err(explain(self.failure.insert(error)));
                }
            }
        }
    }

    fn step(&mut self, into: &mut [u8], bytes: &[u8]) -> (Result<TlsProgress, Error>, usize) {
        let TlsConnection { side, incoming, outgoing, plain, .. } = self;
        let mut job = RecordProcessor { into, read: 0, plain, outgoing, bytes };
        let (discard, turn) = match side {
            Side::Client(client) => job.process(client.process_tls_records(incoming.filled())),
            Side::Server(server) => job.process(server.process_tls_records(incoming.filled())),
        };
        let read = job.read;
        incoming.discard(discard);
        (turn, read)
    }
}

/// The buffers that one call to `rustls` works with.
struct RecordProcessor<'a> {
    into: &'a mut [u8],
    read: usize, // bytes in `into`
    plain: &'a mut TlsBuffer,
    outgoing: &'a mut TlsBuffer,
    bytes: &'a [u8],
}

impl RecordProcessor<'_> {
    fn process<D>(&mut self, status: UnbufferedStatus<'_, '_, D>) -> (usize, Result<TlsProgress, Error>) {
        let turn = status.state.and_then(|state| match state {
            ConnectionState::ReadTraffic(mut traffic) => {
                while let Some(record) = traffic.next_record() {
                    self.take(record?.payload);
                }
                Ok(TlsProgress::Again)
            }
            ConnectionState::EncodeTlsData(mut data) => {
                let mut least = RECORD_OVERHEAD_BYTES;
                loop {
                    match data.encode(self.outgoing.reserve(least)) {
                        Ok(written) => {
                            self.outgoing.end += written;
                            return Ok(TlsProgress::Again);
                        }
                        Err(EncodeError::InsufficientSize(needed)) => least = needed.required_size,
                        Err(EncodeError::AlreadyEncoded) => unreachable!("each is encoded once"),
                    }
                }
            }
            // The caller sends what is in `outgoing` in order, so nothing can overtake it.
            ConnectionState::TransmitTlsData(data) => {
                data.done();
                Ok(TlsProgress::Again)
            }
            ConnectionState::WriteTraffic(mut traffic) => {
                if !self.bytes.is_empty() {
                    let records = self.bytes.len() / RECORD_BYTES + 2;
                    let space = self.outgoing.reserve(self.bytes.len() + records * RECORD_OVERHEAD_BYTES);
                    self.outgoing.end += traffic.encrypt(self.bytes, space).map_err(|error| match error {
                        EncryptError::EncryptExhausted => Error::EncryptError,
                        EncryptError::InsufficientSize(_) => Error::General(error.to_string()),
                    })?;
                }
                Ok(TlsProgress::Open)
            }
            ConnectionState::PeerClosed => Ok(TlsProgress::Again),
            _ => Ok(TlsProgress::Blocked),
        });
        (status.discard, turn)
    }

    /// Gives decrypted bytes to the reader, and keeps those that do not fit.
    fn take(&mut self, payload: &[u8]) {
        let now = payload.len().min(self.into.len() - self.read);
        self.into[self.read..self.read + now].copy_from_slice(&payload[..now]);
        self.read += now;
        let later = &payload[now..];
        self.plain.reserve(later.len())[..later.len()].copy_from_slice(later);
        self.plain.end += later.len();
    }
}

/// Bytes between two places of a buffer that keeps its memory.
#[derive(Default)]
struct TlsBuffer {
    bytes: Vec<u8>,
    start: usize, // start <= end <= bytes.len()
    end: usize,
}

impl TlsBuffer {
    /// An empty send buffer, reused from the thread's pool if possible.
    fn spare() -> TlsBuffer {
        let spare = SPARE_BUFFERS.try_with(|spares| spares.borrow_mut().pop()).ok().flatten();
        TlsBuffer {
            bytes: spare.unwrap_or_else(|| vec![0; OUTGOING_OFFSET]),
            start: OUTGOING_OFFSET,
            end: OUTGOING_OFFSET,
        }
    }

    fn recycle(self) {
        // Fails only while the thread ends.
        let _ = SPARE_BUFFERS.try_with(|spares| {
            let mut spares = spares.borrow_mut();
            if spares.len() < SPARE_BUFFERS_MAX && self.bytes.len() >= OUTGOING_OFFSET {
                spares.push(self.bytes);
            }
        });
    }

    fn filled(&mut self) -> &mut [u8] {
        &mut self.bytes[self.start..self.end]
    }

    /// The space that is left.
    fn rest(&mut self) -> &mut [u8] {
        if self.start > 0 {
            self.bytes.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
        &mut self.bytes[self.end..]
    }

    /// Space for at least that many bytes.
    fn reserve(&mut self, least: usize) -> &mut [u8] {
        if self.bytes.len() - self.end < least {
            self.bytes.resize(self.end + least, 0);
        }
        &mut self.bytes[self.end..]
    }

    fn discard(&mut self, count: usize) {
        self.start += count;
        assert!(self.start <= self.end, "{count} bytes discarded of fewer");
        if self.start == self.end {
            self.start = 0;
            self.end = 0;
        }
    }
}

/// What went wrong, for people, with the remedy.
fn explain(error: &Error) -> io::Error {
    let text = match error {
        Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::DecryptError)
        | Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "the keys of the two ends are of different clusters: use a key that was made for this one"
        }
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "the other end says that this key has expired: make a new one with `helio keys`"
        }
        Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
            "the key of the other end has expired: make a new one with `helio keys`, or correct this machine's clock"
        }
        Error::InvalidCertificate(CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. }) => {
            "the key of the other end is not valid yet: correct the clocks of the two machines"
        }
        Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => "another party answers there: its key is not that of the node that was expected",
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the other end does not encrypt: if it is a node, give it its key with --key, or connect without one; \
             otherwise check the port"
        }
        other => return io::Error::new(ErrorKind::InvalidData, format!("encryption failed: {other}")),
    };
    io::Error::new(ErrorKind::InvalidData, text)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
#[path = "tls_test.rs"]
mod tests;
