//! What the documents point to exists, and so does every document that the code points to.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use crate::source::root;
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

/// Where the package puts the documents, under the same paths as in the tree.
const INSTALLED: &str = "usr/share/doc/heliograph/";
/// Folders that tools make.
const MADE: &[&str] = &["target", "node_modules", "build", "dist", "__pycache__"];
/// Names of things that a reader cannot find.
const UNEXPLAINED: &[&str] = &["blueprint", "Blueprint", "BLUEPRINT", "`Outs`", "user chose", "main job"];

/// Every file by its path from the root. A file that is not text has none.
type Tree = BTreeMap<String, String>;

fn tree() -> Tree {
    let mut tree = Tree::new();
    collect(&root(), "", &mut tree);
    assert!(documents(&tree).count() > 20, "only {} documents found", documents(&tree).count());
    tree
}

fn collect(folder: &Path, prefix: &str, tree: &mut Tree) {
    for entry in fs::read_dir(folder).expect("the tree can be read").flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if !entry.path().is_dir() {
            tree.insert(format!("{prefix}{name}"), fs::read_to_string(entry.path()).unwrap_or_default());
        } else if name == ".ci" || !(name.starts_with('.') || MADE.contains(&name.as_str())) {
            collect(&entry.path(), &format!("{prefix}{name}/"), tree);
        }
    }
}

fn documents(tree: &Tree) -> impl Iterator<Item = (&String, &String)> {
    tree.iter().filter(|(path, _)| path.ends_with(".md"))
}

fn events(text: &str) -> Parser<'_> {
    Parser::new_ext(text, Options::ENABLE_TABLES)
}

/// The targets of a document's links and pictures, without those to other sites.
fn links(text: &str) -> impl Iterator<Item = String> {
    let targets = events(text).filter_map(|event| match event {
        Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => Some(dest_url.into_string()),
        _ => None,
    });
    targets.filter(|target| !target.contains(':'))
}

/// The anchors of a document's headings, as GitHub makes them.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    let mut heading = String::new();
    for event in events(text) {
        match event {
            Event::Start(Tag::Heading { .. }) => heading.clear(),
            Event::Text(part) | Event::Code(part) => heading.push_str(&part),
            Event::End(TagEnd::Heading(_)) => {
                let mut anchor = heading.to_lowercase().replace(' ', "-");
                anchor.retain(|character| character.is_alphanumeric() || "-_".contains(character));
                anchors.insert(anchor);
            }
            _ => {}
        }
    }
    anchors
}

/// The path from the root to which `target` leads from the file `source`, and its anchor.
fn resolve<'a>(source: &str, target: &'a str) -> (String, Option<&'a str>) {
    let (path, anchor) = target.split_once('#').map_or((target, None), |(path, anchor)| (path, Some(anchor)));
    let mut parts: Vec<&str> = source.split('/').collect();
    if !path.is_empty() {
        parts.pop();
    }
    for part in path.split('/').filter(|part| !["", "."].contains(part)) {
        if part != ".." || parts.pop_if(|last| *last != "..").is_none() {
            parts.push(part);
        }
    }
    (parts.join("/"), anchor)
}

fn leads_somewhere(tree: &Tree, source: &str, target: &str) -> bool {
    let (path, anchor) = resolve(source, target);
    match tree.get(&path) {
        Some(text) => anchor.is_none_or(|anchor| anchors(text).contains(anchor)),
        None => anchor.is_none() && tree.keys().any(|file| file.starts_with(&format!("{path}/"))),
    }
}

fn broken_links(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in documents(tree) {
        let broken = links(text).filter(|target| !leads_somewhere(tree, path, target));
        findings.extend(broken.map(|target| format!("{path}: {target}")));
    }
    findings
}

/// The words of a text that are paths with this ending, perhaps with an anchor. One with a `$` variable is left out.
fn paths_in<'a>(text: &'a str, ending: &'a str) -> impl Iterator<Item = &'a str> {
    let words = text.split(|character: char| !character.is_alphanumeric() && !"./-_#$".contains(character));
    words.map(|word| word.trim_end_matches('.').trim_start_matches('/')).filter(move |word| {
        let stem = word.split('#').next().and_then(|path| path.strip_suffix(ending));
        stem.is_some_and(|stem| !stem.is_empty() && !stem.contains('$'))
    })
}

/// Code names a document from the root, from its own folder, or where the package puts it. A name alone may be anywhere.
fn missing_documents(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in tree.iter().filter(|(path, _)| !path.ends_with(".md") && !path.starts_with("tests/tidy/")) {
        let exists = |name: &&str| {
            leads_somewhere(tree, "", name.trim_start_matches(INSTALLED))
                || leads_somewhere(tree, path, name)
                || tree.keys().any(|file| file.rsplit('/').next() == Some(name))
        };
        findings.extend(paths_in(text, ".md").filter(|name| !exists(name)).map(|name| format!("{path}: {name}")));
    }
    findings
}

