//! Drives that fail reads, fail writes or hang, and files that are forbidden, with each remedy; and a scrub that is
//! interrupted again and again.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use cluster::drive::Volume;
use cluster::files::files_with;
use cluster::ledger::bytes_of;
use cluster::nodes::NodeLocation;
use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, Problem, problem};
use proto::condition::NodeCondition;
use proto::ids::ClusterId;

use crate::HELIO;
use crate::case::{CHUNK_FILE_BYTES, Case};
use crate::filesystems::outrun;
use crate::health::{health_issues, wait_for_issues};
use crate::load::Plan;

/// For a node with one core.
const VOLUME_BYTES: u64 = 400 << 20;
/// Images that are sent at once.
const BATCH: u64 = 4;
/// Three chunks, so that an image is on both drives.
const PICTURE_BYTES: usize = 2_200_000;
const ALL_SECTORS: Option<&[u8]> = Some(&[]);

/// A cluster whose node 1 has a further drive, or its data directory, on a volume of ours.
struct Fixture {
    cluster: Cluster, // first, so that it ends first
    volume: Option<Volume>,
    folder: PathBuf,
    sent: u64,
}

impl Fixture {
    fn new(case: &Case, name: &str, nodes: u64, has_data_there: bool) -> Result<Fixture, Problem> {
        let folder = case.path(name);
        fs::create_dir(&folder).map_err(problem(name))?;
        let data = has_data_there.then(|| folder.join("mounted/node"));
        let mut setup = case.setup(nodes, vec![NodeLocation { data, ..NodeLocation::default() }]);
        // The subject is how today's node 1 treats its drive.
        setup.others.clear();
        // The only further drive is the one that fails.
        setup.drives = 1;
        setup.settings.extend(["scrub_seconds = 1".to_owned(), format!("copies = {nodes}")]);
        let mut fixture = Fixture { cluster: Cluster::prepare(setup)?, volume: None, folder, sent: 0 };
        fixture.cluster.keep_folder();
        fixture.mount(true)?;
        for number in 2..=nodes {
            fixture.cluster.start_node(number)?;
        }
        fixture.start(&[])?;
        helio(&fixture.cluster, &["register", "archive"])?;
        Ok(fixture)
    }

    /// Ends node 1, and mounts the volume anew, so that nothing of it is cached.
    fn mount(&mut self, is_empty: bool) -> Result<(), Problem> {
        if self.cluster.is_running(1) {
            self.cluster.kill(1)?;
        }
        self.volume.take().map(Volume::unmount).transpose()?;
        let base = self.folder.join("base");
        if is_empty {
            Volume::format(&base, VOLUME_BYTES + (u64::from(self.cluster.cores(1)) - 1) * CHUNK_FILE_BYTES)?;
        }
        self.volume = Some(Volume::mount(&base, &self.folder.join("point"), &self.folder.join("mounted"))?);
        Ok(())
    }

    fn volume(&self) -> &Volume {
        self.volume.as_ref().expect("it is mounted")
    }

    fn path(&self) -> PathBuf {
        self.folder.join("mounted/node")
    }

    fn start(&mut self, flags: &[&str]) -> Result<(), Problem> {
        let drive = format!("--drive={}", self.path().display());
        let mut flags = flags.to_vec();
        if self.cluster.data_path(1) != self.path() {
            flags.push(drive.as_str());
        }
        self.cluster.start_node_with(1, &flags)?;
        self.cluster.wait_ready(LONG_TIMEOUT).map(drop)
    }

    fn start_is_refused(&mut self, text: &str) {
        let Problem(said) = self.start(&[]).expect_err("the node must not start");
        assert!(said.contains(text), "{said}");
    }

    /// Makes the headers of all files of this kind unreadable. Ends node 1.
    fn break_start_of(&mut self, file: &Path) -> Result<(), Problem> {
        let mut start = [0; 8];
        File::open(file).and_then(|file| file.read_exact_at(&mut start, 0)).map_err(problem(file.display()))?;
        self.mount(false)?;
        self.volume().fail_reads(Some(&start))
    }

    fn send(&mut self) -> Result<(), Problem> {
        send(&self.cluster, self.sent)?;
        self.sent += BATCH;
        Ok(())
    }

    /// Sends until some images are on the further drive, whose first file may take a while.
    fn fill(&mut self) -> Result<(), Problem> {
        while self.cluster.status(1)?.drives[1].image_bytes == 0 {
            assert!(self.sent < 25 * BATCH, "the drive is not used");
            self.send()?;
        }
        Ok(())
    }

