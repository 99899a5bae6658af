//! Identities and positions. Each has its own type, so that two integers are never mixed up.

use std::fmt;
use std::str::FromStr;

macro_rules! identity {
    ($(#[$meta:meta])* $name:ident($inner:ty), $prefix:literal) => {
        $(#[$meta])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    };
}

identity!(
    /// A node: one process with its data directory. Set in the configuration; at least 1, since raft reserves 0.
    NodeId(u64), "n");
identity!(
    /// A core: one CPU thread of a node with its executor, counted from 0. Core 0 runs the consensus group.
    CoreId(u16), "c");
identity!(
    /// Counts the data directories of a node. A new incarnation begins when the node rejoins with an empty data
    /// directory. The first is 1.
    Incarnation(u32), "i");
identity!(
    /// A raft term.
    Term(u64), "t");
identity!(
    /// A position in the raft log. The first entry has index 1; 0 means "before the log".
    LogIndex(u64), "");
identity!(
    /// A sender's session: the index of the record that opened it. Unique in its cluster for ever.
    SessionId(u64), "s");
identity!(
    /// A receiver's inbox: the index of the record that registered the client.
    InboxId(u64), "b");
identity!(
    /// Counts the images of one session. The first is 1.
    Sequence(u64), "");
identity!(
    /// The *place* of an image: its position in an inbox, like an offset in Kafka. Fields call it `place` or `seq`. The
    /// first is 1, and there are no gaps; an acknowledgement up to 0 acknowledges nothing.
    InboxSeq(u64), "");
identity!(
    /// The version of the ring: the index of the record that last changed it. 0 means that there is no ring yet.
    RingEpoch(u64), "e");
identity!(
    /// Links an answer to its request. The sender chooses it, unique among its open requests.
    RequestId(u64), "q");

/// A cluster: a hash of the random numbers that its first members drew. 0 means "not known yet".
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ClusterId(pub u128);

impl ClusterId {
    /// The value that stands for "not known yet".
    pub const UNKNOWN: ClusterId = ClusterId(0);
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// An image: the sender's session and the image's number in it. A retry has the same id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ImageId {
    /// The sender's session.
    pub session: SessionId,
    /// The number of the image in the session.
    pub sequence: Sequence,
}

impl fmt::Display for ImageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.session, self.sequence)
    }
}

/// The text is not an image id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ParseImageIdError;

impl fmt::Display for ParseImageIdError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an image id is SESSION.SEQUENCE as `helio send` prints it, for example s4.1")
    }
}

impl std::error::Error for ParseImageIdError {}

impl FromStr for ImageId {
    type Err = ParseImageIdError;

    /// Parses what `Display` writes. The `s` may be left out.
    fn from_str(text: &str) -> Result<ImageId, ParseImageIdError> {
        let (session, sequence) = text.strip_prefix('s').unwrap_or(text).split_once('.').ok_or(ParseImageIdError)?;
        let number = |digits: &str| match digits.bytes().all(|byte| byte.is_ascii_digit()) {
            true => digits.parse::<u64>().ok().filter(|&number| number > 0).ok_or(ParseImageIdError),
            false => Err(ParseImageIdError),
        };
        Ok(ImageId { session: SessionId(number(session)?), sequence: Sequence(number(sequence)?) })
    }
}

impl fmt::Debug for ImageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The address of a core: its node, and its number there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct CoreAddress {
    pub node: NodeId,
    /// The core in it.
    pub core: CoreId,
}

impl fmt::Display for CoreAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.node, self.core)
    }
}

impl fmt::Debug for CoreAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A core that stores an image's complete bytes durably, and the incarnation of its node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Holder {
    /// The core whose store has the bytes.
    pub address: CoreAddress,
    /// The incarnation of the node. After a rejoin with an empty data directory it no longer has these bytes.
    pub incarnation: Incarnation,
}

/// Length and checksum of a whole image. Copies under one id count together only if both are equal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Fingerprint {
    /// Bytes of the image.
    pub length: u64,
    /// CRC-64/NVME of the whole image (`checksum`).
    pub checksum: u64,
}

/// The bytes of an image. Other bytes under the same image id are another object.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct ObjectId {
    pub image: ImageId,
    /// Its length and checksum.
    pub fingerprint: Fingerprint,
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::{ImageId, ParseImageIdError, Sequence, SessionId};

    #[test]
    fn printed_image_id_can_be_parsed() {
        let image = ImageId { session: SessionId(4), sequence: Sequence(17) };
        assert_eq!(image.to_string(), "s4.17");
        assert_eq!("s4.17".parse(), Ok(image));
        assert_eq!("4.17".parse(), Ok(image));
        for text in
            ["", "s4", "s4.", ".1", "s0.1", "s4.0", "s4.1.2", "b4.1", "s+4.1", "s4.-1", "s99999999999999999999.1"]
        {
            assert_eq!(text.parse::<ImageId>(), Err(ParseImageIdError), "{text:?}");
        }
    }
}
