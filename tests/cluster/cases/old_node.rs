//! The inspector on a node whose first segments are long gone, with four cores and a further drive.

mod damages;

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use cluster::files::change_byte;
use cluster::{Cluster, Ledger, Setup};
use heliograph::Routing;
use serde_json::Value;

use crate::setup::{HELIO, Ran, TIMEOUT, hand_over, register, run, send, settle, shaped};

const GUIDE: &str = include_str!("../../../docs/operate/inspecting.md");
/// Enough for every core to have one.
const INBOXES: usize = 16;

struct OldNode {
    cluster: Cluster,
    ledger: Ledger,
    /// The last image. It is in the log, and its session began before that.
    image: String,
}

impl OldNode {
    /// It is the folder `node1` of its cluster, with the drive `node1-drive2`.
    fn start() -> OldNode {
        let cluster = Cluster::start(Setup { nodes: 1, cores: 4, drives: 2, ..shaped() }).unwrap();
        let inboxes = Vec::from_iter((1..INBOXES).map(|number| format!("line{number}")).chain(["gallery".to_owned()]));
        for name in inboxes.iter() {
            register(&cluster, &[name]);
        }
        let mut ledger = Ledger::new();
        let sender = cluster.camera(Routing::Any);
        for round in 0..4 {
            for inbox in &inboxes {
                let length = if inbox == "gallery" { 2_200_000 } else { 30_000 };
                send(&sender, &mut ledger, &format!("{inbox}-{round}.png"), &[inbox], length);
            }
            cluster::probes::commit(&cluster.options(Routing::Any, TIMEOUT), 1000, TIMEOUT).unwrap();
        }
        let image = send(&sender, &mut ledger, "cat.png", &["gallery"], 5000).image.to_string();
        drop(sender);
        assert!(!cluster.data_path(1).join("log/0000000000000001.seg").exists());
        OldNode { cluster, ledger, image }
    }

    /// Stops the node, and copies it to `backup/node` and `backup/disk2`.
    fn back_up(&mut self) {
        self.cluster.until_status(1, "no snapshot is being made", |status| !status.snapshot_under_way);
        self.cluster.stop(1).unwrap();
        self.shell("mkdir backup; cp -a node1 backup/node; cp -a node1-drive2 backup/disk2").ok();
    }

    fn shell(&self, script: &str) -> Ran {
        let mut command = self.cluster.client_command("sh");
        command.args(["-ec", &format!("PATH=$0:$PATH; {script}")]).arg(Path::new(HELIO).parent().unwrap());
        run(command.current_dir(self.cluster.folder()))
    }

    fn json(&self, script: &str) -> Value {
        self.shell(script).stdout.lines().collect::<String>().parse().unwrap()
    }

    /// Changes a byte of the last image, in the directory itself or in its backup.
    fn spoil_image(&self, in_backup: bool) {
        let traced = self.json(&format!("helio trace {} --data node1 --json", self.image));
        let chunk = &traced["directories"][0]["cores"][0]["chunks"][0];
        let mut file = chunk["file"].as_str().unwrap().to_owned();
        if in_backup {
            file = file.replace("node1-drive2", "backup/disk2").replace("node1", "backup/node");
        }
        change_byte(&self.cluster.folder().join(file), chunk["offset"].as_u64().unwrap(), |byte| !byte);
    }
}

