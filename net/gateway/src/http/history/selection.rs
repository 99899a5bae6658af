//! Parses the query parameters that select images to find, replay or erase.

#![allow(unused_qualifications)] // In what `IntoParams` makes.

use axum::http::Uri;
use heliograph::files::utc;
use heliograph::{Fate, Query};
use proto::limits::{CONTENT_TYPE_BYTES_MAX, PATH_BYTES_MAX};
use proto::name::check_internal_name;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::shared::description::label_filter;
use crate::shared::problem::{Problem, quoted};

/// The states that an image in an inbox can have.
const STATES: [Fate; 4] = [Fate::Waiting, Fate::Leased, Fate::Failed, Fate::Received];

/// The parameters beside `label`. An empty one is refused: an unset variable must not select everything.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct SelectionParams {
    /// Only images that were accepted at this time or later: RFC 3339, with a zone. Times are compared by the second.
    #[param(nullable = false, format = DateTime)]
    since: Option<String>,
    /// Only images that were accepted before this time.
    #[param(nullable = false, format = DateTime)]
    until: Option<String>,
    /// As `since`, for the time of the file. An image without one does not match.
    #[param(nullable = false, format = DateTime)]
    modified_since: Option<String>,
    /// As `until`, for the time of the file.
    #[param(nullable = false, format = DateTime)]
    modified_until: Option<String>,
    /// Only images of this sender.
    #[param(nullable = false)]
    sender: Option<String>,
    /// Only images that this sender sent first, whether or not they were forwarded since, and their results.
    #[param(nullable = false)]
    origin: Option<String>,
    /// The whole path or file name, in upper or lower case; `*` stands for any text. A text that is only a part of some
    /// paths is refused, with the pattern to use.
    #[param(nullable = false)]
    path: Option<String>,
    /// A content type without its parameters, in upper or lower case. `*` stands for any text, as in `image/*`.
    #[param(nullable = false)]
    content_type: Option<String>,
    /// Only images in one of these states, separated by commas.
    #[param(nullable = false, pattern = "^(waiting|leased|failed|received)(,(waiting|leased|failed|received))*$")]
    state: Option<String>,
}

impl SelectionParams {
    /// Builds the query for the inbox `name`, with the label filters in `uri`.
    pub fn into_query(self, name: &str, uri: &Uri) -> Result<Query, Problem> {
        let mut query = Query::of(name);
        query.since_ms = parse_time_ms("since", self.since)?;
        query.until_ms = parse_time_ms("until", self.until)?;
        query.modified_since_ms = parse_time_ms("modified_since", self.modified_since)?;
        query.modified_until_ms = parse_time_ms("modified_until", self.modified_until)?;
        let ranges = [query.since_ms.zip(query.until_ms), query.modified_since_ms.zip(query.modified_until_ms)];
        if ranges.into_iter().flatten().any(|(since, until)| until < since) {
            return Err(Problem::bad("the range of time ends before it begins: swap its ends"));
        }
        query.details = label_filter(uri)?;
        if let Some(origin) = self.origin {
            query.details = query.details.with_origin(&origin).map_err(|_| no_sender(&origin))?;
        }
        if let Some(sender) = self.sender {
            check_internal_name(&sender).map_err(|_| no_sender(&sender))?;
            query.sender = sender;
        }
        if let Some(path) = self.path {
            query.path = checked_path(path)?;
        }
        if let Some(pattern) = self.content_type {
            if pattern.is_empty() || pattern.len() > CONTENT_TYPE_BYTES_MAX || pattern.contains([';', ' ']) {
                let expected = "expected a type without parameters, like image/png or image/*; a query writes + as %2B";
                return Err(Problem::bad(format!("content_type {}: {expected}", quoted(&pattern))));
            }
            query.content_type = pattern;
        }
        for word in self.state.iter().flat_map(|words| words.split(',')) {
            let unknown =
                || Problem::bad(format!("{} is no state: give waiting, leased, failed or received", quoted(word)));
            query.fates |= STATES.into_iter().find(|state| state.to_string() == word).ok_or_else(unknown)?.bit();
        }
        Ok(query)
    }
}

/// The text, if it can be a part of a path.
pub fn checked_path(path: String) -> Result<String, Problem> {
    if path.is_empty() || path.len() > PATH_BYTES_MAX {
        return Err(Problem::bad(format!("path has 1 to {PATH_BYTES_MAX} bytes")));
    }
    Ok(path)
}

fn no_sender(name: &str) -> Problem {
    Problem::bad(format!("{} is not the name of a sender", quoted(name)))
}

/// A time in milliseconds since 1970.
pub fn parse_time_ms(parameter: &str, text: Option<String>) -> Result<Option<i64>, Problem> {
    let Some(text) = text else { return Ok(None) };
    let expected = "expected a time with its zone, like 2026-03-01T12:30:00Z; a query writes + as %2B";
    let invalid = |_| Problem::bad(format!("{parameter} {}: {expected}", quoted(&text)));
    let ns = utc::parse_ns(&text).map_err(invalid)?;
    Ok(Some(i64::try_from(ns.div_euclid(1_000_000)).expect("a year has four digits")))
}
