//! Verifies the body of one request against its header `Upload-Checksum`.

use axum::http::{HeaderMap, StatusCode};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::upload_spec::single;
use crate::shared::checksums::{Algorithm, RunningChecksum};
use crate::shared::problem::Problem;

/// The value of `Tus-Checksum-Algorithm`.
pub const ALGORITHMS: &str = "sha1,sha256,sha512,md5";

const HEADER: &str = "upload-checksum";

/// A checksum that a client has announced, and that of the bytes so far.
pub struct PatchChecksum {
    expected: Vec<u8>,
    found: RunningChecksum,
}

impl PatchChecksum {
    /// Removes the checksum from the headers and returns it, if there is one.
    pub fn take(headers: &mut HeaderMap) -> Result<Option<PatchChecksum>, Problem> {
        let Some(text) = single(headers, HEADER)? else { return Ok(None) };
        let malformed =
            || Problem::bad(format!("Upload-Checksum is one of {ALGORITHMS}, a space, and the sum in base64"));
        let (algorithm, sum) = text.split_once(' ').ok_or_else(malformed)?;
        let offered = ALGORITHMS.split(',').find(|offered| *offered == algorithm);
        let found = RunningChecksum::new(offered.and_then(Algorithm::from_name).ok_or_else(malformed)?);
        let expected = BASE64_STANDARD.decode(sum).map_err(|_| malformed())?;
        headers.remove(HEADER);
        Ok(Some(PatchChecksum { expected, found }))
    }

    /// The next bytes of the body.
    pub fn add(&mut self, bytes: &[u8]) {
        self.found.update(bytes);
    }

    /// Fails with status 460 unless the body has the announced checksum.
    pub fn check(self) -> Result<(), Problem> {
        if self.found.finish() == self.expected {
            return Ok(());
        }
        let mismatch = StatusCode::from_u16(460).expect("it has three digits");
        Err(Problem::new(mismatch, "the bytes do not match their Upload-Checksum, and were not kept: send them again"))
    }
}
