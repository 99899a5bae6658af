//! A receiver that a test leads through its system calls, and a program that takes its files.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cluster::Cluster;
use cluster::files::files;
use cluster::ledger::bytes_of;
use rustix::fs::{FsWord, statfs};
use tempfile::TempDir;

use crate::setup::{HELIO, one_node, run};

pub const RECORD: &str = ".heliograph-inbox";
/// It has no whiteouts, so a moved file may come again there.
const OVERLAYFS: FsWord = 0x794c_7630;
const IMAGES: u64 = 3;
const FILE_ERROR: i32 = 10;
const KILLED: i32 = 137;

/// A system call in the receiver's folder, before it is made.
pub struct Step {
    pub number: usize,
    pub call: String,
    pub file: PathBuf, // what its first argument is open for
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    Go,
    /// As `Go`, after the test has done something that may end the receiver with an error.
    GoOrGiveUp,
    Fail,
    Kill,
}

impl Step {
    /// Lets the steps before that one go on.
    pub fn kill_at(&self, number: usize) -> Answer {
        if self.number < number { Answer::Go } else { Answer::Kill }
    }
}

/// How often an image may be delivered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Times {
    Once,
    AtLeastOnce,
}

pub struct Fixture {
    cluster: Cluster,
    home: PathBuf,
    _folder: TempDir,
    pub out: PathBuf,
    flags: &'static str,
}

impl Fixture {
    /// `inbox` are flags of `helio register`, and `flags` those of `helio inbox`.
    pub fn new(inbox: &str, flags: &'static str) -> Fixture {
        // Only the receiver fails.
        let cluster = one_node();
        let is_overlay = statfs(cluster.folder()).unwrap().f_type == OVERLAYFS;
        let folder = tempfile::tempdir_in(if is_overlay { Path::new("/dev/shm") } else { cluster.folder() }).unwrap();
        let home = folder.path().canonicalize().unwrap().join("home");
        for folder in ["card/day", "taken"] {
            fs::create_dir_all(home.join(folder)).unwrap();
        }
        fs::write(cluster.folder().join("steps.c"), include_str!("steps.c")).unwrap();
        run(Command::new("cc").args(["-o", "steps", "steps.c"]).current_dir(cluster.folder())).ok();
        let fixture = Fixture { cluster, out: home.join("out"), home, _folder: folder, flags };
        run(fixture.command(HELIO, &format!("register gallery {inbox}"))).ok();
        fixture.receive();
        fixture
    }

    /// For each step in turn: sends images, lets `disturb` run a receiver, moves its files away, receives the rest, and
    /// counts. `disturb` gets the step's number, and returns how many steps its receiver came to.
    pub fn at_each_step(&self, times: Times, mut disturb: impl FnMut(usize) -> usize) {
        let mut rounds = 0;
        while self.round(rounds, times, || disturb(rounds)) > rounds {
            rounds += 1;
        }
        assert!(rounds as u64 > 4 * IMAGES, "a receiver has more steps than {rounds}");
    }

    /// One round of `at_each_step`.
    pub fn round(&self, number: usize, times: Times, disturb: impl FnOnce() -> usize) -> usize {
        let images: Vec<_> = (0..IMAGES).map(|image| bytes_of(number as u64 * IMAGES + image, 500).to_vec()).collect();
        for (position, image) in images.iter().enumerate() {
            fs::write(self.home.join(format!("card/day/{position}.jpg")), image).unwrap();
        }
        run(self.command(HELIO, "send card -r --to gallery")).ok();
        let steps = disturb();
        self.move_away();
        self.receive();
        self.move_away();
        assert_eq!(files(&self.out), [self.out.join(RECORD)], "step {number}");

        let taken = self.home.join("taken");
        let found: Vec<_> = files(&taken).iter().map(|file| fs::read(file).unwrap()).collect();
        for (position, image) in images.iter().enumerate() {
            let count = found.iter().filter(|bytes| *bytes == image).count();
            let is_right = count == 1 || count > 1 && times == Times::AtLeastOnce;
            assert!(is_right, "step {number}: image {position} came {count} times: {:?}", files(&taken));
        }
        if self.flags.contains("--sidecar") {
            let is_described = |file: &PathBuf| is_sidecar(file) || file.with_extension("jpg.json").exists();
            assert!(files(&taken).iter().all(is_described), "step {number}: {:?}", files(&taken));
        }
        fs::remove_dir_all(&taken).and_then(|()| fs::create_dir(&taken)).unwrap();
        steps
    }

    /// Runs `helio inbox`, and asks before each of its steps. Returns how many it came to.
    pub fn receive_in_steps(&self, program: &str, mut ask: impl FnMut(&Step) -> Answer) -> usize {
        let mut command = self.command(self.cluster.folder().join("steps").to_str().unwrap(), "");
        command.arg(program).args(self.inbox_words().split_whitespace());
        let log = self.home.join("steps.log");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(fs::File::create(&log).unwrap());
        // It ends the receiver when its input is closed, also after a panic here.
        let mut child = command.spawn().unwrap();
        let mut input = child.stdin.take().unwrap();
        let mut answers = Vec::new();
        for line in BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap) {
            let (call, link) = line.split_once(' ').unwrap();
            let mut answer = Answer::Go;
            if let Some(file) = fs::read_link(link).ok().filter(|file| file.starts_with(&self.home)) {
                answer = ask(&Step { number: answers.len(), call: call.to_owned(), file });
                answers.push(answer);
            }
            let letter = match answer {
                Answer::Go | Answer::GoOrGiveUp => b"g",
                Answer::Fail => b"f",
                Answer::Kill => b"k",
            };
            input.write_all(letter).unwrap();
        }
        let code = child.wait().unwrap().code().unwrap();
        let is_expected = match code {
            KILLED => answers.contains(&Answer::Kill),
            FILE_ERROR => answers.iter().any(|answer| matches!(answer, Answer::Fail | Answer::GoOrGiveUp)),
            _ => code == 0,
        };
        assert!(is_expected, "exit code {code}: {}", fs::read_to_string(&log).unwrap());
        answers.len()
    }

    /// As `mv out/* taken/NEW`, but it leaves a folder that has no image yet.
    pub fn move_away(&self) {
        for entry in fs::read_dir(&self.out).unwrap().map(Result::unwrap) {
            let is_early = entry.path().is_dir() && files(&entry.path()).iter().all(|file| is_sidecar(file));
            if !is_early && !entry.file_name().as_encoded_bytes().starts_with(b".") {
                let target = tempfile::tempdir_in(self.home.join("taken")).unwrap().keep();
                fs::rename(entry.path(), target.join(entry.file_name())).unwrap();
            }
        }
    }

    /// As the shell expands `.heliograph-partial*`.
    pub fn partials(&self) -> Vec<PathBuf> {
        let mut found = files(&self.out);
        found.retain(|file| file.file_name().unwrap().to_str().unwrap().starts_with(".heliograph-partial"));
        found
    }

    fn receive(&self) {
        run(self.command(HELIO, &self.inbox_words())).ok();
    }

    fn inbox_words(&self) -> String {
        format!("inbox gallery --out out --wait 0 {}", self.flags)
    }

    fn command(&self, program: &str, words: &str) -> Command {
        let mut command = self.cluster.client_command(program);
        command.args(words.split_whitespace()).current_dir(&self.home).env("HOME", self.home.with_file_name("user"));
        command.env_remove("XDG_CONFIG_HOME").env_remove("XDG_STATE_HOME");
        command
    }
}

fn is_sidecar(file: &Path) -> bool {
    file.extension().is_some_and(|ending| ending == "json")
}
