//! The names of days and images. All times are those of acceptance, in UTC.
//!
//! ```text
//! images/2026-03-01/08/20260301T081502Z-CLUSTER-s12.7-CRC64.jpg
//! ```
//! A rebuilt or restored cluster uses ids again. With time and checksum, one name always means the same bytes.

use std::fmt;
use std::ops::RangeInclusive;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, date};
use jiff::tz::Offset;
use proto::ids::{ClusterId, ImageId};
use proto::query::FoundImage;

pub const MARKER: &str = "archive.json";
pub const IMAGES: &str = "images";
pub const INDEX: &str = "index";
pub const ERASED: &str = "erased";

const DAY_SECONDS: i64 = 86_400;
const EXTENSION_BYTES_MAX: usize = 8;

/// Whether a file counts as an index file or erasure list. One renamed to `x.parquet.bak` does, so that it is reported.
/// The hidden files of file managers do not.
pub fn has_extension(name: &str, extension: &str) -> bool {
    name.contains(extension) && !name.contains("/.")
}

/// A day in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Day(Date);

impl Day {
    /// The current day, by this machine's clock.
    pub fn today() -> Day {
        Day(Offset::UTC.to_datetime(Timestamp::now()).date())
    }

    /// The day's first and last second, counted from 1970.
    pub fn seconds(self) -> RangeInclusive<i64> {
        let first = self.0.duration_since(date(1970, 1, 1)).as_secs();
        first..=first + DAY_SECONDS - 1
    }

    /// The inverse of `Display`.
    pub fn parse(text: &str) -> Option<Day> {
        let date: Date = text.parse().ok()?;
        if date.year() >= 0 && date.to_string() == text { Some(Day(date)) } else { None }
    }
}

impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The name of an image's object. Names are ordered by time, and within a second by id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectName {
    accepted_s: u32,
    cluster: u128,
    image: ImageId,
    checksum: u64,
    /// Padded with zeros.
    extension: [u8; EXTENSION_BYTES_MAX],
}

impl ObjectName {
    /// Takes the extension from `file_name` if it is short and alphanumeric, and uses `bin` otherwise.
    pub fn new(cluster: ClusterId, image: ImageId, accepted_ms: u64, checksum: u64, file_name: &str) -> ObjectName {
        let own = file_name.rsplit_once('.').map_or("", |(_, extension)| extension);
        let is_plain =
            (1..=EXTENSION_BYTES_MAX).contains(&own.len()) && own.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let text = if is_plain { own } else { "bin" };
        let mut extension = [0; EXTENSION_BYTES_MAX];
        extension[..text.len()].copy_from_slice(text.as_bytes());
        extension.make_ascii_lowercase();
        let accepted_s = u32::try_from(accepted_ms / 1000).unwrap_or(u32::MAX);
        ObjectName { accepted_s, cluster: cluster.0, image, checksum, extension }
    }

    /// The name that an archiver gives to this image.
    pub fn from_found(cluster: ClusterId, found: &FoundImage) -> ObjectName {
        ObjectName::new(cluster, found.image, found.accepted_ms, found.fingerprint.checksum, found.description.name())
    }

    /// The inverse of `Display`.
    pub fn parse(text: &str) -> Option<ObjectName> {
        let mut parts = text.rsplit('/').next()?.split('-');
        let accepted = DateTime::strptime("%Y%m%dT%H%M%SZ", parts.next()?).ok()?;
        let accepted_s = Offset::UTC.to_timestamp(accepted).ok()?.as_second();
        let cluster = ClusterId(u128::from_str_radix(parts.next()?, 16).ok()?);
        let image = parts.next()?.parse().ok()?;
        let checksum = u64::from_str_radix(parts.next()?.get(..16)?, 16).ok()?;
        let name = ObjectName::new(cluster, image, u64::try_from(accepted_s).ok()? * 1000, checksum, text);
        if name.to_string() == text { Some(name) } else { None }
    }

    /// When the image was accepted, in seconds since 1970.
    pub fn accepted_s(&self) -> i64 {
        self.accepted_s.into()
    }

    /// The day on which the image was accepted.
    pub fn day(&self) -> Day {
        Day(self.accepted().date())
    }

    /// The cluster that accepted the image.
    pub fn cluster(&self) -> ClusterId {
        ClusterId(self.cluster)
    }

    /// The image's id in that cluster.
    pub fn image(&self) -> ImageId {
        self.image
    }

    /// The CRC-64 of its bytes.
    pub fn checksum(&self) -> u64 {
        self.checksum
    }

    fn accepted(&self) -> DateTime {
        Offset::UTC.to_datetime(Timestamp::from_second(self.accepted_s()).expect("32 bits end in the year 2106"))
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ObjectName { cluster, image, checksum, .. } = self;
        let time = self.accepted().strftime("%Y-%m-%d/%H/%Y%m%dT%H%M%SZ");
        let extension = str::from_utf8(&self.extension).expect("it is ASCII").trim_end_matches('\0');
        write!(f, "{IMAGES}/{time}-{cluster:032x}-{image}-{checksum:016x}.{extension}")
    }
}
