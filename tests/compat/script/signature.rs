//! Signs the request of a step as S3 tools do, with signature version 4.

use jiff::Timestamp;
use ring::{digest, hmac};

const PAYLOAD: &str = "UNSIGNED-PAYLOAD";

/// The headers to add to `headers`. `credentials` is the text of a file like `~/.aws/credentials`. A query in `target` must be
/// sorted, and each parameter must have its `=`.
pub fn sign(credentials: &str, method: &str, target: &str, headers: &[&str]) -> Vec<String> {
    let credential = |name| credentials.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    let (address, rest) = target.split_once('/').unwrap();
    let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
    let moment = Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
    let scope = format!("{}/any/s3/aws4_request", &moment[..8]);
    let mut added =
        vec![format!("host: {address}"), format!("x-amz-content-sha256: {PAYLOAD}"), format!("x-amz-date: {moment}")];

    let all = headers.iter().copied().chain(added.iter().map(String::as_str));
    let mut signed: Vec<(String, &str)> =
        all.map(|header| header.split_once(": ").unwrap()).map(|(name, value)| (name.to_lowercase(), value)).collect();
    signed.sort();
    let lines: String = signed.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
    let names = signed.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(";");
    let request = format!("{method}\n/{path}\n{query}\n{lines}\n{names}\n{PAYLOAD}");
    let sum = hex::encode(digest::digest(&digest::SHA256, request.as_bytes()));

    let mut key = format!("AWS4{}", credential("aws_secret_access_key = ")).into_bytes();
    for part in scope.split('/').chain([format!("AWS4-HMAC-SHA256\n{moment}\n{scope}\n{sum}").as_str()]) {
        key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec();
    }
    let id = credential("aws_access_key_id = ");
    added.push(format!(
        "authorization: AWS4-HMAC-SHA256 Credential={id}/{scope}, SignedHeaders={names}, Signature={}",
        hex::encode(key)
    ));
    added
}
