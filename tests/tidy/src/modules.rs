//! Which modules of a crate name each other, read from its sources.
//!
//! `mod x;` and `pub use` only say where things are, and are no arrows. Who names an item that another module exports again
//! names both that module and the one that defines it.

use std::collections::{BTreeMap, BTreeSet};

use crate::source::{Source, sources};

/// A module path below the crate's root: `["group", "log"]`.
pub type Path = Vec<String>;

/// The modules of a crate and the modules of the same crate that each names outside its tests.
pub struct Modules {
    names: BTreeMap<Path, BTreeSet<Path>>,
}

impl Modules {
    /// Reads the sources in `folder` (from the root of the workspace, up to `src`).
    pub fn read(folder: &str) -> Modules {
        let mut files: Vec<(Path, &Source)> = sources(folder)
            .into_iter()
            .filter(|file| !file.code_without_tests().is_empty() && !file.is_generated())
            .map(|file| (path_of(&file.path[folder.len()..]), file))
            .collect();
        let of_tests: Vec<Path> = files
            .iter()
            .flat_map(|(path, file)| {
                file.test_modules().into_iter().map(|name| [path, &[name.to_owned()][..]].concat())
            })
            .collect();
        // `#[path = "x_test.rs"] mod tests;` gives the module another name than the file's.
        let is_of_tests = |path: &Path| {
            of_tests.iter().any(|test| path.starts_with(test)) || path.iter().any(|name| name.ends_with("_test"))
        };
        files.retain(|(path, _)| !is_of_tests(path));
        Modules::from_sources(&files.iter().map(|(path, file)| (path.clone(), file.code_without_tests())).collect())
    }

    /// From the code of each module.
    fn from_sources(files: &BTreeMap<Path, &str>) -> Modules {
        let mut exported: BTreeMap<Path, Path> = BTreeMap::new();
        let mut used: BTreeMap<&Path, Vec<Path>> = BTreeMap::new();
        for (path, code) in files {
            let children =
                files.keys().filter_map(|other| Some(other.split_last().filter(|(_, parent)| parent == path)?.0));
            let children: Vec<&str> = children.map(String::as_str).collect();
            for statement in code.split_inclusive(';') {
                let named = named_paths(path, &children, statement);
                if is_export(statement) {
                    exported.extend(named.into_iter().map(|named| ([path, &named[named.len() - 1..]].concat(), named)));
                } else {
                    used.entry(path).or_default().extend(named);
                }
            }
        }
        let modules_of = |mut named: Path| {
            let mut modules = Vec::new();
            while !files.contains_key(&named) {
                let source = exported.get(&named);
                named.pop()?;
                if let Some(source) = source {
                    modules.push(std::mem::replace(&mut named, source.clone()));
                }
            }
            modules.push(named);
            Some(modules)
        };
        let names = files.keys().map(|path| {
            let named = used.remove(path).unwrap_or_default().into_iter().filter_map(modules_of).flatten();
            (path.clone(), named.filter(|named| named != path).collect())
        });
        Modules { names: names.collect() }
    }

    /// The arrows between files: each module and those that it names.
    pub fn between_files(&self) -> BTreeMap<Path, BTreeSet<Path>> {
        self.names.clone()
    }

    /// The arrows between folders. A module that has modules of its own lives in their folder.
    pub fn between_folders(&self) -> BTreeMap<Path, BTreeSet<Path>> {
        let mut arrows: BTreeMap<Path, BTreeSet<Path>> = BTreeMap::new();
        for (path, named) in &self.names {
            let from = self.folder_of(path);
            let to = named.iter().map(|named| self.folder_of(named)).filter(|to| *to != from);
            arrows.entry(from.clone()).or_default().extend(to);
        }
        arrows
    }

    fn folder_of(&self, path: &Path) -> Path {
        let has_modules = self.names.keys().any(|other| other.len() > path.len() && other.starts_with(path));
        if has_modules { path.clone() } else { path[..path.len().saturating_sub(1)].to_vec() }
    }
}

/// A circle of arrows, if there is one.
pub fn circle(arrows: &BTreeMap<Path, BTreeSet<Path>>) -> Option<Vec<Path>> {
    arrows.keys().find_map(|start| {
        let mut came_from: BTreeMap<&Path, &Path> = BTreeMap::new();
        let mut open = vec![start];
        while let Some(next) = open.pop() {
            for to in arrows.get(next).into_iter().flatten() {
                if came_from.contains_key(to) {
                    continue;
                }
                came_from.insert(to, next);
                open.push(to);
            }
        }
        let mut way = vec![start.clone()];
        let mut at = *came_from.get(start)?;
        while at != start {
            way.push(at.clone());
            at = came_from[at];
        }
        way.push(start.clone());
        way.reverse();
        Some(way)
    })
}

/// The module of a file: `/group/log/mod.rs` and `/group/log.rs` are both `group::log`.
fn path_of(file: &str) -> Path {
    let mut path: Path = file.trim_start_matches('/').trim_end_matches(".rs").split('/').map(str::to_owned).collect();
    if path.last().is_some_and(|last| ["lib", "main", "mod"].contains(&last.as_str())) {
        path.pop();
    }
    path
}

