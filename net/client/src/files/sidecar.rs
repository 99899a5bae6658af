//! Sidecars: JSON files beside images. A camera's has labels. An archive's has all details, and says for which bytes:
//!
//! ```text
//! {"heliograph":1,"name":"a.jpg","path":"day/a.jpg","modified":"2026-01-02T03:04:05Z","content_type":"image/jpeg",
//!  "labels":{"line":"3"},"origin":null,"sender":"camera","image":"ID","place":7,"bytes":1234,"checksum":"CRC-64"}
//! ```
//! It may end with `"accepted"`, the time of acceptance.
//!
//! A sidecar is taken whole or refused, unless its user has named the fields that count. So whoever has sent its
//! details may delete it.

// Sending restores `name`, `path`, `modified`, `content_type`, `labels` and `origin`, wherever the file lies, and
// `sender` becomes the origin if there is none. `image`, `place`, `accepted` and the format's version `heliograph` are
// not sent.

mod fields;
mod labels;
mod pairing;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::Read;

use jiff::civil::DateTime;
use proto::client::ImageHead;
use proto::description::{Description, Details, DetailsError};
use proto::ids::Fingerprint;
use proto::name::check_file_name;
use serde::{Deserialize, Serialize};

pub use self::fields::SidecarFields;
use self::labels::{JsonLabelsError, JsonMembers, unwrapped};
pub use self::pairing::{find, is_json, is_sidecar};
use crate::files::file_name::{printable, safe_name};
use crate::files::{text_file, utc};

/// The largest sidecar. Far less fits into labels, but indentation, escapes and UTF-16 need space.
pub const BYTES_MAX: u64 = 64 << 10;
/// The largest sidecar from which `SidecarFields` are picked.
pub const PICKED_BYTES_MAX: u64 = 1 << 20;
const FORMAT: u32 = 1;

/// What a sidecar says.
#[derive(Clone, Debug)]
pub struct Sidecar {
    description: Description,
    content: Option<Fingerprint>,
}

/// Why a sidecar cannot be taken whole. `Display` is for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SidecarError(String);

/// The JSON of a sidecar that an archive has written.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Archived<Labels> {
    heliograph: u32,
    name: String,
    path: Option<String>,
    modified: Option<String>,
    content_type: Option<String>,
    labels: Labels,
    origin: Option<String>,
    sender: String,
    image: String,
    place: u64,
    bytes: u64,
    checksum: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    accepted: Option<String>,
}

impl Sidecar {
    /// Reads a sidecar in UTF-8, or in UTF-16 with a byte order mark.
    ///
    /// ```
    /// let sidecar = heliograph::files::sidecar::Sidecar::read(&br#"{"lens": {"mm": 8.50}}"#[..])?;
    /// assert_eq!(sidecar.description().details().label("lens.mm"), Some("8.50"));
    /// # Ok::<(), heliograph::files::sidecar::SidecarError>(())
    /// ```
    pub fn read(source: impl Read) -> Result<Sidecar, SidecarError> {
        Sidecar::read_fields(source, None)
    }

    /// As `read`, with only these fields of a camera's sidecar.
    pub fn read_fields(source: impl Read, fields: Option<&SidecarFields>) -> Result<Sidecar, SidecarError> {
        let (bytes_max, remedy) = match fields {
            None => (BYTES_MAX, "; --sidecar-fields picks some fields from up to 1 MiB"),
            Some(_) => (PICKED_BYTES_MAX, ""),
        };
        let mut bytes = Vec::new();
        source.take(bytes_max + 1).read_to_end(&mut bytes).map_err(refusal)?;
        if bytes.len() as u64 > bytes_max {
            return Err(refusal(format!("it is too large: at most {bytes_max} bytes are allowed{remedy}")));
        }
        let text = text_file::decode(&bytes).map_err(refusal)?;
        let text = unwrapped(&text);
        // `NaN` and `Infinity` are no JSON, so they spoil the sidecar even in a field that is not picked.
        let members = JsonMembers::parse(text).map_err(refusal)?;
        if members.has("heliograph") {
            let unknown =
                |error| refusal(format!("it is an archive's, but was changed or is of a newer version: {error}"));
            return serde_json::from_str::<Archived<_>>(text).map_err(unknown)?.into_sidecar();
        }
        let mut details = Details::default();
        let walked = members.walk("", None, &mut |key, value| {
            if fields.is_none_or(|fields| fields.pick(key)) {
                details = std::mem::take(&mut details).with_label(key, value)?;
            }
            Ok(())
        });
        walked.map_err(|unfit| match unfit {
            JsonLabelsError::Labels(DetailsError::Labels) => refusal(format!("{unfit}{remedy}")),
            other => refusal(other),
        })?;
        let keys: Vec<&str> = details.labels().map(|(key, _)| key).collect();
        if let Some(field) = fields.and_then(|fields| fields.missing(&keys)) {
            let field = printable(field);
            return Err(refusal(format!(
                "it has no field '{field}'; correct --sidecar-fields, or write '{field}*' if only some sidecars have it"
            )));
        }
        if fields.is_some() && keys.is_empty() {
            return Err(refusal("--sidecar-fields picks none of its fields; a list is picked only as a whole"));
        }
        Ok(Sidecar { description: Description::new("", details).map_err(refusal)?, content: None })
    }

