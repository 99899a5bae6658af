//! An archive's store in an S3 bucket.
//!
//! An upload counts once the store has returned its checksum, or lists its name and size. A deletion counts once the
//! store has named the object in its answer, or no longer lists it. So with checksums, proof costs no request.
//! Without them, it costs about one listing for each call.

// With checksums, as on MinIO, a batch takes one request for each image and four more. Without them, as on SeaweedFS,
// it takes about two further listings.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::ready;
use std::ops::{ControlFlow, Range};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{iter, thread};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use heliograph::working::worker::content_type_of;
use object_store::aws::{AmazonS3, AmazonS3ConfigKey, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{
    Attribute, ClientConfigKey, GetOptions, GetResult, ListResult, ObjectMeta, ObjectStore, ObjectStoreExt, PutOptions,
    PutResult, RetryConfig,
};
use tokio::runtime::Runtime;

use super::connector::BucketConnector;
use super::failures::{self, FailedResponse, FailureClass, StoreVerb, root_cause};
use super::requests::{ArchiveStore, ListedObject, NewObject};
use super::response_validator::ChecksumReturned;
use super::settings;
use super::upload_limiter::UploadLimiter;
use crate::error::Error;
use crate::names::{IMAGES, MARKER};

/// The concurrent uploads of one call.
const UPLOADS_MAX: usize = 8;
/// The most objects that one bulk deletion of S3 accepts.
const DELETIONS_MAX: usize = 1000;
/// The estimated bytes for each deleted object, in the request and its response together.
const DELETION_BYTES: u64 = 512;
/// The pause before a retry doubles, from the first to the last.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_millis(3200);
/// A refused request for an image is repeated at once, since only a failure that lasts may be blamed on the image.
const IMAGE_REPEATS: usize = 3;
/// A listing asks for this many entries for each wanted object, since other jobs write theirs in between.
const ENTRIES_PER_NAME: usize = 4;
const ENTRIES_MAX: usize = 1000;

pub struct Bucket {
    /// Has a read timeout, which ends a request whose response stalls.
    reader: AmazonS3,
    /// Has no read timeout: `limiter` decides when to give up.
    writer: AmazonS3,
    checksum_writer: AmazonS3,
    /// Known from the first upload that succeeds.
    takes_checksums: OnceLock<bool>,
    deletes_in_bulk: bool,
    limiter: UploadLimiter,
    runtime: Runtime,
    name: String,
    server: String,
    /// Empty, or with a slash at its end.
    prefix: String,
    has_versions: AtomicBool,
}

impl Bucket {
    /// Sends no request.
    pub fn new(name: &str, prefix: &str, timeout: Duration) -> Result<Bucket, Error> {
        #[allow(deprecated, reason = "its successor needs more than `cc` to build")]
        let _ = rustls::crypto::ring::default_provider().install_default(); // It fails if that was done before.
        let variables = std::env::vars_os();
        let (builder, server) = settings::builder(
            variables.filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?))),
        )?;
        let unusable = |error: &dyn std::error::Error| {
            let cause = root_cause(error);
            Error::Setting(format!("cannot use {server}: {cause}; check the variables AWS_* and SSL_CERT_FILE"))
        };
        // The library would not retry a request that has taken long.
        let mut builder =
            builder.with_bucket_name(name).with_retry(RetryConfig { max_retries: 0, ..Default::default() });
        // The library's own HTTP client fetches the credentials, and nothing else.
        for key in [ClientConfigKey::ConnectTimeout, ClientConfigKey::ReadTimeout] {
            builder = builder.with_config(AmazonS3ConfigKey::Client(key), format!("{}s", timeout.as_secs()));
        }
        let credentials = builder.clone().build().map_err(|error| unusable(&error))?.credentials().clone();
        let builder = builder.with_credentials(credentials);
        let connected = |read_timeout| {
            let connector = BucketConnector::new(&builder, timeout, read_timeout).map_err(|error| unusable(&error))?;
            Ok::<_, Error>(builder.clone().with_http_connector(connector))
        };
        let writer = connected(None)?;
        // The signature needs SHA-256 anyway.
        let checksum_writer = match writer.get_config_value(&AmazonS3ConfigKey::Checksum) {
            Some(_) => writer.clone(),
            None => writer.clone().with_checksum_algorithm(Checksum::SHA256),
        };
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
        Ok(Bucket {
            reader: connected(Some(timeout))?.build().map_err(|error| unusable(&error))?,
            writer: writer.build().map_err(|error| unusable(&error))?,
            checksum_writer: checksum_writer.build().map_err(|error| unusable(&error))?,
            takes_checksums: OnceLock::new(),
            deletes_in_bulk: !settings::is_on(&builder, AmazonS3ConfigKey::DisableBulkDelete),
            limiter: UploadLimiter::new(timeout),
            runtime: runtime.map_err(|error| Error::Unavailable(format!("cannot start threads: {error}")))?,
            name: name.to_owned(),
            server,
            prefix: if prefix.is_empty() { String::new() } else { format!("{prefix}/") },
            has_versions: AtomicBool::new(false),
        })
    }

    fn path(&self, name: &str) -> Result<Path, Error> {
        Path::parse(format!("{}{name}", self.prefix)).map_err(|error| Error::damaged(name, error))
    }

    /// Notes whether the bucket keeps versions. Only reads count: Garage and R2 name a version in the response to each
    /// upload, but keep none.
    fn note_version(&self, found: &ObjectMeta) {
        let has_version = found.version.as_deref().is_some_and(|version| !["", "null"].contains(&version));
        self.has_versions.fetch_or(has_version, Ordering::Relaxed);
    }

    fn failure(&self, verb: StoreVerb, name: &str) -> String {
        let verb = format!("{verb:?}").to_lowercase();
        format!("cannot {verb} s3://{}/{}{name} at {}", self.name, self.prefix, self.server)
    }

    /// The pauses before the retries of a short outage.
    fn pauses(&self) -> impl Iterator<Item = Duration> {
        let pause_max = PAUSE_MAX.min(self.limiter.timeout / 4);
        iter::successors(Some(PAUSE_MIN), |pause| Some(*pause * 2)).take_while(move |pause| *pause <= pause_max)
    }

    /// Repeats an attempt during a short outage. A read or a listing has no `body_bytes`.
    async fn request<T>(
        &self,
        verb: StoreVerb,
        name: &str,
        body_bytes: u64,
        mut attempt: impl AsyncFnMut() -> Result<T, FailedResponse>,
    ) -> Result<T, Error> {
        let began = Instant::now();
        let mut pauses = self.pauses();
        let mut repeats = iter::repeat_n(Duration::ZERO, if name.starts_with(IMAGES) { IMAGE_REPEATS } else { 0 });
        let answer = loop {
            let outcome = match verb {
                StoreVerb::Read | StoreVerb::List => Some(attempt().await),
                StoreVerb::Write | StoreVerb::Delete => {
                    self.limiter.upload(body_bytes, attempt(), async || self.probe().await).await
                }
            };
            let answer = match outcome.inspect(|outcome| self.note_heard(outcome)) {
                Some(Ok(answered)) => return Ok(answered),
                Some(Err(answer)) if !self.limiter.is_dead(began) => answer,
                _ => break FailedResponse::timed_out(began.elapsed().as_secs()),
            };
            let pause = match answer.class(verb) {
                FailureClass::Outage => pauses.next(),
                FailureClass::Misconfigured => repeats.next(),
                FailureClass::Refusal | FailureClass::Missing => None,
            };
            let Some(pause) = pause else { break answer };
            tokio::time::sleep(pause).await;
        };
        Err(answer.into_error(verb, &self.failure(verb, name), name))
    }

    fn note_heard<T>(&self, outcome: &Result<T, FailedResponse>) {
        if outcome.as_ref().err().is_none_or(FailedResponse::has_status) {
            self.limiter.on_response();
        }
    }

    async fn probe(&self) {
        if let Ok(path) = self.path(MARKER) {
            self.note_heard(&self.reader.head(&path).await.map_err(FailedResponse::from));
        }
    }

    /// `None` if the object ends before the range.
    async fn get(&self, path: &Path, range: Range<u64>) -> Result<Option<GetResult>, FailedResponse> {
        match self.reader.get_opts(path, GetOptions::new().with_range(Some(range))).await.map_err(FailedResponse::from)
        {
            Err(answer) if answer.is_past_end() => Ok(None),
            found => found.inspect(|found| self.note_version(&found.meta)).map(Some),
        }
    }

    /// Appends the missing rest of `range` to `bytes`. Returns whether the read is complete. Fails only if it made no
    /// progress.
    async fn read_on(&self, path: &Path, range: &Range<u64>, bytes: &mut Vec<u8>) -> Result<bool, FailedResponse> {
        let before = bytes.len();
        let rest = range.start + before as u64..range.end;
        let found = if rest.is_empty() { None } else { self.get(path, rest).await? };
        let Some(found) = found else { return Ok(true) };
        bytes.reserve_exact((found.range.end - found.range.start) as usize);
        let read = found.into_stream().try_for_each(|piece| {
            self.limiter.on_response();
            bytes.extend_from_slice(&piece);
            ready(Ok(()))
        });
        match read.await {
            Err(error) if bytes.len() == before => Err(error.into()),
            read => Ok(read.is_ok()),
        }
    }

    /// Returns whether the store has returned the object's checksum.
    async fn upload(&self, object: &NewObject) -> Result<bool, Error> {
        let path = self.path(&object.name)?;
        let attempt = async || self.put_once(&path, &object.bytes).await;
        let answer = self.request(StoreVerb::Write, &object.name, object.bytes.len() as u64, attempt).await?;
        Ok(answer.extensions.get::<ChecksumReturned>().is_some())
    }

    async fn put_once(&self, path: &Path, bytes: &Bytes) -> Result<PutResult, FailedResponse> {
        let mut options = PutOptions::default();
        // The type comes from the bytes alone: a sender must not be able to make a browser run an object as a page.
        if let Some(content_type) = content_type_of(bytes, None) {
            options.attributes.insert(Attribute::ContentType, content_type.into());
        }
        let put = async |with_checksum| {
            let writer = if with_checksum { &self.checksum_writer } else { &self.writer };
            let answer = writer.put_opts(path, bytes.clone().into(), options.clone()).await?;
            self.takes_checksums.get_or_init(|| with_checksum);
            Ok::<_, FailedResponse>(answer)
        };
        let known = self.takes_checksums.get().copied();
        match put(known.unwrap_or(true)).await {
            Err(answer) if known.is_none() && answer.may_concern_checksum() => put(false).await,
            answer => answer,
        }
    }

    /// Uploads the objects at these positions. Returns those for which the store has neither failed nor given proof.
    fn put_some(
        &self,
        objects: &[NewObject],
        positions: &[usize],
        on_answer: &mut dyn FnMut(usize, Result<(), Error>),
    ) -> Result<Vec<usize>, Error> {
        let is_down = Cell::new(false);
        let mut unproven = Vec::new();
        // After an outage no upload starts, but those in flight continue, so that their bytes are not wasted.
        let due = positions.iter().take_while(|_| !is_down.get());
        let uploads = stream::iter(due).map(async |&at| (at, self.upload(&objects[at]).await));
        self.runtime.block_on(uploads.buffer_unordered(UPLOADS_MAX).for_each(|(at, outcome)| {
            is_down.set(is_down.get() || matches!(outcome, Err(Error::Unavailable(_))));
            match outcome {
                Ok(false) => unproven.push(at),
                outcome => on_answer(at, outcome.map(drop)),
            }
            ready(())
        }));
        let sizes = self.proven_sizes(&Vec::from_iter(unproven.iter().map(|&at| objects[at].name.as_str())))?;
        let mut unlisted = Vec::new();
        for (at, size) in unproven.into_iter().zip(sizes) {
            if size == Some(objects[at].bytes.len() as u64) { on_answer(at, Ok(())) } else { unlisted.push(at) }
        }
        Ok(unlisted)
    }

    /// Lists from the first of `names` until the listing has passed it. `names` must be sorted, and in one folder.
    /// Returns how many of them the listing covered.
    fn list_from(&self, names: &[&str], sizes: &mut BTreeMap<String, u64>) -> Result<usize, Error> {
        let first = names[0];
        let before = &first[..first.floor_char_boundary(first.len() - 1)];
        let shared = before.bytes().zip(names[names.len() - 1].bytes()).take_while(|(one, other)| one == other).count();
        let start = &before[..before.floor_char_boundary(shared)];
        let options = PaginatedListOptions {
            offset: if before == start { None } else { Some(format!("{}{before}", self.prefix)) },
            max_keys: Some(ENTRIES_MAX.min(names.len() * ENTRIES_PER_NAME)),
            ..Default::default()
        };
        let mut covered = names.len();
        self.for_each_page(start, options, |page, is_last| {
            let entries = self.entries_of(page);
            let passed = entries.last().map_or(0, |last| names.partition_point(|name| *name <= last.name.as_str()));
            let wanted = entries.into_iter().filter(|entry| names.binary_search(&entry.name.as_str()).is_ok());
            sizes.extend(wanted.map(|entry| (entry.name, entry.bytes)));
            if is_last || passed == 0 {
                return ControlFlow::Continue(());
            }
            covered = passed;
            ControlFlow::Break(())
        })?;
        Ok(covered)
    }

    fn entries_of(&self, page: ListResult) -> Vec<ListedObject> {
        let entry_of = |found: ObjectMeta| {
            let name = found.location.as_ref().strip_prefix(&self.prefix)?.to_owned();
            Some(ListedObject { name, bytes: found.size, modified: found.last_modified.into() })
        };
        page.objects.into_iter().filter_map(entry_of).collect()
    }

    fn list_folder(&self, folder: &str, mut take: impl FnMut(ListResult)) -> Result<(), Error> {
        let start = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        self.for_each_page(&start, PaginatedListOptions::default(), |page, _| {
            take(page);
            ControlFlow::Continue(())
        })
    }

    /// Lists the names that begin with `start`, up to their next slash. `take` is also told whether a page is the last.
    fn for_each_page(
        &self,
        start: &str,
        mut options: PaginatedListOptions,
        mut take: impl FnMut(ListResult, bool) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        let prefix = format!("{}{start}", self.prefix);
        options.delimiter = Some("/".into());
        loop {
            let request = async || Ok(self.reader.list_paginated(Some(&prefix), options.clone()).await?);
            let page = self.runtime.block_on(self.request(StoreVerb::List, start, 0, request))?;
            let is_last = page.page_token.as_ref().is_none_or(String::is_empty);
            if take(page.result, is_last).is_break() || is_last {
                return Ok(());
            }
            if page.page_token == options.page_token {
                let action = self.failure(StoreVerb::List, start);
                return Err(Error::Unavailable(format!("{action}: it repeats the same page; check any proxy's cache")));
            }
            options.page_token = page.page_token;
        }
    }

    /// Verifies deletions by a listing, since the response to a single deletion is only a status.
    fn check_deleted(&self, names: &[String]) -> Result<(), Error> {
        let sizes = self.proven_sizes(&Vec::from_iter(names.iter().map(String::as_str)))?;
        match sizes.iter().position(Option::is_some) {
            Some(at) => Err(self.disproved(StoreVerb::Delete, &names[at])),
            None => Ok(()),
        }
    }

    fn disproved(&self, verb: StoreVerb, name: &str) -> Error {
        let action = self.failure(verb, name);
        Error::Unavailable(format!("{action}: the answer was a success, but the listing disagrees; check any proxy"))
    }
}