    fn receive_all(&self, case: &mut Case) -> Result<(), Problem> {
        receive(case, &self.cluster, &self.folder.join("out"), self.sent)
    }

    /// Waits for the condition of node 1, and the number of its repairs.
    fn wait(&mut self, what: &str, holds: impl Fn(&NodeCondition, u64) -> bool) -> Result<NodeCondition, Problem> {
        self.cluster.wait_for(what, LONG_TIMEOUT, |cluster| {
            let key = cluster.administrator();
            let report = heliograph::report_of(
                &cluster.address(1).client,
                key.as_ref(),
                ClusterId::UNKNOWN,
                Duration::from_secs(2),
            );
            let report = report.map_err(problem("status"))?;
            let condition = report.condition;
            let repairs = report.status.cores.iter().map(|core| core.repairs).sum();
            if holds(&condition, repairs) {
                Ok(condition)
            } else {
                Err(Problem(format!("{condition:?}, {repairs} repairs")))
            }
        })
    }

    fn wait_stranded(&mut self) -> Result<(), Problem> {
        let condition = self.wait("images are stranded", |it, repairs| it.stranded > 0 && it.stranded == repairs)?;
        assert_eq!(Path::new(&condition.failed_drives[0].path), self.path());
        // If even its free space cannot be read, the whole drive is retired.
        let is_explained =
            |it: &NodeCondition, _| it.failed_drives.iter().any(|it| it.is_retired || !it.file.is_empty());
        self.wait("a file is named", is_explained)?;
        wait_for_issues(&mut self.cluster, "reads fail", &["stranded", "failed_drive"])
    }

    fn wait_clear(&mut self) -> Result<(), Problem> {
        wait_for_issues(&mut self.cluster, "after the remedy", &[])
    }

    /// Returns the id of the drive.
    fn wait_evacuated(&mut self) -> Result<String, Problem> {
        let is_done =
            |it: &NodeCondition, repairs| it.failed_drives.iter().any(|drive| drive.is_retired) && repairs == 0;
        Ok(self.wait("the drive is retired, and its images have moved", is_done)?.failed_drives.remove(0).id)
    }
}

/// A single node has the only copies, and cannot read them.
/// `cluster give-up` gives last copies up only with `--yes`, or an answer on a terminal.
pub fn read_errors(case: &mut Case) -> Result<(), Problem> {
    if let Some(reason) = crate::power::forbidden(case) {
        case.outcome.not_run.push(format!("read errors: {reason}"));
        return Ok(());
    }
    let mut fixture = Fixture::new(case, "images", 1, false)?;
    fixture.fill()?;
    fixture.volume().fail_reads(ALL_SECTORS)?;
    fixture.wait_stranded()?;
    fixture.volume().fail_reads(None)?;
    fixture.wait_clear()?;
    case.count("drive that failed its reads, and came back");

    fixture.break_start_of(&files_with(&fixture.path(), "chk")[0])?;
    fixture.start(&[])?;
    fixture.wait_stranded()?;
    helio(&fixture.cluster, &["cluster", "give-up", "1", "--yes"])?;
    fixture.wait_clear()?;
    case.count("unreadable header that was given up, without its chunks");

    fixture.mount(false)?;
    fixture.volume().fail_reads(ALL_SECTORS)?;
    fixture.start(&[])?;
    fixture.wait_stranded()?;
    fixture.send()?;
    fixture.volume().fail_reads(None)?;
    fixture.wait("the drive is read", |it, repairs| it.unreadable + repairs == 0)?;
    fixture.receive_all(case)?;
    case.count("drive that failed at a start, and came back");

    fixture.mount(false)?;
    fixture.start(&[])?;
    fixture.cluster.stop_retaining()?;
    fixture.cluster.wait_for("received images are freed", LONG_TIMEOUT, |cluster| {
        match cluster.status(1)?.drives[1].image_bytes {
            0 => Ok(()),
            bytes => Err(Problem(format!("{bytes} bytes"))),
        }
    })?;
    fixture.fill()?;
    fixture.volume().fail_reads(ALL_SECTORS)?;
    fixture.wait_stranded()?;
    let Problem(said) = helio(&fixture.cluster, &["cluster", "give-up", "1"]).expect_err("nobody has confirmed it");
    assert!(said.contains("--yes"), "{said}");
    assert_eq!(fixture.cluster.status(1)?.damaged, 0);
    fixture.cluster.wait_for("the images are damaged", LONG_TIMEOUT, |cluster| match cluster.status(1)?.damaged {
        0 => helio(cluster, &["cluster", "give-up", "1", "--yes"]).and(Err(Problem("none is".into()))),
        _ => Ok(()),
    })?;
    case.count("drive whose images were given up");
    drop(fixture);
    unreadable_log(case)
}

