//! Runs one part in a process of its own, and brings its result back.
//!
//! The inner half has the folder `NAME`. Beside that, `NAME.txt` has what it prints, and `NAME.json` its `Summary`.

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use cluster::drive::filesystem::{self, Resizable};
use cluster::files::show_logs;
use cluster::random::Random;
use cluster::runner::Completion;
use cluster::{Problem, Release, Shape, ensure, problem};
use serde::{Deserialize, Serialize};

use crate::case::{Case, Outcome, Rights};
use crate::{Arguments, namespaces, report};

/// Log lines shown of each node when a part failed.
const LOG_TAIL_LINES: usize = 15;
/// The file below it is sparse.
const FILESYSTEM_BYTES: u64 = 32 << 30;

type Run = fn(&mut Case) -> Result<(), Problem>;

/// One kind of faults, with its clusters and its load.
pub struct Part {
    pub name: &'static str,
    run: Run,
    /// Whether its clusters can have two versions. Otherwise a run with `--other` leaves it out.
    pub mixes_versions: bool,
    /// Whether no other part runs beside it.
    pub runs_alone: bool,
}

/// What the inner half tells the outer one.
#[derive(Serialize, Deserialize)]
pub struct Summary {
    pub images: u64,
    pub faults: u64,
    has_run_all: bool,
    failure: Option<String>,
}

impl Part {
    pub const fn new(name: &'static str, run: Run) -> Part {
        Part { name, run, mixes_versions: true, runs_alone: false }
    }

    /// Its subject is today's program alone.
    pub const fn unmixed(self) -> Part {
        Part { mixes_versions: false, ..self }
    }

    /// It judges how long images take.
    pub const fn alone(self) -> Part {
        Part { runs_alone: true, ..self }
    }

    /// The outer half: starts this program with the arguments `inner`, and prints what it said when it has ended.
    pub fn run_apart(
        &self,
        rights: Rights,
        mut inner: Vec<String>,
        folder: &Path,
        stop: &AtomicBool,
    ) -> Result<Summary, Problem> {
        fs::create_dir(folder).map_err(problem("cannot make the folder of a part"))?;
        inner.push(format!("--inside={}", folder.display()));
        let output = folder.with_extension("txt");
        let start = Instant::now();
        let status = namespaces::run_inside(rights, &inner, &output, stop)?;
        let said = fs::read(&output).map_err(problem(output.display()))?;
        print!("\n{}, {} s:\n{}", self.name, start.elapsed().as_secs(), String::from_utf8_lossy(&said));
        ensure(status.success(), || format!("its process ended with {status}"))?;
        let summary = fs::read(folder.with_extension("json")).map_err(problem("its summary"))?;
        serde_json::from_slice(&summary).map_err(problem("its summary"))
    }

    /// The inner half.
    pub fn run_here(&self, arguments: &Arguments, folder: &Path) -> Result<(), Problem> {
        let mut case = self.case(arguments, folder)?;
        if let Some(kind) = filesystem::chosen() {
            Resizable::mount(kind, folder, FILESYSTEM_BYTES)?;
        }
        // A cluster panics at its end if a node has logged an unexpected discard.
        let ended = catch_unwind(AssertUnwindSafe(|| (self.run)(&mut case))).unwrap_or_else(|panic| {
            Err(Problem(panic.downcast::<String>().map_or("panicked, see above".into(), |text| *text)))
        });
        let verdict = report::judge(&case.outcome);
        if ended.is_err() && case.check_interrupt().is_ok() {
            for cluster in fs::read_dir(folder).into_iter().flatten().flatten() {
                show_logs(&cluster.path(), LOG_TAIL_LINES);
            }
        }
        // Other parts need the space. Files that cannot be removed now are removed with the folder of the run.
        if !arguments.keep {
            let _ = fs::remove_dir_all(folder);
        }
        let summary = Summary {
            images: case.outcome.accepted as u64,
            faults: case.outcome.fault_count(),
            has_run_all: case.outcome.not_run.is_empty(),
            failure: case.check_interrupt().and(ended).and(verdict).err().map(|Problem(text)| text),
        };
        let summary = serde_json::to_vec(&summary).map_err(problem("the summary"))?;
        fs::write(folder.with_extension("json"), summary).map_err(problem("the summary"))
    }

    fn case(&self, arguments: &Arguments, folder: &Path) -> Result<Case, Problem> {
        let seed = arguments.seed.expect("the outer half passes it");
        let mut others = Vec::new();
        if !arguments.other.is_empty() {
            let mut random = Random::new(seed, &format!("versions of {}", self.name));
            let release =
                Release::from_program(random.one(&Vec::from_iter(arguments.other.iter().map(PathBuf::as_path))))?;
            others = vec![release; random.between(1, 2) as usize];
            println!("  beside {}; nodes that change their version at each start: {}", others[0].name, others.len());
        }
        Ok(Case {
            name: self.name,
            is_full: !arguments.runner.short,
            rights: arguments.rights,
            shape: Shape::from_environment()?,
            folder: folder.to_owned(),
            random: Random::new(seed, self.name),
            interrupt: namespaces::arrive(arguments.rights)?,
            others,
            outcome: Outcome::default(),
        })
    }
}

impl Summary {
    /// If some of its faults could not run, a part counts as ignored.
    pub fn verdict(&self) -> Result<Completion, Problem> {
        match &self.failure {
            Some(text) => Err(Problem(text.clone())),
            None if self.has_run_all => Ok(Completion::Completed),
            None => Ok(Completion::ignored()),
        }
    }
}
