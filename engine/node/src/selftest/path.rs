//! Measures the path to another node, over its port for peers and with the cluster's encryption.
//!
//! The connection is a client's, in the administrator's name, as a proxy opens it. Each `Filler` is confirmed, and only
//! about `QUEUE_TIME` of them are under way. So the path is full, and heartbeats still pass in time.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use transport::{FrameReader, FreshBuffers, ReadError, TcpConnection, with_timeout};

use logic::io::events::Caller;
use logic::io::replies::Rejection;
use proto::checksum::crc32;
use proto::client::{ClientReply, ClientRequest, CoreSelector};
use proto::codec::{Encoder, decode_client_reply, encode_client_request};
use proto::frame::FrameLimits;
use proto::ids::{NodeId, RequestId};
use proto::refusal::Refusal;
use proto::selftest::PathSpeed;
use proto::time::micros;
use proto::versions::Version;

use crate::clients::requests;
use crate::core::Core;
use crate::core::forwarded_identity::ForwardedIdentity;

/// For connecting and for the pings.
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);
/// An odd number, for the median.
const PINGS: usize = 5;
/// The queue that the test may build in the network.
const QUEUE_TIME: Duration = Duration::from_millis(40);
/// The bytes that may be under way before any has arrived.
const WINDOW_BYTES_MIN: u64 = 16 << 10;
/// The lengths of fillers, ascending. Small ones keep a slow path's queue short, and large ones cost less.
const FILLER_BYTES: [usize; 4] = [4 << 10, 16 << 10, 64 << 10, 256 << 10];
/// The part of the time that does not count, since the window still grows and a shaper may allow a burst.
const WARM_UP_SHARE: f64 = 0.3;

pub(super) async fn measure(
    core: &Core,
    caller: Caller,
    peer: NodeId,
    duration: Duration,
) -> Result<PathSpeed, Rejection> {
    let failed = |why: &str| Rejection::new(Refusal::NotReady, format!("cannot test the path to {peer}: {why}"));
    if peer == core.me.node || core.membership.view().ring.member(peer).is_none() {
        return Err(Rejection::new(Refusal::BadRequest, format!("{peer} is not another member")));
    }
    let connection = core.peers.connect(peer, SETUP_TIMEOUT).await;
    let connection =
        connection.ok_or_else(|| failed("it cannot be reached at its port for peers; see `helio status`"))?;
    connection.raw().reset_on_close();
    let mut test = PathTest::new(connection);
    let hello = ClientRequest::Hello {
        version_min: Version::BASE.0,
        version_max: Version::CURRENT.0,
        cluster: core.membership.cluster(),
        target: CoreSelector::Core(core.me.core),
        credentials: ForwardedIdentity { node: core.me.node, caller }.encode(),
    };
    let round_trip = with_timeout(SETUP_TIMEOUT, test.open(&hello)).await.unwrap_or(Err(PathError::Silent));
    let round_trip = round_trip.map_err(|error| failed(&error.to_string()))?;
    let counted_from = Instant::now() + duration.mul_f64(WARM_UP_SHARE);
    if let Some(error) = with_timeout(duration, test.fill(2 * round_trip + QUEUE_TIME, counted_from)).await {
        return Err(failed(&error.to_string()));
    }
    let bytes_per_second = (test.counted_bytes as f64 / counted_from.elapsed().as_secs_f64()) as u64;
    Ok(PathSpeed { round_trip_us: micros(round_trip), bytes_per_second })
}

#[derive(Debug, thiserror::Error)]
enum PathError {
    #[error("it does not answer")]
    Silent,
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Connection(#[from] ReadError),
}

struct PathTest {
    connection: TcpConnection,
    reader: FrameReader,
    /// The body bytes that the other node has allowed in all.
    credit: u64,
    /// The bytes that were confirmed after the warm-up.
    counted_bytes: u64,
}

impl PathTest {
    fn new(connection: TcpConnection) -> PathTest {
        PathTest { reader: connection.reader(FrameLimits::CLIENT_REPLY), connection, credit: 0, counted_bytes: 0 }
    }

    /// Shakes hands, and returns the median round trip.
    async fn open(&mut self, hello: &ClientRequest) -> Result<Duration, PathError> {
        requests::write(&self.connection, hello).await?;
        while !matches!(self.next_reply().await?, ClientReply::Welcome { .. }) {}
        let mut round_trips = Vec::new();
        for _ in 0..PINGS {
            let began = Instant::now();
            requests::write(&self.connection, &ClientRequest::Ping).await?;
            while !matches!(self.next_reply().await?, ClientReply::Pong) {}
            round_trips.push(began.elapsed());
        }
        round_trips.sort_unstable();
        Ok(round_trips[PINGS / 2])
    }

    /// Sends fillers until it fails. The window is what was confirmed within the last `horizon`, so it doubles with
    /// each round trip until the path is full.
    async fn fill(&mut self, horizon: Duration, counted_from: Instant) -> PathError {
        let frames = FILLER_BYTES.map(filler);
        let mut under_way = VecDeque::new();
        let mut confirmations: VecDeque<(Instant, u64)> = VecDeque::new();
        let mut sent = 0;
        let mut confirmed = 0;
        let mut confirmed_before_horizon = 0;
        loop {
            while let Some((_, total)) = confirmations.pop_front_if(|(at, _)| at.elapsed() > horizon) {
                confirmed_before_horizon = total;
            }
            let window = WINDOW_BYTES_MIN + confirmed - confirmed_before_horizon;
            let size = FILLER_BYTES.iter().rposition(|bytes| 4 * *bytes as u64 <= window).unwrap_or(0);
            let end = sent + FILLER_BYTES[size] as u64;
            if end <= self.credit.min(confirmed + window) {
                if let Err(error) = self.connection.write_first(&frames[size]).await {
                    return ReadError::from(error).into();
                }
                sent = end;
                under_way.push_back(end);
                continue;
            }
            match self.next_reply().await {
                Err(error) => return error,
                Ok(ClientReply::Done { .. }) => {
                    let total = under_way.pop_front().unwrap_or(confirmed);
                    let now = Instant::now();
                    self.counted_bytes += if now >= counted_from { total - confirmed } else { 0 };
                    confirmed = total;
                    confirmations.push_back((now, total));
                }
                Ok(_) => {}
            }
        }
    }

    async fn next_reply(&mut self) -> Result<ClientReply, PathError> {
        let frame = self.reader.next(&FreshBuffers).await?;
        let reply = decode_client_reply(&frame.header, frame.meta).map_err(ReadError::from)?;
        if let ClientReply::Failure { text, .. } = reply {
            return Err(PathError::Refused(text));
        }
        if let ClientReply::Welcome { credit, .. } | ClientReply::Credit { credit } = reply {
            self.credit = self.credit.max(credit);
        }
        Ok(reply)
    }
}

/// A whole frame with a body of that length. The body is random, since a tunnel may compress.
fn filler(length: usize) -> Vec<u8> {
    let mut body = vec![0; length];
    // Zeros still measure every other path.
    let _ = getrandom::fill(&mut body);
    let mut frame = Vec::new();
    let request = ClientRequest::Filler { request: RequestId(1), crc32: crc32(&body) };
    encode_client_request(&mut Encoder::new(), &request, length, &mut frame);
    frame.extend(body);
    frame
}
