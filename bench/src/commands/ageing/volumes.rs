//! Filesystems of a fixed size. They are mounted in a namespace that ends with this process.

use std::fs::{self, File};
use std::path::Path;

use cluster::drive::Mounted;
use cluster::network::run;

use crate::failure::{BenchError, failed};
use crate::harness::namespace;

pub fn enter_namespace(in_memory: bool) -> Result<(), BenchError> {
    let (flags, remedy): (&[&str], _) = match in_memory {
        true => (&namespace::AS_USER, "allow user namespaces, or run as root without --in-memory"),
        false => (&[], "run it as root, or with --in-memory"),
    };
    namespace::enter_mounts(flags).map_err(|problem| BenchError::Check(format!("{problem}: {remedy}")))
}

/// Mounts a tmpfs, or an ext4 in a file beside `point`. The file is unlinked, so that not even a crash leaves it
/// behind.
pub fn mount(point: &Path, bytes: u64, in_memory: bool) -> Result<Mounted, BenchError> {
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