/// Whether the code up to a `;` ends with a `use` that others can see.
fn is_export(statement: &str) -> bool {
    let starts = ["pub use ", "pub(crate) use ", "pub(super) use "];
    statement.lines().any(|line| starts.iter().any(|start| line.starts_with(start)))
}

/// Every path that begins with `crate`, `self`, `super` or one of `children`, from the crate's root; groups in braces are
/// expanded.
fn named_paths(here: &Path, children: &[&str], code: &str) -> Vec<Path> {
    let mut found = Vec::new();
    for root in ["crate", "self", "super"].iter().chain(children).map(|root| format!("{root}::")) {
        for (at, _) in code.match_indices(&root) {
            let before = code[..at].chars().next_back();
            if before.is_some_and(|c| c.is_alphanumeric() || c == '_' || c == ':') {
                continue;
            }
            let base = if root == "crate::" { Vec::new() } else { here.clone() };
            take_tree(&code[at..], base, &mut found);
        }
    }
    found
}

/// Reads one tree of a path, adds what it names, and returns what follows it.
fn take_tree<'a>(code: &'a str, mut path: Path, found: &mut Vec<Path>) -> &'a str {
    let mut rest = code.trim_start();
    loop {
        if let Some(mut group) = rest.strip_prefix('{') {
            loop {
                group = take_tree(group, path.clone(), found).trim_start();
                let Some(more) = group.strip_prefix(',') else { break };
                group = more;
            }
            return group.strip_prefix('}').unwrap_or(group);
        }
        let end = rest.find(|c: char| !(c.is_alphanumeric() || c == '_')).unwrap_or(rest.len());
        match &rest[..end] {
            "" if rest.starts_with('}') => return rest, // After the last comma of a group.
            "" | "crate" | "self" => {}
            "super" => drop(path.pop()),
            name => path.push(name.to_owned()),
        }
        rest = &rest[end..];
        let Some(more) = rest.strip_prefix("::") else { break };
        rest = more.trim_start();
    }
    found.push(path);
    // `name as other`
    let rest = rest.trim_start();
    match rest.strip_prefix("as ") {
        Some(renamed) => renamed.trim_start().trim_start_matches(|c: char| c.is_alphanumeric() || c == '_'),
        None => rest,
    }
}

#[cfg(test)]
mod tests {
    use super::{Modules, circle, named_paths, path_of};

    #[test]
    fn paths_are_found_in_groups_and_in_code() {
        let here = vec!["a".to_owned(), "b".to_owned()];
        let code = "use crate::x::{self, y::{Z, W as V}, Q};\nfn f() -> super::c::D { self::e::g(othercrate::n) }";
        let mut found: Vec<String> = named_paths(&here, &[], code).iter().map(|path| path.join(".")).collect();
        found.sort();
        assert_eq!(found, ["a.b.e.g", "a.c.D", "x", "x.Q", "x.y.W", "x.y.Z"]);
    }

    fn has_circle(files: &[(&str, &str)]) -> bool {
        let files = files.iter().map(|&(file, code)| (path_of(file), code)).collect();
        circle(&Modules::from_sources(&files).between_files()).is_some()
    }

    #[test]
    fn circles_with_a_child_the_root_or_through_an_export_are_found() {
        assert!(has_circle(&[("a.rs", "mod b;\nuse b::B;"), ("a/b.rs", "use super::A;")]));
        assert!(has_circle(&[("lib.rs", "mod a;\nfn f() { a::g() }"), ("a.rs", "use crate::f;")]));
        let exports = ("lib.rs", "pub use a::A;\npub use b::{\nB,\n};");
        assert!(has_circle(&[exports, ("a.rs", "use crate::B;"), ("b.rs", "use crate::A;")]));
        assert!(has_circle(&[
            ("a.rs", "pub use c::C;\nuse crate::b::B;"),
            ("a/c.rs", ""),
            ("b.rs", "use crate::a::C;")
        ]));
        assert!(!has_circle(&[exports, ("a.rs", "use crate::B;"), ("b.rs", "")]));
    }

    #[test]
    fn circle_is_found_and_named() {
        let arrows = |pairs: &[(&str, &str)]| {
            let mut arrows = std::collections::BTreeMap::<_, std::collections::BTreeSet<_>>::new();
            for (from, to) in pairs {
                arrows.entry(vec![(*from).to_owned()]).or_default().insert(vec![(*to).to_owned()]);
            }
            arrows
        };
        assert_eq!(circle(&arrows(&[("a", "b"), ("b", "c"), ("a", "c")])), None);
        let found = circle(&arrows(&[("a", "b"), ("b", "c"), ("c", "b")])).expect("there is one");
        assert_eq!(found.iter().map(|path| path.join("::")).collect::<Vec<_>>(), ["b", "c", "b"]);
    }
}
