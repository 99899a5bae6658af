//! Checks the policy of a presigned POST: its expiry, and its conditions on the form's fields.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use heliograph::clock;
use heliograph::files::utc;
use serde::Deserialize;
use serde_json::Value;

use super::error::S3Error;
use crate::shared::problem::quoted;

/// Fields that need no condition.
const FREE: [&str; 4] = ["awsaccesskeyid", "policy", "signature", "x-amz-signature"];

#[derive(Deserialize)]
struct PostPolicy {
    expiration: String,
    conditions: Vec<PolicyCondition>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum PolicyCondition {
    Equal(BTreeMap<String, String>),
    Operation(String, Value, Value),
}

/// Checks the fields, whose names are in lower case, against their policy if they have one. Returns the lengths that it allows.
pub fn check(fields: &BTreeMap<String, String>) -> Result<RangeInclusive<u64>, S3Error> {
    let mut lengths = 0..=u64::MAX;
    let Some(policy) = fields.get("policy") else { return Ok(lengths) };
    let policy: PostPolicy = serde_json::from_slice(&STANDARD.decode(policy).map_err(malformed)?).map_err(malformed)?;
    if utc::parse_ns(&policy.expiration).map_err(malformed)? < clock::since_epoch().as_nanos().cast_signed() {
        return Err(denied("it has expired"));
    }
    let mut covered = BTreeSet::from(FREE.map(str::to_owned));
    let mut compare = |operator: &str, name: &str, wanted: &str| {
        let name = name.trim_start_matches('$').to_ascii_lowercase();
        let value = fields.get(&name).map_or("", String::as_str);
        let is_met = match operator.to_ascii_lowercase().as_str() {
            "eq" => value == wanted,
            "starts-with" if name == "content-type" => value.split(',').all(|kind| kind.trim().starts_with(wanted)),
            "starts-with" => value.starts_with(wanted),
            _ => return Err(malformed(format!("{} is no operator", quoted(operator)))),
        };
        if !is_met {
            return Err(denied(&format!("the field {} does not meet its condition", quoted(&name))));
        }
        covered.insert(name);
        Ok(())
    };
    for condition in &policy.conditions {
        match condition {
            PolicyCondition::Equal(pairs) => pairs.iter().try_for_each(|(name, wanted)| compare("eq", name, wanted))?,
            PolicyCondition::Operation(operator, least, most) if operator == "content-length-range" => {
                lengths = length_of(least)?.max(*lengths.start())..=length_of(most)?.min(*lengths.end());
            }
            PolicyCondition::Operation(operator, Value::String(name), Value::String(wanted)) => {
                compare(operator, name, wanted)?
            }
            PolicyCondition::Operation(..) => return Err(malformed("a condition compares a field with a string")),
        }
    }
    match fields.keys().find(|name| !covered.contains(*name) && !name.starts_with("x-ignore-")) {
        Some(name) => Err(denied(&format!("it has no condition for the field {}", quoted(name)))),
        None => Ok(lengths),
    }
}

fn length_of(value: &Value) -> Result<u64, S3Error> {
    value.as_u64().or_else(|| value.as_str()?.parse().ok()).ok_or_else(|| malformed("a length is a whole number"))
}

fn malformed(why: impl std::fmt::Display) -> S3Error {
    S3Error::bad(
        "InvalidPolicyDocument",
        format!("the policy must be JSON in base64, with expiration and conditions: {why}"),
    )
}

fn denied(why: &str) -> S3Error {
    S3Error::denied("AccessDenied", format!("the policy refuses this form: {why}"))
}
