//! Saves images that were found as files of one folder. It follows no link, and replaces nothing.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use admin::access::connect;
use admin::secret_file::{exists, make_folder};
use admin::text::details::unsealed;
use heliograph::files::file_name::safe_name;
use heliograph::{ClientError, Export, FoundImage, Layout};
use seal::{Keys, OpenError};

use super::source::SearchSource;
use crate::output::new_file::NewFile;
use crate::terminal::exit::{Cause, Failure, file_failure};

/// The most names that are tried for one image.
const NAMES_MAX: u32 = 1000;

pub struct ImageSaver<'a> {
    folder: &'a Path,
    export: Option<Export>,
    keys: Option<Keys>,
    /// The inbox whose private keys are loaded.
    keys_of: String,
    keeps_sealed: bool,
}

impl<'a> ImageSaver<'a> {
    pub fn new(folder: &'a Path, keeps_sealed: bool) -> Result<ImageSaver<'a>, Failure> {
        if folder == Path::new("-") {
            return Err(Failure::new(Cause::Usage, "--out needs a directory, not standard output"));
        }
        make_folder(folder).map_err(file_failure(folder))?;
        Ok(ImageSaver { folder, export: None, keys: None, keys_of: String::new(), keeps_sealed })
    }

    /// Names the files as a receiver would.
    pub fn with_export(self, layout: Option<Layout>, has_sidecars: bool) -> Result<ImageSaver<'a>, Failure> {
        Ok(ImageSaver { export: Some(Export::open(self.folder, layout, has_sidecars)?), ..self })
    }

    /// Opens sealed images with the keys in the `given` file, or else with those of this inbox, if there are any.
    pub fn use_keys(&mut self, given: Option<&Path>, inbox: &str) -> Result<(), Failure> {
        if self.keys_of != inbox {
            let file = connect::seal_key_file(given, inbox)?.filter(|path| path.exists());
            self.keys = file.as_deref().map(connect::seal_keys).transpose()?;
            inbox.clone_into(&mut self.keys_of);
        }
        Ok(())
    }

    /// Saves an image durably, and returns its file. A sealed image gets the description that is inside.
    /// `Cause::Damaged` and `Cause::Sealed` concern only this image.
    pub fn save(&self, source: &mut dyn SearchSource, image: &mut FoundImage) -> Result<PathBuf, Failure> {
        let unwritten = |error| ClientError::File { path: self.folder.to_owned(), error };
        let mut draft = NewFile::in_folder(self.folder).map_err(unwritten)?;
        source.read(image, &mut |piece| draft.file().write_all(piece).map_err(unwritten))?;
        match self.unseal(draft.file(), image) {
            Err(failure) if failure.cause == Cause::Sealed && self.keeps_sealed => {}
            plain_file => draft = plain_file?.unwrap_or(draft),
        }
        match &self.export {
            Some(export) => Ok(export.keep(image, draft.file())?),
            None => self.publish(draft, image).map_err(file_failure(self.folder)),
        }
    }

    /// Decrypts a sealed image; `None` if it is not sealed.
    fn unseal(&self, sealed: &mut File, image: &mut FoundImage) -> Result<Option<NewFile>, Failure> {
        let mut start = [0; seal::MAGIC.len()];
        let is_sealed = sealed.read_exact_at(&mut start, 0).is_ok() && start == seal::MAGIC;
        // Without keys, a file that was encrypted by hand is a file like any other.
        if !is_sealed || self.keys.is_none() && image.description.name() != seal::OUTER_NAME {
            return Ok(None);
        }
        let unopened = |why: &str| {
            Failure::new(Cause::Sealed, format!("{why}: name its key with --seal-key, or add --keep-sealed"))
        };
        let keys = self.keys.as_ref().ok_or_else(|| unopened("it is sealed"))?;
        let mut plain_file =
            sealed.rewind().and_then(|()| NewFile::in_folder(self.folder)).map_err(file_failure(self.folder))?;
        match seal::open_with(keys, BufReader::new(sealed), plain_file.file()) {
            Ok(inside) => image.description = unsealed(&image.description, inside),
            Err(OpenError::Io(error)) => return Err(file_failure(self.folder)(error)),
            Err(error) => return Err(unopened(&error.to_string())),
        }
        Ok(Some(plain_file))
    }

    fn publish(&self, mut draft: NewFile, image: &FoundImage) -> io::Result<PathBuf> {
        if let Some(time) = image.description.details().modified() {
            // Some shares refuse that, and the image matters more.
            let _ = draft.file().set_modified(time);
        }
        let name = safe_name(image.description.name());
        for number in 1..=NAMES_MAX {
            let suffix = if number == 1 { String::new() } else { format!("~{number}") };
            let path = self.folder.join(format!("{:012}{suffix}-{name}", image.place().0));
            if !exists(&path) {
                return draft.publish(&path).map(|()| path);
            }
            if is_durable_copy(&path, draft.file()).unwrap_or(false) {
                return Ok(path);
            }
        }
        Err(io::Error::other(format!("it has {NAMES_MAX} other files for {name}: name another directory")))
    }
}

/// Whether a regular file has the same bytes. If so, it is synced.
fn is_durable_copy(path: &Path, draft: &mut File) -> io::Result<bool> {
    let found = path.symlink_metadata()?;
    if !found.is_file() || found.len() != draft.metadata()?.len() {
        return Ok(false);
    }
    draft.rewind()?;
    let mut other = BufReader::new(File::open(path)?);
    let mut own = Vec::new();
    while !other.fill_buf()?.is_empty() {
        own.resize(other.buffer().len(), 0);
        draft.read_exact(&mut own)?;
        if own != other.buffer() {
            return Ok(false);
        }
        other.consume(own.len());
    }
    other.get_ref().sync_all().map(|()| true)
}
