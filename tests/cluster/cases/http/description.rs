//! `/openapi.json` describes exactly what is served.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use regex_automata::meta::Regex;

use crate::http::bodies::Gallery;
use crate::http::gateways::Judge;

#[test]
fn description_has_the_methods_that_each_path_allows() {
    let gallery = Gallery::new();
    let document = gallery.ask("GET /openapi.json", &[], b"").json();
    assert_eq!(document["servers"][0]["url"], ".");
    let paths = document["paths"].as_object().unwrap();
    for path in ["/", "/v1/images", "/v1/uploads", "/v1/inboxes/{name}/events", "/readyz", "/openapi.json"] {
        assert!(paths.contains_key(path), "{path}");
    }
    for (path, operations) in paths {
        let head = gallery.ask(&format!("TRACE {}", path.replace(['{', '}'], "")), &[], b"").head.to_lowercase();
        let allowed =
            head.lines().find_map(|line| line.strip_prefix("allow: ")).unwrap_or_else(|| panic!("{path}: {head}"));
        let mut described: BTreeSet<&str> = operations.as_object().unwrap().keys().map(String::as_str).collect();
        described.extend(described.contains("get").then_some("head"));
        assert_eq!(allowed.split(',').map(str::trim).collect::<BTreeSet<_>>(), described, "{path}");
    }
    for rest in document.to_string().split("\"$ref\":\"#").skip(1) {
        let target = rest.split('"').next().unwrap();
        assert!(document.pointer(target).is_some(), "{target} is missing");
    }
}

#[test]
fn described_idempotency_keys_are_the_accepted_ones() {
    let gallery = Gallery::new();
    let document = gallery.ask("GET /openapi.json", &[], b"").json();
    let pattern = Regex::new(document["components"]["schemas"]["IdempotencyKey"]["pattern"].as_str().unwrap()).unwrap();
    for key in ["a", "!~", "day 2", "a\tb", "b ", " ", "a\x7f", "a\x01", "é"] {
        let headers = [("Idempotency-Key", key), ("Content-Type", "image/png")];
        let answer = gallery.ask("POST /v1/images?from=camera&to=gallery", &headers, b"bytes");
        assert_eq!(answer.status, if pattern.is_match(key) { 201 } else { 400 }, "{key:?}");
    }
}

/// A router cannot list its paths. But only these calls add one without its description.
#[test]
fn no_route_is_added_without_a_description() {
    let mut paths: Vec<PathBuf> = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("../net/gateway/src")];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        // These ask the cluster for one of its routes.
        let text = text.replace("client.route(", "").replace("client()?.route(", "");
        for call in [".route(", ".route_service(", ".nest_service("] {
            assert!(!text.contains(call), "{}: use `routes!` and `#[utoipa::path]` for {call}", path.display());
        }
    }
}
