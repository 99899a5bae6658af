//! Selects the images that the arguments of `helio send` name: files, the files of directories, standard input.
//!
//! Paths are those that `cp -r` would make in a new directory. A file has its name. A directory that is the only
//! argument stands for its contents; beside other arguments it keeps its name, unless it is written as `DIR/.`.

// Standard input has no path, unless `--name` gives one. For a single file, `--name` replaces its name and path. A
// sidecar is read even if `--include` does not name it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirEntry};
use std::io::{self, BufRead, BufReader, IsTerminal};
use std::path::Path;
use std::sync::Arc;

use heliograph::ClientError;
use heliograph::files::file_name::name_as_text;
use heliograph::files::sidecar;
use heliograph::files::writers::ObservedFile;
use proto::limits::IMAGE_BYTES_MAX;
use splitter::{SkipReason, SkippedRun, Splitter, StreamPiece};

use super::error::InputError;
use super::image::{ImageName, InputData, InputImage};
use super::notice::{InputNotice, LeftOut};
use super::options::InputOptions;
use crate::patterns::Patterns;

/// The argument that means standard input, as everywhere.
const STDIN: &str = "-";

/// This much of standard input is searched for a second frame.
const DETECTOR_BYTES_MAX: u64 = 64 << 20;
/// This much of standard input is read before the cluster is asked for its limit.
const UNASKED_BYTES_MAX: u64 = 1 << 20;
const READ_BYTES: usize = 64 << 10;

/// Asks the cluster for the size of the largest image that it takes.
pub type AskLimit<'a> = &'a dyn Fn() -> Result<u64, ClientError>;

pub type OnNotice<'a> = &'a dyn Fn(InputNotice<'_>);

/// An image, or what cannot be sent and why.
pub type Selected = Result<InputImage, (ImageName, Box<InputError>)>;

/// Selects all images that the arguments name, in their order. Reports what is left out of directories, and names that
/// change.
pub fn choose(
    options: &InputOptions<'_>,
    ask_limit: AskLimit<'_>,
    on_notice: OnNotice<'_>,
) -> Result<Vec<Selected>, InputError> {
    let patterns_for = |directory| Patterns::new(options.include, options.exclude, directory);
    let mut unmatched = patterns_for(Path::new(""))?.unmatched();
    let mut chosen = Vec::new();
    for path in options.files {
        if path.as_os_str() == STDIN {
            if options.sidecar {
                return Err(InputError::StdinWithSidecar);
            }
            let subject = ImageName { name: "standard input".to_owned(), path: None, is_name_clear: true };
            chosen.push(read_stdin(ask_limit, on_notice).map_err(|error| (subject, Box::new(error))));
        } else if path.is_dir() {
            let patterns = patterns_for(path)?;
            chosen.extend(choose_directory(path, options, &patterns, on_notice));
            let here = patterns.unmatched();
            unmatched.retain(|pattern| here.contains(pattern));
        } else {
            chosen.push(choose_file(path, "", ""));
        }
    }
    if options.sidecar {
        leave_out_sidecars(&mut chosen, on_notice)?;
    } else if let Some(path) =
        chosen.iter().filter_map(path_of).find(|path| sidecar::is_json(path) && path.with_extension("").is_file())
    {
        on_notice(InputNotice::JsonSentAsImage { path });
    }
    for pattern in unmatched {
        on_notice(InputNotice::UnmatchedPattern { pattern: &pattern });
    }
    match (options.name, &mut chosen[..]) {
        (None, _) | (_, [Err(_)]) => {}
        (Some(name), [Ok(only)]) => {
            only.subject.name = name.to_owned();
            only.inner_path = name.to_owned();
            only.relative_path = Some(name.to_owned()).filter(|name| !name.is_empty());
        }
        (Some(name), more) => {
            return Err(InputError::NameForSeveral { name: name.to_owned(), images: more.len() });
        }
    }
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for image in chosen.iter().flatten() {
        *counts.entry(image.subject.name.clone()).or_default() += 1;
    }
    for image in chosen.iter_mut().flatten() {
        image.subject.is_name_clear &= counts[&image.subject.name] == 1;
        report_renaming(image, options.name.is_some(), on_notice);
    }
    Ok(chosen)
}

/// Removes sidecars from the selection, also those that the user named, as `*` does. Reports each that belongs to none
/// of the images.
fn leave_out_sidecars(chosen: &mut Vec<Selected>, on_notice: OnNotice<'_>) -> Result<(), InputError> {
    let is_sidecar = |path: &Path| sidecar::is_sidecar(path) && path.is_file();
    let sidecars: Vec<_> = chosen.extract_if(.., |choice| path_of(choice).is_some_and(is_sidecar)).collect();
    // A filesystem that ignores case finds A.JSON as A.json.
    let stems: BTreeSet<_> =
        chosen.iter().filter_map(path_of).filter_map(sidecar::find).map(|path| path.with_extension("")).collect();
    for path in sidecars.iter().filter_map(path_of).filter(|path| !stems.contains(&path.with_extension(""))) {
        on_notice(InputNotice::OrphanSidecar { path });
    }
    if chosen.is_empty() {
        return Err(InputError::OnlySidecars);
    }
    Ok(())
}

fn path_of(choice: &Selected) -> Option<&Path> {
    let (Ok(InputImage { subject, .. }) | Err((subject, _))) = choice;
    subject.path.as_deref()
}

/// The traversal of one directory from the command line.
struct DirectoryWalk<'a> {
    options: &'a InputOptions<'a>,
    patterns: &'a Patterns,
    /// The prefix of every path: empty, or the directory's name and '/'.
    prefix: String,
    chosen: Vec<Selected>,
    left_out: LeftOut,
    on_notice: OnNotice<'a>,
}

