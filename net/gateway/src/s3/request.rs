//! Authenticates an S3 request, and parses its bucket, key and parameters.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::Query;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use percent_encoding::{percent_decode_str, utf8_percent_encode};
use proto::checksum::session_key;
use proto::dedup::DedupRecord;
use proto::name::{check_name, check_receiver};

use super::client::S3Client;
use super::error::S3Error;
use super::folder_markers::FolderMarkers;
use super::key_activity::KeyActivities;
use super::key_index::{KeyIndex, KeyIndexes};
use super::non_buckets::NonBuckets;
use super::secret::S3Secret;
use super::secret_file::SecretFile;
use super::signature::{ESCAPED, SignatureChain, SignatureV4};
use super::uploads::MultipartUploads;
use crate::shared::callers::KeyClient;
use crate::shared::domains::Domains;
use crate::shared::gateway::Gateway;
use crate::shared::inbox_view::{ExpectedInbox, InboxView};
use crate::shared::problem::{Problem, quoted};

/// The sender's name in a cluster without keys, if the access key id is not a valid name.
const ANYBODY: &str = "s3";
/// The limit for path and query. A key of 1,024 bytes needs three times that when encoded, and a listing names three
/// keys.
const ADDRESS_BYTES_MAX: usize = 12 << 10;
/// Parameters that mean the same in every request, or nothing.
const COMMON: [&str; 4] = ["x-id", "AWSAccessKeyId", "Signature", "Expires"];

/// The state of one S3 endpoint.
pub struct S3State {
    pub gateway: Arc<Gateway>,
    /// Present if the cluster has keys.
    pub secret: Option<SecretFile>,
    pub domains: Domains,
    pub folders: FolderMarkers,
    pub activities: KeyActivities,
    pub non_buckets: NonBuckets,
    pub key_indexes: KeyIndexes,
    pub uploads: MultipartUploads,
}

/// An authenticated S3 request, with its bucket and key.
pub struct S3Request {
    pub s3: Arc<S3State>,
    pub head: Parts,
    pub caller: Arc<KeyClient>,
    /// The client that made the request.
    pub owner: S3Client,
    /// Empty if the request names none.
    pub bucket: String,
    /// Empty if the request names none.
    pub key: String,
    /// Verifies the signatures of the body's chunks, if the cluster has keys.
    pub chain: Option<SignatureChain>,
    query: BTreeMap<String, String>,
    /// The secret that decrypted the request's credentials.
    secret: Option<Arc<S3Secret>>,
}

impl S3State {
    /// The bucket and key of a request. Each is empty if the request names none.
    pub fn bucket_and_key(&self, head: &Parts) -> Result<(String, String), S3Error> {
        let path = percent_decode_str(head.uri.path()).decode_utf8();
        let path = path.map_err(|_| S3Error::bad("InvalidURI", "the address is not UTF-8"))?;
        let path = path.strip_prefix('/').unwrap_or(&path);
        let hosted = self.domains.bucket_of(host_of(head));
        let (bucket, key) = match &hosted {
            Some(bucket) => (bucket.as_str(), path),
            None if path.is_empty() => return Ok(Default::default()),
            None => path.split_once('/').unwrap_or((path, "")),
        };
        let invalid = |error| S3Error::bad("InvalidBucketName", format!("{} is no receiver: {error}", quoted(bucket)));
        check_receiver(bucket).map_err(invalid)?;
        Ok((bucket.to_owned(), key.to_owned()))
    }
}

fn host_of(head: &Parts) -> &str {
    head.headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default()
}

impl S3Request {
    pub fn authenticate(s3: Arc<S3State>, head: Parts) -> Result<S3Request, S3Error> {
        let invalid = |why| S3Error::bad("InvalidURI", format!("the address {why}"));
        if head.uri.path_and_query().is_some_and(|address| address.as_str().len() > ADDRESS_BYTES_MAX) {
            return Err(invalid("is too long"));
        }
        let Query(query) = Query::try_from_uri(&head.uri).map_err(|_| invalid("has a malformed query"))?;
        let secret = s3.secret.as_ref().map(SecretFile::in_use);
        let (token, sender, chain) = match (&secret, SignatureV4::from_request(&head, &query)?) {
            (Some(secret), Some(signature)) => {
                let credentials = secret.open(&signature.access_key_id).ok_or_else(unknown_access_key)?;
                (Some(credentials.token), credentials.sender, Some(signature.verify(&head, &credentials.secret_key)?))
            }
            (Some(_), None) => return Err(unsigned()),
            (None, signature) => {
                let named =
                    signature.map(|signature| signature.access_key_id).or_else(|| query.get("AWSAccessKeyId").cloned());
                (None, sender_without_keys(named), None)
            }
        };
        let (bucket, key) = s3.bucket_and_key(&head)?;
        let caller = s3.gateway.callers.get(token.clone())?;
        Ok(S3Request { s3, head, caller, owner: S3Client { token, sender }, bucket, key, chain, query, secret })
    }

