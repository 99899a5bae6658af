//! The arrows between the folders and files of a crate.

use tidy::modules::{Modules, Path, circle};
use tidy::source::sources;

fn text_of(way: &[Path]) -> String {
    way.iter().map(|path| path.join("::")).collect::<Vec<_>>().join(" -> ")
}

#[test]
fn folders_of_logic_name_each_other_in_one_direction() {
    let arrows = Modules::read("engine/logic/src").between_folders();
    assert!(arrows.len() > 6, "only {} folders were found", arrows.len());
    assert_eq!(circle(&arrows).map(|way| text_of(&way)), None);
}

#[test]
fn way_of_an_image_and_consensus_group_never_name_each_other() {
    let of = |path: &Path, part: &str| path.first().is_some_and(|first| first == part);
    for (path, named) in Modules::read("engine/logic/src").between_files() {
        for named in &named {
            let is_crossing = of(&path, "image") && of(named, "group") || of(&path, "group") && of(named, "image");
            assert!(!is_crossing, "{}", text_of(&[path, named.clone()]));
        }
    }
}

#[test]
fn files_of_log_and_of_consensus_name_each_other_in_one_direction() {
    for folder in ["log", "consensus"] {
        let mut arrows = Modules::read("engine/logic/src").between_files();
        arrows.retain(|path, _| path.starts_with(&["group".to_owned(), folder.to_owned()]));
        assert!(arrows.len() > 10, "only {} files were found in {folder}", arrows.len());
        assert_eq!(circle(&arrows).map(|way| text_of(&way)), None);
    }
}

#[test]
fn files_of_node_name_each_other_in_one_direction() {
    let arrows = Modules::read("engine/node/src").between_files();
    assert!(arrows.len() > 15, "only {} files were found", arrows.len());
    assert_eq!(circle(&arrows).map(|way| text_of(&way)), None);
}

#[test]
fn reader_of_format_1_is_used_only_by_migrate_and_uses_nothing_of_ours() {
    const OURS: &[&str] = &["crate", "proto", "logic", "disk", "client", "seal", "gateway", "cluster", "node", "link"];
    let (reader, others): (Vec<_>, Vec<_>) =
        sources("tools/src").into_iter().partition(|file| file.path.starts_with("tools/src/format1/"));
    assert!(reader.len() > 3, "only {} files of the reader were found", reader.len());
    for file in &reader {
        for name in OURS {
            let named = file.lines_with(name).find(|(_, line)| line.contains(&format!("{name}::")));
            assert_eq!(named, None, "{}", file.path);
        }
        let leaves = if file.path.ends_with("/mod.rs") { "super::" } else { "super::super::" };
        assert!(!file.code.contains(leaves), "{} names {leaves}", file.path);
    }
    for file in others.iter().filter(|file| !file.path.starts_with("tools/src/command/migrate")) {
        let named = file.lines_with("format1").find(|(_, line)| *line != "mod format1;");
        assert_eq!(named, None, "{}", file.path);
    }
}
