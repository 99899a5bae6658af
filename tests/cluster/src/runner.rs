//! The test harness for programs that have flags of their own, or that decide at run time to skip a test.

use std::process::ExitCode;

use libtest_mimic::{Arguments, Conclusion};
pub use libtest_mimic::{Completion, Trial};

use crate::Problem;

/// Nothing failed, but something could not run.
pub const EXIT_NOT_RUN: u8 = 77;
/// The command line chooses no test.
pub const EXIT_USAGE: u8 = 2;

/// Runs the tests that the command line chooses.
#[derive(clap::Parser, Clone, Debug)]
pub struct Runner {
    /// The long form.
    #[arg(long)]
    pub full: bool,
    /// The short form.
    #[arg(long, conflicts_with = "full")]
    pub short: bool,
    /// Only the test with this name, or else those whose names contain it.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    only: Vec<String>,
    #[command(flatten)]
    harness: Arguments,
    /// Further filters.
    filters: Vec<String>,
}

impl Runner {
    /// Whether the command line names tests.
    pub fn has_filter(&self) -> bool {
        self.words().next().is_some()
    }

    /// Whether it names tests or a form. Long programs ask, because `cargo test --test '*'` starts every program.
    pub fn is_requested(&self) -> bool {
        self.full || self.short || self.harness.list || self.has_filter()
    }

    /// Runs the chosen tests, `jobs` at once or as `--test-threads` says. A filter without a match ends the program.
    pub fn run(&self, trials: impl IntoIterator<Item = Trial>, jobs: Option<usize>) -> Conclusion {
        let chosen = self.choose(trials.into_iter().collect()).unwrap_or_else(|problem| {
            eprintln!("{problem}");
            std::process::exit(EXIT_USAGE.into())
        });
        let test_threads = jobs.or(self.harness.test_threads);
        libtest_mimic::run(&Arguments { filter: None, test_threads, ..self.harness.clone() }, chosen)
    }

    fn words(&self) -> impl Iterator<Item = &String> {
        self.only.iter().chain(&self.harness.filter).chain(&self.filters)
    }

    fn choose(&self, mut trials: Vec<Trial>) -> Result<Vec<Trial>, Problem> {
        let names: Vec<String> = trials.iter().map(|trial| trial.name().to_owned()).collect();
        let fits = |word: &String, name: &str| {
            if self.harness.exact || names.contains(word) { name == word } else { name.contains(word) }
        };
        if let Some(word) = self.words().find(|word| !names.iter().any(|name| fits(word, name))) {
            return Err(Problem(format!("no test matches {word:?}: use any of {}", names.join(", "))));
        }
        let skips = Arguments { filter: None, ..self.harness.clone() };
        trials.retain(|trial| !self.has_filter() || self.words().any(|word| fits(word, trial.name())));
        if !self.harness.list && trials.iter().all(|trial| skips.is_filtered_out(trial)) {
            return Err(Problem("no test is left: --list names them".to_owned()));
        }
        Ok(trials)
    }
}

/// A test. Its failure is printed at once, in a line that `.ci/run` repeats at its end.
pub fn trial(name: &str, test: impl FnOnce() -> Result<Completion, Problem> + Send + 'static) -> Trial {
    let title = format!("FAILED: {name}");
    let report = move |problem: &Problem| println!("\n{title}: {}", problem.0.trim().lines().next().unwrap_or(""));
    Trial::ignorable_test(name, move || Ok(test().inspect_err(report)?))
}

/// For a program whose caller reads only the exit code: an ignored test must not look like a pass.
pub fn strict_exit_code(conclusion: &Conclusion) -> ExitCode {
    match (conclusion.num_failed, conclusion.num_ignored) {
        (0, 0) => ExitCode::SUCCESS,
        (0, _) => ExitCode::from(EXIT_NOT_RUN),
        _ => ExitCode::FAILURE,
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn every_word_must_match_a_test() {
        let chosen = |line: &str| {
            let trials = ["ring", "string", "mesh"].map(|name| Trial::test(name, || Ok(())));
            let trials = Runner::try_parse_from(line.split(' ')).ok()?.choose(trials.into()).ok()?;
            Some(Vec::from_iter(trials.iter().map(Trial::name)).join(" "))
        };
        assert_eq!(chosen("links --only ring").as_deref(), Some("ring"));
        assert_eq!(chosen("links rin mesh").as_deref(), Some("ring string mesh"));
        for wrong in ["links ring star", "links --ful", "links ring --skip ring"] {
            assert_eq!(chosen(wrong), None, "{wrong}");
        }
    }
}
