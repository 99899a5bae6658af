//! Runs a seed and returns a violation as an error. Shrinks a failing run to fewer kinds of faults and less time.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use crate::faults::{Fault, FaultMask};
use crate::links::LinkedClusters;
use crate::mutants;
use crate::scenario::{Run, RunLimits, RunSummary, plan};
use crate::trace::LINES;
use crate::world::WorldPlan;

/// Maximum lines of a violation's text; the states of cores can have thousands.
const TEXT_LINES_MAX: usize = 600;

/// A violation.
#[derive(Clone, Debug)]
pub struct Violation {
    /// What was violated, and where in the program it was noticed.
    pub text: String,
    /// The last events before it, if they were kept.
    pub trace: Vec<String>,
}

thread_local! {
    static PLACE: RefCell<String> = const { RefCell::new(String::new()) };
    /// Other panics, such as a test's own, are printed as usual.
    static IS_GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Runs a seed. A panic of any part, ours or raft's, is a violation.
pub fn try_run(seed: u64, limits: RunLimits) -> Result<RunSummary, Violation> {
    if limits.links {
        let mut clusters = None;
        let result = guarded(limits, || clusters.insert(LinkedClusters::new(seed, limits)).run_to_end(seed, limits));
        let trace = || clusters.map(|mut clusters| clusters.take_trace()).unwrap_or_default();
        return result.map_err(|text| Violation { text, trace: trace() });
    }
    try_with(seed, limits, |run| run.run_to_end(seed, limits))
}

/// Calls `does` with the world of a seed. A panic is a violation.
pub fn try_with<T>(seed: u64, limits: RunLimits, does: impl FnOnce(&mut Run) -> T) -> Result<T, Violation> {
    try_planned(plan(seed, limits), limits, does)
}

/// The same in a world that no seed draws.
pub(crate) fn try_planned<T>(
    plan: WorldPlan,
    limits: RunLimits,
    does: impl FnOnce(&mut Run) -> T,
) -> Result<T, Violation> {
    let mut run = None;
    let result = guarded(limits, || does(run.insert(Run::new(plan))));
    let trace = || run.map(|mut run| run.world.trace.take()).unwrap_or_default();
    result.map_err(|text| Violation { text, trace: trace() })
}

/// Returns the text of a panic as an error.
fn guarded<T>(limits: RunLimits, does: impl FnOnce() -> T) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_GUARDED.get() {
                return usual(info);
            }
            let place = info.location().map(ToString::to_string).unwrap_or_default();
            PLACE.with(|kept| *kept.borrow_mut() = place);
        }));
    });
    let was_guarded = IS_GUARDED.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(|| limits.mutant.while_planted(does)));
    IS_GUARDED.set(was_guarded);
    result.map_err(|panic| {
        let place = PLACE.with(|place| place.borrow().clone());
        format!("{} ({place})", text_of(panic.as_ref()))
    })
}

fn text_of(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default();
    let mut lines: Vec<&str> = text.lines().collect();
    let more = lines.len().saturating_sub(TEXT_LINES_MAX);
    lines.truncate(TEXT_LINES_MAX);
    let mut text = lines.join("\n");
    if more > 0 {
        text.push_str(&format!("\n... {more} more lines"));
    }
    text
}

/// A failing run after its reduction.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The smallest limits that still fail.
    pub limits: RunLimits,
    /// Its violation.
    pub failure: Violation,
    /// Number of runs that the reduction took.
    pub runs: u64,
}

/// Switches off one kind of fault after the other and halves the time, as long as the seed still fails.
///
/// The result may fail with another violation than the first one.
pub fn shrink(seed: u64, limits: RunLimits) -> Option<Shrunk> {
    let mut runs = 0;
    let mut fails = |limits: RunLimits| {
        runs += 1;
        try_run(seed, limits).err()
    };
    let mut least = limits;
    fails(least)?;
    loop {
        let fewer = RunLimits { phases: least.phases / 2, ..least };
        if fewer.phases == 0 || fails(fewer).is_none() {
            break;
        }
        least = fewer;
    }
    for fault in Fault::ALL {
        let fewer = RunLimits { mask: least.mask.without(fault), ..least };
        if fewer.mask != least.mask && fails(fewer).is_some() {
            least = fewer;
        }
    }
    while least.phases > 1 && fails(RunLimits { phases: least.phases - 1, ..least }).is_some() {
        least.phases -= 1;
    }
    let failure = fails(RunLimits { trace_lines: LINES, ..least })?;
    Some(Shrunk { limits: least, failure, runs })
}

/// The command that repeats a run.
pub fn command(seed: u64, limits: RunLimits) -> String {
    let mut command = format!("cargo sim --seed {seed}");
    if limits.links {
        command.push_str(" --links");
    }
    if limits.mask != FaultMask::ALL {
        command.push_str(&format!(" --faults {}", limits.mask));
    }
    if limits.phases != RunLimits::FULL.phases {
        command.push_str(&format!(" --phases {}", limits.phases));
    }
    if limits.focus != mutants::focus(limits.mutant) {
        command.push_str(&format!(" --focus {}", limits.focus));
    }
    if limits.mutant != RunLimits::FULL.mutant {
        command.push_str(&format!(" --mutant {}", limits.mutant.name()));
    }
    command
}
