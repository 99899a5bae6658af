//! What is mounted where, and which volume of `/etc/fstab` is not. Both tables are bytes, in no encoding: spaces and
//! tabs separate the fields, and `\` with three octal digits stands for a byte.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt;
use std::path::{Component, Path, PathBuf};

/// The most symbolic links that the kernel follows in one path.
const LINKS_MAX: usize = 40;
/// Filesystems whose files are on another machine, by their names in the table of mounts.
const NETWORK_FILESYSTEMS: &str = "9p afs beegfs ceph cifs gpfs lustre nfs nfs4 smb3 fuse.ceph-fuse fuse.gcsfuse \
    fuse.glusterfs fuse.juicefs fuse.rclone fuse.s3fs fuse.sshfs";

/// What a folder has mounted on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MountState {
    /// Nothing.
    Bare,
    /// A filesystem.
    Mounted,
    /// A filesystem whose device is gone. It stays dead, even if the disk is attached again.
    Unplugged,
}

/// A line of `/proc/self/mountinfo`.
struct MountEntry<'a> {
    device: &'a [u8],
    root: PathBuf, // the folder of that filesystem which is at `point`
    point: PathBuf,
    kind: &'a [u8],
    source: PathBuf,
}

/// The volume that should be mounted above a directory, and is not.
pub fn unmounted_volume(path: &Path) -> Option<String> {
    // Resolve first, since accessing the path may trigger an automount.
    let path = resolved(path);
    // The file may be missing, as in a container.
    let table = fs::read("/etc/fstab").unwrap_or_default();
    unmounted(&path, &table, &read_mounts()).map(|point| point.display().to_string())
}

/// The folder that `path` leads to and those above it, the deepest first. They need not exist.
///
/// The states are those that process 1 sees: a service's sandbox has mounts of its own, even on bare mount points.
pub fn mount_states(path: &Path) -> Vec<(PathBuf, MountState)> {
    let path = resolved(path);
    let mounts = fs::read("/proc/1/mountinfo").unwrap_or_else(|_| read_mounts());
    let mounts = parse_mounts(&mounts);
    path.ancestors().map(|folder| (folder.to_owned(), mount_state(folder, &mounts, is_unplugged))).collect()
}

/// The type of the filesystem that has or would get this directory, if it is a network filesystem.
pub(crate) fn network_filesystem(path: &Path) -> Option<&'static str> {
    network_kind(&resolved(path), &read_mounts())
}

fn network_kind(path: &Path, mounts: &[u8]) -> Option<&'static str> {
    let kind = deepest(path, &parse_mounts(mounts))?.kind;
    NETWORK_FILESYSTEMS.split(' ').find(|known| known.as_bytes() == kind)
}

fn mount_state(folder: &Path, mounts: &[MountEntry<'_>], is_unplugged: fn(&MountEntry<'_>) -> bool) -> MountState {
    // An automount point does not count: its filesystem is not mounted yet.
    match mounts.iter().rfind(|mount| mount.point == folder && mount.kind != b"autofs") {
        None => MountState::Bare,
        Some(mount) if is_unplugged(mount) => MountState::Unplugged,
        Some(_) => MountState::Mounted,
    }
}

/// Whether the mount's device is gone. A reattached disk gets another name and number while its former filesystem is
/// mounted. A container may hide devices, but not from both `/sys` and `/dev`.
fn is_unplugged(mount: &MountEntry<'_>) -> bool {
    let device = String::from_utf8_lossy(mount.device);
    let is_absent = |path: &Path| matches!(path.try_exists(), Ok(false));
    let devices = Path::new("/sys/dev/block");
    let shows_devices = fs::read_dir(devices).is_ok_and(|mut entries| entries.next().is_some());
    // The major number 0 stands for no single device.
    let is_on_device = mount.source.starts_with("/dev") && !device.starts_with("0:");
    is_on_device && shows_devices && is_absent(&devices.join(&*device)) && is_absent(&mount.source)
}

/// A mount point of `table` (fstab) that is not in `mounts`, and whose bare folder would get the files of `data`.
fn unmounted(data: &Path, table: &[u8], mounts: &[u8]) -> Option<PathBuf> {
    let mounts = parse_mounts(mounts);
    // A line whose last fields are wrong counts, too: `mount` skips it, so that is just the volume that is missed.
    lines(table).find_map(|fields| {
        let [source, point, kind, ..] = fields[..] else { return None };
        if source.starts_with(b"#") || kind == b"swap" {
            return None;
        }
        // These two can be mounted just where their files are anyway.
        let may_be_own_folder = source == point || kind == b"btrfs";
        let is_mounted = |point: &Path| {
            let has_mount = mounts.iter().any(|mount| mount.point == point);
            point.parent().is_none() || has_mount && (may_be_own_folder || !is_own_folder(point, &mounts))
        };
        let point = unescaped(point);
        // Only those that are not mounted are looked at: a share may hang.
        if !point.is_absolute() || is_mounted(&point) {
            return None;
        }
        let real = resolved(&point);
        // Another volume may be mounted further down. A folder that systemd has bound onto itself does not count as
        // one.
        let is_missed =
            data.starts_with(&real) && !is_mounted(&real) && place(data, data, &mounts) == place(data, &real, &mounts);
        if is_missed { Some(point) } else { None }
    })
}

