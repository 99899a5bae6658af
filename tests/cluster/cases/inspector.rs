//! The inspector reads nodes' directories from outside: chosen entries of a log, a log while it grows, an image's history.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use cluster::files::files;
use cluster::wait::until;
use cluster::{Cluster, Ledger, NodeProcess, Problem, json_lines};
use heliograph::{Receipt, Routing, Sender};
use proto::codec::decode_record;
use proto::ids::ImageId;
use proto::record::RecordBody;
use serde_json::{Value, json};

use crate::setup::{HELIO, TIMEOUT, cluster, helio, receive_and_check, register, send, three_nodes, wait_settled};

/// Images sent in each round while the log is followed.
const IMAGES: usize = 20;

/// Segment and offset of each entry.
fn places(text: &str) -> Vec<(u64, u64)> {
    let place = |entry: &Value| (entry["segment"].as_u64().unwrap(), entry["offset"].as_u64().unwrap());
    json_lines(text).iter().map(place).collect()
}

/// The images in a dump of Ready records.
fn images(text: &str) -> BTreeSet<String> {
    json_lines(text).iter().map(|entry| entry["record"]["body"]["image"].as_str().unwrap().to_owned()).collect()
}

fn data(cluster: &Cluster, number: u64) -> String {
    cluster.data_path(number).to_str().unwrap().to_owned()
}

/// Entries of a dump of node 1 with these filters.
fn dump(cluster: &Cluster, filters: &[&str]) -> Vec<Value> {
    let data = data(cluster, 1);
    json_lines(&helio("", &[&["log", "dump", &data, "--json"], filters].concat()).ok().stdout)
}

/// Checks that a command line is refused with a text that contains `part`.
fn is_usage_error(arguments: &[&str], part: &str) {
    let ran = helio("", arguments);
    assert!(ran.code == 2 && ran.stderr.contains(part), "expected {part:?}: {ran:?}");
}

#[test]
fn a_dump_shows_what_was_asked_for() {
    let mut cluster = cluster();
    register(&cluster, &["gallery", "archive"]);
    let mut ledger = Ledger::new();
    let sender = cluster.camera(Routing::Home);
    let first = send(&sender, &mut ledger, "first.png", &["gallery"], 5000);
    let second = send(&sender, &mut ledger, "second.png", &["archive"], 5000);
    wait_settled(&mut cluster);
    let all = dump(&cluster, &[]);
    let mistyped = helio("", &["log", "dump", &data(&cluster, 1), "--client", "galery"]).ok();
    assert!(mistyped.stdout.is_empty() && mistyped.stderr.contains("no entry matches"), "{mistyped:?}");
    let ready = dump(&cluster, &["--kind", "ready"]);
    assert_eq!(ready.len(), 2, "{all:#?}");
    let image = first.image.to_string();
    let of_image = dump(&cluster, &["--image", &image]);
    assert_eq!((of_image.len(), &of_image[0]["record"]["body"]["name"]), (1, &Value::from("first.png")));
    let at = second.index.0.to_string();
    assert_eq!(dump(&cluster, &["--index", &at]).len(), 1);
    let since = format!("{at}..");
    assert!(dump(&cluster, &["--index", &since]).iter().all(|entry| entry["index"].as_u64() >= Some(second.index.0)));
    // `--since` includes the moment that it names.
    let moment = ready[1]["record"]["time_ms"].to_string();
    assert!(dump(&cluster, &["--kind", "ready", "--since", &moment]).contains(&ready[1]));
    let names = |client: &str| -> Vec<String> {
        let ready = dump(&cluster, &["--kind", "ready", "--client", client]);
        ready.iter().map(|entry| entry["record"]["body"]["name"].as_str().unwrap().to_owned()).collect()
    };
    assert_eq!(names("gallery"), ["first.png"]);
    assert_eq!(names("camera"), ["first.png", "second.png"]);
    assert_eq!(names("nobody"), [""; 0]);
    let path = data(&cluster, 1);
    is_usage_error(&["log", "dump", &path, "--since", "noon"], "'2h ago'");
    is_usage_error(&["log", "dump", &path, "--index", "9..3"], "ends before it begins");
    cluster.check_alive().unwrap();
}

