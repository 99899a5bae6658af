//! Which images the arguments of `helio send` name: files, the files of directories, standard input.
//!
//! Paths are those that `cp -r` would make in a new directory. A file has its name. A directory that is the only argument stands for
//! its contents; beside other arguments it keeps its name, unless it is written as `DIR/.`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs::{self, DirEntry};
use std::io::{self, BufRead, BufReader, IsTerminal};
use std::path::Path;
use std::sync::Arc;

use heliograph::files::file_name::{name_as_text, printable, printable_path, safe_name};
use heliograph::files::sidecar;
use proto::limits::IMAGE_BYTES_MAX;
use splitter::{SkipReason, SkippedRun, Splitter, StreamPiece};
use terminal::exit::{Cause, Failure, watch_failure};
use terminal::table::counted;
use watch::Patterns;

use crate::image::{ImageName, InputData, InputImage};
use crate::request::InputOptions;
use crate::writers::ObservedFile;

/// The argument that means standard input, as everywhere.
const STDIN: &str = "-";
const EMPTY: &str = "is empty; an image has at least one byte";
/// So much of standard input is searched for a second frame.
const DETECTOR_BYTES_MAX: u64 = 64 << 20;
/// So much of standard input is read before the cluster is asked for its limit.
const UNASKED_BYTES_MAX: u64 = 1 << 20;
const READ_BYTES: usize = 64 << 10;

/// Asks the cluster for the size of the largest image that it takes.
pub type AskLimit<'a> = &'a dyn Fn() -> Result<u64, Failure>;

/// An image, or what cannot be sent and why.
pub type Selected = Result<InputImage, (ImageName, Failure)>;

/// Selects all images that the arguments name, in their order. Reports what is left out of directories, and names that change.
pub fn choose(options: &InputOptions<'_>, ask_limit: AskLimit<'_>) -> Result<Vec<Selected>, Failure> {
    let patterns_for =
        |directory| Patterns::new(options.include, options.exclude, directory).map_err(|error| watch_failure(&error));
    let mut unmatched = patterns_for(Path::new(""))?.unmatched();
    let mut chosen = Vec::new();
    for path in options.files {
        if path.as_os_str() == STDIN {
            if options.sidecar {
                return Err(Failure::new(Cause::Usage, "standard input has no sidecar; give its labels with --label"));
            }
            let subject = ImageName { name: "standard input".to_owned(), path: None, is_name_clear: true };
            chosen.push(read_stdin(ask_limit).map_err(|failure| (subject, failure)));
        } else if path.is_dir() {
            let patterns = patterns_for(path)?;
            chosen.extend(choose_directory(path, options, &patterns));
            let here = patterns.unmatched();
            unmatched.retain(|pattern| here.contains(pattern));
        } else {
            chosen.push(choose_file(path, "", ""));
        }
    }
    if options.sidecar {
        leave_out_sidecars(&mut chosen)?;
    } else if let Some(path) =
        chosen.iter().filter_map(path_of).find(|path| sidecar::is_json(path) && path.with_extension("").is_file())
    {
        note!(
            "helio: {} and its like are sent as images; with --sidecar json they give labels instead",
            printable_path(path)
        );
    }
    for pattern in unmatched {
        note!("helio: {pattern} matches nothing in any directory that you named");
    }
    match (options.name, &mut chosen[..]) {
        (None, _) | (_, [Err(_)]) => {}
        (Some(name), [Ok(only)]) => {
            only.subject.name = name.to_owned();
            only.inner_path = name.to_owned();
            only.relative_path = Some(name.to_owned()).filter(|name| !name.is_empty());
        }
        (Some(name), more) => {
            return Err(Failure::new(Cause::Usage, format!("--name {name}: is for one image, not {}", more.len())));
        }
    }
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    chosen.iter().flatten().for_each(|image| *counts.entry(image.subject.name.clone()).or_default() += 1);
    for image in chosen.iter_mut().flatten() {
        image.subject.is_name_clear &= counts[&image.subject.name] == 1;
        report_renaming(image, options.name.is_some());
    }
    Ok(chosen)
}

/// Also those that the user named, as `*` does. Reports each that belongs to none of the pictures.
fn leave_out_sidecars(chosen: &mut Vec<Selected>) -> Result<(), Failure> {
    let is_sidecar = |path: &Path| sidecar::is_sidecar(path) && path.is_file();
    let sidecars: Vec<_> = chosen.extract_if(.., |choice| path_of(choice).is_some_and(is_sidecar)).collect();
    // A filesystem that ignores case finds A.JSON as A.json.
    let stems: BTreeSet<_> =
        chosen.iter().filter_map(path_of).filter_map(sidecar::find).map(|path| path.with_extension("")).collect();
    for path in sidecars.iter().filter_map(path_of).filter(|path| !stems.contains(&path.with_extension(""))) {
        note!(
            "helio: {}: left out: it is a sidecar without a picture, or its picture has another",
            printable_path(path)
        );
    }
    if chosen.is_empty() {
        return Err(file_failure("there are only sidecars: name their pictures, or leave out --sidecar"));
    }
    Ok(())
}

