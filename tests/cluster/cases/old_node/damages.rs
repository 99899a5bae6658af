//! Each kind of file is deleted, cut, zeroed or exchanged. `HELIO_SEED` repeats the choices of a run.
//!
//! A run draws one damage for each kind; `HELIO_FULL=1` tries all four.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};

use cluster::files::files;
use cluster::random::Random;
use proto::ids::ClusterId;
use serde_json::Value;

use super::OldNode;
use crate::setup::{TIMEOUT, is_full, receive_and_check};

const DUMP: &str = "helio log dump node1 --client gallery";
const STAT: &str = "helio log stat node1";
const TRACE: &str = "helio trace IMAGE --data node1";
const INSPECT: &str = "helio snapshot inspect node1";
const VERIFY: &str = "helio log verify node1 --drive node1-drive2 --images --json";

/// How the paths of a kind begin and end, and the commands that read such files.
const KINDS: [(&str, &str, &[&str]); 17] = [
    ("node1/HELIOGRAPH", "", &[VERIFY, DUMP, STAT, TRACE, INSPECT]),
    ("node1/identity", "", &[VERIFY]),
    ("node1/vote", "", &[VERIFY]),
    ("node1/log/", ".seg", &[VERIFY, DUMP, STAT, TRACE]),
    ("node1/log/rounds", "", &[VERIFY, DUMP, STAT, TRACE]),
    ("node1/snapshots/", ".snap", &[VERIFY, DUMP, TRACE, INSPECT]),
    ("node1/snapshots/", ".pages", &[VERIFY, DUMP, TRACE, INSPECT]),
    ("node1/core-", ".chk", &[VERIFY, TRACE]),
    ("node1-drive2/core-", ".chk", &[VERIFY, TRACE]),
    ("node1-drive2/HELIOGRAPH-DRIVE", "", &[VERIFY]),
    ("node1-drive2/GENERATION", "", &[VERIFY]),
    ("node1/inventory/drive-", "", &[VERIFY]),
    ("node1/inventory/core-", "", &[]),
    ("node1/inventory/stamp", "", &[]),
    ("node1/inventory/last-start", "", &[]),
    ("node1/snapshots/ballast", "", &[]),
    ("node1", "LOCK", &[]),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    Delete,
    Cut,
    Zero,
    Exchange,
}

#[test]
fn verify_agrees_with_a_start_and_no_command_is_silent() {
    let seed =
        std::env::var("HELIO_SEED").map_or_else(|_| RandomState::new().hash_one(0), |seed| seed.parse().unwrap());
    let mut random = Random::new(seed, "damages");
    let mut node = OldNode::start();
    node.back_up();
    let root = node.cluster.folder().to_owned();
    let all =
        Vec::from_iter(files(&root).iter().map(|path| path.strip_prefix(&root).unwrap().to_str().unwrap().to_owned()));
    let last = node.json("helio log dump node1 --json | tail -n 1");
    let active = format!("node1/log/{:016}.seg", last["segment"].as_u64().unwrap());
    for (start, end, readers) in KINDS {
        let mut damages = [Damage::Delete, Damage::Cut, Damage::Zero, Damage::Exchange];
        random.shuffle(&mut damages);
        for &damage in &damages[..if is_full() { 4 } else { 1 }] {
            let mut names = Vec::from_iter(all.iter().filter(|name| name.starts_with(start) && name.ends_with(end)));
            random.shuffle(&mut names);
            let name = names[0];
            let what = format!("HELIO_SEED={seed}: {damage:?} {name}");
            println!("{what}");
            node.shell("rm -r node1 node1-drive2; cp -a backup/node node1; cp -a backup/disk2 node1-drive2").ok();
            let others = names.iter().map(|name| root.join(name)).chain([root.join("node1/inventory/original")]);
            damage.apply(&root.join(name), others, &mut random);
            // A node deletes old segments and snapshots itself, so only one that is needed can be missed.
            let is_noticeable = damage != Damage::Delete || *name == active || ![".seg", ".snap"].contains(&end);
            for command in readers.iter().filter(|_| is_noticeable) {
                let ran = node.shell(&command.replace("IMAGE", &node.image));
                let said = if *command == VERIFY { &ran.stdout } else { &ran.stderr };
                assert!(said.contains(name), "{what}: `{command}` is silent: {}", ran.said());
                let may_fail = name.ends_with("HELIOGRAPH") || ![DUMP, STAT].contains(command);
                assert!(ran.code == 0 || may_fail && (10..=16).contains(&ran.code), "{what}: {command}: {ran:?}");
            }
            compare_with_start(&mut node, &what);
        }
    }
}

fn compare_with_start(node: &mut OldNode, what: &str) {
    let ran = node.shell(VERIFY);
    let what = format!("{what}: {}", ran.said());
    let report: Value = ran.stdout.parse().expect(&what);
    let cluster = &mut node.cluster;
    if ran.code == 14 {
        return assert_eq!(cluster.refused_start(1, &[]).code, 5, "{what}");
    }
    cluster.clear_log(1).unwrap();
    cluster.bring_up(1, &[]);
    cluster.until_logged(1, &format!("found {}", report["log"]["next_start"].as_str().unwrap()));
    let log = fs::read_to_string(cluster.log_path(1)).unwrap();
    assert_eq!(log.contains("is absent"), ran.stdout.contains("is absent"), "{what}{log}");
    let missing = report["images"]["missing"].as_array().unwrap().len() as u64;
    if missing == 0 {
        receive_and_check(cluster, &node.ledger, "gallery");
    } else {
        assert_eq!(ran.code, 16, "{what}");
        let key = cluster.administrator();
        let lost = |cluster: &cluster::Cluster| {
            let report =
                heliograph::report_of(&cluster.address(1).client, key.as_ref(), ClusterId::UNKNOWN, TIMEOUT).unwrap();
            report.status.damaged + report.condition.stranded
        };
        cluster.until(&what, lost, |lost| *lost == missing);
    }
    cluster.kill(1).unwrap();
}

impl Damage {
    fn apply(self, path: &Path, mut others: impl Iterator<Item = PathBuf>, random: &mut Random) {
        let file = File::options().write(true).open(path).unwrap();
        let length = file.metadata().unwrap().len();
        let damaged = match self {
            Damage::Delete => fs::remove_file(path),
            // Of a marker, the last line is only where its drive was.
            Damage::Cut => file.set_len(random.between(0, length / 3)),
            Damage::Zero => file.set_len(0).and_then(|()| file.set_len(length)),
            Damage::Exchange => {
                let bytes = fs::read(path).unwrap();
                let other = others.find(|other| fs::read(other).unwrap() != bytes).unwrap();
                rustix::fs::renameat_with(
                    rustix::fs::CWD,
                    path,
                    rustix::fs::CWD,
                    other,
                    rustix::fs::RenameFlags::EXCHANGE,
                )
                .map_err(Into::into)
            }
        };
        damaged.unwrap();
    }
}