fn choose_directory(
    directory: &Path,
    options: &InputOptions<'_>,
    patterns: &Patterns,
    on_notice: OnNotice<'_>,
) -> Vec<Selected> {
    let text = directory.as_os_str().as_encoded_bytes();
    let is_contents = options.files.len() == 1 || text.ends_with(b"/.") || text.ends_with(b"/./");
    let prefix = if is_contents { String::new() } else { folder_name(directory, on_notice) };
    let mut walk =
        DirectoryWalk { options, patterns, prefix, chosen: Vec::new(), left_out: LeftOut::default(), on_notice };
    walk.enter(directory, "");
    if walk.chosen.is_empty() {
        walk.chosen.push(refuse(directory, InputError::NoFiles));
    }
    on_notice(InputNotice::LeftOutOfDirectory { directory, counts: walk.left_out });
    walk.chosen
}

impl DirectoryWalk<'_> {
    /// Selects the files of a folder by name, and then those of its folders. `inner` leads to it from the directory.
    fn enter(&mut self, folder: &Path, inner: &str) {
        let mut entries = match fs::read_dir(folder).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
            Ok(entries) => entries,
            Err(error) => return self.chosen.push(refuse(folder, InputError::Unlisted(error))),
        };
        if entries.is_empty() && !inner.is_empty() {
            self.left_out.empty_folders += 1;
            (self.on_notice)(InputNotice::EmptyFolder { path: folder });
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
                self.left_out.unwanted += 1;
            } else if !self.options.hidden && entry.file_name().as_encoded_bytes().starts_with(b".") {
                self.left_out.hidden_files += 1;
                (self.on_notice)(InputNotice::Hidden { path: &path });
            } else if is_folder && self.options.recursive {
                folders.push(path);
            } else if is_folder && fs::read_dir(&path).is_ok_and(|mut entries| entries.next().is_none()) {
                self.left_out.empty_folders += 1;
                (self.on_notice)(InputNotice::EmptyFolder { path: &path });
            } else if is_folder {
                // After success, a script may delete the whole directory.
                self.chosen.push(refuse(&path, InputError::Subfolder));
            } else if path.is_dir() {
                // It may lead in a circle. A link to a file is sent as that file.
                self.left_out.special_files += 1;
                (self.on_notice)(InputNotice::LinkToFolder { path: &path });
            } else if fs::metadata(&path).is_ok_and(|metadata| !metadata.is_file()) {
                self.left_out.special_files += 1;
                (self.on_notice)(InputNotice::NotRegular { path: &path });
            } else {
                let mut choice = choose_file(&path, &self.prefix, inner);
                if let Ok(image) = &mut choice {
                    image.subject.is_name_clear = false;
                }
                self.chosen.push(choice);
            }
        }
        for folder in &folders {
            self.enter(folder, &format!("{inner}{}", folder_name(folder, self.on_notice)));
        }
    }
}

/// The name of a folder in a path, with its '/'. Nothing for `.`, `..` and `/`.
fn folder_name(folder: &Path, on_notice: OnNotice<'_>) -> String {
    let Some(name) = folder.file_name() else { return String::new() };
    let text = name_as_text(name);
    if *name != *text {
        on_notice(InputNotice::Renamed { path: folder, name: &text });
    }
    text + "/"
}

