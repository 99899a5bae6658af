//! Sends archived images to a cluster, in order and each once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use archive::{Archive, IndexRow, ObjectName, in_parallel};
use heliograph::{
    Client, ClientError, Description, Image, MemorySource, Options, PendingImage, Recalled, SendError, Sender,
};
use proto::name::check_receiver;
use proto::reasons::Reason;
use proto::refusal::Refusal;
use proto::timelines::TimelinePosition;
use serde_json::json;

use super::request::ReplayOptions;
use crate::access::connect;
use crate::error::{Error, ErrorKind, ReplayError};
use crate::observer::{Notice, TaskObserver};
use crate::routing::routes;
use crate::text::details;

/// The limit of a batch in memory, unless one image is larger.
const IMAGES_MAX: usize = 64;
const BYTES_MAX: u64 = 32 << 20;
const FULL_PAUSE: Duration = Duration::from_millis(200);

/// What has become of an image.
#[derive(Clone, Copy)]
pub enum UploadOutcome {
    Sent,
    /// An earlier run has sent it.
    Earlier,
    Missing,
    /// A later run can send it, once the user has removed the obstacle.
    Postponed(ErrorKind),
}

struct PendingUpload {
    object: ObjectName,
    key: String,
    image: Image,
}

pub struct ArchiveUploader<'a> {
    request: &'a ReplayOptions<'a>,
    archive: &'a Archive,
    options: Options,
    name: String,
    receivers: &'a [String],
    destination: String,
    /// Whether the receivers are sealed.
    are_sealed: bool,
    /// The private keys of each pool.
    keys: BTreeMap<String, seal::Keys>,
    sender: Option<Sender>,
    pasts: Vec<TimelinePosition>,
    has_waited: bool,
}

impl<'a> ArchiveUploader<'a> {
    /// Checks the receivers.
    pub fn new(
        request: &'a ReplayOptions<'a>,
        archive: &'a Archive,
        client: &mut Client,
        receivers: &'a [String],
    ) -> Result<ArchiveUploader<'a>, Error> {
        let name = request.sender()?;
        let mut inboxes = Vec::new();
        for name in receivers {
            check_receiver(name).map_err(|reason| ClientError::NameInvalid { name: name.clone(), reason })?;
            if routes::lookup(client, name)?.is_some() {
                request.observer.on_notice(Notice::FollowsRoute { receiver: name });
            }
            match client.inbox(name) {
                Err(ClientError::Refused { refusal: Refusal::NotPermitted, .. }) => {} // The key may only send there.
                found => inboxes.push(found?.inbox.0),
            }
        }
        connect::seal_key_file(request.seal_key, &name)?;
        Ok(ArchiveUploader {
            request,
            archive,
            are_sealed: client.seals(receivers)?.iter().all(|seal| !seal.is_empty()),
            options: Options { cluster: client.cluster(), ..connect::options(request.nodes)? },
            destination: json!([client.cluster().to_string(), name, receivers, inboxes]).to_string(),
            name,
            receivers,
            keys: BTreeMap::new(),
            sender: None,
            pasts: Vec::new(),
            has_waited: false,
        })
    }

    /// Identifies cluster, sender and receivers. An inbox that is registered again has got nothing yet.
    pub fn destination(&self) -> &str {
        &self.destination
    }

    /// The positions in the cluster's log on which the outcomes since the last call depend.
    pub fn pasts(&mut self) -> Vec<TimelinePosition> {
        std::mem::take(&mut self.pasts)
    }

    /// Sends the first rows, and returns their outcomes in order. It waits for a full receiver.
    pub fn send_some(
        &mut self,
        key: &str,
        rows: &mut &[IndexRow],
        progress: &dyn TaskObserver,
    ) -> Result<Vec<UploadOutcome>, Error> {
        let mut bytes = 0;
        let fits = |row: &&IndexRow| {
            bytes += row.bytes;
            bytes <= BYTES_MAX
        };
        let count = rows.iter().take(IMAGES_MAX).take_while(fits).count().max(1);
        let some = rows.split_off(..count).expect("the caller has some");
        let archive = self.archive;
        let mut outcomes = Vec::new();
        let mut images = Vec::new();
        for (row, read) in some.iter().zip(in_parallel(some, |row| download(archive, row))?) {
            let is_missing = matches!(read, Err(archive::Error::Missing(_)));
            match read.map_err(Error::from).and_then(|bytes| self.image_of(row, bytes)) {
                Ok(image) => {
                    let key = format!("replay {key} {} {}", self.destination, row.object);
                    images.push(PendingUpload { object: row.object, key, image });
                    outcomes.push(None);
                }
                Err(error) if matches!(error.kind(), ErrorKind::Damaged | ErrorKind::Sealed) => {
                    progress.on_notice(Notice::ImageSkipped { cause: &error });
                    outcomes.push(Some(if is_missing {
                        UploadOutcome::Missing
                    } else {
                        UploadOutcome::Postponed(error.kind())
                    }));
                }
                Err(error) => return Err(error),
            }
        }
        let mut sent = self.send_all(&images, progress)?.into_iter();
        Ok(outcomes.into_iter().filter_map(|outcome| outcome.or_else(|| sent.next())).collect())
    }

    fn send_all(&mut self, images: &[PendingUpload], progress: &dyn TaskObserver) -> Result<Vec<UploadOutcome>, Error> {
        let mut outcomes = Vec::new();
        let mut progressed_at = Instant::now();
        let mut window = IMAGES_MAX;
        while let done = outcomes.len()
            && done < images.len()
        {
            let sender = self.sender.take().map_or_else(|| Sender::connect(self.options.clone(), &self.name), Ok)?;
            sender.halt_at_temporary_refusal();
            let sent = attempt(&sender, &images[done..images.len().min(done + window)], &mut outcomes, progress);
            window = (2 * (outcomes.len() - done)).max(1);
            if outcomes.len() > done {
                progressed_at = Instant::now();
                self.pasts.extend(sender.pasts());
            }
            let Err(stall) = sent.map_err(Error::from) else {
                self.sender = Some(sender);
                continue;
            };
            if stall.kind() != ErrorKind::NoSpace || progressed_at.elapsed().as_secs() >= self.request.nodes.timeout {
                return Err(stall);
            }
            if !std::mem::replace(&mut self.has_waited, true) {
                progress.on_notice(Notice::WaitingForSpace { cause: &stall });
            }
            thread::sleep(FULL_PAUSE);
        }
        Ok(outcomes)
    }

    fn image_of(&mut self, row: &IndexRow, bytes: Vec<u8>) -> Result<Image, Error> {
        let is_sealed = row.is_sealed() && bytes.starts_with(seal::MAGIC);
        let (bytes, description) = if is_sealed { self.unseal(row, &bytes)? } else { (bytes, row.description.clone()) };
        let origin = description.details().origin().unwrap_or(&row.sender);
        let details = description.details().clone().with_origin(origin);
        let description =
            details.and_then(|details| Description::new(description.name(), details)).unwrap_or(description);
        Ok(Image::new(Arc::new(MemorySource(Arc::new(bytes)))).description(description).to(self.receivers))
    }

    /// Decrypts a sealed image. The sender seals it again, for the keys that its receivers have now.
    fn unseal(&mut self, row: &IndexRow, sealed: &[u8]) -> Result<(Vec<u8>, Description), Error> {
        let object = row.object.to_string();
        if !self.are_sealed {
            return Err(ReplayError::ReceiversNotSealed { object }.into());
        }
        if !self.keys.contains_key(&row.pool) {
            let file = connect::seal_key_file(self.request.seal_key, &row.pool)?;
            let Some(file) = file.filter(|path| path.exists()) else {
                return Err(ReplayError::NoSealKey { object }.into());
            };
            self.keys.insert(row.pool.clone(), connect::seal_keys(&file)?);
        }
        let mut bytes = Vec::new();
        let inside = seal::open_with(&self.keys[&row.pool], sealed, &mut bytes);
        let inside = inside.map_err(|error| ReplayError::Unopened { object, error })?;
        Ok((bytes, details::unsealed(&row.description, inside)))
    }
}

