//! Uploads in parts. They wait at the gateway where they began, and become one image when they are complete.
//!
//! The cluster does not see these requests, so each checks its key's rights. One with a body checks them again after
//! that, since the client decides how long it takes.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use client::ImageSource;
use proto::checksum::{CRC64_EMPTY, crc64_combine, session_key};
use proto::ids::Fingerprint;
use proto::limits::CHUNK_BYTES_MAX;
use serde::Deserialize;

use super::call::Call;
use super::fault::Fault;
use super::payload::{self, Checksums};
use super::put;
use super::sums::{self, COMPOSITE, FULL_OBJECT, STORED, TYPE_HEADER};
use super::uploads::{Checksum, Finished, Part, Subject, Upload, no_such_upload};
use super::xml::{Xml, moment, now_ms};
use crate::shared::checksums::Sum;
use crate::shared::offload::offload;
use crate::shared::spool::{self, Spooled};

const ALGORITHM_HEADER: &str = "x-amz-checksum-algorithm";
const NUMBER_MAX: u16 = 10_000;
/// Of one upload. S3 wants parts of 5 MiB, so the largest image needs 205.
const PARTS_MAX: usize = 1024;

#[derive(Deserialize)]
struct Completion {
    /// Each with its `PartNumber`, its `ETag`, and perhaps checksums.
    #[serde(rename = "Part", default)]
    parts: Vec<BTreeMap<String, String>>,
}

/// The parts, one after the other.
struct Joined(Vec<Arc<Part>>);

pub async fn begin(call: Call) -> Result<Response, Fault> {
    call.takes_only(&["uploads"])?;
    let details = put::details_of(&call)?;
    call.slip().await?; // Fails if the image would be refused for its sender or receiver.
    put::check_not_sealed(&call).await?;
    let checksum = checksum_of(&call)?;
    let headers = checksum.as_ref().map(|checksum| {
        [(ALGORITHM_HEADER, checksum.algorithm.to_uppercase()), (TYPE_HEADER, checksum.kind().to_owned())]
    });
    let id = call.s3.uploads.begin(admitted_subject(&call).await?, details, checksum)?;
    let mut xml = Xml::new("InitiateMultipartUploadResult");
    Ok((headers, xml.add("Bucket", &call.bucket).add("Key", &call.key).add("UploadId", id).finish()).into_response())
}

/// The one that a new upload asks for.
fn checksum_of(call: &Call) -> Result<Option<Checksum>, Fault> {
    let Some(algorithm) = call.header(ALGORITHM_HEADER)?.map(str::to_lowercase) else { return Ok(None) };
    sums::begin(&algorithm)?;
    let is_composite = match call.header(TYPE_HEADER)? {
        None => algorithm != STORED,
        Some(COMPOSITE) => true,
        Some(FULL_OBJECT) => false,
        Some(_) => return Err(Fault::invalid(format!("{TYPE_HEADER} must be {COMPOSITE} or {FULL_OBJECT}"))),
    };
    Ok(Some(Checksum { algorithm, is_composite }))
}

pub async fn add_part(call: Call, id: &str, body: Body) -> Result<Response, Fault> {
    call.takes_only(&["uploadId", "partNumber"])?;
    put::check_wishes(&call)?;
    let number = call
        .number("partNumber")?
        .and_then(|number| u16::try_from(number).ok())
        .filter(|number| (1..=NUMBER_MAX).contains(number));
    let number = number.ok_or_else(|| Fault::invalid(format!("partNumber must be 1 to {NUMBER_MAX}")))?;
    let uploads = &call.s3.uploads;
    let subject = admitted_subject(&call).await?;
    let bytes_max = call.caller.image_bytes_max().await?;
    let check = |upload: &Upload, bytes: u64| match upload {
        Upload { finished: Some(_), .. } => Err(no_such_upload()),
        _ if upload.bytes_without(number) + bytes > bytes_max => Err(spool::too_large(bytes_max).into()),
        _ if upload.parts.len() >= PARTS_MAX && !upload.parts.contains_key(&number) => {
            Err(Fault::bad("EntityTooSmall", format!("an upload has at most {PARTS_MAX} parts: make them larger")))
        }
        _ => Ok(()),
    };
    let _held = uploads.with(id, &subject, |upload| check(upload, 0).map(|()| upload.hold()))?;
    let room = uploads.room_for_part()?;
    let wanted = uploads.with(id, &subject, |upload| Ok(upload.checksum.clone().map(|checksum| checksum.algorithm)))?;
    let (bytes, sums) = payload::spool(&call, body, bytes_max, wanted.as_deref()).await?;
    call.check_sending().await?;
    let mut headers = put::confirm(&call, &sums);
    wanted.iter().for_each(|algorithm| sums::add_header(&mut headers, algorithm, &sums[algorithm]));
    let part = Arc::new(Part { bytes, sums, arrived_ms: now_ms(), _room: room });
    uploads.with(id, &subject, |upload| {
        check(upload, part.bytes.fingerprint.length).map(|()| upload.parts.insert(number, part))
    })?;
    Ok(headers.into_response())
}