#[test]
fn examples_of_the_guide_hold_for_an_old_node() {
    let mut node = OldNode::start();
    node.back_up();
    // A part of each example, its exit code, and parts of what it prints.
    let mut expected = vec![
        ("grep cat.png", 0, vec!["ready ", "\"cat.png\" 5000 bytes"]),
        ("trace", 0, vec!["camera", "ready for gallery", "all 5,000 bytes"]),
        ("dump node-1", 0, vec!["\"cat.png\"", " is \"gallery\""]),
        ("stat node-1", 0, vec!["ready ", " 0 bad"]),
        ("verify node-1", 0, vec!["65 images", "none missing", "clean: "]),
        ("--images", 0, vec!["drive backup/disk2\n", "all read and intact"]),
        ("printf oops", 0, vec!["bad: ", "warning: damaged/log/"]),
        ("verify damaged", 0, vec!["damaged at ", "a snapshot has it"]),
        ("snapshot inspect", 0, vec!["whole; ", "16 clients"]),
    ]
    .into_iter();
    for block in GUIDE.split("```").skip(1).step_by(2).filter(|block| block.starts_with(['\n', 's'])) {
        let (part, code, texts) = expected.next().expect(block);
        assert!(block.contains(part), "{block}");
        let script = block.trim_start_matches("sh").replace(" node-2 node-3", "").replace("node-1", "node1");
        let ran = node.shell(&script.replace("s15.1", &node.image));
        assert!(ran.code == code && texts.iter().all(|text| ran.said().contains(text)), "{block}{}", ran.said());
    }
    assert_eq!(expected.next(), None);
    assert!(node.shell("helio log dump node1 --client camera").ok().stdout.contains("cat.png"));

    // The live drive does not pass for that of the backup.
    node.shell("helio log verify backup/node --images").fails(2, "--drive");
    node.shell("helio log verify backup/node --drive mistyped").fails(10, "check the path");
    let trace = format!("helio trace {} --data backup/node", node.image);
    assert!(node.shell(&trace).ok().stderr.contains("--drive"));
    assert!(!node.shell(&format!("{trace} --drive backup/disk2")).ok().said().contains("node1-drive2"));
    node.spoil_image(true);
    node.shell("helio log verify backup/node --drive backup/disk2").ok();
    let ran = node.shell("helio log verify backup/node --drive backup/disk2 --images").fails(16, "incomplete");
    assert!(
        ran.stdout.contains(&format!("1 missing or damaged: {}", node.image)) && ran.stdout.contains(".chk: "),
        "{ran:?}"
    );
    // Without the inventory, the log still knows.
    node.shell("rm -r backup/node/inventory/core-* backup/*/core-*/*.chk").ok();
    let ran = node.shell("helio log verify backup/node --drive backup/disk2").fails(16, "incomplete");
    assert!(ran.stdout.contains("65 missing"), "{ran:?}");
    node.cluster.bring_up(1, &[]);
    node.shell("helio log verify backup/node --drive node1-drive2 --images").fails(2, "a running node uses this drive");
    node.shell("helio log verify backup/node").fails(2, "a running node uses this drive");
}

#[test]
fn writes_of_a_running_node_raise_no_alarm_and_damage_does() {
    let mut node = OldNode::start();
    let is_over = AtomicBool::new(false);
    let script =
        format!("helio log verify node1 --images; helio log stat node1; helio trace {} --data node1", node.image);
    let looks = thread::scope(|scope| {
        let sender = node.cluster.camera(Routing::Any);
        let is_over = &is_over;
        scope.spawn(move || {
            let mut ledger = Ledger::new();
            for number in (0..20_000).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                settle(hand_over(&sender, &mut ledger, &number.to_string(), &["line1"], 500), &mut ledger).unwrap();
            }
        });
        let looks = Vec::from_iter((0..4).map(|_| node.shell(&script)));
        is_over.store(true, Ordering::Relaxed);
        looks
    });
    for ran in looks {
        assert!(
            ran.code == 0 && ran.stdout.contains("is running") && !ran.stderr.contains("warning"),
            "{}",
            ran.said()
        );
    }
    node.cluster.until_status(1, "no snapshot is being made", |status| !status.snapshot_under_way);
    // Paused, so that it repairs nothing.
    node.cluster.process(1).pause().unwrap();
    node.spoil_image(false);
    let report = node.json("helio log verify node1 --images --json");
    assert_eq!(report["images"]["missing"], Value::from_iter([&*node.image]), "{report:#}");
    let last = node.json("helio log dump node1 --json | tail -n 1");
    let segment = format!("node1/log/{:016}.seg", last["segment"].as_u64().unwrap());
    fs::write(node.cluster.folder().join(&segment), vec![7; 1 << 20]).unwrap();
    let ran = node.shell("helio log verify node1");
    assert!(ran.code >= 12 && ran.stdout.contains(&segment), "{}", ran.said());
}