/// Downloads an image. The inner error concerns only this image.
fn download(archive: &Archive, row: &IndexRow) -> Result<Result<Vec<u8>, archive::Error>, archive::Error> {
    let mut bytes = Vec::new();
    let read = archive.read(row, |piece| {
        bytes.extend_from_slice(piece);
        Ok::<(), archive::Error>(())
    });
    match read {
        Err(error) if !error.concerns_one_object() => Err(error),
        read => Ok(read.map(|()| bytes)),
    }
}

/// Adds the outcomes up to the first error that later images would meet, too.
fn attempt(
    sender: &Sender,
    images: &[PendingUpload],
    outcomes: &mut Vec<UploadOutcome>,
    progress: &dyn TaskObserver,
) -> Result<(), SendError> {
    let keys = images.iter().map(|upload| sender.open_key(&upload.key)).collect::<Result<Vec<_>, _>>()?;
    let mut started = Vec::new();
    let starting = keys.into_iter().zip(images).try_for_each(|(key, PendingUpload { image, .. })| {
        let key = key.wait()?;
        let pending = sender.recall(key, image).and_then(|recalled| match recalled {
            Recalled::Nothing => sender.start(image.clone().under(key)).map(Some),
            // The key names the object. So other bytes are the same image, sealed on another machine.
            Recalled::Accepted(_) | Recalled::Other => Ok(None),
        });
        match pending {
            Err(error) if !concerns_one_image(&error) => return Err(error),
            pending => started.push(pending),
        }
        Ok(())
    });
    for (pending, upload) in started.into_iter().zip(images) {
        outcomes.push(match pending.and_then(|pending| pending.map(PendingImage::wait).transpose()) {
            Ok(Some(_)) => UploadOutcome::Sent,
            Ok(None) => UploadOutcome::Earlier,
            Err(error) if concerns_one_image(&error) => {
                progress.on_notice(Notice::ImageRefused { object: &upload.object.to_string(), cause: &error });
                UploadOutcome::Postponed(ErrorKind::Refused)
            }
            Err(error) => return Err(error),
        });
    }
    starting
}

// If an image is too large, or matches no rule of a route, the others are still sent. Once the cause is removed, the
// same command sends that image.
fn concerns_one_image(error: &SendError) -> bool {
    matches!(error, SendError::Refused { refusal: Refusal::ImageTooLarge, .. })
        || error.reason() == Some(Reason::Unrouted)
}
