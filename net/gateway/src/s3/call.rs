//! One request, once it is known who makes it and what it is about.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::Query;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use percent_encoding::percent_decode_str;
use proto::checksum::session_key;
use proto::name::{check_name, check_receiver};
use proto::slips::Slip;

use super::fault::Fault;
use super::history::Histories;
use super::secret::S3Secret;
use super::shelf::{Shelf, Shelves};
use super::signature::{Chain, Claim};
use super::uploads::Uploads;
use crate::callers::Caller;
use crate::domains::Domains;
use crate::door::Door;
use crate::problem::{Problem, quoted};
use crate::viewer::{Meant, Viewer};

/// Of a request without keys whose access key id is no name.
const ANYBODY: &str = "s3";
/// Of the address. A key of 1,024 bytes needs three times that, and a list names three.
const ADDRESS_BYTES_MAX: usize = 12 << 10;
/// Parameters that mean the same in every request, or nothing.
const COMMON: [&str; 4] = ["x-id", "AWSAccessKeyId", "Signature", "Expires"];

/// The state of one S3 door.
pub struct S3 {
    pub door: Arc<Door>,
    /// If the cluster has keys.
    pub secret: Option<S3Secret>,
    pub domains: Domains,
    pub histories: Histories,
    pub shelves: Shelves,
    pub uploads: Uploads,
}

/// See the top of this file.
pub struct Call {
    pub s3: Arc<S3>,
    pub head: Parts,
    pub caller: Arc<Caller>,
    /// Tells it from all other clients.
    pub owner: (Option<String>, String),
    /// Empty if the request names none.
    pub bucket: String,
    /// The same.
    pub key: String,
    /// If the cluster has keys.
    pub chain: Option<Chain>,
    query: BTreeMap<String, String>,
}

impl S3 {
    /// Each is empty if the request names none.
    pub fn bucket_and_key(&self, head: &Parts) -> Result<(String, String), Fault> {
        let path = percent_decode_str(head.uri.path()).decode_utf8();
        let path = path.map_err(|_| Fault::bad("InvalidURI", "the address is not UTF-8"))?;
        let path = path.strip_prefix('/').unwrap_or(&path);
        let hosted = self.domains.bucket_of(host_of(head));
        let (bucket, key) = match &hosted {
            Some(bucket) => (bucket.as_str(), path),
            None if path.is_empty() => return Ok(Default::default()),
            None => path.split_once('/').unwrap_or((path, "")),
        };
        let invalid = |error| Fault::bad("InvalidBucketName", format!("{} is no receiver: {error}", quoted(bucket)));
        check_receiver(bucket).map_err(invalid)?;
        Ok((bucket.to_owned(), key.to_owned()))
    }
}

fn host_of(head: &Parts) -> &str {
    head.headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default()
}

impl Call {
    pub fn of(s3: Arc<S3>, head: Parts) -> Result<Call, Fault> {
        let invalid = |why| Fault::bad("InvalidURI", format!("the address {why}"));
        if head.uri.path_and_query().is_some_and(|address| address.as_str().len() > ADDRESS_BYTES_MAX) {
            return Err(invalid("is too long"));
        }
        let Query(query) = Query::try_from_uri(&head.uri).map_err(|_| invalid("has a malformed query"))?;
        let (token, sender, chain) = match (&s3.secret, Claim::of(&head, &query)?) {
            (Some(secret), Some(claim)) => {
                let text = "this cluster does not know that access key id: `helio keys client NAME --s3` makes one";
                let holder =
                    secret.open(&claim.access_key_id).ok_or_else(|| Fault::denied("InvalidAccessKeyId", text))?;
                (Some(holder.token), holder.sender, Some(claim.verify(&head, &holder.secret_key)?))
            }
            (Some(_), None) => {
                let text = "sign the request with signature version 4; for presigned addresses boto3 needs signature_version s3v4";
                return Err(Fault::denied("AccessDenied", text));
            }
            (None, claim) => {
                let named = claim.map(|claim| claim.access_key_id).or_else(|| query.get("AWSAccessKeyId").cloned());
                (None, named.filter(|name| check_name(name).is_ok()).unwrap_or_else(|| ANYBODY.to_owned()), None)
            }
        };
        let (bucket, key) = s3.bucket_and_key(&head)?;
        let caller = s3.door.callers.of(token.clone())?;
        Ok(Call { s3, head, caller, owner: (token, sender), bucket, key, chain, query })
    }

