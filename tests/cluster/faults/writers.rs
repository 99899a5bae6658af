//! Programs that write files into a watched folder, each in its own way.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use cluster::ledger::bytes_of;
use cluster::network::run;
use cluster::timeout::LONG_TIMEOUT;
use cluster::{NodeProcess, Problem, problem};

/// Longer than the pause of `Way::Reopening`, and shorter than the stall of an upload.
pub const SETTLE: Duration = Duration::from_secs(5);
/// The test is alone in its network.
const FTP: &str = "127.0.0.1:2121";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    Cp,
    Rsync,
    Ftp,
    /// Writes half of each file, closes it, and appends the rest after 3 s.
    Reopening,
    /// Writes under the same names, once the files before are gone. All have one length and time.
    Reusing,
}

/// A file as it must arrive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Written {
    pub path: String,
    pub checksum: u64,
    pub modified: Option<SystemTime>,
}

impl Written {
    pub fn new(path: String, bytes: &[u8], modified: Option<SystemTime>) -> Written {
        Written { path, checksum: proto::checksum::crc64(bytes), modified }
    }
}

/// The programs that the writers need, and this machine lacks.
pub fn missing() -> Vec<&'static str> {
    let is_there =
        |program: &&str| Command::new("which").arg(program).output().is_ok_and(|found| found.status.success());
    ["rsync", "vsftpd", "curl"].into_iter().filter(|program| !is_there(program)).collect()
}

pub fn start_ftp(work: &Path, root: &Path) -> Result<NodeProcess, Problem> {
    let (address, port) = FTP.split_once(':').expect("it has a port");
    let text = format!(
        "listen=YES\nlisten_address={address}\nlisten_port={port}\nrun_as_launching_user=YES\nseccomp_sandbox=NO\n\
         anonymous_enable=YES\nanon_root={}\nwrite_enable=YES\nanon_upload_enable=YES\nanon_mkdir_write_enable=YES\n",
        root.display()
    );
    fs::write(work.join("vsftpd.conf"), text).map_err(problem("vsftpd"))?;
    NodeProcess::start(Command::new("vsftpd").arg(work.join("vsftpd.conf")), &work.join("vsftpd.txt"))
        .map_err(problem("vsftpd"))
}

/// `count` files in each of `rounds`, and at most one round in `pause`.
#[derive(Clone, Copy)]
pub struct WritePlan {
    pub rounds: u64,
    pub count: u64,
    pub pause: Duration,
}

impl Way {
    pub fn write(
        self,
        work: &Path,
        root: &Path,
        plan: WritePlan,
        is_over: &AtomicBool,
    ) -> Result<Vec<Written>, Problem> {
        let WritePlan { rounds, count, pause } = plan;
        let mut written = Vec::new();
        for round in (0..rounds).take_while(|_| !is_over.load(Ordering::Acquire)) {
            let since = Instant::now();
            let is_reusing = self == Way::Reusing;
            let folder = format!("{self:?}-{}", if is_reusing { 0 } else { round });
            let staged = work.join(&folder);
            let target = root.join(&folder);
            let file = |number: u64| {
                let length = if is_reusing {
                    5000
                } else if number == 0 {
                    3 << 20
                } else {
                    100 + number * 7919 % 60_000
                };
                (format!("{number}.jpg"), bytes_of((self as u64) << 40 | round << 20 | number, length as usize))
            };
            let files: Vec<_> = (0..count).map(file).collect();
            let is_staged = matches!(self, Way::Cp | Way::Rsync | Way::Ftp);
            let modified = matches!(self, Way::Cp | Way::Rsync | Way::Reusing)
                .then(|| SystemTime::UNIX_EPOCH + Duration::new(1_000_000_000, 7));
            let first = if is_staged { &staged } else { &target };
            fs::create_dir_all(first).map_err(problem(&folder))?;
            for (name, bytes) in &files {
                while is_reusing
                    && first.join(name).exists()
                    && since.elapsed() < 2 * LONG_TIMEOUT
                    && !is_over.load(Ordering::Acquire)
                {
                    sleep(Duration::from_millis(1));
                }
                let part = if self == Way::Reopening { &bytes[..bytes.len() / 2] } else { bytes };
                let mut file = File::create_new(first.join(name)).map_err(problem(name))?;
                file.write_all(part)
                    .and_then(|()| modified.map_or(Ok(()), |time| file.set_modified(time)))
                    .map_err(problem(name))?;
                written.push(Written::new(format!("{folder}/{name}"), bytes, modified));
            }
            let from = staged.to_string_lossy();
            let to = root.to_string_lossy();
            match self {
                Way::Cp => run("cp", &["-rp", &from, &to])?,
                Way::Rsync => run("rsync", &["-a", &from, &to])?,
                Way::Ftp => upload(&from, &folder, &files[0].1, count, round % 10 == 0)?,
                Way::Reopening => {
                    sleep(Duration::from_secs(3));
                    for (name, bytes) in &files {
                        let file = File::options().append(true).open(target.join(name));
                        file.and_then(|mut file| file.write_all(&bytes[bytes.len() / 2..])).map_err(problem(name))?;
                    }
                }
                Way::Reusing => {}
            }
            if is_staged {
                fs::remove_dir_all(&staged).map_err(problem(&folder))?;
            }
            sleep(pause.saturating_sub(since.elapsed()));
        }
        Ok(written)
    }
}

/// The first file may stall half-way, for longer than files settle.
fn upload(from: &str, folder: &str, first: &[u8], count: u64, stalls: bool) -> Result<(), Problem> {
    let url = format!("ftp://{FTP}/{folder}/");
    let rest = format!("{from}/[1-{}].jpg", count - 1);
    let flags = ["-sS", "--noproxy", "*", "--retry", "5", "--retry-connrefused", "--ftp-create-dirs", "-T"];
    // Some versions of curl rest for up to a second before each file.
    run(
        "curl",
        &[&["--parallel", "--parallel-immediate", "--parallel-max", "25"], &flags[..], &[&rest, &url]].concat(),
    )?;
    let curl = Command::new("curl").args(flags).args(["-", &format!("{url}0.jpg")]).stdin(Stdio::piped()).spawn();
    let mut curl = curl.map_err(problem("curl"))?;
    let (half, rest) = first.split_at(first.len() / 2);
    let mut input = curl.stdin.take().expect("it is piped");
    input.write_all(half).map_err(problem("curl"))?;
    sleep(if stalls { SETTLE + Duration::from_secs(2) } else { Duration::ZERO });
    input.write_all(rest).map_err(problem("curl"))?;
    drop(input);
    let status = curl.wait().map_err(problem("curl"))?;
    if status.success() { Ok(()) } else { Err(Problem(format!("curl ended with {status}"))) }
}