fn report_renaming(image: &InputImage, is_name_given: bool, on_notice: OnNotice<'_>) {
    let ImageName { name, path, .. } = &image.subject;
    if !is_name_given
        && let Some(path) = path
        && path.file_name().is_some_and(|own| *own != **name)
    {
        on_notice(InputNotice::Renamed { path, name });
    } else if name.contains('\\') {
        on_notice(InputNotice::BackslashInName { image: &image.subject });
    }
}

/// `prefix` and `inner` are the folders of its path, as `DirectoryWalk` has them.
fn choose_file(path: &Path, prefix: &str, inner: &str) -> Selected {
    let stamp = match fs::metadata(path) {
        Ok(metadata) if metadata.is_file() => ObservedFile::from_metadata(&metadata),
        Ok(_) => return refuse(path, InputError::NotRegular),
        Err(error) => Err(error),
    };
    let stamp = match (stamp, fs::read_link(path)) {
        (Ok(stamp), _) if stamp.bytes == 0 => return refuse(path, InputError::Empty),
        (Ok(stamp), _) => stamp,
        (Err(error), Ok(target)) => {
            return refuse(path, InputError::BrokenLink { target, error });
        }
        (Err(error), Err(_)) => return refuse(path, InputError::BadPath(error)),
    };
    let name = name_as_text(path.file_name().unwrap_or_default());
    Ok(InputImage {
        relative_path: Some(format!("{prefix}{inner}{name}")),
        inner_path: format!("{inner}{name}"),
        subject: ImageName { name, path: Some(path.to_owned()), is_name_clear: true },
        data: InputData::File(path.to_owned(), stamp),
    })
}

fn read_stdin(ask_limit: AskLimit<'_>, on_notice: OnNotice<'_>) -> Result<InputImage, InputError> {
    let stdin = io::stdin();
    if stdin.is_terminal() {
        on_notice(InputNotice::StdinIsTerminal);
    }
    // Only a file can tell its position.
    let left =
        rustix::fs::tell(&stdin).and_then(|at| Ok((rustix::fs::fstat(&stdin)?.st_size as u64).saturating_sub(at)));
    if let Some(bytes) = left.ok().filter(|bytes| *bytes > IMAGE_BYTES_MAX) {
        return Err(InputError::TooLargeForAnyCluster { bytes });
    }
    let bytes = read_bounded(BufReader::with_capacity(READ_BYTES, stdin.lock()), ask_limit, on_notice)?;
    if bytes.is_empty() {
        return Err(InputError::Empty);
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
fn read_bounded(
    mut input: impl BufRead,
    ask_limit: AskLimit<'_>,
    on_notice: OnNotice<'_>,
) -> Result<Vec<u8>, InputError> {
    let mut bytes = Vec::new();
    let mut limit = None;
    let mut detector = Some(FrameDetector::default());
    loop {
        let next = match input.fill_buf() {
            Ok([]) => return Ok(bytes),
            Ok(next) => next,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(InputError::StdinUnreadable(error)),
        };
        let count = next.len();
        let length = (bytes.len() + count) as u64;
        if limit.is_none() && length > UNASKED_BYTES_MAX {
            limit = Some(ask_limit()?);
        }
        if let Some(limit) = limit {
            if length > limit {
                return Err(InputError::TooLargeForCluster { limit });
            }
            // The search keeps a second copy of the bytes.
            if length > DETECTOR_BYTES_MAX.min(limit / 2) {
                detector = None;
            }
        }
        detector = detector.and_then(|detector| detector.search(next, on_notice));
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
    /// Feeds the next bytes to the detector. Returns `None` once the search is over.
    fn search(mut self, next: &[u8], on_notice: OnNotice<'_>) -> Option<FrameDetector> {
        self.splitter.push(next);
        while let Some(piece) = self.splitter.take_piece() {
            match piece {
                StreamPiece::Frame(..) => self.frames += 1,
                StreamPiece::Skipped(SkippedRun { kind: SkipReason::Harmless, .. }) => {}
                _ => return None,
            }
            if self.frames == 2 {
                on_notice(InputNotice::SeveralFrames);
                return None;
            }
        }
        Some(self)
    }
}

fn refuse(path: &Path, error: InputError) -> Selected {
    let subject = ImageName { name: path.display().to_string(), path: Some(path.to_owned()), is_name_clear: false };
    Err((subject, Box::new(error)))
}
