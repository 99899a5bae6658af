//! `helio send --watch`. Real writers, FUSE and power cuts are among the process faults.

mod evidence;
mod library;
mod renames;

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::{Duration, Instant, UNIX_EPOCH};

use cluster::wait::soon;
use cluster::{Cluster, NodeProcess};

use crate::setup::{Ran, TIMEOUT, cluster_with, register, run};

pub struct Fixture(pub Cluster);

impl Fixture {
    pub fn new(settings: &[&str]) -> Fixture {
        let fixture = Fixture(cluster_with(settings));
        register(&fixture.0, &["archive"]);
        fs::create_dir(fixture.path("in")).unwrap();
        fixture
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.folder().join(name)
    }

    pub fn command(&self, words: &str) -> std::process::Command {
        self.0.helio_command(words.split_whitespace())
    }

    pub fn helio(&self, words: &str) -> Ran {
        run(self.command(words))
    }

    pub fn watch(&self, more: &str) -> NodeProcess {
        let words = format!("send in --watch --to archive --journal journal --settle 100ms --scan-every 200ms {more}");
        // The figures of an earlier watcher must not count.
        let _ = fs::remove_file(self.path("journal/metrics.prom"));
        NodeProcess::start(&mut self.command(&words), &self.path("watcher.txt")).unwrap()
    }

    /// Writes a file with the time `second`.
    pub fn write(&self, name: &str, text: &str, second: u64) {
        let path = self.path("in").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        let mut file = File::create(path).unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(second)).unwrap();
    }

    pub fn said(&self) -> String {
        fs::read_to_string(self.path("watcher.txt")).unwrap()
    }

    pub fn until(&mut self, what: &str, is_so: impl Fn(&Fixture) -> bool) {
        assert!(soon(|| is_so(self)), "waited in vain: {what}\n{}", self.said());
    }

    pub fn until_said(&mut self, text: &str) {
        self.until(text, |fixture| fixture.said().contains(text));
    }

    fn metric(&self, name: &str) -> Option<f64> {
        let text = fs::read_to_string(self.path("journal/metrics.prom")).ok()?;
        text.lines()
            .find(|line| line.starts_with(&format!("heliograph_watch_{name}{{")))?
            .rsplit(' ')
            .next()?
            .parse()
            .ok()
    }

    pub fn until_metric(&mut self, name: &str, value: u32) {
        self.until(&format!("{name} is {value}"), |fixture| fixture.metric(name) == Some(value.into()));
    }

    /// Until whole scans have begun and ended, and nothing is left to do.
    fn until_idle(&mut self) {
        let scans = self.metric("scans_total").unwrap_or(0.0);
        self.until("the watcher is idle", |fixture| {
            fixture.metric("scans_total") > Some(scans + 4.0) && fixture.metric("backlog_files") == Some(0.0)
        });
    }

    /// What has arrived since the last call, in order, as `PATH=TEXT`.
    fn arrived(&self) -> Vec<String> {
        let lines = self.helio("inbox archive --out out --json").ok().stdout;
        let text_of = |line: &str| {
            let line: serde_json::Value = serde_json::from_str(line).unwrap();
            let text = fs::read_to_string(self.path(line["path"].as_str().unwrap())).unwrap();
            format!("{}={text}", line["relative_path"].as_str().unwrap())
        };
        lines.lines().map(text_of).collect()
    }

    pub fn left(&self, folder: &str) -> Vec<String> {
        let mut names: Vec<_> = fs::read_dir(self.path(folder))
            .unwrap()
            .map(|entry| entry.unwrap().file_name().display().to_string())
            .collect();
        names.sort();
        names
    }
}

pub fn end(mut watcher: NodeProcess) {
    watcher.terminate().unwrap();
    assert_eq!(watcher.wait(TIMEOUT).unwrap().and_then(|status| status.code()), Some(0));
}