pub async fn list_parts(call: &Call, id: &str) -> Result<Response, Fault> {
    call.takes_only(&["uploadId", "max-parts", "part-number-marker"])?;
    let (after, count) =
        (call.number("part-number-marker")?.unwrap_or(0), call.number("max-parts")?.unwrap_or(usize::MAX).min(1000));
    call.s3.uploads.with(id, &admitted_subject(call).await?, |upload| {
        let (mut xml, mut parts) =
            (Xml::new("ListPartsResult"), upload.parts.iter().filter(|(number, _)| usize::from(**number) > after));
        let mut last = after;
        for (&number, part) in parts.by_ref().take(count) {
            let (etag, bytes) = (format!("\"{}\"", hex::encode(&part.sums["md5"])), part.bytes.fingerprint.length);
            xml.group("Part", |xml| {
                if let Some(Checksum { algorithm, .. }) = &upload.checksum {
                    xml.add(&sums::element(algorithm), sums::text_of(&part.sums[algorithm]));
                }
                xml.add("PartNumber", number)
                    .add("LastModified", moment(part.arrived_ms))
                    .add("ETag", etag)
                    .add("Size", bytes)
            });
            last = number.into();
        }
        xml.add("Bucket", &call.bucket).add("Key", &call.key).add("UploadId", id).add("MaxParts", count);
        xml.add_client("Initiator", call.sender()).add_client("Owner", call.sender());
        xml.add("StorageClass", "STANDARD").add("PartNumberMarker", after);
        upload.checksum.iter().fold(&mut xml, |xml, checksum| checksum.write(xml));
        Ok(xml.add("NextPartNumberMarker", last).add("IsTruncated", parts.next().is_some()).finish())
    })
}

pub async fn complete(call: Call, id: &str, body: Body) -> Result<Response, Fault> {
    call.takes_only(&["uploadId"])?;
    put::check_wishes(&call)?;
    let uploads = &call.s3.uploads;
    let subject = admitted_subject(&call).await?;
    let _held = uploads.with(id, &subject, |upload| Ok(upload.hold()))?;
    let listed: Completion = payload::document(&call, body, Checksums::OfObject).await?;
    call.check_sending().await?;
    let upload = uploads.with(id, &subject, |upload| Ok(upload.clone()))?;
    let Finished { etag, checksum, sum, .. } = match upload.finished {
        Some(finished) if finished.listed == listed.hash() => finished,
        Some(_) => return Err(no_such_upload()),
        None => {
            let finished = send(&call, upload, &listed).await?;
            // If it was aborted meanwhile, it is accepted all the same.
            let _ = uploads.with(id, &subject, |upload| {
                upload.finished = Some(finished.clone());
                Ok(std::mem::take(&mut upload.parts))
            });
            finished
        }
    };
    let mut xml = Xml::new("CompleteMultipartUploadResult");
    xml.add("Location", call.location()).add("Bucket", &call.bucket).add("Key", &call.key);
    xml.add(&sums::element(&checksum.algorithm), sum).add("ChecksumType", checksum.kind());
    Ok(xml.add("ETag", format!("\"{etag}\"")).finish())
}

async fn send(call: &Call, upload: Upload, listed: &Completion) -> Result<Finished, Fault> {
    let joined = Arc::new(Joined(choose(listed, &upload.parts)?));
    let count = joined.0.len();
    let etag = format!("{}-{count}", hex::encode(joined.sum_of_sums("md5")?.expect("each part has one")));
    let verified = check_whole(call, &joined).await?;
    let checksum =
        upload.checksum.or(verified).unwrap_or(Checksum { algorithm: STORED.to_owned(), is_composite: false });
    let sum = match joined.sum_of_sums(&checksum.algorithm)? {
        Some(sum) if checksum.is_composite => format!("{}-{count}", sums::text_of(&sum)),
        _ => joined.sum_of_bytes(&checksum.algorithm).await?,
    };
    put::send(call, upload.details, Spooled { fingerprint: joined.fingerprint(), source: joined }, &etag).await?;
    Ok(Finished { listed: listed.hash(), etag, checksum, sum })
}

