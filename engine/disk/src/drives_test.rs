#![allow(clippy::unwrap_used)]

use logic::image::store::layout::first_file;

use super::*;
use crate::test_dir::test_dir;

/// Starts node 1 with `data` and these drives, all in `root`. A word that begins with `-` is an id to forget, `!` is
/// `--rejoin`.
fn start(root: &Path, words: &str) -> Result<DataDir, DriveError> {
    let names = words.split_whitespace().filter(|word| !word.starts_with(['-', '!']));
    let paths: Vec<PathBuf> = names.map(|name| root.join(name)).collect();
    let forget: Vec<String> = words.split(' ').filter_map(|word| Some(word.strip_prefix('-')?.to_owned())).collect();
    let wanted = DriveOptions { paths: &paths, forget: &forget, rejoins: words.contains('!'), accept: &[] };
    check(&root.join("data"), NodeId(1), wanted)?;
    let mut dir = DataDir::open(&root.join("data"), NodeId(1), 2, true)?;
    dir.attach(wanted).map(|()| dir)
}

/// Checks that a start is refused with these words, and leaves the list as it was.
fn refused(root: &Path, words: &str, expected: &str) -> String {
    let marker = || fs::read(root.join("data/HELIOGRAPH")).ok();
    let before = marker();
    let text = start(root, words).unwrap_err().to_string();
    assert!(text.contains(expected) && marker() == before, "{words}: {text}");
    text
}

/// The drives that an inspector sees, as `number=name`.
fn listed(root: &Path) -> String {
    let view = DataDirView::open(&root.join("data")).unwrap();
    let name =
        |(number, path): (DriveId, &Path)| format!("{}={}", number.0, path.strip_prefix(root).unwrap().display());
    view.drives().map(name).collect::<Vec<_>>().join(" ")
}

/// A node with the drives `a` and `b`, and a chunk file on `a`.
fn with_two(root: &Path) {
    let dir = start(root, "a b").unwrap();
    fs::write(dir.view().chunk_path(CoreId(1), first_file(DriveId(1))), "images").unwrap();
}

fn id_in(text: &str) -> &str {
    &text.split_once("--forget-drive ").unwrap().1[..16]
}

#[test]
fn drives_are_added_and_recognised_wherever_they_are_mounted() {
    let temp = test_dir();
    let root = temp.path();
    drop(start(root, "").unwrap());
    with_two(root);
    assert_eq!(listed(root), "0=data 1=a 2=b");
    fs::rename(root.join("a"), root.join("moved")).unwrap();
    fs::rename(root.join("b"), root.join("a")).unwrap();
    let dir = start(root, "a b moved").unwrap();
    assert_eq!(listed(root), "0=data 1=moved 2=a 3=b");
    assert_eq!(dir.view().chunk_files(CoreId(1)).unwrap(), [first_file(DriveId(1))]);
    assert!(DataDir::in_use(&root.join("moved")).is_some());
    fs::rename(root.join("moved/core-1/0001000000000001.chk"), root.join("a/core-1/0001000000000001.chk")).unwrap();
    assert!(dir.view().chunk_files(CoreId(1)).unwrap_err().to_string().contains("another drive"));
}

#[test]
fn absent_drive_is_refused_until_it_is_forgotten_by_its_id() {
    let temp = test_dir();
    let root = temp.path();
    with_two(root);
    let id = id_in(&refused(root, "b", "is not in `drives`")).to_owned();
    refused(root, &format!("a b -{id}"), "take it out of `drives` first");
    fs::rename(root.join("a"), root.join("away")).unwrap();
    refused(root, "a b", "mount it");
    fs::create_dir(root.join("a")).unwrap();
    refused(root, "a b !", "mount it");
    assert!(DataDir::is_empty(&root.join("a")));
    drop(start(root, &format!("a b -{id}")).unwrap());
    assert_eq!(listed(root), "0=data 2=b 3=a");
    // A flag that stays in the command does not give up the replacement.
    fs::rename(root.join("a"), root.join("other")).unwrap();
    refused(root, &format!("a b -{id}"), "mount it");
    // The number of the forgotten drive was kept free, so its images can be used again.
    drop(start(root, "other b away").unwrap());
    assert_eq!(listed(root), "0=data 1=away 2=b 3=other");
}

#[test]
fn only_directories_with_drives_have_a_format_that_the_first_release_refuses() {
    let temp = test_dir();
    let (root, marker) = (temp.path(), temp.path().join("data/HELIOGRAPH"));
    drop(start(root, "a").unwrap());
    let whole = fs::read_to_string(&marker).unwrap();
    assert!(whole.starts_with("heliograph data directory\nformat 2\nnode 1\ncores 2\ndrives 1\ndrive 1 "), "{whole}");
    for damaged in [whole.split("drive 1").next().unwrap(), &whole.replace("drive 1", "drive 0")] {
        fs::write(&marker, damaged).unwrap();
        refused(root, "", "marker file is damaged");
    }
    fs::write(&marker, whole).unwrap();
    drop(start(root, &format!("-{}", id_in(&refused(root, "", "put it back")))).unwrap());
    assert_eq!(fs::read_to_string(&marker).unwrap(), "heliograph data directory\nformat 1\nnode 1\ncores 2\n");
}

#[test]
fn directories_that_are_not_for_this_node_alone_are_refused() {
    let temp = test_dir();
    let root = temp.path();
    for twice in ["x x", "x x/", "data", "data/x", "x/y x"] {
        refused(root, twice, "name each drive once");
    }
    refused(root, "no/parent", "does not exist");
    assert!(DataDir::is_empty(root), "a refused start makes nothing");
    with_two(root);
    std::os::unix::fs::symlink("a", root.join("link")).unwrap();
    refused(root, "a b link", "name each drive once");
    fs::create_dir(root.join("c")).unwrap();
    fs::write(root.join("c/notes"), "mine").unwrap();
    refused(root, "a b c", "not empty");
    refused(root, "a b c/notes", "cannot list it");
    fs::copy(root.join("a").join(MARKER), root.join("c").join(MARKER)).unwrap();
    refused(root, "a b c", "a copy of it");
    fs::write(root.join("c").join(MARKER), DriveMarker { node: 2, id: "7".into() }.encode()).unwrap();
    refused(root, "a b c !", "is a drive of node 2");
    assert!(matches!(DataDir::open(&root.join("a"), NodeId(1), 2, true), Err(DirError::Foreign { .. })));
    fs::remove_dir(root.join("b/core-0")).unwrap();
    refused(root, "a b", "is missing from its drive");
}

#[test]
fn rejoining_sets_the_images_on_drives_aside() {
    let temp = test_dir();
    let root = temp.path();
    with_two(root);
    fs::remove_dir_all(root.join("data")).unwrap();
    refused(root, "a b", "--rejoin");
    let dir = start(root, "a b !").unwrap();
    fs::write(dir.view().chunk_path(CoreId(1), first_file(DriveId(1))), "newer").unwrap();
    dir.set_aside().unwrap();
    let kept = |number| fs::read_to_string(root.join(format!("a/before-rejoin-{number}/core-1/0001000000000001.chk")));
    assert_eq!([kept(1).unwrap(), kept(2).unwrap()], ["images", "newer"]);
    assert_eq!(dir.view().chunk_files(CoreId(1)).unwrap(), []);
}
