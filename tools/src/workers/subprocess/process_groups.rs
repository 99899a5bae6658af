//! Kills a command with all that it has started, except daemons.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use rustix::process::{Pid, Signal, getpid, kill_process_group};

struct ProcessInfo {
    parent: i32,
    group: i32,
    session: i32,
}

/// Kills a process group, and those that its children lead in the same session, as `timeout` does.
pub fn kill(group: Pid) {
    let all = processes();
    let mut groups = BTreeSet::from([group.as_raw_nonzero().get()]);
    while let Some((&leader, _)) = all.iter().find(|&(id, process)| {
        let is_ours = |parent: &ProcessInfo| groups.contains(&parent.group) && parent.session == process.session;
        *id == process.group && !groups.contains(id) && all.get(&process.parent).is_some_and(is_ours)
    }) {
        groups.insert(leader);
    }
    for group in groups.into_iter().filter_map(Pid::from_raw) {
        // It fails only if they have just ended.
        let _ = kill_process_group(group, Signal::KILL);
    }
}

/// The other process groups of this session in which an environment contains one of these texts.
pub fn groups_that_mention(texts: &[String]) -> Vec<Pid> {
    let all = processes();
    let Some(own) = all.get(&getpid().as_raw_nonzero().get()) else { return Vec::new() };
    let mentions = |id: i32| {
        let environment = fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
        let environment = String::from_utf8_lossy(&environment);
        texts.iter().any(|text| environment.contains(text))
    };
    // Group 1 would mean every process.
    let is_near =
        |process: &ProcessInfo| process.session == own.session && process.group != own.group && process.group > 1;
    let found = all.iter().filter(|&(&id, process)| is_near(process) && mentions(id));
    found.filter_map(|(_, process)| Pid::from_raw(process.group)).collect()
}

fn processes() -> BTreeMap<i32, ProcessInfo> {
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|entry| read(&entry)).collect()
}

fn read(entry: &fs::DirEntry) -> Option<(i32, ProcessInfo)> {
    let id = entry.file_name().to_str()?.parse().ok()?;
    let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
    // After the name in parentheses comes the state.
    let mut numbers = stat.rsplit_once(") ")?.1.split(' ').skip(1).map_while(|field| field.parse().ok());
    Some((id, ProcessInfo { parent: numbers.next()?, group: numbers.next()?, session: numbers.next()? }))
}
