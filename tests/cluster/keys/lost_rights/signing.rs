//! Presigned URLs and forms, by signature version 4.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use ring::{digest, hmac};
use serde_json::json;

use super::request::Request;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The S3 credentials of one key, and the time at which they sign.
pub struct Signer {
    id: String,
    secret: String,
    moment: String,
}

impl Signer {
    pub fn new(id: String, secret: String) -> Signer {
        let moment = Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        Signer { id, secret, moment }
    }

    /// Its path and parameters must need no escapes, and its headers must be sorted and begin with `x-amz-`.
    pub fn presign(&self, request: &mut Request) {
        let (method, address) = request.line.split_once(' ').expect("it has a method");
        let (path, own) = address.split_once('?').unwrap_or((address, ""));
        let mut headers = vec![("host".to_owned(), request.address.to_string())];
        headers.extend(request.headers.iter().cloned());
        let names = Vec::from_iter(headers.iter().map(|(name, _)| name.as_str())).join(";");
        let values: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let mut query = vec![
            format!("X-Amz-Algorithm={ALGORITHM}"),
            format!("X-Amz-Credential={}", self.credential().replace('/', "%2F")),
            format!("X-Amz-Date={}", self.moment),
            "X-Amz-Expires=3600".to_owned(),
            format!("X-Amz-SignedHeaders={}", names.replace(';', "%3B")),
        ];
        query.extend(own.split_terminator('&').map(str::to_owned));
        query.sort();
        let query = query.join("&");
        let canonical = format!("{method}\n{path}\n{query}\n{values}\n{names}\nUNSIGNED-PAYLOAD");
        let hash = hex::encode(digest::digest(&digest::SHA256, canonical.as_bytes()));
        let signature = self.sign(&format!("{ALGORITHM}\n{}\n{}\n{hash}", self.moment, self.scope()));
        request.line = format!("{method} {path}?{query}&X-Amz-Signature={signature}");
    }

    /// Makes the body of a `POST /BUCKET` the file of a form.
    pub fn fill_form(&self, request: &mut Request) {
        let credential = self.credential();
        let signed = [
            ("bucket", request.line.trim_start_matches("POST /")),
            ("key", "form.png"),
            ("x-amz-algorithm", ALGORITHM),
            ("x-amz-credential", &credential),
            ("x-amz-date", &self.moment),
        ];
        let conditions = signed.map(|(name, value)| json!({ name: value }));
        let policy = json!({ "expiration": "2999-01-01T00:00:00Z", "conditions": conditions });
        let policy = STANDARD.encode(policy.to_string());
        let signature = self.sign(&policy);
        let others = [("policy", &*policy), ("x-amz-signature", &signature), ("file", &request.body)];
        let part = |(name, value)| format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
        request.body = signed.into_iter().chain(others).map(part).collect::<String>() + "--b--";
        request.add_header("Content-Type", "multipart/form-data; boundary=b");
    }

    fn credential(&self) -> String {
        format!("{}/{}", self.id, self.scope())
    }

    fn scope(&self) -> String {
        format!("{}/us-east-1/s3/aws4_request", &self.moment[..8])
    }

    fn sign(&self, text: &str) -> String {
        let mut key = format!("AWS4{}", self.secret).into_bytes();
        for part in self.scope().split('/').chain([text]) {
            key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec();
        }
        hex::encode(key)
    }
}
