//! Maps a request's method, path and query to an S3 operation.
//!
//! `tests/cluster/keys/lost_rights.rs` reads the variants from this file, and sends each with a revoked key.

use axum::http::Method;

use super::copy;
use super::error::S3Error;
use super::request::S3Request;

/// All that the endpoint serves, except forms: their credentials are in the body, so `post` reads that first.
#[derive(Clone, Copy)]
pub enum Operation {
    AbortMultipartUpload,
    CompleteMultipartUpload,
    CopyObject,
    CreateBucket,
    CreateMultipartUpload,
    DeleteObject,
    DeleteObjects,
    GetBucketLocation,
    GetObject,
    HeadBucket,
    HeadObject,
    ListBuckets,
    ListMultipartUploads,
    ListObjects,
    ListParts,
    PutObject,
    UploadPart,
}

/// What a request is about.
enum Resource {
    Service,
    Bucket,
    Object,
    Upload,
}

impl Operation {
    /// `None` if it is not offered.
    pub fn from_request(request: &S3Request) -> Result<Option<Operation>, S3Error> {
        let has = |name| request.parameter(name).is_some();
        let resource = match (request.bucket.is_empty(), request.key.is_empty(), has("uploadId")) {
            (true, true, false) => Resource::Service,
            (false, true, false) => Resource::Bucket,
            (false, false, false) => Resource::Object,
            (false, false, true) => Resource::Upload,
            _ => return Ok(None),
        };
        Ok(Some(match (resource, &request.head.method) {
            (Resource::Service, &Method::GET) => Operation::ListBuckets,
            (Resource::Bucket, &Method::GET) if has("location") => Operation::GetBucketLocation,
            (Resource::Bucket, &Method::GET) if has("uploads") => Operation::ListMultipartUploads,
            (Resource::Bucket, &Method::GET) => Operation::ListObjects,
            (Resource::Bucket, &Method::HEAD) => Operation::HeadBucket,
            (Resource::Bucket, &Method::POST) if has("delete") => Operation::DeleteObjects,
            (Resource::Bucket, &Method::PUT) => Operation::CreateBucket,
            (Resource::Object, &Method::DELETE) => Operation::DeleteObject,
            (Resource::Object, &Method::GET) => Operation::GetObject,
            (Resource::Object, &Method::HEAD) => Operation::HeadObject,
            (Resource::Object, &Method::POST) if has("uploads") => Operation::CreateMultipartUpload,
            (Resource::Object, &Method::PUT) if copy::is_onto_itself(request)? => Operation::CopyObject,
            (Resource::Object, &Method::PUT) => Operation::PutObject,
            (Resource::Upload, &Method::DELETE) => Operation::AbortMultipartUpload,
            (Resource::Upload, &Method::GET) => Operation::ListParts,
            (Resource::Upload, &Method::POST) => Operation::CompleteMultipartUpload,
            (Resource::Upload, &Method::PUT) => Operation::UploadPart,
            _ => return Ok(None),
        }))
    }

    /// Whether the operation has a body. Any other is refused if it comes with one.
    pub fn takes_body(self) -> bool {
        use Operation::{CompleteMultipartUpload, CreateBucket, DeleteObjects, PutObject, UploadPart};
        matches!(self, CompleteMultipartUpload | CreateBucket | DeleteObjects | PutObject | UploadPart)
    }
}
