//! A streaming decoder for bodies in the framing `aws-chunked`.
//!
//! ```text
//! LENGTH[;chunk-signature=HEX] CRLF BYTES CRLF ...  0[;chunk-signature=HEX] CRLF  [NAME:VALUE CRLF ...] CRLF
//! ```

use axum::body::Bytes;
use ring::digest::{Context, SHA256};

use super::error::S3Error;
use super::signature::SignatureChain;

const LINE_BYTES_MAX: usize = 256;
const TRAILER_LINES_MAX: usize = 16;

/// Decodes a body as it arrives. The decoded bytes may be used only once `finish` has succeeded.
pub struct ChunkDecoder {
    /// Present if the chunks must be signed.
    chain: Option<SignatureChain>,
    stage: ChunkState,
    line: Vec<u8>,
    /// The signature of the current chunk.
    signature: String,
    /// The SHA-256 of the current chunk so far.
    sum: Context,
    trailers: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ChunkState {
    Length,
    Bytes(u64), // that are left
    End,
    Trailers,
}

impl ChunkDecoder {
    pub fn new(chain: Option<SignatureChain>) -> ChunkDecoder {
        ChunkDecoder {
            chain,
            stage: ChunkState::Length,
            line: Vec::new(),
            signature: String::new(),
            sum: Context::new(&SHA256),
            trailers: Vec::new(),
        }
    }

    /// Takes from `input` until it has some of the payload, or `input` is empty.
    pub fn next(&mut self, input: &mut Bytes) -> Result<Option<Bytes>, S3Error> {
        while !input.is_empty() {
            if let ChunkState::Bytes(left) = self.stage {
                let piece = input.split_to(usize::try_from(left).unwrap_or(usize::MAX).min(input.len()));
                if self.chain.is_some() {
                    self.sum.update(&piece);
                }
                self.stage = match left - piece.len() as u64 {
                    0 => ChunkState::End,
                    left => ChunkState::Bytes(left),
                };
                return Ok(Some(piece));
            }
            self.line.extend_from_slice(&input.split_to(memchr::memchr(b'\n', input).map_or(input.len(), |at| at + 1)));
            if self.line.len() > LINE_BYTES_MAX {
                return Err(malformed());
            }
            if self.line.ends_with(b"\n") {
                self.on_line()?;
            }
        }
        Ok(None)
    }

    /// The body has ended. Returns its trailers, with their names in lower case.
    pub fn finish(mut self) -> Result<Vec<(String, String)>, S3Error> {
        if !self.line.is_empty() {
            self.on_line()?;
        }
        if self.stage != ChunkState::Trailers {
            return Err(S3Error::bad("IncompleteBody", "the body ends before its last chunk, and nothing was stored"));
        }
        let pair = |line: &String| {
            line.split_once(':').map(|(name, value)| (name.to_ascii_lowercase(), value.trim().to_owned()))
        };
        let mut trailers = self
            .trailers
            .iter()
            .filter(|line| !line.is_empty())
            .map(pair)
            .collect::<Option<Vec<_>>>()
            .ok_or_else(malformed)?;
        let signature = trailers.pop_if(|(name, _)| name == "x-amz-trailer-signature").unwrap_or_default().1;
        if let Some(chain) = &mut self.chain
            && !trailers.is_empty()
        {
            chain.verify_trailers(&trailers, &signature)?;
        }
        Ok(trailers)
    }

    fn on_line(&mut self) -> Result<(), S3Error> {
        let line = String::from_utf8(std::mem::take(&mut self.line)).map_err(|_| malformed())?;
        let line = line.trim_end_matches(['\r', '\n']);
        self.stage = match self.stage {
            ChunkState::Length => {
                let (length, signature) = line.split_once(";chunk-signature=").unwrap_or((line, ""));
                signature.clone_into(&mut self.signature);
                match u64::from_str_radix(length, 16).map_err(|_| malformed())? {
                    0 => self.verify().map(|()| ChunkState::Trailers)?,
                    length => ChunkState::Bytes(length),
                }
            }
            ChunkState::End if line.is_empty() => self.verify().map(|()| ChunkState::Length)?,
            ChunkState::Trailers if self.trailers.len() < TRAILER_LINES_MAX => {
                self.trailers.push(line.to_owned());
                ChunkState::Trailers
            }
            ChunkState::End | ChunkState::Trailers | ChunkState::Bytes(_) => return Err(malformed()),
        };
        Ok(())
    }

    fn verify(&mut self) -> Result<(), S3Error> {
        let sum = std::mem::replace(&mut self.sum, Context::new(&SHA256));
        self.chain.as_mut().map_or(Ok(()), |chain| chain.verify_chunk(sum.finish().as_ref(), &self.signature))
    }
}

fn malformed() -> S3Error {
    S3Error::bad(
        "IncompleteBody",
        "the body is not in the framing aws-chunked that it announces, and nothing was stored",
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const BODY: &[u8] = b"3;chunk-signature=00\r\n1\r\n\r\nA\r\n0\r\n4567890\r\n0\r\nX-Sum: a=\r\n\r\n";

    fn decode(body: &[u8], step: usize) -> Result<(Vec<u8>, usize), S3Error> {
        let mut chunks = ChunkDecoder::new(None);
        let mut payload = Vec::new();
        for mut input in body.chunks(step).map(Bytes::copy_from_slice) {
            while let Some(piece) = chunks.next(&mut input)? {
                payload.extend(piece);
            }
        }
        Ok((payload, chunks.finish()?.len()))
    }

    #[test]
    fn payload_does_not_depend_on_how_the_body_arrives_and_a_cut_one_has_none() {
        for step in 1..=BODY.len() {
            assert_eq!(decode(BODY, step).unwrap(), (b"1\r\n0\r\n4567890".to_vec(), 1));
        }
        for end in 0..BODY.len() - b"0\r\nX-Sum: a=\r\n\r\n".len() {
            assert!(decode(&BODY[..end], 5).is_err(), "{end}");
        }
        assert!(decode(b"1\r\nab\r\n0\r\n\r\n", 99).is_err() && decode(&[b'0'; 300], 7).is_err());
    }
}
