//! Verifies AWS Signature Version 4, in a header or a presigned URL. The crate `aws-sigv4` signs the request again, and
//! both signatures must agree.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PercentEncodingMode, SignableBody, SignableRequest, SignatureLocation, SigningSettings, UriPathNormalizationMode,
    sign,
};
use aws_sigv4::sign::v4::{SigningParams, calculate_signature, generate_signing_key};
use axum::http::header;
use axum::http::request::Parts;
use heliograph::clock;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use ring::digest::{SHA256, digest};

use super::error::S3Error;

/// The bytes of a path that are percent-encoded for signing.
pub const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');
pub const PAYLOAD_HEADER: &str = "x-amz-content-sha256";
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const UNSIGNED: &str = "UNSIGNED-PAYLOAD";
const SKEW_MAX: Duration = Duration::from_secs(15 * 60);
const EXPIRES_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// The parameters that signing adds to an address.
const SIGNING_PARAMETERS: [&str; 6] = ["Algorithm", "Credential", "Date", "Expires", "SignedHeaders", "Signature"];

/// What a request says about its signature.
pub struct SignatureV4 {
    pub access_key_id: String,
    region: String,
    amz_date: String,
    time: SystemTime,
    /// Only a presigned URL has it.
    expires: Option<Duration>,
    headers: Vec<String>,
    signature: String,
}

/// Checks the signatures of a body's chunks. Each covers the one before.
#[derive(Clone)]
pub struct SignatureChain {
    key: Vec<u8>,
    date_and_scope: String,
    last: String,
}

impl SignatureV4 {
    /// `None` for a request without a signature of this version. An address that has expired is refused.
    pub fn from_request(head: &Parts, query: &BTreeMap<String, String>) -> Result<Option<SignatureV4>, S3Error> {
        let text = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
        let parameter = |name| query.get(&format!("X-Amz-{name}")).map(String::as_str);
        let (parts, amz_date, expires) = match text(header::AUTHORIZATION.as_str())
            .and_then(|text| text.strip_prefix(ALGORITHM))
        {
            Some(rest) => {
                let field = |name| rest.split(',').find_map(|field| field.trim().strip_prefix(name));
                (["Credential=", "SignedHeaders=", "Signature="].map(field), text("x-amz-date"), None)
            }
            None if parameter("Algorithm") == Some(ALGORITHM) => {
                let expires = parameter("Expires").and_then(|seconds| seconds.parse().ok()).map(Duration::from_secs);
                let wrong =
                    || S3Error::bad("AuthorizationQueryParametersError", "X-Amz-Expires must be 0 to 604800 seconds");
                let expires = expires.filter(|expires| *expires <= EXPIRES_MAX).ok_or_else(wrong)?;
                (["Credential", "SignedHeaders", "Signature"].map(parameter), parameter("Date"), Some(expires))
            }
            None => {
                // Signature Version 2. Without keys nothing is verified, but its expiry still counts.
                let until = query.get("Expires").and_then(|seconds| seconds.parse().ok()).map(Duration::from_secs);
                let is_over = until.is_some_and(|until| clock::since_epoch() > until);
                return if is_over { Err(expired()) } else { Ok(None) };
            }
        };
        let malformed = || {
            S3Error::bad(
                "AuthorizationHeaderMalformed",
                "expected a credential for s3, its date, signed headers and a signature",
            )
        };
        let parsed = SignatureV4::parse(parts, amz_date, expires).ok_or_else(malformed)?;
        if expires.is_some_and(|expires| clock::now().duration_since(parsed.time).is_ok_and(|age| age > expires)) {
            return Err(expired());
        }
        Ok(Some(parsed))
    }

    /// `None` for a form without a signature of this version. The names of its fields are in lower case.
    pub fn from_form(fields: &BTreeMap<String, String>) -> Result<Option<SignatureV4>, S3Error> {
        let field = |name| fields.get(name).map(String::as_str);
        if field("x-amz-algorithm") != Some(ALGORITHM) {
            return Ok(None);
        }
        let parsed = SignatureV4::parse(
            [field("x-amz-credential"), Some(""), field("x-amz-signature")],
            field("x-amz-date"),
            None,
        );
        parsed
            .map(Some)
            .ok_or_else(|| S3Error::invalid("expected x-amz-credential for s3, x-amz-date and x-amz-signature"))
    }

    /// Verifies a form's signature, which covers only the policy.
    pub fn verify_policy(&self, policy: &str, secret_key: &str) -> Result<(), S3Error> {
        let key = generate_signing_key(secret_key, self.time, &self.region, "s3");
        if !is_same(&calculate_signature(key, policy.as_bytes()), &self.signature) {
            let text = "the signature of the policy is wrong: check the secret key";
            return Err(S3Error::denied("SignatureDoesNotMatch", text));
        }
        Ok(())
    }

    fn parse(
        [credential, headers, signature]: [Option<&str>; 3],
        amz_date: Option<&str>,
        expires: Option<Duration>,
    ) -> Option<SignatureV4> {
        let amz_date = amz_date?;
        let scope = credential?.rsplitn(5, '/').collect::<Vec<_>>();
        let ["aws4_request", "s3", region, day, access_key_id] = scope[..] else { return None };
        if amz_date.get(..8) != Some(day) {
            return None;
        }
        Some(SignatureV4 {
            access_key_id: access_key_id.to_owned(),
            region: region.to_owned(),
            time: parse_amz_date(amz_date)?,
            amz_date: amz_date.to_owned(),
            expires,
            headers: headers?.split(';').map(str::to_owned).collect(),
            signature: signature?.to_owned(),
        })
    }