    /// Only labels, unless it is an archive's. That one always has an origin: the first sender.
    pub fn description(&self) -> &Description {
        &self.description
    }

    /// If it is an archive's: the length and checksum of the file that it describes.
    pub fn content(&self) -> Option<Fingerprint> {
        self.content
    }
}

impl Archived<JsonMembers<'_>> {
    // The details are restored wherever the file now lies. `image`, `place` and `accepted` are not sent, and `sender`
    // becomes the origin only if there is none.
    fn into_sidecar(self) -> Result<Sidecar, SidecarError> {
        if self.heliograph != FORMAT {
            return Err(refusal("a newer version has written it: upgrade this program"));
        }
        check_file_name(&self.name).map_err(refusal)?;
        let checksum =
            u64::from_str_radix(&self.checksum, 16).map_err(|_| refusal("its checksum is not hexadecimal"))?;
        let mut details = Details::default();
        let walked = self.labels.walk("", None, &mut |key, value| {
            details = std::mem::take(&mut details).with_worked_label(key, value)?;
            Ok(())
        });
        walked.map_err(refusal)?;
        if let Some(path) = &self.path {
            details = details.with_path(path).map_err(refusal)?;
        }
        if let Some(text) = &self.modified {
            let ns = utc::parse_ns(text).map_err(|_| refusal("its time is not in RFC 3339"))?;
            let ns = ns.try_into().map_err(|_| refusal(DetailsError::Time))?;
            details = details.with_modified_ns(ns);
        }
        if let Some(text) = &self.content_type {
            details = details.with_content_type(text).map_err(refusal)?;
        }
        details = details.with_origin(&self.origin.unwrap_or(self.sender)).map_err(refusal)?;
        let description = Description::new(&self.name, details).map_err(refusal)?;
        Ok(Sidecar { description, content: Some(Fingerprint { length: self.bytes, checksum }) })
    }
}

/// The keys and values of the labels that a JSON object gives, as in a camera's sidecar. They are not checked yet, and
/// the object's own keys that begin with `@` stay as they are.
pub fn labels_of_json(text: &str) -> Result<Vec<(String, String)>, SidecarError> {
    let mut labels = Vec::new();
    let members = JsonMembers::parse(unwrapped(text)).map_err(refusal)?;
    let walked = members.walk("", Some('@'), &mut |key, value| {
        labels.push((key.to_owned(), value.to_owned()));
        Ok(())
    });
    walked.map(|()| labels).map_err(refusal)
}

/// The sidecar for an image whose file has this content. It is the same each time that the image is delivered.
pub(crate) fn text_of(head: &ImageHead, accepted: Option<DateTime>, content: Fingerprint) -> String {
    let details = &head.details;
    let archived = Archived {
        heliograph: FORMAT,
        // No node has checked the name inside a sealed image.
        name: check_file_name(&head.name).map_or_else(|_| safe_name(&head.name), |()| head.name.clone()),
        path: details.path().map(str::to_owned),
        modified: modified_of(details).map(utc::format),
        content_type: details.content_type().map(str::to_owned),
        labels: details.labels().collect::<BTreeMap<_, _>>(),
        origin: details.origin().map(str::to_owned),
        sender: head.sender.clone(),
        image: head.image.to_string(),
        place: head.seq.0,
        bytes: content.length,
        checksum: format!("{:016x}", content.checksum),
        accepted: accepted.map(utc::format),
    };
    format!("{}\n", printable(&serde_json::to_string(&archived).expect("all keys are text")))
}