#[test]
fn file_that_stays_is_sent_once_and_a_new_one_under_its_name_is_sent_too() {
    let mut fixture = Fixture::new(&[]);
    for (second, name) in (1..).zip(["z.jpg", "b/c.JPG", "a.jpg", ".hidden.jpg", "d.jpg.part", "e.txt", "skip/f.jpg"]) {
        fixture.write(name, "one", second);
    }
    std::os::unix::fs::symlink("a.jpg", fixture.path("in/link.jpg")).unwrap();
    std::thread::sleep(Duration::from_millis(150));
    let flags = "-r --include *.jpg --include *.part --exclude skip";
    let watcher = fixture.watch(flags);
    fixture.until_idle();
    assert_eq!(fixture.arrived(), ["z.jpg=one", "b/c.JPG=one", "a.jpg=one"]);
    assert_eq!(fixture.said().matches("link.jpg: left out").count(), 1);
    fixture.helio("send in --watch --to archive --journal journal").fails(5, "another process");
    watcher.kill().unwrap();

    // The first has other bytes with the same length and time. The second is the same file with another stamp.
    fixture.write("a.jpg", "two", 3);
    fs::set_permissions(fixture.path("in/z.jpg"), fs::Permissions::from_mode(0o600)).unwrap();
    let watcher = fixture.watch(flags);
    fixture.until_idle();
    assert_eq!(fixture.arrived(), ["a.jpg=two"]);
    assert!(fixture.metric("last_success_timestamp_seconds") > Some(1e9));

    fs::remove_file(fixture.path("in/z.jpg")).unwrap();
    fixture.until_idle();
    fixture.write("z.jpg", "one", 1);
    fixture.until_idle();
    fs::write(fixture.path("in").join(std::ffi::OsStr::from_bytes(b"M\xfcller.jpg")), "new").unwrap();
    fixture.until_idle();
    assert_eq!(fixture.arrived(), ["z.jpg=one", "M%FCller.jpg=new"]);
    end(watcher);
    fixture.helio("send in --to archive -r --include *.txt --include f.*  --exclude skip").ok();
    assert_eq!(fixture.arrived(), ["e.txt=one"]);
}

#[test]
fn file_that_was_accepted_before_the_journal_said_so_is_not_sent_again_when_sessions_have_expired() {
    let mut fixture = Fixture::new(&["session_idle_seconds = 1"]);
    fixture.helio("register archive --seal").ok();
    fixture.write("a.jpg", "one", 1);
    let watcher = fixture.watch("--label line=3");
    fixture.until_metric("accepted_total", 1);
    watcher.kill().unwrap();
    let journal = File::options().write(true).open(fixture.path("journal/journal")).unwrap();
    journal.set_len(journal.metadata().unwrap().len() - 1).unwrap();
    fixture.0.until_status(1, "only the track is left", |status| status.sessions == 1);
    let watcher = fixture.watch("--remove");
    fixture.until("it is removed", |fixture| fixture.left("in").is_empty());
    assert!(fixture.said().contains("was accepted earlier"), "{}", fixture.said());
    assert_eq!(fixture.arrived(), ["a.jpg=one"]);
    end(watcher);
    fixture.0.until_status(1, "no track is left", |status| status.sessions == 0);
}

/// A local file is sent only if it has no writer, and does not change while it is read.
#[test]
fn half_of_a_file_never_arrives() {
    let mut fixture = Fixture::new(&[]);
    let mut writer = File::create(fixture.path("in/open.jpg")).unwrap();
    writer.write_all(b"half").unwrap();
    let watcher = fixture.watch("--remove --limit-rate 2M");
    fixture.until("some scans have passed", |fixture| fixture.metric("scans_total") > Some(4.0));
    writer.write_all(b" and rest").unwrap();
    drop(writer);
    fixture.until_idle();
    assert_eq!(fixture.arrived(), ["open.jpg=half and rest"]);

    // More than the credit, so that its end is read when the first bytes have crossed the line.
    let journal_bytes = |fixture: &Fixture| fs::metadata(fixture.path("journal/journal")).unwrap().len();
    let before = journal_bytes(&fixture);
    fixture.write("large.jpg", &"x".repeat(40 << 20), 1);
    fixture.until("it is under way", |fixture| journal_bytes(fixture) > before);
    fixture.write("large.jpg", "small", 2);
    fixture.until_idle();
    assert_eq!((fixture.arrived(), fixture.left("in")), (vec!["large.jpg=small".to_owned()], vec![]));
    end(watcher);
}

