//! A user who receives into folders, and changes them with shell commands.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use cluster::{Cluster, NodeProcess, Problem};
use heliograph::{Image, Routing};

use crate::setup::{HELIO, Ran, TIMEOUT, cluster, run};

/// An ordered inbox and a pool.
pub const RECEIVERS: [&str; 2] = ["gallery", "pool"];

/// A cluster with the `RECEIVERS`.
pub struct Fixture {
    cluster: Cluster,
    /// The user's home and working directory.
    pub home: PathBuf,
}

impl Fixture {
    pub fn new(home: &Path) -> Fixture {
        Fixture::on(cluster(), home)
    }

    pub fn on(cluster: Cluster, home: &Path) -> Fixture {
        let fixture = Fixture { cluster, home: home.to_owned() };
        fixture.shell("helio register gallery && helio register pool --pool --attempts 1").ok();
        fixture
    }

    /// A script that finds `helio`.
    pub fn command(&self, script: &str) -> Command {
        let programs = Path::new(HELIO).parent().unwrap();
        let mut command = self.cluster.client_command("sh");
        command.args(["-ec", &format!("PATH=$0:$PATH; {script}")]).arg(programs).current_dir(&self.home);
        command.env("HOME", &self.home);
        command.env_remove("XDG_CONFIG_HOME").env_remove("XDG_STATE_HOME").env_remove("HELIO_KNOWN_FOLDERS");
        command
    }

    pub fn shell(&self, script: &str) -> Ran {
        run(self.command(script))
    }

    pub fn send(&self, receiver: &str) {
        let sender = self.cluster.camera(Routing::Any);
        sender.send(Image::from_bytes(b"picture".to_vec(), "a.jpg").to([receiver])).unwrap();
    }

    pub fn receive(&self, receiver: &str, out: &str) -> Ran {
        self.shell(&format!("helio inbox {receiver} --wait 0 --out '{out}'"))
    }

    pub fn waiting(&self, receiver: &str) -> u64 {
        self.cluster.waiting(receiver)
    }

    /// How many whole images the folder has.
    pub fn pictures(&self, out: &str) -> usize {
        let files = fs::read_dir(self.home.join(out)).unwrap();
        files.filter(|file| fs::read(file.as_ref().unwrap().path()).is_ok_and(|bytes| bytes == b"picture")).count()
    }

    /// Runs the command that a refusal .
    pub fn accept(&self, refused: &Ran) {
        self.shell(refused.stderr.split_once("start again: ").unwrap().1).ok();
    }

    /// A receiver gets one image, then `change` runs, and a second image is sent. The receiver must stop, and leave that one.
    pub fn change_while_receiving(&mut self, receiver: &str, out: &str, change: &str) {
        let log = self.home.join("receiver.log");
        let mut command = self.command(&format!("exec helio inbox {receiver} --follow --out '{out}'"));
        let mut process = NodeProcess::start(&mut command, &log).unwrap();
        self.send(receiver);
        let is_empty = |cluster: &mut Cluster| match cluster.waiting(receiver) {
            0 => Ok(()),
            _ => Err(Problem(fs::read_to_string(&log).unwrap())),
        };
        self.cluster.wait_for("the image is received", TIMEOUT, is_empty).unwrap();
        self.shell(change).ok();
        self.send(receiver);
        let code = process.wait(TIMEOUT).unwrap().and_then(|status| status.code());
        assert_eq!(code, Some(10), "{change}: {}", fs::read_to_string(&log).unwrap());
        assert_eq!(self.waiting(receiver), 1, "{change}");
    }
}
