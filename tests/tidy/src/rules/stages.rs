//! No check passes by not running: every test belongs to a stage of `.ci/run`, and a stage that skips one fails.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::source::{has_word, root, sources};
use serde_json::Value;

/// The files that read `HELIO_FULL`, and the arguments of cargo that run their tests.
const FULL_FORMS: [(&str, &[&str]); 3] = [
    ("net/client/src/receiving/naming_test.rs", &["--lib naming_test"]),
    ("tests/cluster/cases/setup.rs", &["--test features", "--test cluster", "--test fulldisk"]),
    ("tests/sim/tests/", &["--test worlds"]),
];

const SLICE_SECONDS_MAX: u64 = 25 * 60;
const ALL_SECONDS_MAX: u64 = 4 * 60 * 60;
/// The slices that count for neither limit.
const UNBOUNDED: [&str; 2] = ["release", "endurance"];

/// A script without its comments.
fn script(path: impl AsRef<Path>) -> String {
    let text = fs::read_to_string(root().join(path)).expect("it can be read");
    let is_code = |line: &&str| !["#", "//"].iter().any(|sign| line.trim_start().starts_with(sign));
    text.lines().filter(is_code).collect::<Vec<_>>().join("\n")
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && !"-_./".contains(letter))
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    text.split_once(start).and_then(|(_, rest)| rest.split_once(end)).expect(start).0
}

fn is_run_with(one: &str, other: &str) -> bool {
    script(".ci/run").lines().any(|line| has_word(line, one) && has_word(line, other))
}

/// All scripts below a folder, but those that made frozen data or are frozen themselves.
fn scripts(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("it can be listed") {
        let path = entry.expect("it can be listed").path();
        if path.is_dir() {
            if !folder.ends_with("compat")
                && !["target", "corpus", "node_modules"].iter().any(|name| path.ends_with(name))
            {
                found.extend(scripts(&path));
            }
        } else if path.extension().is_some_and(|ending| ending == "py" || ending == "mjs")
            || path.extension().is_none() && fs::read(&path).is_ok_and(|bytes| bytes.starts_with(b"#!"))
        {
            found.push(path);
        }
    }
    found
}

/// Whether a script names another: by its path, as a Python module, or within one suite by its name.
fn names(caller: &Path, text: &str, called: &Path) -> bool {
    // Commands have names such as `run`, which are also common words. Only tests/release calls its parts by those.
    let needs_path = called.extension().is_none() && !called.starts_with("tests/release");
    let is_near = !needs_path && caller.iter().nth(1) == called.iter().nth(1);
    let is_named = |word: &Path| word.ends_with(called) || is_near && word.file_stem() == called.file_stem();
    let is_imported = |word: &str| called == Path::new(&format!("tests/{}.py", word.replace('.', "/")));
    let is_collected =
        text.lines().any(|line| line.contains("pytest") && words(line).any(|word| collects(word, called)));
    is_collected || words(text).any(|word| is_named(Path::new(word)) || is_imported(word))
}

/// Whether pytest loads a file by itself when it is given this path.
fn collects(argument: &str, file: &Path) -> bool {
    let name = file.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    if !argument.starts_with("tests/") {
        return false;
    }
    match name {
        "conftest.py" | "__init__.py" => file.parent().is_some_and(|folder| Path::new(argument).starts_with(folder)),
        _ => name.starts_with("test_") && file.starts_with(argument),
    }
}

#[test]
fn every_script_of_the_tests_is_reached_from_a_stage() {
    let relative = |path: &PathBuf| path.strip_prefix(root()).expect("it is in the tree").to_owned();
    let mut left: Vec<PathBuf> = scripts(&root().join("tests")).iter().map(relative).collect();
    assert!(left.len() > 50, "only {left:?} were found");
    // tests/shapes only repeats other suites, and is started by hand.
    let mut callers = vec![PathBuf::from(".ci/run"), PathBuf::from("tests/shapes")];
    left.retain(|script| !callers.contains(script));
    while let Some(caller) = callers.pop() {
        let text = script(&caller);
        callers.extend(left.extract_if(.., |called| names(&caller, &text, called)));
    }
    assert!(left.is_empty(), "no stage of .ci/run reaches {left:?}");
}

