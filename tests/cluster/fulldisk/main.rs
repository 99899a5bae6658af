//! Full disks. Each test gets a small filesystem: a tmpfs in a user and mount namespace of a child process. So it needs no root, and leaves
//! no mount. Where such namespaces are forbidden, the tests count as ignored.

#![allow(clippy::unwrap_used)]

mod drives;
mod files;
mod nodes;
#[allow(dead_code)] // The other process tests use the rest.
#[path = "../cases/setup.rs"]
mod setup;

use std::env;
use std::path::Path;
use std::process::{Command, ExitCode};

use libtest_mimic::{Arguments, Completion, Failed, Trial};

/// Tells the child where its filesystem is.
const FOLDER: &str = "HELIO_TEST_SMALL_FILESYSTEM";

/// A name, the bytes of the filesystem, and what runs on it.
type Test = (&'static str, u64, fn(&Path));

const TESTS: [Test; 3] = [
    ("full_drive_does_not_stop_the_others", drives::FILESYSTEM_BYTES, drives::run),
    ("full_filesystem_leaves_no_partial_files_and_existing_ones_still_work", files::FILESYSTEM_BYTES, files::run),
    ("full_disk_is_reported_and_accepted_images_survive_it", nodes::FILESYSTEM_BYTES, nodes::run),
];

fn main() -> ExitCode {
    if let Some(folder) = env::var_os(FOLDER) {
        let wanted = env::args().nth(1).unwrap();
        let (.., run) = TESTS.into_iter().find(|(name, ..)| *name == wanted).unwrap();
        run(Path::new(&folder));
        return ExitCode::SUCCESS;
    }
    let trials = TESTS.map(|(name, bytes, _)| Trial::ignorable_test(name, move || in_namespace(name, bytes)));
    libtest_mimic::run(&Arguments::from_args(), trials.into()).exit_code()
}

/// Runs one test in a child that has the filesystem.
fn in_namespace(name: &str, bytes: u64) -> Result<Completion, Failed> {
    let folder = tempfile::tempdir()?;
    let script = format!("mount -t tmpfs -o size={bytes} heliograph \"$0\" && exec \"$@\"");
    let mounted = || {
        let mut command = Command::new("unshare");
        command.args(["--user", "--map-root-user", "--mount", "sh", "-c", &script]).arg(folder.path());
        command
    };
    match mounted().arg("true").output() {
        Ok(output) if output.status.success() => {}
        Ok(output) => return Ok(Completion::ignored_with(String::from_utf8_lossy(&output.stderr).trim())),
        Err(error) => return Ok(Completion::ignored_with(format!("cannot run unshare: {error}"))),
    }
    let output = mounted().arg(env::current_exe()?).arg(name).env(FOLDER, folder.path()).output()?;
    if output.status.success() {
        return Ok(Completion::Completed);
    }
    Err(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}
