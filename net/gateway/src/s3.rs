//! The S3 door: a bucket is a receiver, and an object is an image that waits for it. See docs/design/s3.md.
//!
//! ```text
//! signature: who asks? --call--> put, post, multipart: body --spool--> cluster
//!                                get, list, delete: shelf, the inbox by key <-- cluster
//! ```

mod buckets;
mod call;
mod choice;
mod chunks;
mod copy;
mod delete;
mod fault;
mod folders;
mod get;
mod history;
mod list;
mod multipart;
mod object;
mod payload;
mod policy;
mod post;
mod put;
mod rclone;
mod secret;
mod secret_file;
mod shelf;
mod signature;
mod sums;
mod unfinished;
mod uploads;
mod words;
mod xml;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::Method;
use axum::response::{IntoResponse, Response};

use self::call::{Call, S3};
use self::fault::Fault;
pub use self::fault::in_its_words;
pub use self::secret::{S3Secret, S3SecretError};
use self::secret_file::SecretFile;
use self::uploads::Uploads;
use crate::shared::domains::Domains;
use crate::shared::door::Door;
use crate::shared::relay;

/// How often abandoned uploads and unused shelves are looked for.
const SWEEP: Duration = Duration::from_secs(1);

/// The routes, and the work beside them, which never ends. Each part of an upload may keep a file open.
pub fn routes(
    door: Arc<Door>,
    secret: Option<S3Secret>,
    domains: Domains,
    (upload_idle, parts_max): (Duration, usize),
) -> (Router, impl Future<Output = ()>) {
    let uploads = Uploads::new(door.node, upload_idle, parts_max);
    let s3 = Arc::new(S3 {
        door,
        secret: secret.map(SecretFile::new),
        domains,
        folders: Default::default(),
        histories: history::Histories::default(),
        shelves: shelf::Shelves::default(),
        uploads,
    });
    let router = Router::new().fallback(serve).with_state(s3.clone());
    let followed = s3.clone();
    let follow = async move {
        if let Some(secret) = &followed.secret {
            secret.follow().await;
        }
    };
    let sweep = async move {
        loop {
            tokio::time::sleep(SWEEP).await;
            let s3 = s3.clone();
            // Freeing large files and maps takes a while. A panic was reported.
            let _ = tokio::task::spawn_blocking(move || (s3.uploads.table.sweep(), s3.shelves.sweep())).await;
        }
    };
    (router, async move {
        futures_lite::future::zip(follow, sweep).await;
    })
}

async fn serve(State(s3): State<Arc<S3>>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    if post::is_form(&s3, &head) {
        return post::post(s3, head, body).await.into_response();
    }
    match Call::of(s3, head) {
        Ok(call) => answer(call, body).await.into_response(),
        Err(fault) => fault.into_response(),
    }
}

async fn answer(call: Call, body: Body) -> Result<Response, Fault> {
    let upload = call.parameter("uploadId").map(str::to_owned);
    if let Some(node) = upload.as_deref().and_then(|id| call.s3.uploads.table.other_node_of(id)) {
        let (caller, request) = (call.caller.clone(), Request::from_parts(call.head, body));
        return relay::pass_s3(caller, node, request).await.map_err(|problem| Fault::unavailable(problem.detail()));
    }
    let has = |name| call.parameter(name).is_some();
    match (call.head.method.clone(), call.bucket.is_empty(), call.key.is_empty(), &upload) {
        (Method::PUT, false, true, None) => buckets::create(call, body).await,
        (Method::POST, false, true, None) if has("delete") => delete::many(call, body).await,
        (Method::PUT, false, false, None) if !copy::is_onto_itself(&call)? => put::put(call, body).await,
        (Method::PUT, false, false, Some(id)) => multipart::add_part(call, id, body).await,
        (Method::POST, false, false, Some(id)) => multipart::complete(call, id, body).await,
        (Method::POST, ..) if !has("uploads") => Err(Fault::not_offered("this request")),
        _ => {
            payload::expect_none(&call, body).await?;
            answer_without_body(call, upload).await
        }
    }
}

async fn answer_without_body(call: Call, upload: Option<String>) -> Result<Response, Fault> {
    let has = |name| call.parameter(name).is_some();
    match (call.head.method.clone(), call.bucket.is_empty(), call.key.is_empty(), upload) {
        (Method::GET, true, true, None) => buckets::list(call).await,
        (Method::HEAD, false, true, None) => buckets::head(call).await,
        (Method::GET, false, true, None) if has("location") => buckets::location(call).await,
        (Method::GET, false, true, None) if has("uploads") => unfinished::list(call).await,
        (Method::GET, false, true, None) => list::list(call).await,
        (Method::GET | Method::HEAD, ..) if let Some(marker) = folders::find(&call) => Ok(marker),
        (Method::GET, false, false, None) => get::get(call).await,
        (Method::HEAD, false, false, None) => get::head(call).await,
        (Method::PUT, false, false, None) => copy::copy(call).await,
        (Method::DELETE, false, false, None) => delete::one(call).await,
        (Method::POST, false, false, None) if has("uploads") => multipart::begin(call).await,
        (Method::GET, false, false, Some(id)) => multipart::list_parts(&call, &id),
        (Method::DELETE, false, false, Some(id)) => multipart::abort(&call, &id),
        _ => Err(Fault::not_offered("this request")),
    }
}