fn unreadable_log(case: &mut Case) -> Result<(), Problem> {
    let mut fixture = Fixture::new(case, "log", 1, true)?;
    // Each record that the node writes by itself brings the log's only block back into the cache above the drive.
    let volume = fixture.volume.as_ref().expect("it is mounted");
    fixture.cluster.wait_for("the scrub reaches the drive", LONG_TIMEOUT, |cluster| {
        volume.fail_reads(ALL_SECTORS)?;
        let said = cluster.helio("status").stdout;
        if said.contains("degraded") { Ok(()) } else { Err(Problem(said)) }
    })?;
    wait_for_issues(&mut fixture.cluster, "reads of the log fail", &["log_unreadable"])?;
    fixture.volume().fail_reads(None)?;
    fixture.wait_clear()?;
    case.count("log that could not be read for a while");
    fixture.send()?;
    let view = disk::DataDirView::open(&fixture.path()).map_err(problem("the data directory"))?;
    fixture.cluster.wait_for("the log needs a snapshot", LONG_TIMEOUT, |cluster| {
        outrun(cluster)?;
        if view.segments().is_ok_and(|segments| segments[0].0 > 1) {
            Ok(())
        } else {
            Err(Problem("it is whole".into()))
        }
    })?;
    fixture.mount(false)?;
    let snapshot = view.snapshot_path(view.snapshots().map_err(problem("snapshots"))?[0]);
    let segment = view.segment_path(view.segments().map_err(problem("segments"))?[0]);
    for file in [snapshot, segment] {
        fixture.break_start_of(&file)?;
        fixture.start_is_refused("may be intact");
        fixture.volume().fail_reads(None)?;
        case.count("start with unreadable snapshots or segments");
    }
    fixture.start(&[])?;
    fixture.receive_all(case)
}

/// One read in the data directory never ends, while the drive does everything else.
pub fn late_reads(case: &mut Case) -> Result<(), Problem> {
    if let Some(reason) = crate::power::forbidden(case) {
        case.outcome.not_run.push(format!("reads that never end: {reason}"));
        return Ok(());
    }
    let is_late =
        |it: &NodeCondition| it.failed_drives.iter().any(|drive| drive.is_late && drive.file.ends_with(".chk"));
    let marker = &bytes_of(0, PICTURE_BYTES)[100..][..32];

    let mut fixture = Fixture::new(case, "shared", 3, true)?;
    fixture.send()?;
    fixture.volume().hold_read(marker)?;
    fixture.wait("the read is late", |it, _| is_late(it))?;
    fixture.wait("other copies have replaced its chunk", |it, repairs| is_late(it) && it.unreadable + repairs == 0)?;
    wait_for_issues(&mut fixture.cluster, "a read is late", &["failed_drive"])?;
    fixture.send()?;
    fixture.receive_all(case)?;
    fixture.volume().drive().release();
    fixture.wait_clear()?;
    case.count("read that hung, beside other copies");
    drop(fixture);

    let mut fixture = Fixture::new(case, "alone", 1, true)?;
    fixture.send()?;
    fixture.volume().hold_read(marker)?;
    fixture.wait("only its image waits", |it, _| is_late(it) && it.stranded == 1 && it.unreadable == 1)?;
    fixture.volume().drive().release();
    fixture.wait_clear()?;
    case.count("read of the only copy that hung, and ended");
    fixture.receive_all(case)
}

