//! The arrows between the folders and files of a crate.

use std::collections::{BTreeMap, BTreeSet};

use crate::modules::{Modules, Path, circle};
use crate::source::{Source, root, sources};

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
fn parts_of_the_state_name_only_what_all_share() {
    const PARTS: [&str; 11] = [
        "cluster",
        "history",
        "images",
        "inboxes",
        "key_queues",
        "keys",
        "pools",
        "routing",
        "sessions",
        "shared",
        "audit_trail",
    ];
    const SPANNING: [&str; 5] = ["audit_steps", "mutants", "persist", "transactions", "views"];
    // The state's own file is the folder "".
    let folder_of = |path: &Path| {
        let inner = path.strip_prefix(&["group", "state"].map(str::to_owned))?;
        Some(inner.first().cloned().unwrap_or_default())
    };
    let arrows = Modules::read("engine/logic/src").between_files();
    let folders: BTreeSet<String> = arrows.keys().filter_map(folder_of).collect();
    assert_eq!(folders, PARTS.into_iter().chain(SPANNING).chain([""]).map(str::to_owned).collect());
    for (path, named) in &arrows {
        let Some(part) = folder_of(path).filter(|folder| PARTS.contains(&folder.as_str())) else { continue };
        for named in named {
            let is_allowed = match folder_of(named) {
                Some(other) => other == part || other == "shared",
                None => named.first().is_some_and(|first| first == "io"),
            };
            assert!(is_allowed, "{}", text_of(&[path.clone(), named.clone()]));
        }
    }
}

#[test]
fn layers_of_the_gateway_name_only_what_all_share() {
    let arrows = Modules::read("net/gateway/src").between_files();
    let layers: BTreeSet<&str> = arrows.keys().filter_map(|path| Some(path.first()?.as_str())).collect();
    assert_eq!(Vec::from_iter(layers), ["console", "http", "s3", "server", "shared", "tus"]);
    for (path, named) in arrows.iter().filter(|(path, _)| !path.is_empty()) {
        for named in named {
            let is_allowed = named.first().is_some_and(|layer| *layer == path[0] || layer == "shared");
            assert!(is_allowed, "{}", text_of(&[path.clone(), named.clone()]));
        }
    }
}

/// Each module in `parent` is a command. Outside its own files, only `main.rs` may name it.
fn check_only_main_names_a_command(folder: &str, parent: &str, commands_min: usize) {
    let arrows = Modules::read(folder).between_files();
    let command_of = |path: &Path| path.strip_prefix(&[parent.to_owned()])?.first().cloned();
    let commands: BTreeSet<String> = arrows.keys().filter_map(command_of).collect();
    assert!(commands.len() >= commands_min, "only {commands:?} were found");
    for (path, named) in arrows.iter().filter(|(path, _)| !path.is_empty()) {
        for named in named.iter().filter(|named| command_of(named).is_some()) {
            assert_eq!(command_of(path), command_of(named), "{}", text_of(&[path.clone(), named.clone()]));
        }
    }
}

#[test]
fn only_main_names_a_command() {
    check_only_main_names_a_command("tools/src", "command", 26);
}

#[test]
fn no_command_of_bench_imports_another() {
    check_only_main_names_a_command("bench/src", "commands", 18);
}

#[test]
fn bench_has_few_parts_which_name_each_other_in_one_direction() {
    let entries = std::fs::read_dir(root().join("bench/src")).expect("the folder exists").count();
    assert!(entries <= 15, "bench/src has {entries} entries: put new files into its folders");
    let mut arrows: BTreeMap<Path, BTreeSet<Path>> = BTreeMap::new();
    for (path, named) in Modules::read("bench/src").between_files() {
        let part_of = |path: &Path| Path::from_iter(path.first().cloned());
        let others = named.iter().map(part_of).filter(|other| *other != part_of(&path));
        arrows.entry(part_of(&path)).or_default().extend(others);
    }
    assert_eq!(circle(&arrows).map(|way| text_of(&way)), None);
}

#[test]
fn files_of_each_crate_name_each_other_in_one_direction() {
    // In the code that a macro writes, `crate` is the crate that uses it.
    let is_checked = |file: &&Source| !file.code_without_tests().is_empty() && !file.path.starts_with("proto/derive/");
    let files = sources("").into_iter().filter(is_checked);
    let folders: BTreeSet<String> =
        files.filter_map(|file| Some(format!("{}/src", file.path.split_once("/src/")?.0))).collect();
    assert!(folders.len() > 10, "only {folders:?} were found");
    let circle_in = |folder| Some(format!("{folder}: {}", text_of(&circle(&Modules::read(folder).between_files())?)));
    let circles: Vec<String> = folders.iter().map(String::as_str).filter_map(circle_in).collect();
    assert!(circles.is_empty(), "\n{}", circles.join("\n"));
}

#[test]
fn reader_of_format_1_is_used_only_by_migrate_and_uses_nothing_of_ours() {
    const OURS: &[&str] =
        &["crate", "proto", "logic", "disk", "heliograph", "seal", "gateway", "cluster", "node", "transport"];
    let (reader, others): (Vec<_>, Vec<_>) =
        sources("tools").into_iter().partition(|file| file.path.starts_with("tools/inspect/src/format1/"));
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
        let named = file.lines_with("format1").find(|(_, line)| *line != "pub mod format1;");
        assert_eq!(named, None, "{}", file.path);
    }
}
