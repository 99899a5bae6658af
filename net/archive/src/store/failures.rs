//! Classifies a store's error responses, and gives each a remedy. The codes are those of Amazon S3, Ceph, Garage and
//! MinIO.
//!
//! An answer may quote the request with its access key and token, so only its status and code are passed on.

use self::FailureClass::{Misconfigured, Missing, Outage, Refusal};
use self::StoreVerb::{Delete, List, Read, Write};
use crate::error::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreVerb {
    Read,
    Write,
    List,
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureClass {
    /// The same request may succeed later.
    Outage,
    /// No request succeeds until somebody changes a setting.
    Misconfigured,
    /// The store will not take or give this object. Others may pass.
    Refusal,
    /// The store itself says that it has no such object.
    Missing,
}

const ALL: &[StoreVerb] = &[Read, Write, List, Delete];
const ENDPOINT: &str = "check that AWS_ENDPOINT_URL has the scheme and port of the S3 API, and check any proxy";
const KEYS: &str = "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, and any proxy or firewall";
const STORE: &str = "check the store, and any proxy before it";
const TOO_LARGE: &str = "raise the size limit of the store or its proxy, such as nginx's client_max_body_size";

// The rows for Amazon S3, Ceph and Garage follow their documentation. A command that gives up exits with 4 after an
// outage, and with 3 after a fault of the set-up; an archiver that already runs with --follow waits out both. A refusal
// fails or skips that one image, and makes merges smaller.
/// The first row that matches the response's error code, its status, or the status's first digit applies.
#[rustfmt::skip]
const TABLE: &[(&str, &[StoreVerb], FailureClass, &str)] = &[
    ("413 EntityTooLarge MaxMessageLengthExceeded", &[Write], Refusal, TOO_LARGE),
    ("413 EntityTooLarge MaxMessageLengthExceeded", ALL, Misconfigured, TOO_LARGE),
    ("415", &[Write], Refusal, "let the proxy pass this content type"),
    ("InvalidObjectState", &[Read], Refusal, "restore it from cold storage"),
    ("NoSuchKey", &[Read], Missing, "restore it from a backup"),
    ("NoSuchKey", ALL, Outage, STORE),
    ("NoSuchBucket InvalidBucketName", ALL, Misconfigured, "create the bucket, or check its name"),
    ("KeyTooLongError InvalidObjectName XMinioInvalidObjectName", ALL, Misconfigured, "choose a short and plain prefix"),
    ("RequestTimeTooSkewed", ALL, Misconfigured, "set this machine's clock"),
    ("AuthorizationHeaderMalformed InvalidRegion IllegalLocationConstraintException 3", ALL, Misconfigured,
        "set AWS_REGION to the bucket's region, and AWS_ENDPOINT_URL to its final address"),
    ("QuotaExceeded XMinioAdminBucketQuotaExceeded 507", ALL, Outage, "make room in the store, or raise its quota"),
    ("AccountProblem AllAccessDisabled UserSuspended", ALL, Misconfigured, "ask the store's operator to enable the account"),
    // Garage has this code for a wrong key and a full quota, too.
    ("AccessDenied", ALL, Misconfigured,
        "these credentials lack the right, the object is locked, or the quota is used up: check the bucket's settings"),
    ("SignatureDoesNotMatch", ALL, Misconfigured, "check AWS_SECRET_ACCESS_KEY, and that any proxy passes the Host header on"),
    ("ExpiredToken InvalidToken TokenRefreshRequired 401 403", ALL, Misconfigured, KEYS),
    ("407", ALL, Misconfigured, "put the proxy's user and password into HTTPS_PROXY"),
    ("InvalidRequest MissingContentMD5", &[Write], Misconfigured,
        "see the store's log; if the bucket has Object Lock, any proxy must pass the x-amz-checksum headers on"),
    ("BadDigest InvalidDigest XAmzContentSHA256Mismatch IncompleteBody RequestTimeout 408 499", ALL, Outage,
        "the request did not arrive whole: check the network, and any proxy"),
    ("SlowDown OperationAborted 409 429", ALL, Outage, "the store is busy: try again, or use fewer --jobs"),
    ("NotImplemented 501", ALL, Misconfigured, "this store lacks a part of S3: upgrade it, or unset optional AWS_* variables"),
    ("4", ALL, Misconfigured, ENDPOINT),
];

/// A request that has not succeeded.
#[derive(Debug)]
pub struct FailedResponse {
    /// Empty without an answer, and for one object of a bulk deletion.
    status: String,
    code: String,
    cause: String,
}

impl From<object_store::Error> for FailedResponse {
    /// The library passes status and code on only as parts of its text.
    fn from(error: object_store::Error) -> FailedResponse {
        let text = error.to_string();
        let status = match word_after(&text, "status code: ") {
            None if text.contains("redirect without") => Some("3xx"),
            status => status,
        };
        let code = word_after(&text, "<Code>").or_else(|| word_after(&text, "(code: "));
        FailedResponse {
            status: status.unwrap_or_default().to_owned(),
            code: code.unwrap_or_default().to_owned(),
            cause: root_cause(&error),
        }
    }
}

impl FailedResponse {
    pub fn timed_out(seconds: u64) -> FailedResponse {
        FailedResponse { status: String::new(), code: String::new(), cause: format!("no answer for {seconds} s") }
    }

    pub fn has_status(&self) -> bool {
        !self.status.is_empty()
    }

    /// Whether the object ends before the bytes that were asked for.
    pub fn is_past_end(&self) -> bool {
        self.code == "InvalidRange"
    }

    /// Whether the store may have refused an upload only for its checksum, as some do that have none.
    pub fn may_concern_checksum(&self) -> bool {
        ["400", "501"].contains(&self.status.as_str()) && self.class(Write) == Misconfigured
    }

    pub fn class(&self, verb: StoreVerb) -> FailureClass {
        self.meaning(verb).0
    }

    /// Converts to an `Error` with a remedy. `action` says what failed, and `name` is the object.
    pub fn into_error(self, verb: StoreVerb, action: &str, name: &str) -> Error {
        let (class, remedy) = self.meaning(verb);
        let said = format!("{} {}", self.status, self.code);
        let text = format!("{action}: {}; {remedy}", if said == " " { &self.cause } else { said.trim() });
        match class {
            Outage => Error::Unavailable(text),
            Misconfigured => Error::Refused(text),
            Refusal if verb == Read => Error::Cold(name.to_owned()),
            Refusal => Error::Rejected(text),
            Missing => Error::Missing(name.to_owned()),
        }
    }

    fn meaning(&self, verb: StoreVerb) -> (FailureClass, &'static str) {
        let fits = |word: &str| word == self.code || self.status.starts_with(word);
        match TABLE.iter().find(|(words, verbs, ..)| verbs.contains(&verb) && words.split(' ').any(fits)) {
            Some(&(_, _, class, remedy)) => (class, remedy),
            None if self.has_status() => (Outage, STORE),
            None if self.cause.contains("certificate") => (Outage, "SSL_CERT_FILE names the authorities to trust"),
            None => (Outage, "check the store, its address, the network and any proxy"),
        }
    }
}

/// Whether a bulk deletion reports that one object was already gone. The same code for the whole request does not
/// count.
pub fn was_gone(error: &object_store::Error) -> bool {
    word_after(&error.to_string(), "(code: ") == Some("NoSuchKey")
}

fn word_after<'a>(text: &'a str, start: &str) -> Option<&'a str> {
    text.split_once(start)?.1.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '.').next()
}

/// The innermost error's text, cut at its first quotation, since parsers quote the response. TLS quotes only host
/// names.
pub fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    let text = error.to_string();
    let ends = if text.starts_with("invalid peer certificate") { "<" } else { "<\"`" };
    text.chars().take_while(|letter| !ends.contains(*letter)).take(300).collect()
}
