//! Finds a volume that is in `/etc/fstab` and not mounted. Both tables are bytes, in no encoding: spaces and tabs
//! separate the fields, and `\` with three octal digits stands for a byte.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

/// A line of `/proc/self/mountinfo`.
struct Mount<'a> {
    device: &'a [u8],
    root: PathBuf, // the folder of that filesystem which is at `point`
    point: PathBuf,
}

/// The volume that should be mounted above a directory, and is not.
pub fn unmounted_volume(path: &Path) -> Option<String> {
    // First, since a look at the path may mount it.
    let path = resolved(path);
    // Neither file need exist, as in a container.
    let [table, mounts] = ["/etc/fstab", "/proc/self/mountinfo"].map(|file| fs::read(file).unwrap_or_default());
    unmounted(&path, &table, &mounts).map(|point| point.display().to_string())
}

/// A mount point of `table` (fstab) that is not in `mounts`, and whose bare folder would get the files of `data`.
fn unmounted(data: &Path, table: &[u8], mounts: &[u8]) -> Option<PathBuf> {
    let mounts = Vec::from_iter(lines(mounts).filter_map(|fields| match fields[..] {
        [_, _, device, root, point, ..] => Some(Mount { device, root: unescaped(root), point: unescaped(point) }),
        _ => None,
    }));
    // A line whose last fields are wrong counts, too: `mount` skips it, so that is just the volume that is missed.
    let mut points = lines(table).filter_map(|fields| match fields[..] {
        [source, point, kind, ..] if !source.starts_with(b"#") && kind != b"swap" => Some(unescaped(point)),
        _ => None,
    });
    let is_mounted = |point: &Path| point.parent().is_none() || mounts.iter().any(|mount| mount.point == point);
    points.find(|point| {
        // Only those that are not mounted are looked at: a share may hang.
        if !point.is_absolute() || is_mounted(point) {
            return false;
        }
        let point = resolved(point);
        // Another volume may be mounted further down. A folder that systemd has bound onto itself is none.
        data.starts_with(&point) && !is_mounted(&point) && place(data, data, &mounts) == place(data, &point, &mounts)
    })
}

/// The device and the path on it where `data` lies, by the mounts at and above `upto`.
fn place<'a>(data: &Path, upto: &Path, mounts: &[Mount<'a>]) -> Option<(&'a [u8], PathBuf)> {
    let above = mounts.iter().filter(|mount| upto.starts_with(&mount.point));
    let deepest = above.max_by_key(|mount| mount.point.components().count())?;
    Some((deepest.device, deepest.root.join(data.strip_prefix(&deepest.point).ok()?)))
}

fn lines(table: &[u8]) -> impl Iterator<Item = Vec<&[u8]>> {
    table.split(|byte| *byte == b'\n').map(|line| {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        line.split(|byte| b" \t".contains(byte)).filter(|field| !field.is_empty()).collect()
    })
}

fn unescaped(mut field: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    loop {
        field = match field {
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', rest @ ..] => {
                bytes.push((high - b'0') * 64 + (middle - b'0') * 8 + (low - b'0'));
                rest
            }
            [byte, rest @ ..] => {
                bytes.push(*byte);
                rest
            }
            [] => return OsString::from_vec(bytes).into(),
        };
    }
}

