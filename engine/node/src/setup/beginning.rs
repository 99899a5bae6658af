//! Checks the first start of a node. An unmounted volume looks like the directory of a new node, and a node without a
//! list of members forms a cluster of its own. Both mistakes would go unnoticed until images are missed.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use disk::{DataDir, DataDirView, DirError, small_files};
use logic::group::membership::identity::{Identity, IdentityState};

use crate::config::{ConfigError, NodeConfig};
use crate::error::NodeError;

/// Whether the directory belongs to no cluster yet. Read errors are reported later, when it is opened.
pub fn is_new(data: &Path) -> bool {
    match DataDirView::open(data) {
        Ok(view) => identity(&view).is_some_and(|identity| matches!(identity.state, IdentityState::Empty)),
        Err(error) => matches!(error, DirError::Missing { .. }),
    }
}

/// Whether a node was started with this directory before.
pub(crate) fn was_started(data: &Path) -> bool {
    DataDirView::open(data).is_ok_and(|view| identity(&view).is_some())
}

fn identity(view: &DataDirView) -> Option<Identity> {
    small_files::read_identity(view).ok().flatten().and_then(|bytes| Identity::decode(&bytes).ok())
}

/// Checks that the configuration is enough for a new node. Changes nothing.
pub(crate) fn check(config: &NodeConfig) -> Result<(), NodeError> {
    let data = config.data.display();
    if config.members.is_empty() && config.node != 1 {
        return Err(ConfigError::MembersMissing { node: config.node }.into());
    }
    if !config.new {
        if let Some(volume) = unmounted_volume(&config.data) {
            let text =
                format!("{volume}: is in /etc/fstab but not mounted: mount it; for a new node without it, add --new");
            return Err(NodeError::Data { text });
        }
        // The cluster refuses a node that it knows with another directory.
        if DataDir::is_empty(&config.data) && config.join.is_empty() {
            let text = format!("{data}: is empty: if its volume is not mounted, mount it; for a new node, add --new");
            return Err(NodeError::Data { text });
        }
    }
    Ok(())
}

/// Warns that a new node without other members forms its own cluster, since that may be a mistake.
pub(crate) fn tell_alone(config: &NodeConfig) {
    if config.members_or_self().len() == 1 {
        tracing::warn!(
            "this node forms a new cluster of its own: no other node will copy its images. To join others instead, stop \
             it, delete {} and start it with the same --member list as the others",
            config.data.display()
        );
    }
}

/// Warns if root has made the data directory in the folder of another user, who is probably meant to run the node.
pub(crate) fn tell_owner(data: &Path) {
    let owner = |path: &Path| fs::metadata(path).map(|found| found.uid());
    if let (Ok(0), Some(Ok(user @ 1..))) = (owner(data), data.parent().map(owner)) {
        let data = data.display();
        tracing::warn!(
            "{data} now belongs to root. Before a service with another user starts, run `chown -R {user} {data}`"
        );
    }
}

/// The volume that should be mounted above a directory, and is not.
pub(crate) fn unmounted_volume(path: &Path) -> Option<String> {
    // Neither file need exist, as in a container.
    let [table, mounts] =
        ["/etc/fstab", "/proc/self/mountinfo"].map(|file| fs::read_to_string(file).unwrap_or_default());
    unmounted(path, &table, &mounts).map(str::to_owned)
}

/// A mount point above the directory that is in `table` (fstab) but not in `mounts`.
fn unmounted<'a>(data: &Path, table: &'a str, mounts: &str) -> Option<&'a str> {
    let is_mounted = |point: &str| mounts.lines().any(|line| line.split(' ').nth(4) == Some(point));
    let entries = table.lines().filter(|line| !line.trim_start().starts_with('#'));
    let points = entries.filter_map(|line| line.split_whitespace().nth(1));
    points.filter(|point| point.len() > 1 && data.starts_with(point)).find(|point| !is_mounted(point))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::unmounted;

    #[test]
    fn volume_of_fstab_that_is_not_mounted_is_found() {
        let table = "# /dev/sda /srv\nUUID=1 / ext4 defaults 0 1\n\n/dev/sdb\t/mnt/disk1 xfs nofail 0 2\n/dev/sdc none swap sw 0 0\n";
        let root = "22 1 254:0 / / rw,relatime - ext4 /dev/root rw\n";
        let both = format!("{root}30 22 8:16 / /mnt/disk1 rw - xfs /dev/sdb rw\n");
        let check =
            |data: &str, mounts: &str, expected| assert_eq!(unmounted(Path::new(data), table, mounts), expected);
        check("/mnt/disk1/heliograph", root, Some("/mnt/disk1"));
        check("/mnt/disk1", root, Some("/mnt/disk1"));
        check("/mnt/disk1/heliograph", &both, None);
        check("/mnt/disk10/heliograph", root, None);
        check("/srv/heliograph", root, None);
        assert_eq!(unmounted(Path::new("/srv/heliograph"), "", ""), None);
    }
}
