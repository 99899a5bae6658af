//! Lists, damages and prints the files that nodes and commands have written.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// All files and folders below a folder, sorted. Panics if one cannot be listed.
pub fn tree(folder: &Path) -> Vec<PathBuf> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display())) {
        let path = entry.expect("the folder is open").path();
        if path.is_dir() {
            all.extend(tree(&path));
        }
        all.push(path);
    }
    all.sort();
    all
}

/// All files below a folder, sorted.
pub fn files(folder: &Path) -> Vec<PathBuf> {
    tree(folder).into_iter().filter(|path| !path.is_dir()).collect()
}

/// All files with this extension below a folder, sorted.
pub fn files_with(folder: &Path, extension: &str) -> Vec<PathBuf> {
    files(folder).into_iter().filter(|path| path.extension().is_some_and(|found| found == extension)).collect()
}

/// Damages one byte of a file.
pub fn change_byte(path: &Path, at: u64, change: impl FnOnce(u8) -> u8) {
    let file = fs::File::options().read(true).write(true).open(path).expect("the file can be opened");
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).expect("the file has that byte");
    file.write_all_at(&[change(byte[0])], at).expect("the file can be written");
}

/// The files `*.log` directly in a folder, sorted.
pub fn logs_in(folder: &Path) -> Vec<PathBuf> {
    let mut logs: Vec<PathBuf> = fs::read_dir(folder).into_iter().flatten().flatten().map(|file| file.path()).collect();
    logs.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    logs.sort();
    logs
}

/// Prints the last lines of each log in a folder.
pub fn show_logs(folder: &Path, lines: usize) {
    for log in logs_in(folder) {
        println!("--- {}\n    {}", log.display(), tail(&log, lines).join("\n    "));
    }
}

/// The last lines of a file, if it exists.
pub fn tail(path: &Path, lines: usize) -> Vec<String> {
    let bytes = fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    text.lines().skip(text.lines().count().saturating_sub(lines)).map(str::to_owned).collect()
}
