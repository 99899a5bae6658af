//! Patterns for JSON. A value fits if it has all that the pattern has, so additions never matter.

use std::collections::BTreeMap;

use serde_json::Value;

type Variables = BTreeMap<String, String>;

/// Each pattern must fit one of the values, in order. Other values may lie between them.
pub fn fit_in_order(patterns: &[Value], values: &[Value], variables: &mut Variables) -> Result<(), String> {
    let mut values = values.iter();
    for pattern in patterns {
        let mut misfits = Vec::new();
        if !values.any(|value| fit(pattern, value, variables).map_err(|misfit| misfits.push(misfit)).is_ok()) {
            misfits.dedup();
            return Err(if misfits.is_empty() { format!("{pattern} is missing") } else { misfits.join("; or ") });
        }
    }
    Ok(())
}

fn fit(pattern: &Value, value: &Value, variables: &mut Variables) -> Result<(), String> {
    let fits = match (pattern, value) {
        (Value::Object(patterns), Value::Object(fields)) => {
            return patterns.iter().try_for_each(|(name, pattern)| {
                let field = fields.get(name).ok_or_else(|| format!("the field {name} is missing"))?;
                fit(pattern, field, variables).map_err(|misfit| format!("{name}: {misfit}"))
            });
        }
        (Value::Array(patterns), Value::Array(values)) => return fit_in_order(patterns, values, variables),
        (Value::String(pattern), _) => match pattern.as_str() {
            "<any>" => true,
            "<bool>" => value.is_boolean(),
            "<integer>" => value.is_u64() || value.is_i64(),
            "<number>" => value.is_number(),
            "<string>" => value.is_string(),
            _ => match pattern.strip_prefix("<=").zip(value.as_str()) {
                Some((name, text)) => {
                    variables.insert(name.trim_end_matches('>').to_owned(), text.to_owned());
                    true
                }
                None => value == pattern,
            },
        },
        _ => pattern == value,
    };
    if fits { Ok(()) } else { Err(format!("expected {pattern}, found {value}")) }
}

#[test]
fn patterns_allow_additions_and_nothing_else() {
    let check = |pattern: &str, value: &str| {
        fit(&pattern.parse().unwrap(), &value.parse().unwrap(), &mut Variables::new()).is_ok()
    };
    let pattern = r#"{"a": "<integer>", "b": [1, {"c": "<any>"}]}"#;
    assert!(check(pattern, r#"{"a": 7, "new": 1, "b": [0, 1, 2, {"c": null, "new": 1}]}"#));
    assert!(!check(pattern, r#"{"a": "7", "b": [1, {"c": 1}]}"#));
    assert!(!check(pattern, r#"{"a": 7.5, "b": [1, {"c": 1}]}"#));
    assert!(!check(pattern, r#"{"a": 7, "b": [1, {}]}"#));
    assert!(!check(pattern, r#"{"a": 7, "b": [{"c": 1}, 1]}"#));
    assert!(!check(pattern, r#"{"a": 7, "b": []}"#));
}
