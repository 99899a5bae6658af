//! Builds a job's outcome from the files that its command has left in the temporary folder.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use heliograph::working::worker::{OUTPUTS_MAX, Outcome, Output, ResultChanges};
use heliograph::{FileSource, ImageSource};
use proto::limits::CHUNK_BYTES_MAX;

use super::labels;
use super::scratch::ScratchFolder;

/// The file with the command's standard output.
pub const PRINTED: &str = "result";
/// The file that `HELIO_RESULT_LABELS` names.
pub const LABELS: &str = "result.labels";
/// The folder that `HELIO_OUTPUTS` names.
pub const OUTPUTS: &str = "result.outputs";
/// An output's labels are in the file that has its name and this ending.
const LABELS_ENDING: &str = ".labels";
/// A job keeps small outputs in memory until they have so many bytes. Any other is opened and read three more times.
const OUTPUT_MEMORY_BYTES: u64 = 16 << 20;

/// What the flags of `helio work` say about results and outputs.
pub struct ResultOptions<'a> {
    pub changes: ResultChanges,
    pub result_name: Option<String>,
    pub outputs_to: &'a [String],
    /// Whether results or outputs have any receivers.
    pub has_receivers: bool,
    pub pass_on: bool,
    pub allow_empty: bool,
}

/// Why the attempt fails.
pub struct UnusableResult {
    /// A form of the reason that says nothing about the image.
    pub summary: &'static str,
    pub detail: Option<String>,
}

/// Builds the outcome. `printed` is the file `PRINTED`, if results have receivers.
pub fn outcome(
    options: ResultOptions<'_>,
    scratch: &ScratchFolder,
    printed: Option<FileSource>,
) -> Result<Outcome, UnusableResult> {
    let refused = |summary| Err(UnusableResult { summary, detail: None });
    let because = |summary| move |detail| UnusableResult { summary, detail: Some(detail) };
    let mut changes = options.changes;
    let outputs = outputs(&scratch.path(OUTPUTS), &changes).map_err(because("HELIO_OUTPUTS cannot be sent"))?;
    if !outputs.is_empty() && !options.has_receivers {
        return refused("the command wrote into HELIO_OUTPUTS, which needs --result-to or --outputs-to");
    }
    changes.name_template = options.result_name;
    let mut reported = labels::read(&scratch.path(LABELS))
        .and_then(|reported| labels::add(&reported, &mut changes).map(|()| reported))
        .map_err(because("HELIO_RESULT_LABELS takes KEY=VALUE lines or a JSON object"))?;
    let outcome = match printed {
        Some(_) if options.pass_on => {
            // Standard output comes last, so its values count.
            labels::read(&scratch.path(PRINTED))
                .map(|printed| reported.extend(printed))
                .and_then(|()| labels::add(&reported, &mut changes))
                .map_err(because("with --pass-on, standard output takes only KEY=VALUE lines or a JSON object"))?;
            Outcome::pass_on()
        }
        Some(result) if result.length() > 0 => result_of(result),
        Some(_) if !options.allow_empty => {
            return refused(
                "the command wrote no result to standard output; with --allow-empty, such an image is done",
            );
        }
        None if scratch.path(LABELS).exists() => {
            return refused("the command wrote HELIO_RESULT_LABELS, which needs --result-to");
        }
        _ => Outcome::done(),
    };
    let outputs = outputs.into_iter().map(|output| output.to(options.outputs_to));
    Ok(outputs.fold(outcome.changes(changes), Outcome::output))
}

/// A small result is read now, so that it can commit while the next command runs.
// Small means up to 1 MiB. A job with outputs does not commit in the background.
fn result_of(file: FileSource) -> Outcome {
    match read_small(&file) {
        Some(bytes) => Outcome::result(bytes),
        None => Outcome::result_from(Arc::new(file)),
    }
}

/// `None` if the file is large. Also if it cannot be read, which sending it will report.
fn read_small(file: &FileSource) -> Option<Vec<u8>> {
    if file.length() > CHUNK_BYTES_MAX as u64 {
        return None;
    }
    let mut bytes = vec![0; file.length() as usize];
    file.read_at(0, &mut bytes).ok()?;
    Some(bytes)
}

/// The outputs in a folder, in the order of their names. The folder is about to be removed, so nothing in it is
/// skipped.
fn outputs(folder: &Path, fixed: &ResultChanges) -> Result<Vec<Output>, String> {
    let names = names_in(folder).map_err(|error| error.to_string())?;
    let mut outputs = Vec::new();
    let mut memory_bytes = 0;
    for name in &names {
        match name.strip_suffix(LABELS_ENDING) {
            Some(owner) if names.contains(owner) && !owner.ends_with(LABELS_ENDING) => continue,
            Some(owner) => return Err(format!("{name:?} has labels for {owner:?}, which is no output")),
            None => {}
        }
        let path = folder.join(name);
        let file = FileSource::open(&path).map_err(|error| format!("{name:?}: {error}"))?;
        let length = file.length();
        let output = if memory_bytes < OUTPUT_MEMORY_BYTES
            && let Some(bytes) = read_small(&file)
        {
            memory_bytes += length;
            Output::new(bytes)
        } else {
            Output::from_source(Arc::new(ClosedFile { path, length }))
        };
        let mut changes = fixed.clone();
        changes.name = Some(name.clone());
        if let Some(file) = names.get(&format!("{name}{LABELS_ENDING}")) {
            labels::read(&folder.join(file))
                .and_then(|reported| labels::add(&reported, &mut changes))
                .map_err(|error| format!("{file:?}: {error}"))?;
        }
        outputs.push(output.changes(changes));
    }
    Ok(outputs)
}

fn names_in(folder: &Path) -> io::Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    let entries = match folder.read_dir() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(names),
        entries => entries?,
    };
    for entry in entries {
        let name = entry?.file_name().into_string();
        names.insert(name.map_err(|name| io::Error::other(format!("the name {name:?} is not UTF-8")))?);
        if names.len() > 2 * OUTPUTS_MAX {
            return Err(io::Error::other(format!("an image has at most {OUTPUTS_MAX} outputs")));
        }
    }
    Ok(names)
}

/// A file that is open only during a read: a job may have more outputs than a process may have open files.
struct ClosedFile {
    path: PathBuf,
    length: u64,
}

impl ImageSource for ClosedFile {
    fn length(&self) -> u64 {
        self.length
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let file = File::open(&self.path)?;
        if file.metadata()?.len() != self.length {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        file.read_exact_at(buffer, offset)
    }
}
