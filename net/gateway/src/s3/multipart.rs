//! Multipart uploads. Their parts wait at the gateway where the upload began, and become one image when it is
//! completed.
//!
//! The cluster does not see these requests, so each checks its key's rights. One with a body checks them again
//! afterwards, since the client can make the body take arbitrarily long.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use heliograph::ImageSource;
use proto::checksum::{CRC64_EMPTY, crc64_combine, session_key};
use proto::ids::Fingerprint;
use proto::limits::CHUNK_BYTES_MAX;
use serde::Deserialize;

use super::checksums::{self, COMPOSITE, FULL_OBJECT, STORED, TYPE_HEADER};
use super::error::S3Error;
use super::payload::{self, ChecksumScope};
use super::put;
use super::request::S3Request;
use super::uploads::{CompletedUpload, MultipartUpload, UploadChecksum, UploadTarget, UploadedPart, no_such_upload};
use super::xml::{Xml, format_time, now};
use crate::shared::checksums::RunningChecksum;
use crate::shared::offload::offload;
use crate::shared::spool::{self, SpooledImage};

const ALGORITHM_HEADER: &str = "x-amz-checksum-algorithm";
const NUMBER_MAX: u16 = 10_000;
/// The most parts of one upload. S3 wants parts of 5 MiB, so the largest image needs 205.
const PARTS_MAX: usize = 1024;

#[derive(Deserialize)]
struct CompleteBody {
    /// Each with its `PartNumber`, its `ETag`, and perhaps checksums.
    #[serde(rename = "Part", default)]
    parts: Vec<BTreeMap<String, String>>,
}

/// The parts, one after the other.
struct JoinedParts(Vec<Arc<UploadedPart>>);

pub async fn begin(request: S3Request) -> Result<Response, S3Error> {
    request.check_parameters(&["uploads"])?;
    let details = put::details_of(&request)?;
    request.dedup_record().await?; // Fails if the image would be refused for its sender or receiver.
    put::check_not_sealed(&request).await?;
    let checksum = checksum_of(&request)?;
    let headers = checksum.as_ref().map(|checksum| {
        [(ALGORITHM_HEADER, checksum.algorithm.to_uppercase()), (TYPE_HEADER, checksum.kind().to_owned())]
    });
    let id = request.s3.uploads.begin(admitted_target(&request).await?, details, checksum)?;
    let mut xml = Xml::new("InitiateMultipartUploadResult");
    Ok((headers, xml.add("Bucket", &request.bucket).add("Key", &request.key).add("UploadId", id).finish())
        .into_response())
}

/// The kind of checksum that a new upload asks for.
fn checksum_of(request: &S3Request) -> Result<Option<UploadChecksum>, S3Error> {
    let Some(algorithm) = request.header(ALGORITHM_HEADER)?.map(str::to_lowercase) else { return Ok(None) };
    checksums::begin(&algorithm)?;
    let is_composite = match request.header(TYPE_HEADER)? {
        None => algorithm != STORED,
        Some(COMPOSITE) => true,
        Some(FULL_OBJECT) => false,
        Some(_) => return Err(S3Error::invalid(format!("{TYPE_HEADER} must be {COMPOSITE} or {FULL_OBJECT}"))),
    };
    Ok(Some(UploadChecksum { algorithm, is_composite }))
}

