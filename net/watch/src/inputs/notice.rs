//! What the selection of images leaves out or changes.

use std::path::Path;

use super::image::ImageName;

/// Something that the user should know, and that keeps no other image from being sent.
#[derive(Clone, Copy)]
pub enum InputNotice<'a> {
    /// A file looks like a sidecar, but sidecars were not asked for.
    JsonSentAsImage {
        path: &'a Path,
    },
    OrphanSidecar {
        path: &'a Path,
    },
    /// A pattern has matched nothing. `pattern` begins with its flag.
    UnmatchedPattern {
        pattern: &'a str,
    },
    EmptyFolder {
        path: &'a Path,
    },
    Hidden {
        path: &'a Path,
    },
    LinkToFolder {
        path: &'a Path,
    },
    // A pipe, a device or another special file in a directory is reported and left out, which is no failure. The same
    // holds for an empty directory and a link to a directory, whereas a broken link makes the exit code 10.
    NotRegular {
        path: &'a Path,
    },
    /// Sums up what a directory has left out, after the notices about its entries.
    LeftOutOfDirectory {
        directory: &'a Path,
        counts: LeftOut,
    },
    /// The name of a file or folder is not UTF-8, or too long.
    Renamed {
        path: &'a Path,
        name: &'a str,
    },
    BackslashInName {
        image: &'a ImageName,
    },
    StdinIsTerminal,
    /// Standard input has several frames, which become one image.
    SeveralFrames,
}

/// How many entries of a directory are not sent.
#[derive(Clone, Copy, Default)]
pub struct LeftOut {
    pub hidden_files: u64,
    pub empty_folders: u64,
    pub special_files: u64,
    /// Left out by `--include` or `--exclude`.
    pub unwanted: u64,
}