    pub fn verify(&self, head: &Parts, secret_key: &str) -> Result<SignatureChain, S3Error> {
        let is_skewed = match clock::now().duration_since(self.time) {
            Ok(age) => self.expires.is_none() && age > SKEW_MAX,
            Err(ahead) => ahead.duration() > SKEW_MAX,
        };
        if is_skewed {
            return Err(S3Error::denied(
                "RequestTimeTooSkewed",
                "the time of the request is over 15 minutes off: set the clock",
            ));
        }
        // Otherwise whoever has a presigned address could add labels.
        let needed = head
            .headers
            .keys()
            .map(|name| name.as_str())
            .filter(|name| name.starts_with("x-amz-") && *name != PAYLOAD_HEADER);
        if let Some(name) = needed.chain(["host"]).find(|name| !self.headers.iter().any(|signed| signed == name)) {
            return Err(S3Error::denied("AccessDenied", format!("the header {name} is not signed")));
        }
        let sent = head.uri.path();
        let decoded = percent_decode_str(head.uri.path()).collect::<Vec<u8>>();
        let is_signed =
            |path: &str| self.sign_again(head, path, secret_key).is_some_and(|own| is_same(&own, &self.signature));
        if !is_signed(&percent_encode(&decoded, ESCAPED).to_string()) && !is_signed(sent) {
            let text =
                "the signature is wrong: check the secret key, and that no proxy changes the path or the header Host";
            return Err(S3Error::denied("SignatureDoesNotMatch", text));
        }
        Ok(SignatureChain {
            key: generate_signing_key(secret_key, self.time, &self.region, "s3").as_ref().to_vec(),
            date_and_scope: format!("{}\n{}/{}/s3/aws4_request", self.amz_date, &self.amz_date[..8], self.region),
            last: self.signature.clone(),
        })
    }

    fn sign_again(&self, head: &Parts, path: &str, secret_key: &str) -> Option<String> {
        let mut settings = SigningSettings::default();
        settings.percent_encoding_mode = PercentEncodingMode::Single;
        settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
        settings.excluded_headers = None;
        settings.expires_in = self.expires;
        let mut query: Vec<&str> = head.uri.query().unwrap_or_default().split('&').collect();
        let payload = if self.expires.is_some() {
            settings.signature_location = SignatureLocation::QueryParams;
            query.retain(|pair| {
                !pair
                    .strip_prefix("X-Amz-")
                    .and_then(|rest| rest.split_once('='))
                    .is_some_and(|(name, _)| SIGNING_PARAMETERS.contains(&name))
            });
            UNSIGNED
        } else {
            head.headers.get(PAYLOAD_HEADER)?.to_str().ok()?
        };
        let mut headers = Vec::new();
        for name in &self.headers {
            head.headers.get(name)?;
            for value in head.headers.get_all(name) {
                headers.push((name.as_str(), str::from_utf8(value.as_bytes()).ok()?));
            }
        }
        let address = format!("http://door{path}?{}", query.join("&"));
        let body = SignableBody::Precomputed(payload.to_owned());
        let request = SignableRequest::new(head.method.as_str(), address, headers.into_iter(), body).ok()?;
        let identity = Credentials::new(&self.access_key_id, secret_key, None, None, "door").into();
        let signing = SigningParams::builder()
            .identity(&identity)
            .region(&self.region)
            .name("s3")
            .time(self.time)
            .settings(settings);
        Some(sign(request, &signing.build().ok()?.into()).ok()?.signature().to_owned())
    }
}

impl SignatureChain {
    /// Verifies the next chunk's signature. `sum` is the SHA-256 of the chunk's bytes.
    pub fn verify_chunk(&mut self, sum: &[u8], signature: &str) -> Result<(), S3Error> {
        self.verify("PAYLOAD", &format!("{}\n{}", hex::encode(digest(&SHA256, b"")), hex::encode(sum)), signature)
    }

    pub fn verify_trailers(&mut self, trailers: &[(String, String)], signature: &str) -> Result<(), S3Error> {
        let lines: String = trailers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        self.verify("TRAILER", &hex::encode(digest(&SHA256, lines.as_bytes())), signature)
    }

    fn verify(&mut self, kind: &str, sums: &str, signature: &str) -> Result<(), S3Error> {
        self.last = calculate_signature(
            &self.key,
            format!("{ALGORITHM}-{kind}\n{}\n{}\n{sums}", self.date_and_scope, self.last).as_bytes(),
        );
        if !is_same(&self.last, signature) {
            let text = "the signature of a chunk is wrong, and nothing was stored";
            return Err(S3Error::denied("SignatureDoesNotMatch", text));
        }
        Ok(())
    }
}

fn expired() -> S3Error {
    S3Error::denied("AccessDenied", "Request has expired")
}

/// Compares two texts by their hashes, so that the timing reveals nothing about either.
fn is_same(one: &str, other: &str) -> bool {
    digest(&SHA256, one.as_bytes()).as_ref() == digest(&SHA256, other.as_bytes()).as_ref()
}

/// Parses a time like 20130524T000000Z.
fn parse_amz_date(text: &str) -> Option<SystemTime> {
    const FORM: &str = "%Y%m%dT%H%M%SZ";
    let time = DateTime::strptime(FORM, text).ok()?;
    // `strptime` also takes blanks, signs and fewer digits.
    if time.year() < 2000 || time.strftime(FORM).to_string() != text {
        return None;
    }
    Offset::UTC.to_timestamp(time).ok()?.try_into().ok()
}
