//! Writes S3's XML documents, and the times in them.

use std::fmt::{Display, Write};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::http::header;
use axum::response::{IntoResponse, Response};
use heliograph::clock;
use jiff::Timestamp;
use proto::time::WallTime;

/// A document that is being written.
pub struct Xml {
    root: &'static str,
    text: String,
}

impl Xml {
    pub fn new(root: &'static str) -> Xml {
        // Clients look for errors without the name space.
        let space = if root == "Error" { "" } else { r#" xmlns="http://s3.amazonaws.com/doc/2006-03-01/""# };
        Xml { root, text: format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<{root}{space}>") }
    }

    /// Adds an element with text.
    pub fn add(&mut self, name: &str, text: impl Display) -> &mut Xml {
        self.group(name, |xml| {
            for character in quick_xml::escape::escape(text.to_string()).chars() {
                match character {
                    '\0'..' ' => write!(xml.text, "&#{};", u32::from(character)).expect("a string has room"),
                    _ => xml.text.push(character),
                }
            }
            xml
        })
    }

    /// Adds an element if there is a text.
    pub fn add_some(&mut self, name: &str, text: Option<impl Display>) -> &mut Xml {
        match text {
            Some(text) => self.add(name, text),
            None => self,
        }
    }

    /// Adds an `Owner` or an `Initiator`.
    pub fn add_client(&mut self, role: &str, name: &str) -> &mut Xml {
        self.group(role, |xml| xml.add("ID", name).add("DisplayName", name))
    }

    /// Adds an element with others in it.
    pub fn group(&mut self, name: &str, fill: impl FnOnce(&mut Xml) -> &mut Xml) -> &mut Xml {
        self.text.extend(["<", name, ">"]);
        fill(self).text.extend(["</", name, ">"]);
        self
    }

    pub fn finish(&mut self) -> Response {
        self.text.extend(["</", self.root, ">"]);
        ([(header::CONTENT_TYPE, "application/xml")], std::mem::take(&mut self.text)).into_response()
    }
}

/// Rounds a time down to seconds. HTTP headers have no finer unit, and documents must agree with them.
pub fn whole_seconds(time: WallTime) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs((time.as_millis() / 1000).min(u32::MAX.into()))
}

/// Formats a time for a document, by RFC 3339.
pub fn format_time(time: WallTime) -> String {
    let time = Timestamp::try_from(whole_seconds(time)).expect("32 bits end in the year 2106");
    format!("{time:.3}")
}

/// This machine's wall clock.
pub fn now() -> WallTime {
    WallTime::ZERO + clock::since_epoch()
}