    /// The name under which it sends.
    pub fn sender(&self) -> &str {
        &self.owner.1
    }

    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    pub fn number(&self, name: &str) -> Result<Option<usize>, Fault> {
        self.parameter(name)
            .map(str::parse)
            .transpose()
            .map_err(|_| Fault::invalid(format!("{name} must be a whole number")))
    }

    pub fn header(&self, name: &str) -> Result<Option<&str>, Fault> {
        let text = self.head.headers.get(name).map(|value| str::from_utf8(value.as_bytes()));
        text.transpose().map_err(|_| Fault::invalid(format!("the header {name} is not UTF-8")))
    }

    /// Those that begin with `x-amz-`. A presigned address may have them as parameters.
    pub fn extensions(&self) -> impl Iterator<Item = (String, &[u8])> {
        let headers = self.head.headers.iter().map(|(name, value)| (name.as_str().to_owned(), value.as_bytes()));
        let parameters = self.query.iter().map(|(name, value)| (name.to_ascii_lowercase(), value.as_bytes()));
        headers.chain(parameters).filter(|(name, _)| name.starts_with("x-amz-"))
    }

    /// Any other parameter makes it another request, such as `?tagging`.
    pub fn takes_only(&self, known: &[&str]) -> Result<(), Fault> {
        let is_known = |name: &str| {
            known.contains(&name) || COMMON.contains(&name) || name.to_ascii_lowercase().starts_with("x-amz-")
        };
        let is_of_version_2 = |name: &str| self.query.contains_key("Signature") && name.starts_with("content-");
        let other = self.query.iter().find(|(name, value)| {
            !is_known(name) && !is_of_version_2(name) && (name.as_str(), value.as_str()) != ("versionId", "null")
        });
        other.map_or(Ok(()), |(name, _)| Err(Fault::not_offered(&format!("the parameter {}", quoted(name)))))
    }

    pub fn viewer(&self) -> Viewer {
        Viewer { caller: self.caller.clone(), name: self.bucket.clone(), meant: Meant { inbox: None } }
    }

    pub fn shelf(&self) -> Arc<Shelf> {
        self.s3.shelves.of(self.owner.0.clone(), &self.bucket)
    }

    /// Of its last image under its key. Fails unless it may send to the bucket.
    pub async fn slip(&self) -> Result<Option<Slip>, Fault> {
        self.slip_under(&self.key).await
    }

    pub async fn slip_under(&self, key: &str) -> Result<Option<Slip>, Fault> {
        let sender = self.sender().to_owned();
        let bucket = self.bucket.clone();
        let key = key.to_owned();
        Ok(self.caller.ask_in_turn(move |client| client.slip(&sender, &bucket, &key)).await?)
    }

    /// What its history under a key is found by. `inbox` is as `Meant` names it.
    pub fn history_id(&self, inbox: &Option<String>, key: &str) -> u128 {
        session_key(&format!("{:?} {inbox:?}", self.owner), key)
    }

    /// An image may leave while it is read.
    pub fn fault_of_reading(&self, problem: Problem) -> Fault {
        if problem.status == StatusCode::NOT_FOUND { self.no_such_key() } else { problem.into() }
    }

    pub fn no_such_key(&self) -> Fault {
        Fault::new(StatusCode::NOT_FOUND, "NoSuchKey", "no image waits under this key; it may have been received")
    }
}

/// As the header of an answer.
pub fn etag_header(etag: &str) -> [(HeaderName, HeaderValue); 1] {
    [(header::ETAG, format!("\"{etag}\"").try_into().expect("it has only hex digits and dashes"))]
}