impl ArchiveStore for Bucket {
    fn put(&self, objects: &[NewObject]) -> Result<(), Error> {
        let mut failure = None;
        let outcome = self.put_each(objects, &mut |_, outcome| failure = failure.take().or(outcome.err()));
        failure.map_or(outcome, Err)
    }

    fn put_each(
        &self,
        objects: &[NewObject],
        on_answer: &mut dyn FnMut(usize, Result<(), Error>),
    ) -> Result<(), Error> {
        let mut unlisted = self.put_some(objects, &Vec::from_iter(0..objects.len()), on_answer)?;
        // Retry unlisted uploads: a proxy swallowed them, or a merge or an erasure has already deleted them.
        for pause in self.pauses() {
            if unlisted.is_empty() {
                break;
            }
            thread::sleep(pause);
            unlisted = self.put_some(objects, &unlisted, on_answer)?;
        }
        for at in unlisted {
            on_answer(at, Err(self.disproved(StoreVerb::Write, &objects[at].name)));
        }
        Ok(())
    }

    fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let path = self.path(name)?;
        let mut bytes = Vec::new();
        loop {
            let attempt = async || self.read_on(&path, &range, &mut bytes).await;
            if self.runtime.block_on(self.request(StoreVerb::Read, name, 0, attempt))? {
                return Ok(bytes.into());
            }
        }
    }

    fn size(&self, name: &str) -> Result<Option<u64>, Error> {
        let path = self.path(name)?;
        let attempt = async || match self.reader.head(&path).await.map_err(FailedResponse::from) {
            // The answer to a HEAD has no code, and may be a proxy's.
            Err(answer) if answer.has_status() => Ok(self.get(&path, 0..1).await?.map_or(0, |found| found.meta.size)),
            found => Ok(found.inspect(|found| self.note_version(found))?.size),
        };
        match self.runtime.block_on(self.request(StoreVerb::Read, name, 0, attempt)) {
            Err(Error::Missing(_)) => Ok(None),
            // One bad image must not end a search. Reading it tells what is wrong.
            Err(error) if name.starts_with(IMAGES) => self.proven_sizes(&[name]).map(|sizes| sizes[0]).or(Err(error)),
            size => size.map(Some),
        }
    }

    fn proven_sizes(&self, names: &[&str]) -> Result<Vec<Option<u64>>, Error> {
        let folder_of = |name: &str| name.rsplit_once('/').map(|(folder, _)| folder.to_owned());
        let mut ascending = names.to_vec();
        ascending.sort_unstable();
        let mut sizes = BTreeMap::new();
        for mut rest in ascending.chunk_by(|one, other| folder_of(one) == folder_of(other)) {
            while !rest.is_empty() {
                rest = &rest[self.list_from(rest, &mut sizes)?..];
            }
        }
        Ok(names.iter().map(|name| sizes.get(*name).copied()).collect())
    }

    fn list(&self, folder: &str) -> Result<Vec<ListedObject>, Error> {
        let mut entries = Vec::new();
        self.list_folder(folder, |page| entries.extend(self.entries_of(page)))?;
        // Consoles create an empty object to show a folder.
        entries.retain(|entry| entry.name != folder);
        Ok(entries)
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, Error> {
        let mut names = Vec::new();
        self.list_folder(folder, |page| {
            names.extend(page.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned));
        })?;
        Ok(names)
    }

    fn delete(&self, names: &[String]) -> Result<(), Error> {
        for some in names.chunks(DELETIONS_MAX) {
            let paths = some.iter().map(|name| self.path(name)).collect::<Result<Vec<_>, _>>()?;
            let attempt = async || {
                let answers = self.writer.delete_stream(stream::iter(paths.clone()).map(Ok).boxed());
                let mut failures =
                    answers.filter_map(|answer| ready(answer.err().filter(|it| !failures::was_gone(it))));
                failures.next().await.map_or(Ok(()), |error| Err(error.into()))
            };
            self.runtime.block_on(self.request(
                StoreVerb::Delete,
                &some[0],
                some.len() as u64 * DELETION_BYTES,
                attempt,
            ))?;
            if !self.deletes_in_bulk {
                self.check_deleted(some)?;
            }
        }
        Ok(())
    }

    fn has_versions(&self) -> bool {
        self.has_versions.load(Ordering::Relaxed)
    }
}