/// `helio log dump --follow` of a node's directory, with its output in a file. Ends when it is dropped.
struct Following {
    process: NodeProcess,
    out: std::path::PathBuf,
}

impl Following {
    fn start(data: &str, out: &Path, arguments: &[&str]) -> Following {
        let mut command = cluster::command(HELIO);
        command.args(["log", "dump", data, "--follow", "--json"]).args(arguments);
        Following { process: NodeProcess::start(&mut command, out).unwrap(), out: out.to_owned() }
    }

    /// The complete lines shown so far.
    fn shown(&self) -> String {
        let text = fs::read_to_string(&self.out).unwrap();
        text[..text.rfind('\n').map_or(0, |end| end + 1)].to_owned()
    }

    /// SIGINT; returns the exit code and everything shown.
    fn interrupt(mut self) -> (i32, String) {
        self.process.interrupt().unwrap();
        let status = self.process.wait(TIMEOUT).unwrap().expect("it ends");
        (status.code().unwrap_or(-1), fs::read_to_string(&self.out).unwrap())
    }
}

#[test]
fn a_followed_log_shows_each_entry_once_across_segments_and_restarts() {
    let mut cluster = three_nodes();
    register(&cluster, &["gallery", "archive"]);
    let mut ledger = Ledger::new();
    let sender = Sender::connect(cluster.options(Routing::Home, TIMEOUT), "scanner").unwrap();
    let kept = send(&sender, &mut ledger, "kept.png", &["archive"], 70_000);
    drop(sender);
    let followed: Vec<(u64, Following)> = cluster
        .numbers()
        .into_iter()
        .map(|number| {
            let out = cluster.folder().join(format!("followed{number}"));
            (number, Following::start(&data(&cluster, number), &out, &[]))
        })
        .collect();
    let ready = Following::start(&data(&cluster, 2), &cluster.folder().join("ready"), &["--kind", "ready"]);
    for round in 0..3 {
        let sender = cluster.camera(Routing::Any);
        for image in 0..IMAGES {
            send(&sender, &mut ledger, &format!("image-{round}-{image}"), &["gallery"], 700);
        }
        drop(sender);
        until("the images are followed", || images(&ready.shown()).len() >= (round + 1) * IMAGES);
        // Fills more than a segment, in steps smaller than the log that is kept: one step late, a reader misses nothing.
        for _ in 0..4 {
            cluster::probes::commit(&cluster.options(Routing::Any, TIMEOUT), 300, TIMEOUT).unwrap();
            wait_settled(&mut cluster);
            for (number, following) in &followed {
                let upto = cluster.status(*number).unwrap().committed.0;
                until(&format!("node {number} is followed up to {upto}"), || last_index(&following.shown()) >= upto);
            }
        }
        if round == 1 {
            // Node 1 is killed, and cuts off a torn round if it was writing one.
            cluster.kill(1).unwrap();
            cluster.bring_up(1, &[]);
        }
    }
    let sender = cluster.camera(Routing::Any);
    let late = send(&sender, &mut ledger, "image-late", &["gallery"], 700).image;
    drop(sender);
    receive_and_check(&cluster, &ledger, "gallery");
    wait_settled(&mut cluster);
    // An idle cluster writes nothing more: the output must end exactly like a dump of the stopped node.
    for (number, status) in cluster.stop_all().unwrap() {
        assert!(status.success(), "node {number}: {status}");
    }
    for (number, following) in followed {
        let dumped = helio("", &["log", "dump", &data(&cluster, number), "--json"]).ok().stdout;
        let segments = places(&dumped).last().unwrap().0;
        assert!(segments >= 3, "only {segments} segments were filled");
        let last = dumped.lines().last().unwrap();
        until(&format!("node {number} is followed to its end"), || following.shown().lines().last() == Some(last));
        let (code, shown) = following.interrupt();
        assert_eq!(code, 0, "{shown}");
        // Segments that snapshots cover were recycled meanwhile.
        assert!(shown.ends_with(&dumped), "node {number}: shown\n{shown}\ndumped\n{dumped}");
        let places = places(&shown);
        let entries = json_lines(&shown);
        assert!(places.is_sorted_by(|one, next| one < next), "node {number}: {places:?}");
        let indexes: Vec<u64> = entries.iter().map(|entry| entry["index"].as_u64().unwrap()).collect();
        assert!(indexes[0] == 1 && indexes.windows(2).all(|pair| pair[1] <= pair[0] + 1), "node {number}: {indexes:?}");
    }
    // A notice that is repeated while its record is under way makes a second record, which changes nothing.
    let count = 3 * IMAGES + 2;
    until("the images are followed", || images(&ready.shown()).len() >= count);
    let (code, shown) = ready.interrupt();
    assert_eq!((code, images(&shown).len()), (0, count), "{shown}");
    assert!(json_lines(&shown).iter().all(|entry| entry["kind"] == "ready"), "{shown}");
    a_log_whose_begin_is_gone_is_told_with_a_snapshot(&cluster, late, &kept);
}

