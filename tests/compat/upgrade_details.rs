//! Paths, times and labels meet the release: as a node, as a linked cluster, and as a receiver.

use std::fs;
use std::path::Path;
use std::process::Command;

use cluster::timeout::LONG_TIMEOUT;
use cluster::{Cluster, Problem, Release};
use serde_json::Value;

use crate::{TODAY, output_of, setup};

/// Runs both programs in one folder.
struct User<'a> {
    released: &'a Path,
    folder: &'a Path,
}

/// Both programs use details and an ordered pool, before and after the upgrade.
pub fn check_kept(release: &Release) -> Result<(), Problem> {
    let folder = tempfile::tempdir().unwrap();
    let user = User::with_card(&release.program, folder.path());
    let mut old = Cluster::start(setup(Some(release), 1))?;
    let new = Cluster::start(setup(None, 1))?;
    old.wait_for("the release enables its version", LONG_TIMEOUT, |old| user.released(old, "cluster upgraded"))?;
    user.released(&old, "register review linked")?;
    user.today(&old, "register detect --pool --order-by line --attempts 2")?;
    let send = |key: &str| format!("send -r card --from camera --to detect --label line=3 --idempotency-key {key}");
    user.released(&old, &send("before"))?;
    user.today(&old, "work detect --result-to review -- cat")?;
    user.today(&old, &send("during"))?;

    user.link(&new, &old)?;
    user.today(&new, "register linked@old")?;
    user.released(&new, "send -r card --to linked@old --label line=3")?;
    old.wait_for("details cross the link", LONG_TIMEOUT, |old| {
        match user.today(old, "peek linked --label line=3 --json")? {
            list if list.contains("101/b.png") => Ok(()),
            list => Err(Problem(list)),
        }
    })?;

    // Each program repeats what the other one sent, and nothing arrives twice.
    old.stop(1)?;
    old.start_node(1)?;
    old.wait_for("the cluster uses today's version", LONG_TIMEOUT, |old| user.today(old, "cluster upgraded"))?;
    user.today(&old, &send("before"))?;
    user.released(&old, &send("during"))?;
    user.released(&old, "register detect --max-images 10")?;
    user.released(&old, "work detect --result-to review -- cat")?;
    assert_eq!(user.released(&old, "peek review --label line=3 --json")?.matches("101/b.png").count(), 2);
    assert_eq!(user.names(&old, "review")?, ["a.png", "b.png"].repeat(2));
    Ok(())
}

impl<'a> User<'a> {
    fn with_card(released: &'a Path, folder: &'a Path) -> User<'a> {
        for (path, bytes) in [("card/100/a.png", "one"), ("card/101/b.png", "two")] {
            let path = folder.join(path);
            fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(path, bytes)).unwrap();
        }
        User { released, folder }
    }

    fn command(&self, program: &Path, cluster: &Cluster, line: &str) -> Command {
        let mut command = cluster.client_command(program.to_str().unwrap());
        command.args(line.split_whitespace()).current_dir(self.folder);
        command.envs(["HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_CACHE_HOME"].map(|name| (name, self.folder)));
        command
    }

    fn today(&self, cluster: &Cluster, line: &str) -> Result<String, Problem> {
        output_of(self.command(Path::new(TODAY), cluster, line))
    }

    fn released(&self, cluster: &Cluster, line: &str) -> Result<String, Problem> {
        output_of(self.command(self.released, cluster, line))
    }

    /// Lets `new` send to `old`, with a key that the release has made.
    fn link(&self, new: &Cluster, old: &Cluster) -> Result<(), Problem> {
        self.released(old, "keys client new --link")?;
        self.today(new, &format!("link add old {} --access new.pem", old.address(1).client)).map(drop)
    }

    /// The names of all images that the released program receives.
    fn names(&self, cluster: &Cluster, receiver: &str) -> Result<Vec<String>, Problem> {
        let lines = self.released(cluster, &format!("inbox {receiver} --out {receiver} --json"))?;
        let name = |line: &str| line.parse::<Value>().unwrap()["name"].as_str().unwrap().to_owned();
        Ok(lines.lines().map(name).collect())
    }
}