/// A single node may not open one of its three chunk files: while it runs, and at a start.
pub fn forbidden_files(case: &mut Case) -> Result<(), Problem> {
    const PICTURES: u64 = 17 * BATCH;
    // Root may open any file.
    let powerless = "setpriv --bounding-set -dac_override,-dac_read_search --inh-caps -all";
    let prefix = if rustix::process::geteuid().is_root() { powerless } else { "" };
    let prefix = prefix.split_whitespace().map(str::to_owned).collect();
    let mut setup = case.setup(1, vec![NodeLocation { prefix, ..NodeLocation::default() }]);
    setup.others.clear();
    // So that two files fill up.
    setup.cores = 1;
    setup.drives = 1;
    let mut cluster = case.start(setup)?;
    helio(&cluster, &["register", "archive"])?;
    for first in (0..PICTURES).step_by(BATCH as usize) {
        send(&cluster, first)?;
    }
    let restart = |cluster: &mut Cluster| {
        cluster.kill(1)?;
        cluster.start_node(1)?;
        cluster.wait_ready(LONG_TIMEOUT).map(drop)
    };
    restart(&mut cluster)?;
    let process = cluster.process_id(1).expect("it runs");
    let descriptors = fs::read_dir(format!("/proc/{process}/fd")).map_err(problem("its descriptors"))?;
    let open = Vec::from_iter(descriptors.flatten().filter_map(|entry| fs::read_link(entry.path()).ok()));
    let closed = files_with(&cluster.data_path(1), "chk").into_iter().filter(|file| !open.contains(file)).min();
    let closed = closed.expect("a core writes to at most two files");
    let chmod = |mode| fs::set_permissions(&closed, Permissions::from_mode(mode)).map_err(problem("chmod"));
    let check_status = |cluster: &mut Cluster| {
        wait_for_issues(cluster, "a file is forbidden", &["file_forbidden", "stranded"])?;
        let reason = health_issues(cluster)?[0]["reason"].to_string();
        assert!(reason.contains(&*closed.to_string_lossy()), "{reason}");
        Ok::<(), Problem>(())
    };

    chmod(0)?;
    let out = case.path("out");
    helio(&cluster, &["inbox", "archive", "--timeout", "3", "--out", &out.to_string_lossy()])
        .expect_err("an image cannot be read");
    check_status(&mut cluster)?;
    helio(&cluster, &["cluster", "give-up", "1", "--yes"])?;
    send(&cluster, PICTURES)?;
    case.pass(3_000, 3_500)?;
    chmod(0o600)?;
    wait_for_issues(&mut cluster, "it is permitted again", &[])?;
    case.count("file that was forbidden while its node ran");

    chmod(0)?;
    restart(&mut cluster)?;
    check_status(&mut cluster)?;
    chmod(0o600)?;
    wait_for_issues(&mut cluster, "it is permitted again", &[])?;
    case.count("file that was forbidden at a start");
    receive(case, &cluster, &out, PICTURES + BATCH)
}

/// A further drive fails under load, and its node goes on.
pub fn failed_drives(case: &mut Case) -> Result<(), Problem> {
    if let Some(reason) = crate::power::forbidden(case) {
        case.outcome.not_run.push(format!("further drives that fail: {reason}"));
        return Ok(());
    }
    // Without another node, uploads must continue here, and the failed drive has the only copies.
    let mut fixture = Fixture::new(case, "flushes", 1, false)?;
    fixture.fill()?;
    fixture.volume().drive().fail_flushes();
    fixture.send()?;
    if cluster::drive::filesystem::kind() == "xfs" {
        // It shuts down when a flush of its journal fails, and reads nothing until it is mounted again.
        let is_retired = |it: &NodeCondition| it.failed_drives.iter().any(|drive| drive.is_retired);
        fixture
            .wait("its images have moved, or are stranded", |it, repairs| is_retired(it) && it.stranded == repairs)?;
        fixture.mount(false)?;
        fixture.start(&[])?;
    } else {
        let id = fixture.wait_evacuated()?;
        wait_for_issues(&mut fixture.cluster, "a flush failed", &["failed_drive"])?;
        fixture.mount(true)?;
        fixture.start_is_refused(&format!("--forget-drive {id}"));
        fixture.start(&["--forget-drive", &id])?;
    }
    fixture.wait_clear()?;
    fixture.receive_all(case)?;
    case.count("drive that failed a flush, and was replaced or mounted again");
    drop(fixture);

    let mut fixture = Fixture::new(case, "hangs", 3, false)?;
    fixture.fill()?;
    let load = case.load(&fixture.cluster, Plan { bytes_max: 1 << 18, ..Plan::usual(20) })?;
    fixture.volume().drive().hold_flush();
    let went_on = fixture.wait_evacuated().and_then(|_| load.wait_accepted(10, "while a drive hangs"));
    fixture.volume().drive().release(); // A process cannot end before its writes do.
    went_on?;
    case.settle(load, 30)?;
    fixture.mount(false)?;
    fixture.start(&[])?;
    fixture.wait_clear()?;
    case.count("drive that hung, and was used again after a restart");
    fixture.receive_all(case)
}

