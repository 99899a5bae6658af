//! Which fields of a camera's sidecar become labels.

use std::str::FromStr;

use proto::grants::matches;

use super::labels::escaped;
use super::{SidecarError, refusal};

/// Fields between commas, such as `verdict,lens.mm,sensor*`. A name also stands for all that is nested in it, and `*`
/// for any text; case does not count. A sidecar must have each field that has no `*`, and at least one.
// A list is picked only as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SidecarFields(Vec<FieldPattern>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct FieldPattern {
    typed: String,
    /// Patterns for its own label, and for those nested in it.
    keys: [String; 2],
}

impl FromStr for SidecarFields {
    type Err = SidecarError;

    fn from_str(text: &str) -> Result<SidecarFields, SidecarError> {
        let field_of = |typed: &str| {
            if typed.is_empty() {
                return Err(refusal("a field is empty: write them like verdict,lens.mm"));
            }
            let key = Vec::from_iter(typed.split('*').map(escaped)).join("*").to_ascii_lowercase();
            Ok(FieldPattern { typed: typed.to_owned(), keys: [format!("{key}.*"), key] })
        };
        text.split(',').map(str::trim).map(field_of).collect::<Result<_, _>>().map(SidecarFields)
    }
}

impl SidecarFields {
    pub(super) fn pick(&self, key: &str) -> bool {
        self.0.iter().any(|field| field.picks(key))
    }

    /// A required field that matches none of these keys.
    pub(super) fn missing(&self, keys: &[&str]) -> Option<&str> {
        let is_missing = |field: &&FieldPattern| !field.typed.contains('*') && !keys.iter().any(|key| field.picks(key));
        self.0.iter().find(is_missing).map(|field| &*field.typed)
    }
}

impl FieldPattern {
    fn picks(&self, key: &str) -> bool {
        let key = key.to_ascii_lowercase();
        self.keys.iter().any(|pattern| matches(pattern, &key))
    }
}
