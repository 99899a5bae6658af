//! The header `Heliograph-Slow`, which tells clients that the gateway's node is marked as slow.
//!
//! The request is served as usual, since its client may know no other node. A gateway without a node never sends the
//! header: it leaves slow nodes by itself.

use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use heliograph::connecting::in_process::InProcessNode;

pub const HEADER: HeaderName = HeaderName::from_static("heliograph-slow");

/// The header's value for any answer. `None` leaves it out.
pub fn value(_: &Response) -> Option<HeaderValue> {
    if InProcessNode::is_slow() { Some(HeaderValue::from_static("true")) } else { None }
}