pub async fn abort(call: &Call, id: &str) -> Result<Response, Fault> {
    call.takes_only(&["uploadId"])?;
    let subject = admitted_subject(call).await?;
    call.s3.uploads.with(
        id,
        &subject,
        |upload| if upload.finished.is_some() { Err(no_such_upload()) } else { Ok(()) },
    )?;
    call.s3.uploads.table.remove(id);
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// What an upload is found by, if the key may still send it.
async fn admitted_subject(call: &Call) -> Result<Subject, Fault> {
    call.check_sending().await?;
    Ok((call.owner.clone(), call.bucket.clone(), call.key.clone()))
}

fn choose(listed: &Completion, parts: &BTreeMap<u16, Arc<Part>>) -> Result<Vec<Arc<Part>>, Fault> {
    let (mut chosen, mut last) = (Vec::new(), 0);
    for fields in &listed.parts {
        let number = fields.get("PartNumber").and_then(|text| text.trim().parse::<u16>().ok());
        let number = number.ok_or_else(|| Fault::bad("MalformedXML", "a part has no number"))?;
        if number <= std::mem::replace(&mut last, number) {
            return Err(Fault::bad("InvalidPartOrder", "the numbers of the parts must ascend"));
        }
        let is_meant = |part: &&Arc<Part>| {
            let mut claims = fields
                .iter()
                .filter(|(_, claim)| !claim.is_empty())
                .filter_map(|(name, claim)| Some((name.strip_prefix("Checksum")?.to_lowercase(), claim)));
            fields.get("ETag").is_some_and(|etag| etag.trim().trim_matches('"') == hex::encode(&part.sums["md5"]))
                && claims
                    .all(|(algorithm, claim)| part.sums.get(&algorithm).is_some_and(|sum| sums::text_of(sum) == *claim))
        };
        let wrong = || Fault::bad("InvalidPart", format!("part {number} was not uploaded with that ETag and checksum"));
        chosen.push(parts.get(&number).filter(is_meant).ok_or_else(wrong)?.clone());
    }
    if chosen.is_empty() { Err(Fault::bad("MalformedXML", "no part is named")) } else { Ok(chosen) }
}

/// A checksum of the whole may be that of all bytes, or that of the parts' checksums. Returns which the request has.
async fn check_whole(call: &Call, joined: &Arc<Joined>) -> Result<Option<Checksum>, Fault> {
    if call.header("x-amz-mp-object-size")?.is_some_and(|bytes| bytes.parse() != Ok(joined.length())) {
        return Err(Fault::bad("InvalidRequest", "the parts do not have the size that x-amz-mp-object-size names"));
    }
    let mut verified = None;
    for name in call.head.headers.keys() {
        let Some(algorithm) = sums::named_by(name.as_str()) else { continue };
        let claim = call.header(name.as_str())?.and_then(|claim| claim.split('-').next()).unwrap_or_default();
        let is_composite = joined.sum_of_sums(algorithm)?.is_some_and(|sum| sums::text_of(&sum) == claim);
        if !is_composite && joined.sum_of_bytes(algorithm).await? != claim {
            return Err(sums::wrong(algorithm));
        }
        verified = Some(Checksum { algorithm: algorithm.to_owned(), is_composite });
    }
    Ok(verified)
}

impl Completion {
    /// Equal for lists that name the same bytes.
    fn hash(&self) -> u128 {
        let etags = self.parts.iter().map(|fields| fields.get("ETag").map_or("", |etag| etag.trim().trim_matches('"')));
        session_key("", &etags.collect::<Vec<_>>().join(","))
    }
}

impl Joined {
    fn fingerprint(&self) -> Fingerprint {
        let parts = self.0.iter().map(|part| part.bytes.fingerprint);
        let checksum = parts.fold(CRC64_EMPTY, |sum, part| crc64_combine(sum, part.checksum, part.length));
        Fingerprint { length: self.length(), checksum }
    }

    /// `None` if a part came without one.
    fn sum_of_sums(&self, algorithm: &str) -> Result<Option<Vec<u8>>, Fault> {
        let mut sum = sums::begin(algorithm)?;
        Ok(self
            .0
            .iter()
            .try_for_each(|part| part.sums.get(algorithm).map(|own| sum.update(own)))
            .map(|()| sum.finish()))
    }

    /// In base64.
    async fn sum_of_bytes(self: &Arc<Joined>, algorithm: &str) -> Result<String, Fault> {
        if algorithm == STORED {
            return Ok(sums::text_of(&sums::stored(self.fingerprint())));
        }
        let sum = sums::begin(algorithm)?;
        let joined = self.clone();
        Ok(sums::text_of(&offload(move || joined.sum(sum)).await?.map_err(spool::no_room)?))
    }

    /// May block.
    fn sum(&self, mut sum: Sum) -> io::Result<Vec<u8>> {
        let (mut buffer, length) = (vec![0; CHUNK_BYTES_MAX], self.length());
        for offset in (0..length).step_by(CHUNK_BYTES_MAX) {
            let piece = &mut buffer[..CHUNK_BYTES_MAX.min((length - offset) as usize)];
            self.read_at(offset, piece)?;
            sum.update(piece);
        }
        Ok(sum.finish())
    }
}

impl ImageSource for Joined {
    fn length(&self) -> u64 {
        self.0.iter().map(|part| part.bytes.fingerprint.length).sum()
    }

    fn read_at(&self, mut offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        for Spooled { fingerprint, source } in self.0.iter().map(|part| &part.bytes) {
            let count = buffer.len().min(fingerprint.length.saturating_sub(offset) as usize);
            if let Some(piece) = buffer.split_off_mut(..count).filter(|piece| !piece.is_empty()) {
                source.read_at(offset, piece)?;
            }
            offset = offset.saturating_sub(fingerprint.length);
        }
        if buffer.is_empty() { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}
