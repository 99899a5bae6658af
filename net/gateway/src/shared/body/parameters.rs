//! Parses headers with parameters, such as `form-data; name="file"; filename="cat.jpg"`.

use axum::http::HeaderMap;
use percent_encoding::percent_decode_str;

use crate::shared::body::head;
use crate::shared::problem::{Problem, quoted};

/// A `Content-Type` or a `Content-Disposition`.
#[derive(Default)]
pub struct HeaderParameters {
    /// What stands before the parameters, in lower case. Empty if the header is missing.
    pub kind: String,
    header: &'static str,
    rest: String,
}

impl HeaderParameters {
    /// The header of that name.
    pub fn from_header(headers: &HeaderMap, header: &'static str) -> Result<HeaderParameters, Problem> {
        let text = head::single(headers, header)?.unwrap_or_default();
        // Some clients end the kind with a comma or a blank, and some leave it out.
        let (kind, rest) = match text.find([';', ',', ' ', '=']) {
            Some(at) if text[at..].starts_with('=') => ("", text.as_str()),
            Some(at) => text.split_at(at),
            None => (text.as_str(), ""),
        };
        Ok(HeaderParameters { kind: kind.trim().to_lowercase(), header, rest: rest.to_owned() })
    }

    /// The value of a parameter. `wanted` is in lower case.
    pub fn get(&self, wanted: &str) -> Result<Option<String>, Problem> {
        let mut rest = self.rest.as_str();
        let mut found = None;
        loop {
            rest = rest.trim_start_matches([';', ',', ' ', '\t']);
            let Some(at) = rest.find([';', '=']) else { return Ok(found) };
            let name = rest[..at].trim();
            rest = &rest[at..];
            let Some(text) = rest.strip_prefix('=') else { continue };
            let (value, after) = split_value(text.trim_start()).ok_or_else(|| self.malformed("has a stray quote"))?;
            rest = after;
            if name.eq_ignore_ascii_case(wanted) {
                if found.as_ref().is_some_and(|known| *known != value) {
                    return Err(self.malformed(&format!("has {wanted} twice")));
                }
                found = Some(value);
            }
        }
    }

    /// The file name of a disposition. `filename*` (RFC 8187) comes first.
    pub fn file_name(&self) -> Result<Option<String>, Problem> {
        if self.get("filename*0")?.or(self.get("filename*0*")?).is_some() {
            return Err(self.malformed("has a file name in several pieces"));
        }
        let Some(extended) = self.get("filename*")? else { return self.get("filename") };
        let mut pieces = extended.splitn(3, '\'');
        let charset = pieces.next().map(str::to_lowercase);
        let name = pieces.nth(1).map(percent_decode_str);
        match (charset.as_deref(), name) {
            (Some("utf-8"), Some(name)) => Ok(Some(name.decode_utf8_lossy().into_owned())),
            (Some("iso-8859-1"), Some(name)) => Ok(Some(name.map(char::from).collect())),
            _ => Err(self.malformed("has a filename* that does not begin with UTF-8''")),
        }
    }

    fn malformed(&self, fault: &str) -> Problem {
        Problem::bad(format!("the header {} {fault}: {}", self.header, quoted(&self.rest)))
    }
}

/// The value at the start of a text, and what follows it.
///
/// Browsers do not escape backslashes, and other clients do. So one counts as an escape only before a quote or another backslash.
fn split_value(text: &str) -> Option<(String, &str)> {
    let Some(mut rest) = text.strip_prefix('"') else {
        let (value, rest) = text.split_once(';').unwrap_or((text, ""));
        return Some((value.trim_end().to_owned(), rest));
    };
    let mut value = String::new();
    loop {
        let mut characters = rest.chars();
        match (characters.next()?, characters.as_str()) {
            ('"', after) => {
                let after = after.trim_start();
                if !after.is_empty() && !after.starts_with(';') {
                    return None;
                }
                return Some((value, after));
            }
            ('\\', after) if after.starts_with(['"', '\\']) && after[1..].contains('"') => {
                value.extend(characters.next())
            }
            (character, _) => value.push(character),
        }
        rest = characters.as_str();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_read_as_clients_write_them() {
        let read = |text: &str| {
            let headers = HeaderMap::from_iter([("content-disposition".parse().unwrap(), text.parse().unwrap())]);
            HeaderParameters::from_header(&headers, "content-disposition").unwrap().file_name().map_err(drop)
        };
        for (text, expected) in [
            (r#"form-data; name="file"; filename="a; b=c.jpg""#, "a; b=c.jpg"),
            (r#"form-data; name="x; filename=no"; FileName = cat.jpg"#, "cat.jpg"),
            (r#"form-data; filename="a \"b\" \\c.jpg""#, r#"a "b" \c.jpg"#),
            (r#"form-data; filename="C:\photos\cat.jpg";"#, r"C:\photos\cat.jpg"),
            (r#"form-data; filename="cat\""#, r"cat\"),
            ("attachment; filename*=utf-8'de'B%C3%A4ume.jpg; filename=Baume.jpg", "Bäume.jpg"),
            ("attachment; filename*=ISO-8859-1''B%E4ume.jpg", "Bäume.jpg"),
            ("filename=cat.jpg", "cat.jpg"),
        ] {
            assert_eq!(read(text), Ok(Some(expected.to_owned())), "{text}");
        }
        assert_eq!(read("form-data; name=filename; flag"), Ok(None));
        for text in [
            r#"a; filename="cat"#,
            r#"a; filename="a"b""#,
            "a; filename=a; filename=b",
            "a; filename*=b",
            "a; filename*0=b",
        ] {
            assert_eq!(read(text), Err(()), "{text}");
        }
    }
}
