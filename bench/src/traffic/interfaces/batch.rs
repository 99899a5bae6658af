//! The images of one turn: their bytes, paths and labels.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use heliograph::{Description, Details, DetailsError, Image, MemorySource};

use crate::failure::{BenchError, failed};
use crate::traffic::stream::{self, Contents};

/// The labels that all images have. Each also has its number as `SERIAL`.
pub const LABELS: [(&str, &str); 2] = [("line", "1"), ("verdict", "pass")];
pub const SERIAL: &str = "serial";
/// A worker's result is this many of its image's last bytes, so it proves that the image was read.
pub const RESULT_BYTES: usize = 16;
/// Neighbouring images have different bytes, so that a mix-up is noticed.
const VARIANTS: u64 = 4;
/// What a worker makes of one frame.
const OUTPUTS_MAX: usize = 200;
const OUTPUT_BYTES_MAX: usize = 16 << 20;
const FRAME_BYTES: usize = 16 << 10;

/// Images that are numbered from 0.
#[derive(Clone)]
pub struct Batch {
    pub count: u64,
    pub in_flight: usize,
    contents: Contents,
}

impl Batch {
    pub fn new(bytes: usize, count: u64, in_flight: usize) -> Batch {
        Batch { count, in_flight, contents: stream::noise(VARIANTS, bytes) }
    }

    pub fn with_count(&self, count: u64) -> Batch {
        Batch { count, ..self.clone() }
    }

    pub fn image_bytes(&self) -> usize {
        self.contents[0].len()
    }

    /// Which of the files of `write_variants` has this image's bytes.
    pub fn variant(&self, number: u64) -> usize {
        (number % VARIANTS) as usize
    }

    pub fn bytes(&self, number: u64) -> &Arc<Vec<u8>> {
        &self.contents[self.variant(number)]
    }

    /// The outputs of one frame, which share a directory.
    pub fn outputs_each(&self) -> u64 {
        (OUTPUT_BYTES_MAX / self.image_bytes()).clamp(1, OUTPUTS_MAX).min(self.count as usize) as u64
    }

    /// The frames of which a worker makes these images. The last one may have fewer outputs.
    pub fn frames(&self) -> Batch {
        Batch::new(FRAME_BYTES, self.count.div_ceil(self.outputs_each()), self.in_flight)
    }

    pub fn path(&self, number: u64) -> String {
        format!("line-1/{:07}/{number:07}.bin", number / self.outputs_each())
    }

    /// The number of the image with this path, whatever its directory, or the place before its name.
    pub fn number_in(&self, path: &str) -> Option<u64> {
        let number = path.rsplit(['/', '-']).next()?.strip_suffix(".bin")?.parse().ok()?;
        if number < self.count { Some(number) } else { None }
    }

    pub fn labels(&self, number: u64) -> impl Iterator<Item = (&'static str, String)> {
        LABELS.into_iter().map(|(key, value)| (key, value.to_owned())).chain([(SERIAL, format!("{number:07}"))])
    }

    pub fn image(&self, number: u64) -> Result<Image, DetailsError> {
        let details = Details::default().with_path(&self.path(number))?;
        let details = self.labels(number).try_fold(details, |details, (key, value)| details.with_label(key, &value))?;
        let source = Arc::new(MemorySource(self.bytes(number).clone()));
        Ok(Image::new(source).description(Description::new("", details)?))
    }

    /// Writes each image to its path.
    pub fn write_files(&self, folder: &Path) -> Result<(), BenchError> {
        (0..self.count).try_for_each(|number| self.write_file(folder, number))
    }

    pub fn write_file(&self, folder: &Path, number: u64) -> Result<(), BenchError> {
        let file = folder.join(self.path(number));
        fs::create_dir_all(file.parent().expect("it is in the folder")).map_err(failed("writing the images"))?;
        fs::write(file, &**self.bytes(number)).map_err(failed("writing the images"))
    }

    /// Writes each of the different contents once, for a script to read.
    pub fn write_variants(&self, folder: &Path) -> Result<Vec<PathBuf>, BenchError> {
        let write = |number| {
            let file = folder.join(format!("variant-{number}"));
            fs::write(&file, &**self.bytes(number)).map(|()| file).map_err(failed("writing the images"))
        };
        (0..VARIANTS).map(write).collect()
    }
}
