//! Parses and checks the headers for encodings and preconditions. Each is honoured or refused, never ignored.

use axum::http::{HeaderMap, StatusCode, header};

use crate::shared::problem::{Problem, quoted};

/// Refuses what no request with a body may ask for.
pub fn check_request(headers: &HeaderMap) -> Result<(), Problem> {
    let codings = list(headers, "transfer-encoding");
    if !codings.is_empty() && codings != ["chunked"] {
        let text = "the only Transfer-Encoding here is chunked; to compress a body, use Content-Encoding";
        return Err(Problem::new(StatusCode::NOT_IMPLEMENTED, text));
    }
    if list(headers, "expect").iter().any(|expectation| expectation != "100-continue") {
        return Err(Problem::new(StatusCode::EXPECTATION_FAILED, "the only Expect here is 100-continue"));
    }
    check_transfer_encoding(headers)
}

/// Refuses the encodings of mail, which RFC 7578 has dropped.
pub fn check_transfer_encoding(headers: &HeaderMap) -> Result<(), Problem> {
    let is_plain = |coding: &String| matches!(coding.as_str(), "binary" | "8bit" | "7bit");
    match list(headers, "content-transfer-encoding").iter().find(|coding| !is_plain(coding)) {
        None => Ok(()),
        Some(coding) => {
            let text =
                format!("Content-Transfer-Encoding {} is not supported: send the bytes as they are", quoted(coding));
            Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text))
        }
    }
}

/// Refuses `If-Match` where a request makes something new: there is nothing yet that could match.
pub fn check_unconditional(headers: &HeaderMap) -> Result<(), Problem> {
    if !headers.contains_key(header::IF_MATCH) {
        return Ok(());
    }
    let text = "there is nothing here for If-Match to match; to send an image only once, give it an idempotency key";
    Err(Problem::new(StatusCode::PRECONDITION_FAILED, text))
}

/// Refuses a `Content-Encoding`.
pub fn check_not_encoded(headers: &HeaderMap) -> Result<(), Problem> {
    if content_codings(headers).is_empty() {
        return Ok(());
    }
    let text = "Content-Encoding is not supported here: send the bytes as they are";
    Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text).with_header(header::ACCEPT_ENCODING, "identity"))
}

/// The content codings that change the bytes.
pub fn content_codings(headers: &HeaderMap) -> Vec<String> {
    list(headers, "content-encoding").into_iter().filter(|coding| coding != "identity").collect()
}

/// The members of all lines of a header, in lower case.
pub fn list(headers: &HeaderMap, name: &str) -> Vec<String> {
    let lines = headers.get_all(name).iter().map(|line| String::from_utf8_lossy(line.as_bytes()).to_lowercase());
    let members = |line: String| line.split(',').map(|member| member.trim().to_owned()).collect::<Vec<_>>();
    lines.flat_map(members).filter(|member| !member.is_empty()).collect()
}

/// The value of a header that has only one. Bytes that are not UTF-8 are replaced.
pub fn single(headers: &HeaderMap, name: &str) -> Result<Option<String>, Problem> {
    let mut lines = headers.get_all(name).iter();
    let Some(first) = lines.next() else { return Ok(None) };
    if lines.any(|other| other != first) {
        return Err(Problem::bad(format!("the header {name} is there twice, with different values: send one")));
    }
    Ok(Some(String::from_utf8_lossy(first.as_bytes()).into_owned()))
}