pub async fn add_part(request: S3Request, id: &str, body: Body) -> Result<Response, S3Error> {
    request.check_parameters(&["uploadId", "partNumber"])?;
    put::check_supported_headers(&request)?;
    let number = request
        .number("partNumber")?
        .and_then(|number| u16::try_from(number).ok())
        .filter(|number| (1..=NUMBER_MAX).contains(number));
    let number = number.ok_or_else(|| S3Error::invalid(format!("partNumber must be 1 to {NUMBER_MAX}")))?;
    let uploads = &request.s3.uploads;
    let target = admitted_target(&request).await?;
    let bytes_max = request.caller.image_bytes_max().await?;
    let check = |upload: &MultipartUpload, bytes: u64| match upload {
        MultipartUpload { finished: Some(_), .. } => Err(no_such_upload()),
        _ if upload.bytes_without(number) + bytes > bytes_max => Err(spool::too_large(bytes_max).into()),
        _ if upload.parts.len() >= PARTS_MAX && !upload.parts.contains_key(&number) => {
            Err(S3Error::bad("EntityTooSmall", format!("an upload has at most {PARTS_MAX} parts: make them larger")))
        }
        _ => Ok(()),
    };
    let _held = uploads.with(id, &target, |upload| check(upload, 0).map(|()| upload.hold()))?;
    let permit = uploads.reserve_part()?;
    let wanted = uploads.with(id, &target, |upload| Ok(upload.checksum.clone().map(|checksum| checksum.algorithm)))?;
    let (bytes, sums) = payload::spool(&request, body, bytes_max, wanted.as_deref()).await?;
    request.check_sending().await?;
    let mut headers = put::confirm(&request, &sums);
    if let Some(algorithm) = &wanted {
        checksums::add_header(&mut headers, algorithm, &sums[algorithm]);
    }
    let part = Arc::new(UploadedPart { bytes, sums, arrived_at: now(), _permit: permit });
    uploads.with(id, &target, |upload| {
        check(upload, part.bytes.fingerprint.length).map(|()| upload.parts.insert(number, part))
    })?;
    Ok(headers.into_response())
}

pub async fn list_parts(request: &S3Request, id: &str) -> Result<Response, S3Error> {
    request.check_parameters(&["uploadId", "max-parts", "part-number-marker"])?;
    let after = request.number("part-number-marker")?.unwrap_or(0);
    let count = request.number("max-parts")?.unwrap_or(usize::MAX).min(1000);
    request.s3.uploads.with(id, &admitted_target(request).await?, |upload| {
        let mut xml = Xml::new("ListPartsResult");
        let mut parts = upload.parts.iter().filter(|(number, _)| usize::from(**number) > after);
        let mut last = after;
        for (&number, part) in parts.by_ref().take(count) {
            let etag = format!("\"{}\"", hex::encode(&part.sums["md5"]));
            let bytes = part.bytes.fingerprint.length;
            xml.group("Part", |xml| {
                if let Some(UploadChecksum { algorithm, .. }) = &upload.checksum {
                    xml.add(&checksums::element(algorithm), checksums::text_of(&part.sums[algorithm]));
                }
                xml.add("PartNumber", number)
                    .add("LastModified", format_time(part.arrived_at))
                    .add("ETag", etag)
                    .add("Size", bytes)
            });
            last = number.into();
        }
        xml.add("Bucket", &request.bucket).add("Key", &request.key).add("UploadId", id).add("MaxParts", count);
        xml.add_client("Initiator", request.sender()).add_client("Owner", request.sender());
        xml.add("StorageClass", "STANDARD").add("PartNumberMarker", after);
        if let Some(checksum) = &upload.checksum {
            checksum.write(&mut xml);
        }
        Ok(xml.add("NextPartNumberMarker", last).add("IsTruncated", parts.next().is_some()).finish())
    })
}

pub async fn complete(request: S3Request, id: &str, body: Body) -> Result<Response, S3Error> {
    request.check_parameters(&["uploadId"])?;
    put::check_supported_headers(&request)?;
    let uploads = &request.s3.uploads;
    let target = admitted_target(&request).await?;
    let _held = uploads.with(id, &target, |upload| Ok(upload.hold()))?;
    let listed: CompleteBody = payload::document(&request, body, ChecksumScope::Object).await?;
    request.check_sending().await?;
    let upload = uploads.with(id, &target, |upload| Ok(upload.clone()))?;
    let CompletedUpload { etag, checksum, sum, .. } = match upload.finished {
        Some(finished) if finished.listed == listed.hash() => finished,
        Some(_) => return Err(no_such_upload()),
        None => {
            let finished = send(&request, upload, &listed).await?;
            // If it was aborted meanwhile, it is accepted all the same.
            let _ = uploads.with(id, &target, |upload| {
                upload.finished = Some(finished.clone());
                Ok(std::mem::take(&mut upload.parts))
            });
            finished
        }
    };
    let mut xml = Xml::new("CompleteMultipartUploadResult");
    xml.add("Location", request.location()).add("Bucket", &request.bucket).add("Key", &request.key);
    xml.add(&checksums::element(&checksum.algorithm), sum).add("ChecksumType", checksum.kind());
    Ok(xml.add("ETag", format!("\"{etag}\"")).finish())
}