    /// Authenticates a presigned POST by the signature of its policy. `head` has the form's fields as headers.
    pub fn authenticate_form(
        s3: Arc<S3State>,
        head: Parts,
        key: String,
        fields: &BTreeMap<String, String>,
    ) -> Result<S3Request, S3Error> {
        let field = |name| fields.get(name).map(String::as_str);
        let secret = s3.secret.as_ref().map(SecretFile::in_use);
        let owner = match (&secret, SignatureV4::from_form(fields)?) {
            (Some(secret), Some(signature)) => {
                let credentials = secret.open(&signature.access_key_id).ok_or_else(unknown_access_key)?;
                signature.verify_policy(field("policy").ok_or_else(unsigned)?, &credentials.secret_key)?;
                S3Client { token: Some(credentials.token), sender: credentials.sender }
            }
            (Some(_), None) => return Err(unsigned()),
            (None, signature) => {
                let named =
                    signature.map(|signature| signature.access_key_id).or(field("awsaccesskeyid").map(str::to_owned));
                S3Client { token: None, sender: sender_without_keys(named) }
            }
        };
        let (bucket, _) = s3.bucket_and_key(&head)?;
        let caller = s3.gateway.callers.get(owner.token.clone())?;
        Ok(S3Request { s3, head, caller, owner, bucket, key, chain: None, query: BTreeMap::new(), secret })
    }

    /// Fails if the secret was replaced since the request began. A client can make its body take arbitrarily long.
    pub fn check_secret(&self) -> Result<(), S3Error> {
        match (&self.secret, &self.s3.secret) {
            (Some(own), Some(file)) if !Arc::ptr_eq(own, &file.in_use()) => Err(unknown_access_key()),
            _ => Ok(()),
        }
    }

    /// Fails unless the client may now send to the bucket. Unlike `dedup_record`, this costs no log record.
    pub async fn check_sending(&self) -> Result<(), S3Error> {
        Ok(self.caller.check_sending(self.sender(), std::slice::from_ref(&self.bucket)).await?)
    }

    /// The `Host` header, as the client wrote it.
    pub fn host(&self) -> &str {
        host_of(&self.head)
    }

    /// The URL of its object, in the style of the request.
    pub fn location(&self) -> String {
        // A proxy that terminates TLS must set this header, or the `Location` in answers has the wrong scheme.
        let is_tls = self.head.headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
        let scheme = if is_tls { "https" } else { "http" };
        let host = self.host();
        let key = utf8_percent_encode(&self.key, ESCAPED);
        match self.s3.domains.bucket_of(host) {
            Some(_) => format!("{scheme}://{host}/{key}"),
            None => format!("{scheme}://{host}/{}/{key}", self.bucket),
        }
    }

    /// A key as a list shows it.
    pub fn encode_key(&self, key: &str) -> String {
        match self.parameter("encoding-type") {
            Some("url") => utf8_percent_encode(key, ESCAPED).to_string(),
            _ => key.to_owned(),
        }
    }

    pub fn is_about_folder(&self) -> bool {
        self.key.ends_with('/')
    }

    /// The name under which the client sends.
    pub fn sender(&self) -> &str {
        &self.owner.sender
    }

    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    pub fn number(&self, name: &str) -> Result<Option<usize>, S3Error> {
        self.parameter(name)
            .map(str::parse)
            .transpose()
            .map_err(|_| S3Error::invalid(format!("{name} must be a whole number")))
    }

    pub fn header(&self, name: &str) -> Result<Option<&str>, S3Error> {
        let text = self.head.headers.get(name).map(|value| str::from_utf8(value.as_bytes()));
        text.transpose().map_err(|_| S3Error::invalid(format!("the header {name} is not UTF-8")))
    }