/// Whether a mount shows only the folder that is below it, as `ReadWritePaths=` makes of a bare mount point.
fn is_own_folder(point: &Path, mounts: &[MountEntry<'_>]) -> bool {
    point.parent().is_some_and(|parent| place(point, point, mounts) == place(point, parent, mounts))
}

/// The device and the path on it where `data` lies, by the mounts at and above `upto`.
fn place<'a>(data: &Path, upto: &Path, mounts: &[MountEntry<'a>]) -> Option<(&'a [u8], PathBuf)> {
    let mount = deepest(upto, mounts)?;
    Some((mount.device, mount.root.join(data.strip_prefix(&mount.point).ok()?)))
}

/// The mount that contains `path`. Of several mounts on one folder, the last one hides the others.
fn deepest<'m, 'a>(path: &Path, mounts: &'m [MountEntry<'a>]) -> Option<&'m MountEntry<'a>> {
    let above = mounts.iter().filter(|mount| path.starts_with(&mount.point));
    above.max_by_key(|mount| mount.point.components().count())
}

/// Empty without `/proc`.
fn read_mounts() -> Vec<u8> {
    fs::read("/proc/self/mountinfo").unwrap_or_default()
}

/// A line is `ID PARENT DEVICE ROOT MOUNT-POINT OPTIONS... - TYPE SOURCE OPTIONS`.
fn parse_mounts(mounts: &[u8]) -> Vec<MountEntry<'_>> {
    Vec::from_iter(lines(mounts).filter_map(|fields| {
        let [_, _, device, root, point, ref rest @ ..] = fields[..] else { return None };
        let [_, kind, source, ..] = rest[rest.iter().position(|field| *field == b"-")?..] else { return None };
        Some(MountEntry { device, root: unescaped(root), point: unescaped(point), kind, source: unescaped(source) })
    }))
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

/// The absolute path without symbolic links. It also follows a link to a folder that is missing with its volume.
fn resolved(path: &Path) -> PathBuf {
    let mut links_left = LINKS_MAX;
    let mut real = PathBuf::new();
    follow(&mut real, &std::path::absolute(path).unwrap_or_else(|_| path.to_owned()), &mut links_left);
    real
}

fn follow(real: &mut PathBuf, path: &Path, links_left: &mut usize) {
    for part in path.components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => _ = real.pop(),
            Component::RootDir | Component::Prefix(_) | Component::Normal(_) => real.push(part),
        }
        if *links_left > 0
            && let Ok(target) = real.read_link()
        {
            *links_left -= 1;
            real.pop();
            follow(real, &target, links_left);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;
    use std::path::Path;

    use super::{MountEntry, MountState, mount_state, network_kind, parse_mounts, resolved, unmounted};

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
    fn bare_mount_point_that_a_sandbox_has_bound_onto_itself_is_found() {
        let (table, bound) = (b"LABEL=b /mnt/b ext4 nofail", b"30 22 254:0 /mnt/b /mnt/b rw - ext4 /dev/root rw\n");
        check(b"/mnt/b/heliograph", table, bound, Some(b"/mnt/b"));
        let then_mounted = [bound, &b"31 30 8:16 / /mnt/b rw - ext4 /dev/sdb rw"[..]].concat();
        check(b"/mnt/b/heliograph", table, &then_mounted, None);
        check(b"/mnt/b/heliograph", b"/mnt/b /mnt/b none bind", bound, None);
        check(b"/mnt/b/heliograph", b"UUID=1 /mnt/b btrfs subvol=mnt/b", bound, None);
    }

    #[test]
    fn state_of_a_folder_is_that_of_its_last_mount() {
        let mounts = parse_mounts(
            b"30 22 0:40 / /auto rw shared:3 - autofs systemd-1 rw\n31 22 8:16 / /dead rw - xfs /dev/sdb rw\n\
            32 22 8:16 / /again rw - xfs /dev/sdb rw\n33 32 8:32 / /again rw shared:4 master:1 - xfs /dev/sdc rw",
        );
        let is_unplugged = |mount: &MountEntry<'_>| mount.source == Path::new("/dev/sdb");
        let states =
            ["/auto", "/dead", "/dead/node", "/again"].map(|at| mount_state(at.as_ref(), &mounts, is_unplugged));
        assert_eq!(states, [MountState::Bare, MountState::Unplugged, MountState::Bare, MountState::Mounted]);
    }

    #[test]
    fn network_filesystem_is_known_by_the_deepest_mount() {
        let mounts = b"22 1 254:0 / / rw - ext4 /dev/root rw\n30 22 0:40 / /nas rw - autofs systemd-1 rw\n\
            31 30 0:41 / /nas rw shared:7 - nfs4 nas:/images rw\n32 31 8:16 / /nas/disk rw - xfs /dev/sdb rw\n\
            33 22 0:42 / /far rw - fuse.sshfs me@far:/ rw\n34 22 0:43 / /near rw - fuse.bindfs /srv rw";
        let kinds =
            ["/nas/node", "/far", "/nas/disk/node", "/nasty", "/near"].map(|at| network_kind(at.as_ref(), mounts));
        assert_eq!(kinds, [Some("nfs4"), Some("fuse.sshfs"), None, None, None]);
    }

    #[test]
    fn link_to_a_missing_folder_is_followed_and_a_circle_ends() {
        let folder = tempfile::tempdir().expect("a folder");
        let root = folder.path().canonicalize().expect("it exists");
        std::os::unix::fs::symlink("./disk/../mnt/images", root.join("link")).expect("a link");
        assert_eq!(resolved(&root.join("link/node")), root.join("mnt/images/node"));
        std::os::unix::fs::symlink(root.join("circle"), root.join("circle")).expect("a link");
        assert_eq!(resolved(&root.join("circle")), root.join("circle"));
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