/// Index of the last entry of a dump; 0 if there is none.
fn last_index(dump: &str) -> u64 {
    dump.lines().last().map_or(0, |line| json_lines(line)[0]["index"].as_u64().unwrap())
}

/// `late` was received, and its record is in the log; `kept` was not, and its record is in a snapshot only.
fn a_log_whose_begin_is_gone_is_told_with_a_snapshot(cluster: &Cluster, late: ImageId, kept: &Receipt) {
    let all: Vec<String> = cluster.numbers().into_iter().map(|number| data(cluster, number)).collect();
    let ran = helio("", &["log", "dump", &all[0], "--client", "gallery", "--kind", "ready"]).ok();
    assert!(ran.stdout.contains("image-late") && ran.stdout.contains(" is \"gallery\""), "{ran:?}");
    let traced = trace(&late.to_string(), &all);
    let note = traced["notes"][0].as_str().unwrap();
    // Which of them it is depends on when the last snapshots were made.
    let reasons = ["what happened before is not in the log", "a snapshot covers them"];
    assert!(note.starts_with("entries below ") && reasons.iter().any(|reason| note.ends_with(reason)), "{traced:#}");
    assert_eq!(events(&traced, "freed").len(), 1, "{traced:#}");

    let traced = trace(&kept.image.to_string(), &all);
    let snapshot = events(&traced, "snapshot")[0];
    assert!(events(&traced, "ready").is_empty(), "{traced:#}");
    let waiting = &snapshot["waiting"][0];
    assert_eq!((&waiting["ready"], waiting["holders"].as_array().unwrap().len()), (&kept.index.0.into(), 2));
    let receiver = &waiting["receivers"][0];
    assert_eq!((&receiver["name"], &receiver["seq"]), (&"archive".into(), &1.into()), "{traced:#}");
    assert_eq!(
        (&traced["name"], &traced["bytes"], &traced["sender"]),
        (&"kept.png".into(), &70_000.into(), &"scanner".into())
    );
    for directory in traced["directories"].as_array().unwrap() {
        assert!(!directory["lacks"].to_string().contains("as holder"), "{traced:#}");
    }
    // Bad snapshots are reported, and without them nothing is known of the record.
    for number in cluster.numbers() {
        for snapshot in fs::read_dir(cluster.data_path(number).join("snapshots")).unwrap() {
            let file = File::options().write(true).open(snapshot.unwrap().path()).unwrap();
            file.write_all_at(&[0xee; 40], 700).unwrap();
        }
    }
    let traced = trace(&kept.image.to_string(), &all);
    assert!(events(&traced, "snapshot").is_empty(), "{traced:#}");
    assert!(traced["directories"][0]["lacks"].to_string().contains("snapshot"), "{traced:#}");
}

#[test]
fn following_ends_when_nobody_reads_it_any_more() {
    let cluster = cluster();
    let mut command = cluster::command(HELIO);
    command.args(["log", "dump", &data(&cluster, 1), "--follow"]).stdout(Stdio::piped());
    let mut child: Child = command.spawn().unwrap();
    drop(child.stdout.take());
    let mut code = None;
    until("it ends", || {
        code = child.try_wait().unwrap();
        code.is_some()
    });
    assert!(code.unwrap().success(), "{code:?}");
    // A single segment cannot be followed: it has no next one.
    let segment = cluster.data_path(1).join("log").join("0000000000000001.seg");
    helio("", &["log", "dump", segment.to_str().unwrap(), "--follow"]).fails(2, "name the data directory");
    let absent = cluster.folder().join("absent");
    helio("", &["log", "dump", absent.to_str().unwrap(), "--follow"]).fails(10, "does not exist");
}

