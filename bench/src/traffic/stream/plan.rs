//! What a stream sends, and how.

use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use cluster::ledger::bytes_of;
use heliograph::Description;
use seal::Keys;

use crate::measure::pace::Pace;
use crate::traffic::gateway_access::GatewayAccess;

pub type Contents = Arc<Vec<Arc<Vec<u8>>>>;

/// From an image's number, name and receiver, makes its description and the name to which it is sent.
pub type Addressing<'a> = &'a (dyn Fn(u64, &str, &str) -> (Description, String) + Sync);

/// Makes `count` different images that cannot be compressed.
pub fn noise(count: u64, bytes: usize) -> Contents {
    Arc::new((0..count).map(|seed| bytes_of(seed, bytes)).collect())
}

/// Which ends run while a stream is timed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum StreamMode {
    /// Senders and receivers at once
    Both,
    /// Senders alone. Their images are received and checked afterwards
    Send,
    /// Receivers alone, until they have a backlog that was sent before
    Receive,
    /// The same, while the senders go on
    Drain,
}

#[derive(Clone)]
pub struct StreamPlan {
    /// The bytes of the images, which are used in rotation.
    pub contents: Contents,
    /// Sessions that send at the same time.
    pub senders: usize,
    /// What their names begin with.
    pub sender_prefix: String,
    /// Registered names; each image goes to one of them, in turn.
    pub receivers: Vec<String>,
    /// Images that each sender has in flight.
    pub in_flight: usize,
    /// Images a second of all senders together. Without it, each sends as fast as images are accepted.
    pub rate: Option<f64>,
    /// When to stop.
    pub duration: Duration,
    /// The receivers' private keys, if images are sealed.
    pub keys: Option<Arc<Keys>>,
    /// Senders pause while this many images are not received yet, beyond a backlog and twice those in flight. Waiting
    /// images take space from the history of a cluster's users.
    pub lead_max: Option<usize>,
    /// Whether the clock starts only when all senders have connected. Many of them can take longer than a short turn.
    pub connects_first: bool,
    pub mode: StreamMode,
    /// The images that wait when receivers begin. Senders that run alone end early when they have sent as many.
    pub backlog: usize,
    /// Without it, the stream uses the native protocol.
    pub gateway: Option<Arc<GatewayAccess>>,
}

impl StreamMode {
    pub fn begins_with_backlog(self) -> bool {
        matches!(self, StreamMode::Receive | StreamMode::Drain)
    }
}

impl StreamPlan {
    /// One sender, as fast as its images are accepted.
    pub fn new(contents: Contents, receivers: &[impl ToString], in_flight: usize, duration: Duration) -> StreamPlan {
        StreamPlan {
            contents,
            senders: 1,
            sender_prefix: "bench".to_owned(),
            receivers: receivers.iter().map(ToString::to_string).collect(),
            in_flight,
            rate: None,
            duration,
            keys: None,
            lead_max: None,
            connects_first: false,
            mode: StreamMode::Both,
            backlog: 0,
            gateway: None,
        }
    }

    pub fn pace(&self) -> Pace {
        Pace { in_flight: self.in_flight, rate: self.rate, duration: self.duration }
    }

    /// The connections that send, each of which numbers its own images. At a gateway, each has one in flight.
    pub fn sending_connections(&self) -> usize {
        match (self.mode, &self.gateway) {
            (StreamMode::Receive, _) => 0,
            (_, Some(_)) => self.senders * self.in_flight,
            (_, None) => self.senders,
        }
    }

    /// The number in the images of the first of those connections. A backlog has the number 0: S3 lists objects by
    /// name, and receivers would never get to a backlog that is listed behind the new images.
    pub fn first_sender(&self) -> usize {
        usize::from(self.mode.begins_with_backlog())
    }

    /// The most images that may be sent and not yet received.
    pub fn unreceived_max(&self) -> Option<usize> {
        if self.mode == StreamMode::Send {
            return Some(self.backlog);
        }
        self.lead_max.map(|lead| lead + self.backlog + 2 * self.in_flight * self.senders)
    }
}
