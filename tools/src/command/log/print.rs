//! Prints entries as they pass the filter, and every damaged place.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use heliograph::files::file_name::printable;
use logic::group::log::{DecodedEntry, EntryError, SegmentHeader};
use serde_json::json;

use super::entry::PrintableEntry;
use super::filter::{EntryFilter, inboxes_of};

/// Prints the entries. It must get every entry, in the order of the log.
pub struct EntryPrinter<W> {
    out: W,
    is_json: bool,
    filter: EntryFilter,
    is_head_kept: bool,
    /// The heading of a segment, held back until one of its entries is shown.
    head: Option<String>,
    has_matched: bool,
    /// The file of the present segment.
    file: PathBuf,
}

impl<W: Write> EntryPrinter<W> {
    /// With `is_head_kept`, a segment is named only when something of it is shown.
    pub fn new(out: W, is_json: bool, filter: EntryFilter, is_head_kept: bool) -> EntryPrinter<W> {
        EntryPrinter { out, is_json, filter, is_head_kept, head: None, has_matched: false, file: PathBuf::new() }
    }

    /// The next entries are from this segment.
    pub fn segment(&mut self, path: &Path, header: &SegmentHeader) -> io::Result<()> {
        path.clone_into(&mut self.file);
        if self.is_json {
            return Ok(());
        }
        let number = header.segment.0;
        let signature = header.signature;
        let cluster = header.store.cluster;
        self.head = Some(format!("{}: segment {number} signature {signature} cluster {cluster}", path.display()));
        if self.is_head_kept { Ok(()) } else { self.show_head() }
    }

    pub fn entry(&mut self, segment: &SegmentHeader, found: &DecodedEntry<'_>) -> io::Result<()> {
        let entry = PrintableEntry::new(segment, found);
        let is_shown = self.filter.passes(&entry);
        if let Some(note) = self.filter.take_note() {
            note!("helio: {note}");
        }
        if !is_shown {
            return Ok(());
        }
        self.has_matched = true;
        self.show_head()?;
        let names = &self.filter.names;
        let inboxes = entry.known().map(inboxes_of).unwrap_or_default().into_iter();
        let line = if self.is_json {
            let mut object = entry.json();
            object["file"] = json!(self.file.to_string_lossy());
            object["inbox_names"] = inboxes.map(|inbox| (inbox.0.to_string(), names.inbox_name(inbox))).collect();
            object.to_string()
        } else {
            let old = inboxes.filter_map(|inbox| Some(format!("; {inbox} is {:?}", names.only_in_snapshot(inbox)?)));
            entry.line() + &old.collect::<String>()
        };
        writeln!(self.out, "{}", printable(&line))
    }

    /// Prints a damaged place. From `offset` on, `used` bytes are in use.
    pub fn bad(&mut self, segment: &SegmentHeader, offset: u32, reason: EntryError, used: u32) -> io::Result<()> {
        self.show_head()?;
        let number = segment.segment.0;
        if self.is_json {
            let file = self.file.to_string_lossy();
            let bad = json!({ "segment": number, "file": file, "offset": offset, "bad": reason.to_string() });
            return writeln!(self.out, "{}", printable(&bad.to_string()));
        }
        writeln!(self.out, "{number:>5} {offset:>10}  bad: {reason}; {used} bytes in use from here")
    }

    /// Whether there are filters, and no entry has passed them.
    pub fn has_no_match(&self) -> bool {
        !self.has_matched && !self.filter.is_empty()
    }

    /// Flushes the output.
    pub fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }

    fn show_head(&mut self) -> io::Result<()> {
        match self.head.take() {
            Some(head) => writeln!(self.out, "{head}"),
            None => Ok(()),
        }
    }
}