/// The JSON of `helio trace` over these directories.
fn trace(image: &str, data: &[String]) -> Value {
    let data: Vec<&str> = data.iter().map(String::as_str).collect();
    let ran = helio("", &[&["trace", image, "--json", "--data"], &data[..]].concat()).ok();
    serde_json::from_str(&ran.stdout).unwrap()
}

/// The events of a trace, of one kind.
fn events<'a>(trace: &'a Value, kind: &str) -> Vec<&'a Value> {
    trace["events"].as_array().unwrap().iter().filter(|event| event["event"] == kind).collect()
}

#[test]
fn an_image_is_traced_from_its_session_to_its_end() {
    let mut cluster = three_nodes();
    cluster.stop_retaining().unwrap();
    register(&cluster, &["gallery", "archive"]);
    let mut ledger = Ledger::new();
    let sender = cluster.camera(Routing::Home);
    send(&sender, &mut ledger, "before.png", &["gallery"], 5000);
    let length = (2 << 20) + 17;
    let receipt = send(&sender, &mut ledger, "cat.png", &["gallery"], length);
    let image = receipt.image.to_string();
    let all: Vec<String> = cluster.numbers().into_iter().map(|number| data(&cluster, number)).collect();
    wait_settled(&mut cluster);

    // While the nodes run: accepted, not yet received, and its holders have all bytes. Nodes add records of their own at any time, also
    // between the readings of two logs.
    let equal_logs = |_: &mut Cluster| {
        let traced = trace(&image, &all);
        let is_equal = (1..all.len()).all(|at| traced["directories"][at]["last"] == traced["directories"][0]["last"]);
        if is_equal { Ok(traced) } else { Err(Problem(format!("{traced:#}"))) }
    };
    let traced = cluster.wait_for("logs of one length", TIMEOUT, equal_logs).unwrap();
    assert_eq!(
        (&traced["found"], &traced["name"], &traced["sender"]),
        (&true.into(), &"cat.png".into(), &"camera".into())
    );
    assert_eq!(events(&traced, "session")[0]["index"], receipt.image.session.0, "{traced:#}");
    let ready = events(&traced, "ready")[0];
    assert_eq!((&ready["index"], &ready["receivers"][0]["name"]), (&receipt.index.0.into(), &"gallery".into()));
    assert_eq!(ready["receivers"][0]["seq"], 2, "{traced:#}");
    assert!(events(&traced, "acked").is_empty() && events(&traced, "freed").is_empty(), "{traced:#}");
    for holder in &receipt.holders {
        let node = holder.address.node.0;
        let directory = &traced["directories"][node as usize - 1];
        assert_eq!((&directory["node"], &directory["lacks"]), (&node.into(), &Value::Array(Vec::new())), "{traced:#}");
        assert_eq!(directory["cores"][0]["bytes"], length, "{traced:#}");
        assert!(chunks_by_dd(&directory["cores"][0]["chunks"]) == *ledger.sent()[1].bytes, "{traced:#}");
    }
    let holders = BTreeSet::from_iter(receipt.holders.iter().map(|holder| holder.address.node.0));
    assert_eq!(json_lines(&cluster.helio(&format!("where {image} --json")).ok().stdout)[0]["holders"], json!(holders));
    let names = Vec::from_iter(holders.iter().map(|node| format!("n{node}"))).join(" ");
    let said = cluster.helio(&format!("where {image}")).ok().stdout;
    assert!(said.contains(&format!("\n  stored on {names}\n")), "{said}");

    receive_and_check(&cluster, &ledger, "gallery");
    // The cluster writes another record, which shows that the acknowledgement is committed.
    send(&sender, &mut ledger, "after.png", &["archive"], 700);
    wait_settled(&mut cluster);
    cluster.stop_all().unwrap();
    let traced = trace(&image, &all);
    let acked = events(&traced, "acked");
    let freed = events(&traced, "freed");
    assert_eq!((acked.len(), freed.len()), (1, 1), "{traced:#}");
    assert_eq!((&acked[0]["receiver"]["name"], acked[0]["upto"].as_u64() >= Some(2)), (&"gallery".into(), true));
    assert_eq!((&freed[0]["ready"], &acked[0]["committed"]), (&receipt.index.0.into(), &true.into()), "{traced:#}");
    let text = helio("", &["trace", &image, "--data", &all[0]]).ok().stdout;
    assert!(text.contains("gallery") && text.contains("freed") && text.contains("ready for"), "{text}");
    a_damaged_log_says_what_it_lacks(&cluster, &image, receipt.index.0, &all);
    let unknown = format!("{}.77", receipt.image.session);
    let folder = cluster.folder().to_str().unwrap().to_owned();
    helio("", &["trace", &unknown, "--data", &all[0], &all[1]]).fails(15, "check the id");
    is_usage_error(&["trace", "cat.png", "--data", &all[0]], "s4.1");
    helio("", &["trace", &image, "--data", &folder]).fails(10, "name one, or a copy");
}