fn path_of(choice: &Selected) -> Option<&Path> {
    let (Ok(InputImage { subject, .. }) | Err((subject, _))) = choice;
    subject.path.as_deref()
}

/// Entries of a directory that are not sent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LeftOut {
    Hidden,
    Empty,
    Special,
    Unwanted,
}

/// The way through one directory of the command line.
struct DirectoryWalk<'a> {
    options: &'a InputOptions<'a>,
    patterns: &'a Patterns,
    prefix: String, // of every path: empty, or the directory's name and '/'
    chosen: Vec<Selected>,
    left_out: BTreeMap<LeftOut, u64>,
}

fn choose_directory(directory: &Path, options: &InputOptions<'_>, patterns: &Patterns) -> Vec<Selected> {
    let text = directory.as_os_str().as_encoded_bytes();
    let is_contents = options.files.len() == 1 || text.ends_with(b"/.") || text.ends_with(b"/./");
    let prefix = if is_contents { String::new() } else { folder_name(directory) };
    let mut walk = DirectoryWalk { options, patterns, prefix, chosen: Vec::new(), left_out: BTreeMap::new() };
    walk.enter(directory, "");
    if walk.chosen.is_empty() {
        walk.chosen.push(refuse(directory, "has no files to send"));
    }
    report_left_out(directory, &walk.left_out);
    walk.chosen
}

impl DirectoryWalk<'_> {
    /// Selects the files of a folder by name, and then those of its folders. `inner` leads to it from the directory.
    fn enter(&mut self, folder: &Path, inner: &str) {
        let mut entries = match fs::read_dir(folder).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
            Ok(entries) => entries,
            Err(error) => return self.chosen.push(refuse(folder, format!("cannot be listed: {error}"))),
        };
        if entries.is_empty() && !inner.is_empty() {
            self.leave_out(folder, LeftOut::Empty, "the folder is empty");
        }
        entries.sort_by_cached_key(DirEntry::file_name);
        let mut folders = Vec::new();
        for entry in entries {
            let path = entry.path();
            // An archive's own files are no images, even with --hidden.
            if self.options.sidecar && entry.file_name().as_encoded_bytes().starts_with(b".heliograph-") {
                continue;
            }
            let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
            if !self.patterns.allow(&Path::new(inner).join(entry.file_name()), is_folder) {
                *self.left_out.entry(LeftOut::Unwanted).or_default() += 1;
            } else if !self.options.hidden && entry.file_name().as_encoded_bytes().starts_with(b".") {
                self.leave_out(&path, LeftOut::Hidden, "it is hidden; add --hidden to send it");
            } else if is_folder && self.options.recursive {
                folders.push(path);
            } else if is_folder && fs::read_dir(&path).is_ok_and(|mut entries| entries.next().is_none()) {
                self.leave_out(&path, LeftOut::Empty, "the folder is empty");
            } else if is_folder {
                // After success, a script may delete the whole directory.
                self.chosen.push(refuse(&path, "is a folder: add --recursive to send what is in it, or --exclude it"));
            } else if path.is_dir() {
                // It may lead in a circle. A link to a file is sent as that file.
                self.leave_out(
                    &path,
                    LeftOut::Special,
                    "it is a link to a folder; name it on the command line to send it",
                );
            } else if fs::metadata(&path).is_ok_and(|metadata| !metadata.is_file()) {
                self.leave_out(&path, LeftOut::Special, "it is not a regular file");
            } else {
                let mut choice = choose_file(&path, &self.prefix, inner);
                choice.iter_mut().for_each(|image| image.subject.is_name_clear = false);
                self.chosen.push(choice);
            }
        }
        folders.iter().for_each(|folder| self.enter(folder, &format!("{inner}{}", folder_name(folder))));
    }

    fn leave_out(&mut self, path: &Path, what: LeftOut, why: &str) {
        *self.left_out.entry(what).or_default() += 1;
        note!("helio: {}: left out: {why}", printable_path(path));
    }
}

/// The name of a folder in a path, with its '/'. Nothing for `.`, `..` and `/`.
fn folder_name(folder: &Path) -> String {
    let Some(name) = folder.file_name() else { return String::new() };
    let text = name_as_text(name);
    if *name != *text {
        note!("helio: {}: {}", printable_path(folder), sent_as(&text));
    }
    text + "/"
}

fn report_renaming(image: &InputImage, is_name_given: bool) {
    let ImageName { name, path, .. } = &image.subject;
    if !is_name_given && path.as_deref().and_then(Path::file_name).is_some_and(|own| *own != **name) {
        note!("helio: {}: {}", image.subject, sent_as(name));
    } else if name.contains('\\') {
        let kept = safe_name(name);
        note!("helio: {}: without --keep-paths, receivers keep only what follows the backslash: {kept}", image.subject);
    }
}

fn sent_as(name: &str) -> String {
    format!("the name is not UTF-8 of up to 255 bytes, so it is sent as {}", printable(name))
}

