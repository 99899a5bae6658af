//! An archive in S3.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::shell::worker::content_type_of;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::aws::AmazonS3;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{Attribute, GetOptions, ListResult, ObjectStore, ObjectStoreExt, PutOptions, RetryConfig};
use tokio::runtime::Runtime;

use super::requests::{Entry, Object, Store};
use super::settings;
use crate::error::Error;

const UPLOADS_MAX: usize = 8;
/// What one request of S3 takes.
const DELETIONS_MAX: usize = 1000;
/// A request may take as long as its bytes need at this rate.
const BYTES_PER_SECOND_MIN: u64 = 16 << 10;

pub struct Bucket {
    client: AmazonS3,
    runtime: Runtime,
    name: String,
    server: String,
    prefix: String, // empty, or with a slash at its end
    timeout: Duration,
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
        let retry = RetryConfig { max_retries: 6, retry_timeout: timeout / 2, ..RetryConfig::default() };
        let client = builder.with_bucket_name(name).with_retry(retry).build().map_err(|error| {
            Error::Setting(format!(
                "cannot use {server}: {}; check the variables AWS_* and SSL_CERT_FILE",
                root_cause(&error)
            ))
        })?;
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
        Ok(Bucket {
            client,
            runtime: runtime.map_err(|error| Error::Unavailable(format!("cannot start threads: {error}")))?,
            name: name.to_owned(),
            server,
            prefix: if prefix.is_empty() { String::new() } else { format!("{prefix}/") },
            timeout,
            has_versions: AtomicBool::new(false),
        })
    }

    fn path(&self, name: &str) -> Result<Path, Error> {
        Path::parse(format!("{}{name}", self.prefix)).map_err(|error| Error::damaged(name, error))
    }

    fn note_version(&self, version: Option<&str>) {
        self.has_versions.fetch_or(version.is_some_and(|version| !version.is_empty()), Ordering::Relaxed);
    }

    fn failure(&self, verb: &str, name: &str) -> String {
        format!("cannot {verb} s3://{}/{}{name} at {}", self.name, self.prefix, self.server)
    }

    async fn request<T>(
        &self,
        verb: &str,
        name: &str,
        bytes: u64,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, Error> {
        let limit = self.timeout + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
        let action = || self.failure(verb, name);
        match tokio::time::timeout(limit, request).await {
            Ok(answer) => answer.map_err(|error| explain(&action(), (verb == "read").then_some(name), &error)),
            Err(_) => Err(Error::Unavailable(format!("{}: no answer for {} s", action(), limit.as_secs()))),
        }
    }

    async fn upload(&self, object: &Object) -> Result<(), Error> {
        let mut options = PutOptions::default();
        // By its bytes alone: a sender must not be able to make a browser run an object as a page.
        if let Some(content_type) = content_type_of(&object.bytes, None) {
            options.attributes.insert(Attribute::ContentType, content_type.into());
        }
        let path = self.path(&object.name)?;
        let put = self.client.put_opts(&path, object.bytes.clone().into(), options);
        let stored = self.request("write", &object.name, object.bytes.len() as u64, put).await?;
        self.note_version(stored.version.as_deref());
        Ok(())
    }

    fn for_each_page(&self, folder: &str, mut take: impl FnMut(ListResult)) -> Result<(), Error> {
        let prefix = if folder.is_empty() { self.prefix.clone() } else { format!("{}{folder}/", self.prefix) };
        let mut page_token = None;
        loop {
            let options = PaginatedListOptions {
                delimiter: Some("/".into()),
                page_token: page_token.clone(),
                ..Default::default()
            };
            let request = self.client.list_paginated(Some(&prefix), options);
            let page = self.runtime.block_on(self.request("list", folder, 0, request))?;
            take(page.result);
            if page.page_token.as_ref().is_none_or(String::is_empty) {
                return Ok(());
            }
            if page.page_token == page_token {
                let action = self.failure("list", folder);
                return Err(Error::Unavailable(format!("{action}: it repeats the same page; check any proxy's cache")));
            }
            page_token = page.page_token;
        }
    }
}

impl Store for Bucket {
    fn put(&self, objects: &[Object]) -> Result<(), Error> {
        let uploads = stream::iter(objects).map(|object| self.upload(object));
        self.runtime.block_on(uploads.buffer_unordered(UPLOADS_MAX).try_collect())
    }

    fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes, Error> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let path = self.path(name)?;
        self.runtime.block_on(self.request("read", name, range.end - range.start, async {
            match self.client.get_opts(&path, GetOptions::new().with_range(Some(range))).await {
                Ok(answer) => {
                    self.note_version(answer.meta.version.as_deref());
                    answer.bytes().await
                }
                Err(error) if code_of(&error.to_string()) == Some("InvalidRange") => Ok(Bytes::new()),
                Err(error) => Err(error),
            }
        }))
    }

    fn size(&self, name: &str) -> Result<Option<u64>, Error> {
        let found = match self.runtime.block_on(self.request("read", name, 0, self.client.head(&self.path(name)?))) {
            Err(Error::Missing(_)) => return Ok(None),
            found => found?,
        };
        self.note_version(found.version.as_deref());
        Ok(Some(found.size))
    }

    fn list(&self, folder: &str) -> Result<Vec<Entry>, Error> {
        let mut entries = Vec::new();
        self.for_each_page(folder, |page| {
            entries.extend(page.objects.into_iter().filter_map(|found| {
                let name = found.location.as_ref().strip_prefix(&self.prefix)?.to_owned();
                // Consoles create an empty object to show a folder.
                (name != folder).then(|| Entry { name, bytes: found.size, modified: found.last_modified.into() })
            }));
        })?;
        Ok(entries)
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, Error> {
        let mut names = Vec::new();
        self.for_each_page(folder, |page| {
            names.extend(page.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned));
        })?;
        Ok(names)
    }

    fn delete(&self, names: &[String]) -> Result<(), Error> {
        for some in names.chunks(DELETIONS_MAX) {
            let paths = some.iter().map(|name| self.path(name)).collect::<Result<Vec<_>, _>>()?;
            let answers = self.client.delete_stream(stream::iter(paths).map(Ok).boxed()).map(|answer| match answer {
                // The same code for the whole request would not say that any object is gone.
                Err(error) if code_of_object(&error.to_string()) != Some("NoSuchKey") => Err(error),
                _ => Ok(()),
            });
            self.runtime.block_on(self.request(
                "delete",
                &some[0],
                some.len() as u64 * 1024,
                answers.try_collect::<()>(),
            ))?;
        }
        Ok(())
    }

    fn has_versions(&self) -> bool {
        self.has_versions.load(Ordering::Relaxed)
    }
}

/// S3's answers may quote the request with its access key and token, so only their status and code are passed on.
/// `read` is the object that was to be read, if any.
fn explain(action: &str, read: Option<&str>, error: &object_store::Error) -> Error {
    let text = error.to_string();
    let code = code_of(&text).unwrap_or_default();
    let status = word_after(&text, "status code: ").unwrap_or_default();
    let answer = format!("{status} {code}");
    let refused = |remedy: &str| Error::Refused(format!("{action}: {}; {remedy}", answer.trim()));
    match (status, code, read) {
        (_, "NoSuchBucket", _) => refused("create the bucket, or check its name"),
        (_, "InvalidObjectState", Some(name)) => Error::Cold(name.to_owned()),
        ("404", _, Some(name)) => Error::Missing(name.to_owned()),
        (_, "RequestTimeTooSkewed", _) => refused("set this machine's clock"),
        (_, "AuthorizationHeaderMalformed" | "InvalidRegion", _) => refused("set AWS_REGION to the bucket's region"),
        (_, "AccessDenied", _) => refused("these credentials lack the right, or the object is locked"),
        ("401" | "403", ..) | (_, "ExpiredToken" | "InvalidToken", _) => {
            refused("check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN")
        }
        ("400" | "404" | "405", "" | "InvalidArgument", _) => {
            refused("check that AWS_ENDPOINT_URL has the scheme and port of the S3 API")
        }
        ("", "", _) => {
            let cause = root_cause(error);
            let remedy =
                if cause.contains("certificate") { "; SSL_CERT_FILE names the authorities to trust" } else { "" };
            Error::Unavailable(format!("{action}: {cause}{remedy}"))
        }
        _ => Error::Unavailable(format!("{action}: {}", answer.trim())),
    }
}

/// The code of S3's error. The library passes it on only as a part of its text.
fn code_of(text: &str) -> Option<&str> {
    word_after(text, "<Code>").or_else(|| code_of_object(text))
}

/// The same for one object of a bulk deletion.
fn code_of_object(text: &str) -> Option<&str> {
    word_after(text, "(code: ")
}

fn word_after<'a>(text: &'a str, start: &str) -> Option<&'a str> {
    text.split_once(start)?.1.split(|letter: char| !letter.is_ascii_alphanumeric()).next()
}

/// Up to its first quotation, since parsers quote the answer. TLS quotes only host names.
fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    let text = error.to_string();
    let ends = if text.starts_with("invalid peer certificate") { "<" } else { "<\"`" };
    text.chars().take_while(|letter| !ends.contains(*letter)).take(300).collect()
}