/// The bytes at the places that a trace gives for these chunks.
fn chunks_by_dd(chunks: &Value) -> Vec<u8> {
    let read = |chunk: &Value| dd(&chunk["file"], chunk["offset"].as_u64().unwrap(), &chunk["bytes"]);
    chunks.as_array().unwrap().iter().flat_map(read).collect()
}

/// Reads a part of a file as the manual does.
fn dd(file: &Value, offset: u64, bytes: &Value) -> Vec<u8> {
    let place = [format!("if={}", file.as_str().unwrap()), format!("skip={offset}"), format!("count={bytes}")];
    let output = Command::new("dd").args(place).arg("iflag=skip_bytes,count_bytes").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

/// Overwrites the record in the log of node 1: the trace takes it from the others, and says what node 1 lacks.
fn a_damaged_log_says_what_it_lacks(cluster: &Cluster, image: &str, index: u64, all: &[String]) {
    let at = &dump(cluster, &["--index", &index.to_string()])[0];
    let segment = format!("{:016}.seg", at["segment"].as_u64().unwrap());
    let path = cluster.data_path(1).join("log").join(segment);
    let file = File::options().write(true).open(path).unwrap();
    file.write_all_at(&[0xee; 40], at["offset"].as_u64().unwrap()).unwrap();
    let traced = trace(image, all);
    let nodes: Vec<u64> =
        events(&traced, "ready")[0]["nodes"].as_array().unwrap().iter().filter_map(Value::as_u64).collect();
    assert_eq!(nodes, [2, 3], "{traced:#}");
    assert_eq!(events(&traced, "freed").len(), 1, "{traced:#}");
    let lacks = traced["directories"][0]["lacks"].to_string();
    assert!(lacks.contains("damaged at segment") && lacks.contains(&format!("lacks entries {index},")), "{lacks}");
    // Its chunks may still be there: freeing them writes nothing.
    let alone = helio("", &["trace", image, "--data", &all[0]]).stdout;
    assert!(alone.contains(&format!("entry {index} is in none of the logs")), "{alone}");
    let shown = dump(cluster, &["--index", "1"]);
    assert!(shown.iter().any(|entry| entry["bad"].is_string()), "damage is always shown: {shown:?}");
}

#[test]
fn log_commands_take_the_same_paths_and_times_and_print_offsets_for_dd() {
    let mut cluster = cluster();
    register(&cluster, &["gallery"]);
    let image = send(&cluster.camera(Routing::Home), &mut Ledger::new(), "cat.png", &["gallery"], 5000).image;
    wait_settled(&mut cluster);
    cluster.stop_all().unwrap();
    let data = data(&cluster, 1);
    let log = format!("{data}/log");
    let all = Vec::from_iter(files(Path::new(&log)).iter().map(|path| path.to_str().unwrap().to_owned()));
    let all = Vec::from_iter(all.iter().map(String::as_str));
    let segments = Vec::from_iter(all.iter().copied().filter(|path| path.ends_with(".seg")));
    assert!(segments.len() > 1 && all.len() > segments.len(), "{all:?}");
    let image = image.to_string();
    for command in
        [&["log", "dump"][..], &["log", "stat"], &["log", "verify"], &["log", "repair"], &["trace", &image, "--data"]]
    {
        let run = |paths: &[&str]| helio("", &[command, paths].concat()).ok().stdout;
        let expected = run(&[&data]);
        for paths in [&[log.as_str()][..], &segments, &all] {
            assert_eq!(run(paths), expected, "{command:?} {paths:?}");
        }
    }
    let copy = cluster.folder().join("copy.seg");
    let first = format!("{log}/0000000000000001.seg");
    fs::copy(&first, &copy).unwrap();
    let copy = copy.to_str().unwrap();
    for command in ["dump", "stat", "verify", "repair"] {
        helio("", &["log", command, &first]).ok();
        is_usage_error(&["log", command, &first, copy], "name one directory");
        helio("", &["log", command, &first, &format!("{log}/absent.seg")]).fails(10, "does not exist");
    }
    helio("", &["log", "repair", copy, "--yes"]).fails(10, "name the data directory");

    assert_eq!(dump(&cluster, &["--since", "2h ago", "--kind", "register"]).len(), 1);
    assert!(dump(&cluster, &["--until", "yesterday 23:00"]).is_empty());
    is_usage_error(&["log", "dump", &data, "--since", "1h ago", "--until", "2h ago"], "swap them");

    // An entry has a header of 64 bytes before its record.
    let entry = &dump(&cluster, &["--kind", "register"])[0];
    let offset = entry["offset"].as_u64().unwrap();
    let record = dd(&entry["file"], offset + 64, &entry["payload_bytes"]);
    assert!(matches!(decode_record(&record).unwrap().body, RecordBody::Register { name, .. } if name == "gallery"));
    let text = helio("", &["log", "dump", &data, "--kind", "register"]).ok().stdout;
    assert!(text.starts_with(&format!("{first}: ")) && text.contains(&format!(" {offset}  term")), "{text}");
    File::options().write(true).open(&first).unwrap().write_all_at(b"oops", offset).unwrap();
    let text = helio("", &["log", "verify", &log]).stdout;
    assert!(text.contains(&format!("damaged at {first} offset {offset}: ")), "{text}");
    let report: Value = helio("", &["log", "verify", &log, "--json"]).stdout.parse().unwrap();
    let segment = &report["segments"][0];
    assert_eq!(dd(&segment["file"], segment["damaged"][0]["offset"].as_u64().unwrap(), &json!(4)), b"oops");
    let bad = dump(&cluster, &[]).into_iter().find(|entry| entry["bad"].is_string()).unwrap();
    assert_eq!(dd(&bad["file"], bad["offset"].as_u64().unwrap(), &json!(4)), b"oops");
}

#[test]
fn inspecting_does_not_change_a_directory() {
    let mut cluster = cluster();
    register(&cluster, &["gallery"]);
    let mut ledger = Ledger::new();
    let sender = cluster.camera(Routing::Home);
    let receipt = send(&sender, &mut ledger, "cat.png", &["gallery"], 5000);
    drop(sender);
    cluster.stop_all().unwrap();
    let data = data(&cluster, 1);
    let before = snapshot(Path::new(&data));
    helio("", &["log", "dump", &data, "--client", "gallery"]).ok();
    helio("", &["trace", &receipt.image.to_string(), "--data", &data]).ok();
    let following = Following::start(&data, &cluster.folder().join("followed"), &[]);
    until("something is shown", || !following.shown().is_empty());
    assert_eq!(following.interrupt().0, 0);
    assert!(snapshot(Path::new(&data)) == before, "something changed");
}

/// Every file below `folder` with its bytes and when it was changed.
fn snapshot(folder: &Path) -> Vec<(std::path::PathBuf, std::time::SystemTime, Vec<u8>)> {
    let read = |path: &Path| (path.to_owned(), path.metadata().unwrap().modified().unwrap(), fs::read(path).unwrap());
    files(folder).iter().map(|path| read(path)).collect()
}