fn report_left_out(directory: &Path, left_out: &BTreeMap<LeftOut, u64>) {
    let parts = left_out.iter().map(|(what, &count)| match what {
        LeftOut::Hidden => counted(count, "hidden file"),
        LeftOut::Empty => counted(count, "empty folder"),
        LeftOut::Special => counted(count, "special file"),
        LeftOut::Unwanted => format!("{count} by --include or --exclude"),
    });
    let parts = parts.collect::<Vec<_>>().join(", ");
    if !parts.is_empty() {
        note!("helio: {}: not sent: {parts}", printable_path(directory));
    }
}

/// `prefix` and `inner` are the folders of its path, as `DirectoryWalk` has them.
fn choose_file(path: &Path, prefix: &str, inner: &str) -> Selected {
    let stamp = match fs::metadata(path) {
        Ok(metadata) if metadata.is_file() => ObservedFile::from_metadata(&metadata),
        Ok(_) => return refuse(path, "not a regular file; `program | helio send -` sends what a program writes"),
        Err(error) => Err(error),
    };
    let stamp = match (stamp, fs::read_link(path)) {
        (Ok(stamp), _) if stamp.bytes == 0 => return refuse(path, EMPTY),
        (Ok(stamp), _) => stamp,
        (Err(error), Ok(target)) => {
            return refuse(path, format!("is a link to {}: {error}; check the link", printable_path(&target)));
        }
        (Err(error), Err(_)) => return refuse(path, format!("{error}; check the path")),
    };
    let name = name_as_text(path.file_name().unwrap_or_default());
    Ok(InputImage {
        relative_path: Some(format!("{prefix}{inner}{name}")),
        inner_path: format!("{inner}{name}"),
        subject: ImageName { name, path: Some(path.to_owned()), is_name_clear: true },
        data: InputData::File(path.to_owned(), stamp),
    })
}

fn read_stdin(ask_limit: AskLimit<'_>) -> Result<InputImage, Failure> {
    let stdin = io::stdin();
    if stdin.is_terminal() {
        note!("helio: reading the image from standard input; `program | helio send -` sends what a program writes");
    }
    // Only a file can tell its position.
    let left =
        rustix::fs::tell(&stdin).and_then(|at| Ok((rustix::fs::fstat(&stdin)?.st_size as u64).saturating_sub(at)));
    if let Some(bytes) = left.ok().filter(|bytes| *bytes > IMAGE_BYTES_MAX) {
        let text =
            format!("has {bytes} bytes, and no cluster takes over {IMAGE_BYTES_MAX}; a recording needs --frames");
        return Err(Failure::new(Cause::Refused, text));
    }
    let bytes = read_bounded(BufReader::with_capacity(READ_BYTES, stdin.lock()), ask_limit)?;
    if bytes.is_empty() {
        return Err(file_failure(EMPTY));
    }
    let name = "image".to_owned();
    Ok(InputImage {
        relative_path: None,
        inner_path: name.clone(),
        subject: ImageName { name, path: None, is_name_clear: true },
        data: InputData::Memory(Arc::new(bytes)),
    })
}

/// Reads to the end, or up to the cluster's limit.
fn read_bounded(mut input: impl BufRead, ask_limit: AskLimit<'_>) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let mut limit = None;
    let mut detector = Some(FrameDetector::default());
    loop {
        let next = match input.fill_buf() {
            Ok([]) => return Ok(bytes),
            Ok(next) => next,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(file_failure(format!("cannot be read: {error}"))),
        };
        let count = next.len();
        let length = (bytes.len() + count) as u64;
        if limit.is_none() && length > UNASKED_BYTES_MAX {
            limit = Some(ask_limit()?);
        }
        if let Some(limit) = limit {
            if length > limit {
                let text = format!("image too large: it has over {limit} bytes, which is all that this cluster takes");
                return Err(Failure::new(Cause::Refused, text));
            }
            // The search keeps a second copy of the bytes.
            if length > DETECTOR_BYTES_MAX.min(limit / 2) {
                detector = None;
            }
        }
        detector = detector.and_then(|detector| detector.search(next));
        bytes.extend_from_slice(next);
        input.consume(count);
    }
}

/// Looks for a second frame. A stream of frames may have no end, so it gets its hint as soon as two have come.
#[derive(Default)]
struct FrameDetector {
    splitter: Splitter,
    frames: usize,
}

impl FrameDetector {
    /// `None` once the search is over.
    fn search(mut self, next: &[u8]) -> Option<FrameDetector> {
        self.splitter.push(next);
        while let Some(piece) = self.splitter.take_piece() {
            match piece {
                StreamPiece::FrameScanner(..) => self.frames += 1,
                StreamPiece::Skipped(SkippedRun { kind: SkipReason::Harmless, .. }) => {}
                _ => return None,
            }
            if self.frames == 2 {
                note!("helio: standard input has several frames, which become one image; add --frames to send each");
                return None;
            }
        }
        Some(self)
    }
}

fn refuse(path: &Path, why: impl Display) -> Selected {
    let subject = ImageName { name: path.display().to_string(), path: Some(path.to_owned()), is_name_clear: false };
    Err((subject, file_failure(why)))
}

fn file_failure(why: impl Display) -> Failure {
    Failure::new(Cause::File, why)
}
