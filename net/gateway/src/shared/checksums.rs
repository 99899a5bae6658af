//! Computes the checksums that clients of any API send with their bytes.

use crc_fast::CrcAlgorithm;
use md5::{Digest, Md5};
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256, SHA512};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Algorithm {
    Crc32,
    Crc32c,
    Crc64,
    Md5,
    Sha1,
    Sha256,
    Sha512,
}

impl Algorithm {
    /// Parses an algorithm's name, as S3 and tus write it.
    pub fn from_name(name: &str) -> Option<Algorithm> {
        Some(match name {
            "crc32" => Algorithm::Crc32,
            "crc32c" => Algorithm::Crc32c,
            "crc64nvme" => Algorithm::Crc64,
            "md5" => Algorithm::Md5,
            "sha1" => Algorithm::Sha1,
            "sha256" => Algorithm::Sha256,
            "sha512" => Algorithm::Sha512,
            _ => return None,
        })
    }
}

/// A checksum that is being computed.
#[derive(Clone)]
pub enum RunningChecksum {
    Md5(Md5),
    Sha(Box<Context>),
    Crc(Box<crc_fast::Digest>, usize), // and its bytes
}

impl RunningChecksum {
    pub fn new(algorithm: Algorithm) -> RunningChecksum {
        let crc = |algorithm, bytes| RunningChecksum::Crc(Box::new(crc_fast::Digest::new(algorithm)), bytes);
        match algorithm {
            Algorithm::Crc32 => crc(CrcAlgorithm::Crc32IsoHdlc, 4),
            Algorithm::Crc32c => crc(CrcAlgorithm::Crc32Iscsi, 4),
            Algorithm::Crc64 => crc(CrcAlgorithm::Crc64Nvme, 8),
            Algorithm::Md5 => RunningChecksum::Md5(Md5::new()),
            Algorithm::Sha1 => RunningChecksum::Sha(Context::new(&SHA1_FOR_LEGACY_USE_ONLY).into()),
            Algorithm::Sha256 => RunningChecksum::Sha(Context::new(&SHA256).into()),
            Algorithm::Sha512 => RunningChecksum::Sha(Context::new(&SHA512).into()),
        }
    }

    pub fn update(&mut self, bytes: &[u8]) {
        match self {
            RunningChecksum::Md5(sum) => sum.update(bytes),
            RunningChecksum::Sha(sum) => sum.update(bytes),
            RunningChecksum::Crc(sum, _) => sum.update(bytes),
        }
    }

    pub fn finish(self) -> Vec<u8> {
        match self {
            RunningChecksum::Md5(sum) => sum.finalize().to_vec(),
            RunningChecksum::Sha(sum) => sum.finish().as_ref().to_vec(),
            RunningChecksum::Crc(sum, bytes) => crc_fast::Digest::finalize(&sum).to_be_bytes()[8 - bytes..].to_vec(),
        }
    }
}
