//! CPU affinity of a node's threads.
//!
//! Pinned event loops have their CPUs to themselves: all other threads of the process are moved off those CPUs, unless
//! no other CPU is left.

use std::fs;
use std::io;
use std::thread;
use std::time::{Duration, Instant};

use disk::machine::{MachineIssue, Severity};
use rustix::io::Errno;
use rustix::thread::{CpuSet, Pid, sched_getaffinity, sched_setaffinity};
use transport::yield_to_io;

/// Why a CPU list is invalid. The message is the rule that it breaks.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CpuListError {
    #[error("must be a list of CPUs below {}, like \"2-5,8\"", CpuSet::MAX_CPU)]
    Malformed,
    #[error("names CPU {cpu} twice; each event loop needs its own")]
    Duplicate { cpu: usize },
}

/// Parses a list as `taskset` takes it, like "2-5,8", and keeps its order.
pub(crate) fn parse(text: &str) -> Result<Vec<usize>, CpuListError> {
    if text.is_empty() {
        return Ok(Vec::new());
    }
    let number = |text: &str| match text.trim().parse::<usize>() {
        Ok(cpu) if cpu < CpuSet::MAX_CPU => Ok(cpu),
        _ => Err(CpuListError::Malformed),
    };
    let mut cpus = Vec::new();
    for part in text.split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let first = number(first)?;
        let last = number(last)?;
        if first > last {
            return Err(CpuListError::Malformed);
        }
        for cpu in first..=last {
            if cpus.contains(&cpu) {
                return Err(CpuListError::Duplicate { cpu });
            }
            cpus.push(cpu);
        }
    }
    Ok(cpus)
}

/// The CPUs on which the calling thread may run, ascending.
pub fn allowed() -> io::Result<Vec<usize>> {
    let set = sched_getaffinity(None)?;
    Ok((0..CpuSet::MAX_CPU).filter(|&cpu| set.is_set(cpu)).collect())
}

/// Keeps the calling thread on these CPUs, and the threads that it starts from now on.
pub fn confine(cpus: &[usize]) -> io::Result<()> {
    Ok(sched_setaffinity(None, &set_of(cpus))?)
}

/// Moves every thread of this process off the CPUs of the event loops. Returns the CPUs on which they run now.
pub(crate) fn vacate(loops: &[usize]) -> io::Result<Vec<usize>> {
    let others = others(loops)?;
    if others.is_empty() {
        return allowed();
    }
    for entry in fs::read_dir("/proc/self/task")? {
        let thread = entry?.file_name().to_str().and_then(|name| Pid::from_raw(name.parse().ok()?));
        match sched_setaffinity(thread, &set_of(&others)) {
            // The thread has ended, or it is an io_uring worker, which the kernel places.
            Ok(()) | Err(Errno::SRCH | Errno::INVAL) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(others)
}

/// Offers the CPU of a polling loop to other threads, again and again. The kernel finishes a durable write in a worker
/// on the CPU that began it, and that worker would otherwise wait for the scheduler's next tick: 4 ms for each write.
/// `on_poll` learns how long the other tasks took each time.
pub(crate) async fn yield_cpu(on_poll: impl Fn(Duration)) {
    loop {
        let began = Instant::now();
        yield_to_io().await;
        on_poll(began.elapsed());
        thread::yield_now();
    }
}

/// Checks that event loops can run on these CPUs. It tries them, since isolated CPUs are usable although a process does
/// not start on them.
pub(crate) fn check(loops: &[usize], polls: bool) -> Option<MachineIssue> {
    let finding = |severity, text| Some(MachineIssue { severity, text });
    let try_all = || loops.iter().find_map(|&cpu| Some((cpu, confine(&[cpu]).err()?)));
    if let Ok(Some((cpu, error))) = thread::scope(|scope| scope.spawn(try_all).join()) {
        let text = format!(
            "this process cannot run on CPU {cpu} ({error}): correct `cpus` (`lscpu` lists them), or give the container or service that CPU"
        );
        return finding(Severity::Refusal, text);
    }
    // `available_parallelism` is less than the allowed CPUs only under a cgroup quota.
    let quota = thread::available_parallelism().ok()?.get();
    if polls && quota < allowed().ok()?.len() && quota <= loops.len() {
        let text = format!(
            "polling uses up this process's quota of CPU time, and then the whole node is stopped for a while: raise the quota to {} CPUs, \
             or turn `poll` off",
            loops.len() + 1
        );
        return finding(Severity::Warning, text);
    }
    if polls && others(loops).ok()?.is_empty() {
        let text = "event loops poll on every CPU of this process, so HTTP and the creation of files take their time: leave one CPU \
                    out of `cpus`";
        return finding(Severity::Warning, text.to_owned());
    }
    None
}

fn others(loops: &[usize]) -> io::Result<Vec<usize>> {
    Ok(allowed()?.into_iter().filter(|cpu| !loops.contains(cpu)).collect())
}

fn set_of(cpus: &[usize]) -> CpuSet {
    let mut set = CpuSet::new();
    for &cpu in cpus {
        set.set(cpu);
    }
    set
}