#[test]
fn every_test_program_runs_in_each_of_its_forms() {
    let arguments = ["metadata", "--offline", "--no-deps", "--format-version", "1"];
    let output = Command::new(env!("CARGO")).args(arguments).current_dir(root()).output().expect("cargo runs");
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("cargo prints JSON");
    let list = |value: &Value| value.as_array().expect("a list").clone();
    let targets = list(&metadata["packages"]).into_iter().flat_map(|package| list(&package["targets"]));
    let by_name: Vec<Value> = targets.filter(|target| target["kind"][0] == "test" && target["test"] == false).collect();
    assert!(by_name.len() > 5, "only {by_name:?} were found");
    let callers = [".ci/run", "tests/compat/upgrade"].map(script).join("\n");
    for target in by_name {
        let program = format!("--test {}", target["name"].as_str().expect("a name"));
        assert!(has_word(&callers, &program), "no stage runs {program}");
        let source = fs::read_to_string(target["src_path"].as_str().expect("a path")).expect("it can be read");
        for form in ["--full", "--soak", "--device"] {
            assert!(!source.contains(form) || is_run_with(&program, form), "no stage runs {program} with {form}");
        }
    }
}

#[test]
fn every_test_with_a_full_form_runs_in_it() {
    let files = ["bench", "engine", "net", "proto", "tests", "tools"].into_iter().flat_map(sources);
    for file in files.filter(|file| file.text.contains("(\"HELIO_FULL\")")) {
        let known = FULL_FORMS.iter().find(|(path, _)| file.path.starts_with(path));
        let is_run = known.is_some_and(|(_, programs)| programs.iter().all(|name| is_run_with("HELIO_FULL=1", name)));
        assert!(is_run, "{}: run its program with HELIO_FULL=1 in a slice, and add it to FULL_FORMS", file.path);
    }
}

#[test]
fn every_stage_runs_for_each_change_or_is_a_slice() {
    let run = script(".ci/run");
    let table = script("tests/slices.tsv");
    let slices = Vec::from_iter(table.lines().filter_map(|line| line.split('\t').next()));
    let default = Vec::from_iter(words(between(&run, "run_default() {", "}")));
    let stages =
        Vec::from_iter(run.lines().filter(|line| line.starts_with("stage_")).map(|line| between(line, "stage_", "(")));
    // `unit` only repeats tests of another stage.
    for stage in stages.iter().filter(|&&stage| stage != "unit") {
        assert!(
            default.contains(stage) != slices.contains(stage),
            "{stage} belongs in run_default or in tests/slices.tsv"
        );
    }
    for slice in slices {
        assert!(stages.contains(&slice), "the slice {slice} has no stage in .ci/run");
    }
}

#[test]
fn slices_fit_their_time() {
    let table = fs::read_to_string(root().join("tests/slices.tsv")).unwrap();
    let mut all_seconds = 0;
    for line in table.lines() {
        let [name, seconds, commit] = Vec::from_iter(line.split('\t'))[..] else {
            panic!("{line:?} needs a name, seconds and a commit, with tabs between them");
        };
        if (seconds, commit) == ("-", "-") || UNBOUNDED.contains(&name) {
            continue;
        }
        let seconds: u64 = seconds.parse().expect(line);
        assert!(seconds <= SLICE_SECONDS_MAX, "{name} took {seconds} s: split it, or make it quicker");
        all_seconds += seconds;
    }
    assert!(all_seconds <= ALL_SECONDS_MAX, "the slices took {all_seconds} s: merge suites that test the same");
}

/// Whether a run is green whose stage `trial` has these commands.
fn is_green(settings: &str, commands: &str) -> bool {
    let script = format!(
        "set -u; unset HELIO_STRICT HELIO_ALLOW_SKIP; {settings}; . .ci/lanes.sh; stage_trial() {{ {commands}; }}; \
         stage_other() {{ check other true; }}; run trial other; summary"
    );
    Command::new("bash").args(["-c", &script]).current_dir(root()).output().expect("bash runs").status.success()
}

#[test]
fn skipped_check_fails_its_stage_unless_that_is_allowed() {
    let is_root = Command::new("id").arg("-u").output().expect("id runs").stdout == b"0\n";
    assert!(is_green("HELIO_STRICT=1", "check it true"));
    assert!(!is_green("HELIO_ALLOW_SKIP=trial", "check it false"));
    for skip in ["check it sh -c 'exit 77'", "check it echo '  not run: a part'", "count 5 0 1"] {
        assert_eq!(is_green("true", skip), !is_root, "{skip}");
        assert!(!is_green("HELIO_STRICT=1 HELIO_ALLOW_SKIP='other trials'", skip), "{skip}");
        assert!(is_green("HELIO_STRICT=1 HELIO_ALLOW_SKIP=other,trial", skip), "{skip}");
    }
}
