//! What a kill leaves while a snapshot of another node replaces a log. None of it needs healing; lost segments do.

use std::fs;
use std::path::Path;

use cluster::files::files_with;
use cluster::random::Random;
use cluster::runner::Completion;
use cluster::timeout::TIMEOUT;
use cluster::{Cluster, Problem, Setup, ensure, probes, problem};
use heliograph::Routing;

use crate::HELIO;
use crate::storage::Storage;
use crate::template::Member;
use crate::template::{FileKind, Template};
use crate::trial::{TrialFolder, repair, verify};

/// The node that lags, and the size of its cluster.
const MEMBER: Member = Member { node: 3, nodes: 3 };

pub fn run(seed: u64) -> Result<Completion, Problem> {
    let storage = Storage::new()?;
    let before = lagging_node_with_snapshot(&storage.path())?;
    let bench = TrialFolder::new(storage.path().join("trial"))?;
    let data = bench.data();
    let ring_path = bench.data().join("log/rounds");
    let read_ring = || fs::read(&ring_path).map_err(problem("cannot read the ring"));
    before.lay_out(&data)?;
    let old = read_ring()?;
    let (code, text) = repair(&data)?;
    ensure(code == 0 && files_with(&data.join("log"), "seg").is_empty(), || format!("not replaced: {text}"))?;
    let void = read_ring()?;
    let sectors = old.chunks(512).zip(void.chunks(512)).enumerate();
    let torn: Vec<u8> = sectors.flat_map(|(at, (old, void))| if at % 2 == 0 { old } else { void }).copied().collect();

    let segments = before.files.iter().filter(|file| file.kind == FileKind::Segment).count();
    ensure(segments >= 3, || format!("only {segments} segments"))?;
    let mut steps = vec![("old", &old, segments, "clean"), ("torn", &torn, segments, "clean")];
    steps.extend((0..=segments).rev().map(|left| ("void", &void, left, "clean")));
    steps.extend([("old", &old, 1, "rot"), ("old", &old, 0, "rot")]);
    let mut random = Random::new(seed, "replaced");
    for (name, ring, left, expected) in steps {
        fs::remove_dir_all(&data).map_err(problem("cannot remove the last directory"))?;
        before.lay_out(&data)?;
        fs::write(&ring_path, ring).map_err(problem("cannot write the ring"))?;
        let paths = files_with(&data.join("log"), "seg");
        paths[left..].iter().try_for_each(fs::remove_file).map_err(problem("cannot remove a segment"))?;
        let step = format!("--seed {seed}, {name} ring, {left} of {segments} segments");
        let prediction = verify(&data)?;
        let is_right = prediction.judgement() == expected && prediction.is_whole() == (expected == "clean");
        ensure(is_right, || format!("{step}: expected {expected}: {}", prediction.text))?;
        if let Some(wrong) = bench.run(MEMBER, &mut random, None)?.wrong {
            return Err(Problem(format!("{step}: {wrong}")));
        }
    }
    Ok(Completion::Completed)
}

/// A directory whose log ends before its snapshot, like that of a node which has just fetched one.
fn lagging_node_with_snapshot(folder: &Path) -> Result<Template, Problem> {
    // Trials start a copy of one directory elsewhere, without further drives or key files.
    let mut setup = Setup { nodes: MEMBER.nodes, drives: 1, makes_keys: false, ..Setup::shaped(HELIO) };
    setup.parent = Some(folder.to_owned());
    let mut cluster = Cluster::start(setup)?;
    let data = cluster.data_path(MEMBER.node);
    let commit = |cluster: &Cluster, count| probes::commit(&cluster.options(Routing::Any, TIMEOUT), count, TIMEOUT);
    while files_with(&data.join("log"), "seg").len() < 3 {
        commit(&cluster, 100)?;
    }
    let last = cluster.status(MEMBER.node)?.last;
    cluster.stop(MEMBER.node)?;
    let old = Template::capture(MEMBER, &data)?;
    cluster.start_node(MEMBER.node)?;
    cluster.wait_ready(TIMEOUT)?;
    // It may have written a few more entries before it stopped.
    while cluster.status(MEMBER.node)?.snapshot_index.0 <= last.0 + 100 {
        commit(&cluster, 100)?;
    }
    cluster.stop_all()?;
    let mut both = Template::capture(MEMBER, &data)?;
    both.files.retain(|file| !file.path.starts_with("log"));
    both.files.extend(old.files.into_iter().filter(|file| file.path.starts_with("log")));
    Ok(both)
}
