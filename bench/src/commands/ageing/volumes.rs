//! Filesystems of a fixed size. They are mounted in a namespace that ends with this process.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use cluster::drive::Mounted;
use cluster::network::run;

use crate::failure::failed;

/// Set in the process that has the namespace.
const INSIDE: &str = "HELIO_BENCH_HAS_NAMESPACE";

/// Runs this program again with mounts of its own. Returns only there, or with an error.
pub fn enter_namespace(in_memory: bool) -> Result<(), String> {
    if std::env::var_os(INSIDE).is_some() {
        return Ok(());
    }
    let (options, remedy): (&[&str], _) = match in_memory {
        true => {
            (&["--user", "--map-root-user", "--mount"], "allow user namespaces, or run as root without --in-memory")
        }
        false => (&["--mount"], "run it as root, or with --in-memory"),
    };
    run("unshare", &[options, &["true"]].concat()).map_err(|problem| format!("{problem}: {remedy}"))?;
    let own = std::env::current_exe().map_err(failed("own executable"))?;
    let error =
        Command::new("unshare").args(options).arg(own).args(std::env::args_os().skip(1)).env(INSIDE, "1").exec();
    Err(format!("cannot run unshare: {error}"))
}

/// A tmpfs, or an ext4 in a file beside `point`. That file loses its name, so that no way of ending leaves it behind.
pub fn mount(point: &Path, bytes: u64, in_memory: bool) -> Result<Mounted, String> {
    fs::create_dir(point).map_err(failed("--dir"))?;
    let target = point.to_string_lossy();
    if in_memory {
        run("mount", &["-t", "tmpfs", "-o", &format!("size={bytes}"), "bench", &target]).map_err(failed("tmpfs"))?;
    } else {
        let file = format!("{target}.img");
        File::create(&file).and_then(|file| file.set_len(bytes)).map_err(failed("--dir"))?;
        run("mkfs.ext4", &["-q", "-b", "4096", "-m", "0", "-i", "262144", &file])
            .and_then(|()| run("mount", &["-o", "loop", &file, &target]))
            .map_err(|problem| format!("{problem}: --in-memory needs no loop device"))?;
        fs::remove_file(&file).map_err(failed("--dir"))?;
    }
    Ok(Mounted::at(point))
}
