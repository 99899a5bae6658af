//! Which files are to be sent, and what describes them.

use std::path::PathBuf;

use heliograph::files::sidecar::SidecarFields;

use crate::path_labels::PathLabels;

/// The fields mean what the arguments of `helio send` mean.
pub struct InputOptions<'a> {
    pub files: &'a [PathBuf],
    pub name: Option<&'a str>,
    pub recursive: bool,
    pub hidden: bool,
    pub include: &'a [String],
    pub exclude: &'a [String],
    pub labels_from_path: Option<&'a PathLabels>,
    pub sidecar: bool,
    pub sidecar_fields: Option<&'a SidecarFields>,
}
