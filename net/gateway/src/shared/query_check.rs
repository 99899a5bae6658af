//! Refuses unknown query parameters, and suggests the likely spelling. Ignoring a typo would give the request another
//! meaning.

use axum::extract::{Query, Request};
use axum::http::Method;

use crate::shared::problem::{Notes, Problem, quoted};

/// A parameter that clients add to bypass caches.
const CACHE_BUSTER: &str = "_";
/// A shorter name is one typo away from too many others, as `to` is from `ts`.
const GUESSED_BYTES_MIN: usize = 4;

/// Marks an upload with a password. Cameras add parameters of their own, which their users cannot turn off.
#[derive(Clone, Copy)]
pub struct FromCamera;

/// Refuses a parameter that is not `known`, or notes it where it can do no harm.
pub fn check(request: &Request, known: &[&str], notes: &Notes) -> Result<(), Problem> {
    // A tus client sends OPTIONS to the address that it will upload to.
    let is_strict = request.uri().path().starts_with("/v1/") && request.method() != Method::OPTIONS;
    let is_from_camera = request.extensions().get::<FromCamera>().is_some();
    let Query(given) = Query::<Vec<(String, String)>>::try_from_uri(request.uri()).unwrap_or_default();
    for (name, _) in given.iter().filter(|(name, _)| name != CACHE_BUSTER && !known.contains(&name.as_str())) {
        let suggestion = known.iter().find(|known| is_near(name, known));
        if is_strict && (suggestion.is_some() || !is_from_camera) {
            let remedy = match suggestion {
                Some(suggestion) => format!("did you mean {}?", quoted(suggestion)),
                None if known.is_empty() => "this request takes none".to_owned(),
                None => format!("this request takes {}", known.join(", ")),
            };
            let name = quoted(name);
            return Err(Problem::bad(format!("the query parameter {name} is unknown, so nothing was done: {remedy}")));
        }
        notes.add(format!("the query parameter {} was ignored", quoted(name)));
    }
    Ok(())
}

/// Whether `given` is `known` in another case, with one typo, or with a suffix as in `label.verdict` and `label[]`.
fn is_near(given: &str, known: &str) -> bool {
    let stem = given.split(['.', '[']).next().unwrap_or_default().to_ascii_lowercase();
    let typos_max = usize::from(known.len() >= GUESSED_BYTES_MIN);
    stem.len() <= known.len() + typos_max && strsim::osa_distance(&stem, known) <= typos_max
}
