//! The names, headers and encodings of S3's checksums.

use std::collections::BTreeMap;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proto::ids::Fingerprint;

use super::error::S3Error;
use crate::shared::checksums::{Algorithm, RunningChecksum};

const PREFIX: &str = "x-amz-checksum-";
pub const TYPE_HEADER: &str = "x-amz-checksum-type";
/// The type of a checksum of all bytes.
pub const FULL_OBJECT: &str = "FULL_OBJECT";
/// The type of a checksum of the parts' checksums.
pub const COMPOSITE: &str = "COMPOSITE";
/// The algorithm of the checksum that the cluster keeps of every image.
pub const STORED: &str = "crc64nvme";

/// The checksums of a body, by algorithm. The MD5 is always there.
pub type Sums = BTreeMap<String, Vec<u8>>;

/// The algorithm in a header's name, if it is that of a checksum.
pub fn named_by(header: &str) -> Option<&str> {
    header.strip_prefix(PREFIX).filter(|name| !["algorithm", "mode", "type"].contains(name))
}

pub fn header(algorithm: &str) -> String {
    format!("{PREFIX}{algorithm}")
}

/// Begins to compute the checksum of that name.
pub fn begin(name: &str) -> Result<RunningChecksum, S3Error> {
    Algorithm::from_name(name)
        .map(RunningChecksum::new)
        .ok_or_else(|| S3Error::not_offered(&format!("the checksum {}", crate::shared::problem::quoted(name))))
}

/// A checksum in base64, as headers have it.
pub fn text_of(sum: &[u8]) -> String {
    STANDARD.encode(sum)
}

/// The checksum of the algorithm `STORED`.
pub fn stored(fingerprint: Fingerprint) -> [u8; 8] {
    fingerprint.checksum.to_be_bytes()
}

/// The name of a checksum in a document.
pub fn element(algorithm: &str) -> String {
    format!("Checksum{}", algorithm.to_uppercase())
}

pub fn add_header(headers: &mut HeaderMap, algorithm: &str, sum: &[u8]) {
    let name = HeaderName::try_from(header(algorithm)).expect("`Sum` knows the algorithm");
    headers.insert(name, text_of(sum).try_into().expect("it is base64"));
}

/// Makes the headers those of a whole object: with the stored checksum, unless they have another.
pub fn describe_object(headers: &mut HeaderMap, fingerprint: Fingerprint) {
    if !headers.keys().any(|name| named_by(name.as_str()).is_some()) {
        add_header(headers, STORED, &stored(fingerprint));
    }
    headers.insert(TYPE_HEADER, HeaderValue::from_static(FULL_OBJECT));
}

pub fn wrong(algorithm: &str) -> S3Error {
    S3Error::bad(
        "BadDigest",
        format!(
            "the bytes do not have the {} that was sent with them, and nothing was stored",
            algorithm.to_uppercase()
        ),
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn sums_have_their_published_check_values() {
        for (algorithm, expected) in [("crc32", "cbf43926"), ("crc32c", "e3069283"), ("crc64nvme", "ae8b14860a799888")]
        {
            let mut sum = begin(algorithm).unwrap();
            for piece in ["1234", "56789"] {
                sum.update(piece.as_bytes());
            }
            assert_eq!(hex::encode(sum.finish()), expected);
        }
    }
}
