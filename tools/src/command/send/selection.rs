//! Which images the arguments of `helio send` name: files, the files of directories, standard input.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use client::file_name::file_hint;
use client::{FileSource, ImageSource, MemorySource};
use proto::limits::IMAGE_BYTES_MAX;

use super::arguments::SendArguments;
use crate::exit::{Cause, Failure};
use crate::table::counted;

/// The argument that means standard input, as everywhere.
const STDIN: &str = "-";
const EMPTY: &str = "is empty; an image has at least one byte";

/// An image to send.
pub struct Chosen {
    /// The name that receivers see.
    pub name: String,
    /// Its length when it was chosen.
    pub bytes: u64,
    origin: Origin,
}

enum Origin {
    File(PathBuf),
    Memory(Arc<Vec<u8>>),
}

impl Chosen {
    /// The source of its bytes.
    pub fn open(&self) -> Result<Arc<dyn ImageSource>, Failure> {
        match &self.origin {
            Origin::File(path) => Ok(Arc::new(FileSource::open(path).map_err(file_failure)?)),
            Origin::Memory(bytes) => Ok(Arc::new(MemorySource(bytes.clone()))),
        }
    }
}

/// An image, or the name of what cannot be sent and why.
pub type Choice = Result<Chosen, (String, Failure)>;

/// Selects all images that the arguments name, in their order. Reports what is left out of directories.
pub fn choose(arguments: &SendArguments) -> Result<Vec<Choice>, Failure> {
    let mut chosen = Vec::new();
    for path in &arguments.files {
        if path.as_os_str() == STDIN {
            chosen.push(read_stdin().map_err(|failure| ("standard input".to_owned(), failure)));
        } else if path.is_dir() {
            let (before, mut left_out) = (chosen.len(), BTreeMap::new());
            choose_directory(path, arguments.recursive, &mut chosen, &mut left_out);
            if chosen.len() == before {
                chosen.push(refuse(path, "has no files to send"));
            }
            tell_left_out(path, &left_out);
        } else {
            chosen.push(choose_file(path));
        }
    }
    let Some(name) = &arguments.name else { return Ok(chosen) };
    match &mut chosen[..] {
        [Ok(only)] => only.name.clone_from(name),
        [Err(_)] => {}
        more => return Err(Failure::new(Cause::Usage, format!("--name {name}: is for one image, not {}", more.len()))),
    }
    Ok(chosen)
}

/// Entries of a directory that are not sent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LeftOut {
    Hidden,
    Folder,
    Special,
}

/// Selects the files of a directory by name, then, if `recursive`, those of its folders.
fn choose_directory(
    directory: &Path,
    recursive: bool,
    chosen: &mut Vec<Choice>,
    left_out: &mut BTreeMap<LeftOut, u64>,
) {
    let mut entries = match fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Ok(entries) => entries,
        Err(error) => return chosen.push(refuse(directory, format!("cannot be listed: {error}"))),
    };
    entries.sort_by_key(fs::DirEntry::file_name);
    let mut folders = Vec::new();
    for entry in entries {
        let path = entry.path();
        // A link to a file is sent as that file. A link to a folder is not followed, since it may lead in a circle.
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        if is_hidden {
            *left_out.entry(LeftOut::Hidden).or_default() += 1;
        } else if is_folder && recursive {
            folders.push(path);
        } else if is_folder {
            *left_out.entry(LeftOut::Folder).or_default() += 1;
        } else if path.is_file() {
            chosen.push(choose_file(&path));
        } else {
            *left_out.entry(LeftOut::Special).or_default() += 1;
        }
    }
    folders.iter().for_each(|folder| choose_directory(folder, recursive, chosen, left_out));
}

fn tell_left_out(directory: &Path, left_out: &BTreeMap<LeftOut, u64>) {
    let told = left_out.iter().map(|(what, &count)| match what {
        LeftOut::Hidden => counted(count, "hidden file"),
        LeftOut::Folder => format!("{} (add --recursive to send what is in them)", counted(count, "folder")),
        LeftOut::Special => counted(count, "special file"),
    });
    let told = told.collect::<Vec<_>>().join(", ");
    if !told.is_empty() {
        note!("helio: {}: not sent: {told}", directory.display());
    }
}

fn choose_file(path: &Path) -> Choice {
    let bytes = match fs::metadata(path) {
        Ok(metadata) if metadata.is_file() => metadata.len(),
        Ok(_) => return refuse(path, "not a regular file; `program | helio send -` sends what a program writes"),
        Err(error) => return refuse(path, format!("{error}; check the path")),
    };
    if bytes == 0 {
        return refuse(path, EMPTY);
    }
    Ok(Chosen { name: file_hint(path), bytes, origin: Origin::File(path.to_owned()) })
}

fn read_stdin() -> Result<Chosen, Failure> {
    let stdin = io::stdin();
    if stdin.is_terminal() {
        note!("helio: reading the image from standard input; `program | helio send -` sends what a program writes");
    }
    let mut bytes = Vec::new();
    let read = stdin.lock().take(IMAGE_BYTES_MAX + 1).read_to_end(&mut bytes);
    read.map_err(|error| file_failure(format!("cannot be read: {error}")))?;
    if bytes.is_empty() {
        return Err(file_failure(EMPTY));
    }
    Ok(Chosen { name: "image".to_owned(), bytes: bytes.len() as u64, origin: Origin::Memory(Arc::new(bytes)) })
}

fn refuse(path: &Path, why: impl Display) -> Choice {
    Err((path.display().to_string(), file_failure(why)))
}

fn file_failure(why: impl Display) -> Failure {
    Failure::new(Cause::File, why)
}