/// A JPEG, PNG, BMP or TIFF is sent only when its structure has an end.
#[test]
fn truncated_image_waits_for_its_rest_unless_the_camera_is_faulty() {
    let mut fixture = Fixture::new(&[]);
    let whole = include_bytes!("../../../tools/images/grace_hopper.jpg");
    let (half, rest) = whole.split_at(whole.len() / 2);
    fs::write(fixture.path("in/resumed.jpg"), half).unwrap();
    fs::write(fixture.path("in/faulty"), half).unwrap();
    fs::write(fixture.path("in/padded.jpg"), [&whole[..], &[0; 99]].concat()).unwrap();
    let watcher = fixture.watch("--remove");
    fixture.until_said("resumed.jpg: passed over: the JPEG is truncated");
    fixture.until_metric("passed_over_files", 2);
    File::options().append(true).open(fixture.path("in/resumed.jpg")).unwrap().write_all(rest).unwrap();
    fixture.until("the whole ones are removed", |fixture| fixture.left("in") == ["faulty"]);
    end(watcher);

    let mut command = fixture.command("send in --watch --remove --to archive --journal journal --settle 100ms");
    let watcher = NodeProcess::start(command.env("HELIO_ALLOW_TRUNCATED", "1"), &fixture.path("watcher.txt")).unwrap();
    fixture.until("the faulty one is removed", |fixture| fixture.left("in").is_empty());
    end(watcher);
    fixture.helio("inbox archive --out out --keep-paths").ok();
    assert_eq!(fixture.left("out"), [".heliograph-inbox", "faulty", "padded.jpg", "resumed.jpg"]);
    assert_eq!(fs::read(fixture.path("out/resumed.jpg")).unwrap(), whole);

    let mut plain = fixture.command("send out/faulty --to archive");
    plain.env("HELIO_ALLOW_TRUNCATED", "1");
    run(plain).ok();
}