    /// The headers that begin with `x-amz-`, and such parameters, as a presigned URL has them.
    pub fn amz_values(&self) -> impl Iterator<Item = (String, &[u8])> {
        let headers = self.head.headers.iter().map(|(name, value)| (name.as_str().to_owned(), value.as_bytes()));
        let parameters = self.query.iter().map(|(name, value)| (name.to_ascii_lowercase(), value.as_bytes()));
        headers.chain(parameters).filter(|(name, _)| name.starts_with("x-amz-"))
    }

    /// Refuses parameters that are not `known`. One such as `?tagging` would make this another operation.
    pub fn check_parameters(&self, known: &[&str]) -> Result<(), S3Error> {
        let is_known = |name: &str| {
            known.contains(&name) || COMMON.contains(&name) || name.to_ascii_lowercase().starts_with("x-amz-")
        };
        let is_of_version_2 = |name: &str| self.query.contains_key("Signature") && name.starts_with("content-");
        let other = self.query.iter().find(|(name, value)| {
            !is_known(name) && !is_of_version_2(name) && (name.as_str(), value.as_str()) != ("versionId", "null")
        });
        other.map_or(Ok(()), |(name, _)| Err(S3Error::not_offered(&format!("the parameter {}", quoted(name)))))
    }

    pub fn view(&self) -> InboxView {
        InboxView { caller: self.caller.clone(), name: self.bucket.clone(), expected: ExpectedInbox { inbox: None } }
    }

    pub fn key_index(&self) -> Arc<KeyIndex> {
        self.s3.key_indexes.get(self.owner.token.clone(), &self.bucket)
    }

    /// The dedup record of the client's last image under this key. Fails unless the client may send to the bucket.
    pub async fn dedup_record(&self) -> Result<Option<DedupRecord>, S3Error> {
        self.dedup_record_under(&self.key).await
    }

    pub async fn dedup_record_under(&self, key: &str) -> Result<Option<DedupRecord>, S3Error> {
        Ok(self.caller.client()?.dedup_record(self.sender(), &self.bucket, key).await?)
    }

    /// The id of this client's `KeyActivity` under a key. `inbox` is in the form of `ExpectedInbox`.
    pub fn activity_id(&self, inbox: &Option<String>, key: &str) -> u128 {
        session_key(&format!("{} {inbox:?}", self.owner.hash_text()), key)
    }

    /// Whether the bucket may accept this client's uploads although reading it failed with `error`: the key may only
    /// send, or the bucket is a route or in another cluster. `dedup_record` decides.
    pub fn may_be_write_only(&self, error: &S3Error) -> bool {
        error.is_denied() || error.status == StatusCode::NOT_FOUND || self.bucket.contains('@')
    }

    /// Refreshes the key index for a download or a deletion. A route has no images, but tools must not take it for a
    /// missing bucket.
    pub async fn open_inbox(&self, key_index: &KeyIndex) -> Result<InboxView, S3Error> {
        match key_index.refresh(self.view(), false).await {
            Err(error) if error.status == StatusCode::NOT_FOUND && self.is_route().await => {
                Err(S3Error::bad("InvalidRequest", error.message))
            }
            refreshed => refreshed,
        }
    }

    async fn is_route(&self) -> bool {
        let Ok(mut client) = self.caller.client() else { return false };
        client.route(&self.bucket).await.is_ok_and(|route| route.is_some())
    }

    /// Converts an error from reading an image, which may leave the inbox meanwhile.
    pub fn read_error(&self, problem: Problem) -> S3Error {
        if problem.status == StatusCode::NOT_FOUND { self.no_such_key() } else { problem.into() }
    }

    pub fn no_such_key(&self) -> S3Error {
        S3Error::new(StatusCode::NOT_FOUND, "NoSuchKey", "no image waits under this key; it may have been received")
    }
}

fn sender_without_keys(access_key_id: Option<String>) -> String {
    access_key_id.filter(|name| check_name(name).is_ok()).unwrap_or_else(|| ANYBODY.to_owned())
}

fn unknown_access_key() -> S3Error {
    let text = "this cluster does not know that access key id: `helio keys client NAME --s3` makes one";
    S3Error::denied("InvalidAccessKeyId", text)
}

fn unsigned() -> S3Error {
    let text = "sign the request with signature version 4; to presign, boto3 needs signature_version s3v4";
    S3Error::denied("AccessDenied", text)
}

/// An ETag as a response header.
pub fn etag_header(etag: &str) -> [(HeaderName, HeaderValue); 1] {
    [(header::ETAG, format!("\"{etag}\"").try_into().expect("it has only hex digits and dashes"))]
}
