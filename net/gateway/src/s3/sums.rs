//! The checksums that S3 clients send.

use std::collections::BTreeMap;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use crc_fast::CrcAlgorithm;
use md5::{Digest, Md5};
use proto::ids::Fingerprint;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256, SHA512};

use super::fault::Fault;

const PREFIX: &str = "x-amz-checksum-";
pub const TYPE_HEADER: &str = "x-amz-checksum-type";
/// The type of a checksum of all bytes.
pub const FULL_OBJECT: &str = "FULL_OBJECT";
/// The type of a checksum of the parts' checksums.
pub const COMPOSITE: &str = "COMPOSITE";
/// The algorithm of the checksum that the cluster keeps of every image.
pub const STORED: &str = "crc64nvme";

/// Those of a body, by algorithm. The MD5 is always there.
pub type Sums = BTreeMap<String, Vec<u8>>;

/// One that is being computed.
pub enum Sum {
    Md5(Md5),
    Sha(Box<Context>),
    Crc(Box<crc_fast::Digest>, usize), // and its bytes
}

impl Sum {
    /// The algorithm in a header's name, if it is that of a checksum.
    pub fn named_by(header: &str) -> Option<&str> {
        header.strip_prefix(PREFIX).filter(|name| !["algorithm", "mode", "type"].contains(name))
    }

    pub fn header(algorithm: &str) -> String {
        format!("{PREFIX}{algorithm}")
    }

    pub fn new(algorithm: &str) -> Result<Sum, Fault> {
        let crc = |algorithm, bytes| Sum::Crc(Box::new(crc_fast::Digest::new(algorithm)), bytes);
        Ok(match algorithm {
            "crc32" => crc(CrcAlgorithm::Crc32IsoHdlc, 4),
            "crc32c" => crc(CrcAlgorithm::Crc32Iscsi, 4),
            "crc64nvme" => crc(CrcAlgorithm::Crc64Nvme, 8),
            "md5" => Sum::Md5(Md5::new()),
            "sha1" => Sum::Sha(Context::new(&SHA1_FOR_LEGACY_USE_ONLY).into()),
            "sha256" => Sum::Sha(Context::new(&SHA256).into()),
            "sha512" => Sum::Sha(Context::new(&SHA512).into()),
            _ => return Err(Fault::not_offered(&format!("the checksum {}", crate::problem::quoted(algorithm)))),
        })
    }

    pub fn update(&mut self, bytes: &[u8]) {
        match self {
            Sum::Md5(sum) => sum.update(bytes),
            Sum::Sha(sum) => sum.update(bytes),
            Sum::Crc(sum, _) => sum.update(bytes),
        }
    }

    pub fn finish(self) -> Vec<u8> {
        match self {
            Sum::Md5(sum) => sum.finalize().to_vec(),
            Sum::Sha(sum) => sum.finish().as_ref().to_vec(),
            Sum::Crc(sum, bytes) => crc_fast::Digest::finalize(&sum).to_be_bytes()[8 - bytes..].to_vec(),
        }
    }
}

/// As headers have it.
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
    let name = HeaderName::try_from(Sum::header(algorithm)).expect("`Sum` knows the algorithm");
    headers.insert(name, text_of(sum).try_into().expect("it is base64"));
}

/// Makes the headers those of a whole object: with the stored checksum, unless they have another.
pub fn describe_object(headers: &mut HeaderMap, fingerprint: Fingerprint) {
    if !headers.keys().any(|name| Sum::named_by(name.as_str()).is_some()) {
        add_header(headers, STORED, &stored(fingerprint));
    }
    headers.insert(TYPE_HEADER, HeaderValue::from_static(FULL_OBJECT));
}

pub fn wrong(algorithm: &str) -> Fault {
    Fault::bad(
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
    use super::super::xml::hex;
    use super::*;

    #[test]
    fn sums_have_their_published_check_values() {
        for (algorithm, expected) in [("crc32", "cbf43926"), ("crc32c", "e3069283"), ("crc64nvme", "ae8b14860a799888")]
        {
            let mut sum = Sum::new(algorithm).unwrap();
            ["1234", "56789"].iter().for_each(|piece| sum.update(piece.as_bytes()));
            assert_eq!(hex(&sum.finish()), expected);
        }
    }
}