/// A document may name a source file by the end of its path, in code style.
fn missing_sources(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in documents(tree) {
        let quoted = events(text).filter_map(|event| if let Event::Code(code) = event { Some(code) } else { None });
        let quoted = quoted.map(|code| format!("{code} ")).collect::<String>();
        // Capitals stand for any name, as in `src/TARGET.rs`.
        let names = paths_in(&quoted, ".rs").filter(|name| !name.contains(char::is_uppercase));
        let exists = |name: &&str| tree.keys().any(|file| Path::new(file).ends_with(name));
        findings.extend(names.filter(|name| !exists(name)).map(|name| format!("{path}: {name}")));
    }
    findings
}

/// The documents, and the files that they link to, among the assets of the Debian package.
fn shipped(tree: &Tree) -> Tree {
    let mut shipped = Tree::new();
    for line in tree["tools/Cargo.toml"].lines() {
        let [_, source, _, target, ..] = line.split('"').collect::<Vec<_>>()[..] else { continue };
        let (Some(source), Some(folder)) = (source.strip_prefix("../"), target.strip_prefix(INSTALLED)) else {
            continue;
        };
        for (path, text) in tree {
            let (own_folder, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
            if source == path || source == format!("{own_folder}*.md") && name.ends_with(".md") {
                shipped.insert(format!("{folder}{name}"), text.clone());
            }
        }
    }
    shipped
}

fn complain(findings: Vec<String>) {
    assert!(findings.is_empty(), "\n{}", findings.join("\n"));
}

#[test]
fn every_link_and_anchor_exists() {
    complain(broken_links(&tree()));
}

#[test]
fn every_document_that_code_names_exists() {
    complain(missing_documents(&tree()));
}

#[test]
fn every_source_file_that_a_document_names_exists() {
    complain(missing_sources(&tree()));
}

#[test]
fn no_document_refers_to_what_a_reader_cannot_find() {
    let mut findings = Vec::new();
    for (path, text) in documents(&tree()) {
        let found = UNEXPLAINED.iter().filter(|words| text.contains(**words));
        findings.extend(found.map(|words| format!("{path}: {words}")));
    }
    complain(findings);
}

#[test]
fn readme_lists_every_user_page_and_architecture_every_design_page() {
    let tree = tree();
    let design = links(&tree["ARCHITECTURE.md"]).filter(|page| page.starts_with("docs/design/"));
    let listed: BTreeSet<String> = links(&tree["README.md"]).chain(design).collect();
    let pages = documents(&tree).map(|(path, _)| path.clone()).filter(|path| path.starts_with("docs/"));
    complain(pages.filter(|page| !listed.contains(page)).collect());
}

#[test]
fn no_link_leads_out_of_the_package() {
    let shipped = shipped(&tree());
    assert!(shipped.contains_key("README.md"), "the package has only {:?}", shipped.keys());
    complain(broken_links(&shipped));
}

#[test]
fn changelog_has_at_most_15_words_for_a_change() {
    let text = fs::read_to_string(root().join("CHANGELOG.md")).expect("the changelog can be read");
    let changes = text.lines().filter_map(|line| line.strip_prefix("- "));
    complain(changes.filter(|change| change.split_whitespace().count() > 15).map(str::to_owned).collect());
}

#[test]
fn program_package_and_modules_have_the_newest_version_of_the_changelog() {
    let tree = tree();
    let heading = tree["CHANGELOG.md"].lines().find_map(|line| line.strip_prefix("## ")).expect("a release");
    let version = heading.split(' ').next().expect("its version");
    let expected = [
        ("Cargo.toml", format!("\nversion = \"{version}\"")),
        ("tools/Cargo.toml", "\nversion.workspace = true".to_owned()),
        ("net/python/pyproject.toml", format!("\nversion = \"{version}\"")),
        ("net/typescript/package.json", format!("\"version\": \"{version}\"")),
        ("tools/chart/Chart.yaml", format!("\nversion: {version}\nappVersion: {version}\n")),
        ("docs/start/installing.md", format!("heliograph_{version}-1_")),
    ];
    let stale = expected.iter().filter(|(path, text)| !tree[*path].contains(text));
    complain(stale.map(|(path, _)| format!("{path} has another version: run tools/set-version {version}")).collect());
}

#[test]
fn what_is_missing_is_found() {
    let files = [
        (
            "README.md",
            "# Top\n[a](docs/a.md#sizes-of-4096-bytes) [b](docs) [c](#top) [d](https://x.example) `src/b.rs`",
        ),
        ("docs/a.md", "## Sizes of `4,096` bytes\n[a](../README.md#end) [b](b.md) [c](../../README.md) `rc/b.rs`"),
        (
            "src/b.rs",
            "// See README.md, ../docs/a.md, /usr/share/doc/heliograph/docs/a.md, docs/a.md#end and GUIDE.md.",
        ),
    ];
    let tree = files.into_iter().map(|(path, text)| (path.to_owned(), text.to_owned())).collect();
    assert_eq!(broken_links(&tree), ["docs/a.md: ../README.md#end", "docs/a.md: b.md", "docs/a.md: ../../README.md"]);
    assert_eq!(missing_documents(&tree), ["src/b.rs: docs/a.md#end", "src/b.rs: GUIDE.md"]);
    assert_eq!(missing_sources(&tree), ["docs/a.md: rc/b.rs"]);
}