/// Whether two sidecars of archives describe one image. Its place differs between inboxes, and one may lack `accepted`.
pub(crate) fn is_same_image(one: &str, other: &str) -> bool {
    let parse = |text: &str| {
        let archived: Archived<BTreeMap<String, String>> = serde_json::from_str(text).ok()?;
        Some(Archived { place: 0, accepted: None, ..archived })
    };
    parse(one).is_some_and(|one| Some(one) == parse(other))
}

/// The modification time in UTC.
pub(crate) fn modified_of(details: &Details) -> Option<DateTime> {
    utc::from_ns(details.modified_ns()?.into())
}

fn refusal(reason: impl Display) -> SidecarError {
    SidecarError(reason.to_string())
}

#[cfg(test)]
mod tests {
    use super::Sidecar;

    fn read(bytes: &[u8]) -> Result<String, String> {
        let sidecar = Sidecar::read(bytes).map_err(|error| error.to_string())?;
        Ok(sidecar.description().details().labels().map(|(key, value)| format!("{key}={value};")).collect())
    }

    #[test]
    fn every_value_keeps_its_text_in_every_encoding() {
        for (text, expected) in [
            ("{}", ""),
            (r#"{"a":1.10,"b":12345678901234567890123,"c":-1E400}"#, "a=1.10;b=12345678901234567890123;c=-1E400;"),
            (r#"{"a":null,"b":true,"c":"","d":{ },"e":{"f":{"g":"\u00fc"}}}"#, "a=null;b=true;c=;d={};e.f.g=ü;"),
            ("{\"a\": [\r\n 1.0, \"b \\\" c\\\\\", {\"d\": 2} ]}\r\n", r#"a=[1.0,"b \" c\\",{"d":2}];"#),
            (r#"[{"Part No":7,"Maß":1,"a":2,"a":2}]"#, "Ma_x00DF_=1;Part_x0020_No=7;a=2;"),
        ] {
            let marked = format!("\u{feff}{text}");
            let little: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [text.as_bytes(), marked.as_bytes(), &little, &big] {
                assert_eq!(read(bytes).as_deref(), Ok(expected));
            }
        }
    }

    #[test]
    fn fields_are_picked_from_a_sidecar_that_would_not_fit() {
        let text = format!(r#"{{"mask":"{}","Part No":7,"lens":{{"mm":8,"f":2}},"lenses":1}}"#, "x".repeat(100_000));
        let pick = |fields: &str| {
            let sidecar = Sidecar::read_fields(text.as_bytes(), Some(&fields.parse().unwrap()))
                .map_err(|error| error.to_string())?;
            Ok::<String, String>(sidecar.description().details().labels().map(|(key, _)| format!("{key};")).collect())
        };
        assert_eq!(pick("Part No, lens,note*").as_deref(), Ok("Part_x0020_No;lens.f;lens.mm;"));
        assert_eq!(pick("LENSES").as_deref(), Ok("lenses;"));
        assert!(pick("note*").is_err_and(|said| said.contains("picks none")));
        assert!(pick("lens.mm,verdict").is_err_and(|said| said.contains("no field 'verdict'")));
        assert!(read(text.as_bytes()).is_err_and(|said| said.contains("--sidecar-fields")));
    }

    #[test]
    fn sidecar_of_which_anything_would_be_lost_is_refused() {
        let many: String = (0..32).map(|key| format!(r#""{key}":1,"#)).collect();
        for (text, expected) in [
            ("", "JSON object"),
            (r#"{"a":1"#, "JSON object"),
            (r#"{"a":1}{"b":2}"#, "trailing"),
            (r#"[{"a":1},{"b":2}]"#, "JSON object"),
            (r#"{"a":1,"a":2}"#, "twice"),
            (r#"{"a.b":1,"a":{"b":2}}"#, "twice"),
            (r#"{"a":"\u0000"}"#, "NUL"),
            (r#"{"a":"\ud800"}"#, "JSON"),
            (r#"{"":1}"#, "a key has"),
            ("{\"a\": 1,\n \"b\": NaN}", "line 2 has NaN"),
            (r#"[{"a":[-Infinity]}]"#, "has Infinity"),
            (r#"{"a":nan}"#, "has nan"),
            (r#"{"heliograph":1,"note":2}"#, "unknown field"),
            (&format!(r#"{{{many}"a":1}}"#), "at most 32 labels"),
            (&format!("{}1{}", r#"{"":"#.repeat(5000), "}".repeat(5000)), "labels"),
            (&format!("{{}}{}", " ".repeat(70_000)), "too large"),
        ] {
            let said = read(text.as_bytes()).unwrap_err();
            assert!(said.contains(expected), "{text:.50}: {said}");
        }
    }
}
