//! The S3 endpoint: a bucket is a receiver, and an object is an image that waits for it. See docs/design/clients.md#s3.
//!
//! ```text
//! signature --> request, operation --> put, post, multipart: body --spool--> cluster
//!                                      get, list, delete: key_index <-- cluster
//! ```

mod buckets;
mod checksums;
mod chunks;
mod client;
mod copy;
mod delete;
mod delete_choice;
mod encoded_words;
mod error;
mod folder_markers;
mod folders;
mod get;
mod hosts;
mod key_activity;
mod key_index;
mod list;
mod list_uploads;
mod multipart;
mod non_buckets;
mod object;
mod operation;
mod payload;
mod policy;
mod post;
mod put;
mod rclone;
mod request;
mod secret;
mod secret_file;
mod signature;
mod uploads;
mod xml;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::response::{IntoResponse, Response};

use self::error::S3Error;
pub use self::error::problem_to_xml;
use self::operation::Operation;
use self::request::{S3Request, S3State};
pub use self::secret::{S3Secret, S3SecretError};
use self::secret_file::SecretFile;
use self::uploads::MultipartUploads;
use crate::shared::domains::Domains;
use crate::shared::gateway::Gateway;
use crate::shared::relay;

/// How often abandoned uploads and unused key indexes are looked for.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The routes, and their background task, which never ends. Each part of an upload may keep a file open, hence
/// `parts_max`.
// A server keeps as many parts as it may have connections.
pub fn routes(
    gateway: Arc<Gateway>,
    secret: Option<S3Secret>,
    domains: Domains,
    upload_idle: Duration,
    parts_max: usize,
) -> (Router, impl Future<Output = ()>) {
    let uploads = MultipartUploads::new(gateway.node, upload_idle, parts_max);
    let s3 = Arc::new(S3State {
        gateway,
        secret: secret.map(SecretFile::new),
        domains,
        folders: folder_markers::FolderMarkers::default(),
        activities: key_activity::KeyActivities::default(),
        non_buckets: non_buckets::NonBuckets::default(),
        key_indexes: key_index::KeyIndexes::default(),
        uploads,
    });
    let router = Router::new().fallback(serve).with_state(s3.clone());
    let followed = s3.clone();
    let follow = async move {
        if let Some(secret) = &followed.secret {
            secret.watch_file().await;
        }
    };
    let sweep = async move {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let s3 = s3.clone();
            // Freeing large files and maps takes a while. A panic was reported.
            let _ = tokio::task::spawn_blocking(move || (s3.uploads.table.sweep(), s3.key_indexes.sweep())).await;
        }
    };
    (router, async move {
        futures_lite::future::zip(follow, sweep).await;
    })
}

async fn serve(State(s3): State<Arc<S3State>>, http_request: Request) -> Response {
    let (head, body) = http_request.into_parts();
    if post::is_form(&s3, &head) {
        return post::post(s3, head, body).await.into_response();
    }
    match S3Request::authenticate(s3, head) {
        Ok(request) => dispatch(request, body).await.into_response(),
        Err(error) => error.into_response(),
    }
}

async fn dispatch(request: S3Request, body: Body) -> Result<Response, S3Error> {
    let upload = request.parameter("uploadId").map(str::to_owned);
    if let Some(node) = upload.as_deref().and_then(|id| request.s3.uploads.table.other_node_of(id)) {
        let caller = request.caller.clone();
        let http_request = Request::from_parts(request.head, body);
        return relay::forward_s3(caller, node, http_request)
            .await
            .map_err(|problem| S3Error::unavailable(problem.detail()));
    }
    hosts::check(&request).await?;
    let Some(operation) = Operation::from_request(&request)? else {
        if request.head.method != Method::POST || request.parameter("uploads").is_some() {
            payload::expect_none(&request, body).await?;
        }
        return Err(S3Error::not_offered("this request"));
    };
    let body = if operation.takes_body() {
        body
    } else {
        payload::expect_none(&request, body).await?;
        Body::empty()
    };
    if matches!(operation, Operation::GetObject | Operation::HeadObject)
        && let Some(marker) = folders::find(&request).await?
    {
        return Ok(marker);
    }
    let id = upload.unwrap_or_default();
    match operation {
        Operation::AbortMultipartUpload => multipart::abort(&request, &id).await,
        Operation::CompleteMultipartUpload => multipart::complete(request, &id, body).await,
        Operation::CopyObject => copy::copy(request).await,
        Operation::CreateBucket => buckets::create(request, body).await,
        Operation::CreateMultipartUpload => multipart::begin(request).await,
        Operation::DeleteObject => delete::delete_object(request).await,
        Operation::DeleteObjects => delete::delete_objects(request, body).await,
        Operation::GetBucketLocation => buckets::location(request).await,
        Operation::GetObject => get::get(request).await,
        Operation::HeadBucket => buckets::head(request).await,
        Operation::HeadObject => get::head(request).await,
        Operation::ListBuckets => buckets::list(request).await,
        Operation::ListMultipartUploads => list_uploads::list(request).await,
        Operation::ListObjects => list::list(request).await,
        Operation::ListParts => multipart::list_parts(&request, &id).await,
        Operation::PutObject => put::put(request, body).await,
        Operation::UploadPart => multipart::add_part(request, &id, body).await,
    }
}
