//! A user with a shell, a cluster with the pool `records` and the inbox `gallery`, and an archive in `$A`.

use std::fs;
use std::path::Path;
use std::process::Command;

use cluster::wait::soon;
use cluster::{Cluster, NodeProcess, Setup, json_lines};
use serde_json::Value;
use tempfile::TempDir;

use crate::archive::store::{Kind, Store};
use crate::setup::{HELIO, Ran, TIMEOUT, run, shaped, start, wait_enabled};

/// `send 'a b' FLAGS` sends files that contain their names. `archive FLAGS` drains the pool.
const PRELUDE: &str = r#"PATH=$0:$PATH
send() { names=$1; shift; for name in $names; do echo $name >$name; done; helio send $names "$@" >/dev/null; }
archive() { helio archive records --to $A "$@"; }
"#;
pub const REGISTER: &str = "helio register records --pool --attempts 1; helio register gallery";
pub const FOLLOW: &str = "helio archive records --to $A --follow --metrics-file metrics";

pub struct Fixture {
    pub cluster: Cluster,
    pub store: Store,
    home: TempDir,
}

/// The tests search at once for what they sent, and a follower might lag.
pub fn single() -> Setup {
    Setup { nodes: 1, has_history: true, ..shaped() }
}

impl Fixture {
    pub fn new(kind: Kind) -> Fixture {
        Fixture::with(kind, single())
    }

    pub fn with(kind: Kind, setup: Setup) -> Fixture {
        let fixture = Fixture::without_archive(kind, setup);
        fixture.ok("helio archive --create $A");
        fixture
    }

    /// `$A` is empty.
    pub fn without_archive(kind: Kind, setup: Setup) -> Fixture {
        let home = tempfile::tempdir().unwrap();
        let fixture = Fixture { cluster: start(setup, &[]), store: Store::new(kind, home.path()), home };
        fixture.ok(REGISTER);
        fixture
    }

    pub fn shell(&self, script: &str) -> Ran {
        eprintln!("$ {script}");
        run(self.command(script))
    }

    /// Returns all that it printed.
    pub fn ok(&self, script: &str) -> String {
        let ran = self.shell(script).ok();
        ran.stderr + &ran.stdout
    }

    /// It ends with this code, and prints this text.
    #[track_caller]
    pub fn says(&self, script: &str, code: i32, part: &str) {
        let ran = self.shell(script);
        assert!(ran.code == code && (ran.stdout.contains(part) || ran.stderr.contains(part)), "{part}: {ran:?}");
    }

    pub fn json(&self, script: &str) -> Vec<Value> {
        let ran = self.shell(&format!("{script} --json")).ok();
        json_lines(&ran.stdout)
    }

    /// One field of each image that `helio find` finds, with spaces between them.
    pub fn column(&self, words: &str, field: &str) -> String {
        let found = self.json(&format!("helio find {words}"));
        Vec::from_iter(found.iter().map(|image| image[field].as_str().unwrap())).join(" ")
    }

    pub fn finds(&self, words: &str) -> String {
        self.column(words, "name")
    }

    /// The archive has so many images, and no fault.
    #[track_caller]
    pub fn verify(&self, images: usize) {
        assert_eq!(self.json("helio archive --verify $A")[0]["intact"], images);
        assert_eq!(self.store.names("images").len(), images);
    }

    /// Its output goes to the file `log`.
    pub fn spawn(&self, command: &str) -> NodeProcess {
        NodeProcess::start(&mut self.command(&format!("exec {command}")), &self.home.path().join("log")).unwrap()
    }

    #[track_caller]
    pub fn join(&self, mut process: NodeProcess) {
        assert!(process.wait(TIMEOUT).unwrap().is_some_and(|status| status.success()), "{}", self.read("log"));
    }

    #[track_caller]
    pub fn until(&self, is_so: impl FnMut() -> bool) {
        assert!(soon(is_so), "waited in vain: {}", self.read("log"));
    }

    /// Of the archiver that `FOLLOW` starts.
    pub fn metric(&self, name: &str) -> Option<u64> {
        let text = self.read("metrics");
        let line = text.lines().find(|line| line.starts_with(&format!("heliograph_archive_{name}{{")))?;
        Some(line.rsplit(' ').next()?.parse::<f64>().ok()? as u64)
    }

    pub fn read(&self, path: &str) -> String {
        fs::read_to_string(self.home.path().join(path)).unwrap_or_default()
    }

    /// Runs a script while the only node is stopped. Its data directory is `$D`.
    pub fn restart_after(&mut self, script: &str) {
        self.cluster.stop(1).unwrap();
        self.ok(&format!("D='{}'; {script}", self.cluster.data_path(1).display()));
        self.cluster.bring_up(1, &[]);
        wait_enabled(&mut self.cluster, 1);
    }

    fn command(&self, script: &str) -> Command {
        let mut command = self.cluster.client_command("sh");
        command.args(["-ec", &format!("{PRELUDE}{script}")]).arg(Path::new(HELIO).parent().unwrap());
        command.current_dir(&self.home).env("HOME", self.home.path()).env("TZ", "UTC");
        command.env_remove("XDG_CONFIG_HOME").env_remove("XDG_STATE_HOME").env_remove("HELIO_KNOWN_FOLDERS");
        self.store.configure(&mut command);
        command
    }
}