/// A further drive with a short queue hangs. The reads that would move its images do not fit into that queue.
pub fn short_queues(case: &mut Case) -> Result<(), Problem> {
    if let Some(reason) = crate::power::forbidden(case) {
        case.outcome.not_run.push(format!("drives with short queues: {reason}"));
        return Ok(());
    }
    let mut fixture = Fixture::new(case, "short", 1, false)?;
    fixture.cluster.kill(1)?;
    let queue = match fixture.volume().shorten_queue(16) {
        Ok(queue) => queue,
        Err(Problem(reason)) => {
            case.outcome.not_run.push(format!("drives with short queues: {reason}"));
            return Ok(());
        }
    };
    fixture.start(&[])?;
    // Enough images to fill that queue several times.
    for _ in 0..6 {
        fixture.send()?;
    }
    fixture.fill()?;
    fixture.volume().drive().hold_flush();
    let is_stuck = |it: &NodeCondition, _| it.failed_drives.iter().any(|drive| drive.is_retired) && it.stranded > 0;
    let went_on = (0..3)
        .try_for_each(|_| fixture.send())
        .and_then(|()| fixture.wait("reads hang", is_stuck))
        .and_then(|_| fixture.send());
    fixture.volume().drive().release(); // A process cannot end before its writes do.
    drop(queue);
    went_on?;
    fixture.wait_evacuated()?;
    case.count("drive with a short queue that hung");
    fixture.receive_all(case)
}

/// A node that never runs for `scrub_seconds` finds a wrong byte.
pub fn scrub_restarts(case: &mut Case) -> Result<(), Problem> {
    let mut setup = case.setup(1, Vec::new());
    // A single node is no mixed cluster.
    setup.others.clear();
    setup.settings.push("scrub_seconds = 4".to_owned());
    let mut cluster = case.start(setup)?;
    helio(&cluster, &["register", "archive"])?;
    send(&cluster, 0)?;
    cluster.kill(1)?;
    // In one of the last chunks.
    overwrite(&cluster.drive_paths(1), &bytes_of(BATCH - 1, PICTURE_BYTES)[3 << 19..][..32])?;
    let begun = Instant::now();
    loop {
        cluster.start_node(1)?;
        cluster.wait_ready(LONG_TIMEOUT)?;
        case.pass(1_000, 1_500)?;
        case.count("restart before a scrub could end");
        if cluster.status(1)?.damaged == 1 {
            return Ok(());
        }
        assert!(begun.elapsed() < LONG_TIMEOUT, "the wrong bytes are never found");
        cluster.kill(1)?;
    }
}

/// Overwrites these bytes of an image, whichever core and drive store them. A write that was repeated leaves an unused copy, so it
/// overwrites all.
fn overwrite(drives: &[PathBuf], bytes: &[u8]) -> Result<(), Problem> {
    let mut copies = 0;
    for path in drives.iter().flat_map(|drive| files_with(drive, "chk")) {
        let stored = fs::read(&path).map_err(problem(path.display()))?;
        let file = File::options().write(true).open(&path).map_err(problem(path.display()))?;
        for offset in memchr::memmem::find_iter(&stored, bytes) {
            file.write_all_at(b"wrong", offset as u64).map_err(problem(path.display()))?;
            copies += 1;
        }
    }
    if copies == 0 { Err(Problem("no chunk file has the image".into())) } else { Ok(()) }
}

/// Sends a batch of images, numbered from `first`.
fn send(cluster: &Cluster, first: u64) -> Result<(), Problem> {
    let folder = cluster.folder().join(format!("pictures-{first}"));
    fs::create_dir(&folder).map_err(problem("a folder"))?;
    for number in first..first + BATCH {
        fs::write(folder.join(format!("{number}.jpg")), &*bytes_of(number, PICTURE_BYTES))
            .map_err(problem("a picture"))?;
    }
    helio(cluster, &["send", &folder.to_string_lossy(), "--to", "archive"])
}

/// Receives the first `count` images.
fn receive(case: &mut Case, cluster: &Cluster, out: &Path, count: u64) -> Result<(), Problem> {
    helio(cluster, &["inbox", "archive", "--out", &out.to_string_lossy()])?;
    let files = fs::read_dir(out).map_err(problem("the receiver's folder"))?;
    let received: Vec<Vec<u8>> = files.flatten().filter_map(|file| fs::read(file.path()).ok()).collect();
    for number in 0..count {
        assert!(received.contains(&bytes_of(number, PICTURE_BYTES)), "picture {number} is lost");
    }
    case.outcome.accepted += count as usize;
    case.outcome.findings.received += count as usize;
    Ok(())
}

fn helio(cluster: &Cluster, arguments: &[&str]) -> Result<(), Problem> {
    cluster::run(cluster.client_command(HELIO).args(arguments)).result().map(drop).map_err(problem(arguments.join(" ")))
}