async fn send(request: &S3Request, upload: MultipartUpload, listed: &CompleteBody) -> Result<CompletedUpload, S3Error> {
    let joined = Arc::new(JoinedParts(choose(listed, &upload.parts)?));
    let count = joined.0.len();
    let etag = format!("{}-{count}", hex::encode(joined.sum_of_sums("md5")?.expect("each part has one")));
    let verified = check_whole(request, &joined).await?;
    let checksum =
        upload.checksum.or(verified).unwrap_or(UploadChecksum { algorithm: STORED.to_owned(), is_composite: false });
    let sum = match joined.sum_of_sums(&checksum.algorithm)? {
        Some(sum) if checksum.is_composite => format!("{}-{count}", checksums::text_of(&sum)),
        _ => joined.sum_of_bytes(&checksum.algorithm).await?,
    };
    put::send(request, upload.details, SpooledImage { fingerprint: joined.fingerprint(), source: joined }, &etag)
        .await?;
    Ok(CompletedUpload { listed: listed.hash(), etag, checksum, sum })
}

pub async fn abort(request: &S3Request, id: &str) -> Result<Response, S3Error> {
    request.check_parameters(&["uploadId"])?;
    let target = admitted_target(request).await?;
    request.s3.uploads.with(
        id,
        &target,
        |upload| if upload.finished.is_some() { Err(no_such_upload()) } else { Ok(()) },
    )?;
    request.s3.uploads.table.remove(id);
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// The client, bucket and key by which an upload is found. Fails unless the client may still send.
async fn admitted_target(request: &S3Request) -> Result<UploadTarget, S3Error> {
    request.check_sending().await?;
    Ok(UploadTarget { owner: request.owner.clone(), bucket: request.bucket.clone(), key: request.key.clone() })
}

fn choose(listed: &CompleteBody, parts: &BTreeMap<u16, Arc<UploadedPart>>) -> Result<Vec<Arc<UploadedPart>>, S3Error> {
    let mut chosen = Vec::new();
    let mut last = 0;
    for fields in &listed.parts {
        let number = fields.get("PartNumber").and_then(|text| text.trim().parse::<u16>().ok());
        let number = number.ok_or_else(|| S3Error::bad("MalformedXML", "a part has no number"))?;
        if number <= std::mem::replace(&mut last, number) {
            return Err(S3Error::bad("InvalidPartOrder", "the numbers of the parts must ascend"));
        }
        let is_meant = |part: &&Arc<UploadedPart>| {
            let mut claims = fields
                .iter()
                .filter(|(_, claim)| !claim.is_empty())
                .filter_map(|(name, claim)| Some((name.strip_prefix("Checksum")?.to_lowercase(), claim)));
            fields.get("ETag").is_some_and(|etag| etag.trim().trim_matches('"') == hex::encode(&part.sums["md5"]))
                && claims.all(|(algorithm, claim)| {
                    part.sums.get(&algorithm).is_some_and(|sum| checksums::text_of(sum) == *claim)
                })
        };
        let wrong =
            || S3Error::bad("InvalidPart", format!("part {number} was not uploaded with that ETag and checksum"));
        chosen.push(parts.get(&number).filter(is_meant).ok_or_else(wrong)?.clone());
    }
    if chosen.is_empty() { Err(S3Error::bad("MalformedXML", "no part is named")) } else { Ok(chosen) }
}

/// Verifies the whole object's checksum, which covers either all bytes or the parts' checksums. Returns the kind that
/// the request has.
async fn check_whole(request: &S3Request, joined: &Arc<JoinedParts>) -> Result<Option<UploadChecksum>, S3Error> {
    if request.header("x-amz-mp-object-size")?.is_some_and(|bytes| bytes.parse() != Ok(joined.length())) {
        return Err(S3Error::bad("InvalidRequest", "the parts do not have the size that x-amz-mp-object-size names"));
    }
    let mut verified = None;
    for name in request.head.headers.keys() {
        let Some(algorithm) = checksums::named_by(name.as_str()) else { continue };
        let claim = request.header(name.as_str())?.and_then(|claim| claim.split('-').next()).unwrap_or_default();
        let is_composite = joined.sum_of_sums(algorithm)?.is_some_and(|sum| checksums::text_of(&sum) == claim);
        if !is_composite && joined.sum_of_bytes(algorithm).await? != claim {
            return Err(checksums::wrong(algorithm));
        }
        verified = Some(UploadChecksum { algorithm: algorithm.to_owned(), is_composite });
    }
    Ok(verified)
}

impl CompleteBody {
    /// Equal for lists that name the same bytes.
    fn hash(&self) -> u128 {
        let etags = self.parts.iter().map(|fields| fields.get("ETag").map_or("", |etag| etag.trim().trim_matches('"')));
        session_key("", &etags.collect::<Vec<_>>().join(","))
    }
}

impl JoinedParts {
    fn fingerprint(&self) -> Fingerprint {
        let parts = self.0.iter().map(|part| part.bytes.fingerprint);
        let checksum = parts.fold(CRC64_EMPTY, |sum, part| crc64_combine(sum, part.checksum, part.length));
        Fingerprint { length: self.length(), checksum }
    }

    /// The composite checksum: that of the parts' checksums. `None` if a part came without one.
    fn sum_of_sums(&self, algorithm: &str) -> Result<Option<Vec<u8>>, S3Error> {
        let mut sum = checksums::begin(algorithm)?;
        for part in &self.0 {
            let Some(own) = part.sums.get(algorithm) else { return Ok(None) };
            sum.update(own);
        }
        Ok(Some(sum.finish()))
    }

    /// The checksum of all bytes, in base64.
    async fn sum_of_bytes(self: &Arc<JoinedParts>, algorithm: &str) -> Result<String, S3Error> {
        if algorithm == STORED {
            return Ok(checksums::text_of(&checksums::stored(self.fingerprint())));
        }
        let sum = checksums::begin(algorithm)?;
        let joined = self.clone();
        Ok(checksums::text_of(&offload(move || joined.sum(sum)).await?.map_err(spool::no_space)?))
    }

    /// Feeds all bytes into `sum`. May block.
    fn sum(&self, mut sum: RunningChecksum) -> io::Result<Vec<u8>> {
        let mut buffer = vec![0; CHUNK_BYTES_MAX];
        let length = self.length();
        for offset in (0..length).step_by(CHUNK_BYTES_MAX) {
            let piece = &mut buffer[..CHUNK_BYTES_MAX.min((length - offset) as usize)];
            self.read_at(offset, piece)?;
            sum.update(piece);
        }
        Ok(sum.finish())
    }
}

impl ImageSource for JoinedParts {
    fn length(&self) -> u64 {
        self.0.iter().map(|part| part.bytes.fingerprint.length).sum()
    }

    fn read_at(&self, mut offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        for SpooledImage { fingerprint, source } in self.0.iter().map(|part| &part.bytes) {
            let count = buffer.len().min(fingerprint.length.saturating_sub(offset) as usize);
            if let Some(piece) = buffer.split_off_mut(..count).filter(|piece| !piece.is_empty()) {
                source.read_at(offset, piece)?;
            }
            offset = offset.saturating_sub(fingerprint.length);
        }
        if buffer.is_empty() { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}
