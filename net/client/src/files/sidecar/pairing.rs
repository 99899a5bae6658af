//! Which file is the sidecar of which. Only names decide, since a file may be half written.

use std::path::{Path, PathBuf};

/// Cameras that write to FAT often use capitals.
const EXTENSIONS: [&str; 2] = ["json", "JSON"];

/// The sidecar of `a.jpg`: `a.jpg.json`, or else `a.json`. That of `a.json` is `a.json.json`.
pub fn find(image: &Path) -> Option<PathBuf> {
    let own = EXTENSIONS.map(|extension| image.with_added_extension(extension));
    let shared = EXTENSIONS.iter().filter(|_| !is_json(image)).map(|extension| image.with_extension(extension));
    own.into_iter().chain(shared).find(|path| path.is_file() && is_sidecar(path))
}

/// Every JSON file is a sidecar, unless it has one itself, as a worker's result in an archive does.
pub fn is_sidecar(path: &Path) -> bool {
    is_json(path) && find(path).is_none()
}

/// Whether the name ends like that of a sidecar.
pub fn is_json(path: &Path) -> bool {
    let name = path.as_os_str().as_encoded_bytes();
    EXTENSIONS.iter().any(|extension| name.strip_suffix(extension.as_bytes()).is_some_and(|rest| rest.ends_with(b".")))
}