/// The absolute path without symbolic links, as far as it exists.
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let from = |above: &Path| Some(above.canonicalize().ok()?.join(path.strip_prefix(above).ok()?));
    path.ancestors().find_map(from).unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;
    use std::path::Path;

    use super::{resolved, unmounted};

    /// `mounts` has those beside the root filesystem.
    #[track_caller]
    fn check(data: &[u8], table: &[u8], mounts: &[u8], expected: Option<&[u8]>) {
        let mounts = [b"22 1 254:0 / / rw,relatime - ext4 /dev/root rw\n", mounts].concat();
        let path = |bytes| Path::new(OsStr::from_bytes(bytes));
        assert_eq!(unmounted(path(data), table, &mounts).as_deref(), expected.map(path));
    }

    #[test]
    fn volume_of_fstab_that_is_not_mounted_is_found() {
        let table = b"# /dev/sda /srv xfs\nUUID=1 / ext4 defaults 0 1\n\n/dev/sdb\t/mnt/disk1 xfs nofail 0 2\n/dev/sdc none swap sw 0 0\n";
        check(b"/mnt/disk1/heliograph", table, b"", Some(b"/mnt/disk1"));
        check(b"/mnt/disk1", table, b"", Some(b"/mnt/disk1"));
        check(b"/mnt/disk1/heliograph", table, b"30 22 8:16 / /mnt/disk1 rw - xfs /dev/sdb rw\n", None);
        check(b"/mnt/disk10/heliograph", table, b"", None);
        check(b"/srv/heliograph", table, b"", None);
        assert_eq!(unmounted(Path::new("/srv/heliograph"), b"", b""), None);
    }

    #[test]
    fn mounted_volume_below_an_absent_one_is_accepted() {
        let table = b"/dev/absent /vol auto nofail 0 2\n";
        check(b"/vol/a/b", table, b"30 22 8:16 / /vol/a rw - xfs /dev/sdb rw", None);
        check(b"/vol/a/b", table, b"30 22 254:0 /srv /vol/a rw - ext4 /dev/root rw", None);
        check(b"/vol/b", table, b"30 22 8:16 / /vol/a rw - xfs /dev/sdb rw", Some(b"/vol"));
        // As `ReadWritePaths=` does.
        check(b"/vol/a/b", table, b"30 22 254:0 /vol/a /vol/a rw - ext4 /dev/root rw", Some(b"/vol"));
        let nested = b"/dev/sdb /vol xfs\n/dev/sdc /vol/a xfs";
        check(b"/vol/a/b", nested, b"30 22 8:16 / /vol rw - xfs /dev/sdb rw", Some(b"/vol/a"));
    }

    #[test]
    fn tables_are_bytes_with_octal_escapes() {
        let names: [(&[u8], &[u8]); 5] = [
            (b"/st\xe4b", b"/st\xe4b"),
            (b"/st\xe4b", b"/st\\344b"),
            (b"/a\tb\nc\\040", b"/a\\011b\\012c\\134040"),
            (b"/a\xc2\xa0b\x0c", b"/a\xc2\xa0b\x0c"),
            (b"/a\\x20", b"/a\\x20"),
        ];
        for (point, written) in names {
            let table = [b" # f\xfcr Bilder\r\n/dev/sdb ", written, b" xfs\r\n"].concat();
            check(point, &table, b"", Some(point));
            check(point, &table, &[b"30 22 8:16 / ", written, b" rw - xfs /dev/sdb rw"].concat(), None);
        }
        check(b"/vol", b"see /vol\n/dev/sdc /vol swap sw 0 0", b"", None);
    }

    #[test]
    fn mount_point_is_found_however_it_is_spelt() {
        let folder = tempfile::tempdir().expect("a folder");
        let root = folder.path().canonicalize().expect("it exists");
        std::fs::create_dir(root.join("my disk")).expect("a mount point");
        std::os::unix::fs::symlink("my disk", root.join("link")).expect("a link");
        let mounts = format!("30 22 8:16 / {}/my\\040disk rw - xfs /dev/sdb rw", root.display());
        for point in ["my\\040disk", "my\\040disk/", "link"] {
            let table = format!("/dev/sdb {}/{point} xfs nofail 0 2", root.display());
            for data in ["my disk/node", "link/node"].map(|data| resolved(&root.join(data))) {
                assert!(unmounted(&data, table.as_bytes(), b"").is_some(), "{point}, {data:?}");
                assert_eq!(unmounted(&data, table.as_bytes(), mounts.as_bytes()), None);
            }
        }
    }
}