#[test]
fn sidecar_that_was_alone_long_before_its_image_must_change_even_after_a_restart() {
    let mut fixture = Fixture::new(&[]);
    for name in ["stale.json", "early.json", "pair.json"] {
        fixture.write(name, r#"{"n":1}"#, 1);
    }
    fixture.write("pair.jpg", "x", 5000);
    let flags = "--sidecar json --include *.jpg --remove";
    let watcher = fixture.watch(flags);
    fixture.until_idle();
    fixture.write("early.jpg", "x", 601);
    fixture.write("stale.jpg", "x", 602);
    fixture.until_said("stale.json cannot be used: it was there alone");
    fixture.until("the others are sent", |fixture| fixture.left("in") == ["stale.jpg", "stale.json"]);
    watcher.kill().unwrap();
    assert_eq!(fixture.arrived(), ["pair.jpg=x", "early.jpg=x"]);

    let watcher = fixture.watch(flags);
    fixture.until_metric("passed_over_files", 1);
    fixture.write("stale.json", r#"{"n":2}"#, 603);
    fixture.until("it is sent", |fixture| fixture.left("in").is_empty());
    end(watcher);
    assert!(fixture.helio("peek archive --json").ok().stdout.contains(r#""n":"2""#));
}

#[test]
fn limited_rate_is_kept() {
    let fixture = Fixture::new(&[]);
    fixture.write("a.jpg", &"x".repeat(300 << 10), 1);
    let since = Instant::now();
    fixture.helio("send in --to archive --limit-rate 100K --timeout 2").ok();
    assert!(since.elapsed() > Duration::from_millis(2900));
    assert!(fixture.helio("send in --to archive --limit-rate 100").stderr.contains("at least 8K"));
}

#[test]
fn full_inbox_and_absent_cluster_are_waited_for_and_unfit_files_are_passed_over() {
    let mut fixture = Fixture::new(&["image_bytes_max = 1024"]);
    fixture.helio("register archive --max-images 1").ok();
    fixture.write("empty.jpg", "", 1);
    fixture.write("large.jpg", &"x".repeat(2000), 2);
    fixture.write("a/1.jpg", "one", 3);
    let watcher = fixture.watch("-r --move-to in/sent --timeout 1");
    fixture.until("it is moved", |fixture| fixture.path("in/sent/a/1.jpg").exists());
    fixture.write("a/1.jpg", "two", 4);
    fixture.until_metric("held_up", 1);
    assert_eq!(
        (fixture.metric("passed_over_files"), fixture.metric("oldest_timestamp_seconds")),
        (Some(2.0), Some(4.0))
    );
    fixture.helio("register archive --max-images 0").ok();
    fixture.until_idle();

    fixture.0.kill_together(&fixture.0.numbers()).unwrap();
    fixture.write("new.jpg", "four", 6);
    fixture.until_metric("held_up", 1);
    fixture.write("old.jpg", "three", 5);
    let scans = fixture.metric("scans_total").unwrap();
    fixture.until("it has tried several times", |fixture| fixture.metric("scans_total") > Some(scans + 15.0));
    fixture.0.start_all().unwrap();
    fixture.until_idle();
    let mut arrived = fixture.arrived();
    arrived.sort();
    assert_eq!(arrived, ["a/1.jpg=one", "a/1.jpg=two", "new.jpg=four", "old.jpg=three"]);
    assert_eq!(fixture.left("in"), ["a", "empty.jpg", "large.jpg", "sent"]);
    assert_eq!(fixture.left("in/sent/a"), ["1.jpg", "1~4.jpg"]);
    let said = fixture.said();
    for (part, count) in [("waiting, and", 2), ("takes images again", 2), ("passed over", 2)] {
        assert_eq!(said.matches(part).count(), count, "{said}");
    }
    end(watcher);
}

#[test]
fn no_file_overtakes_one_that_a_full_inbox_has_refused() {
    let mut fixture = Fixture::new(&[]);
    fixture.helio("register archive --max-images 20").ok();
    let names = Vec::from_iter((1..=400).map(|number| format!("{number:03}.bin")));
    (1..).zip(&names).for_each(|(second, name)| fixture.write(name, "one", second));
    std::thread::sleep(Duration::from_millis(150));
    let mut receiver = fixture.command("inbox archive --out out --follow");
    let _receiver = NodeProcess::start(&mut receiver, &fixture.path("receiver.txt")).unwrap();
    let watcher = fixture.watch("--remove");
    let saved = |fixture: &Fixture| {
        let files = if fixture.path("out").exists() { fixture.left("out") } else { Vec::new() };
        Vec::from_iter(files.iter().filter(|file| !file.starts_with('.')).map(|file| file[13..].to_owned()))
    };
    for count in (50..=400).step_by(50) {
        fixture.until("files arrive", |fixture| saved(fixture).len() >= count);
    }
    assert_eq!(saved(&fixture), names);
    assert!(fixture.said().contains("no space") && !fixture.said().contains("unconfirmed"), "{}", fixture.said());
    end(watcher);
}

#[test]
fn folder_that_is_replaced_is_reported_and_its_files_are_remembered() {
    let mut fixture = Fixture::new(&[]);
    fixture.write("a.jpg", "one", 1);
    let watcher = fixture.watch("");
    fixture.until_idle();
    fs::rename(fixture.path("in"), fixture.path("away")).unwrap();
    fixture.until_metric("folder_missing", 1);
    fixture.write("b.jpg", "two", 2);
    fixture.until_idle();
    fs::remove_dir_all(fixture.path("in")).unwrap();
    fs::rename(fixture.path("away"), fixture.path("in")).unwrap();
    fixture.until_idle();
    assert_eq!(fixture.arrived(), ["a.jpg=one", "b.jpg=two"]);
    assert!(fixture.said().contains("is gone") && fixture.metric("folder_changes_total") == Some(2.0));
    end(watcher);
    fixture.helio("send in out --watch --to archive").fails(2, "one directory");
    fixture.helio("send none --watch --to archive").fails(10, "cannot be watched");
    fixture.helio("send in --watch --to archive --journal journal --move-to in").fails(2, "choose another");
    assert_eq!(fixture.helio("send in --remove --to archive").code, 2);
}
