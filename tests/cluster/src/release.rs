//! Which release a program `helio` is, and what that release lacks. A test may spare a release only what it lacks.

use std::path::{Path, PathBuf};

use proto::versions::Version;

use crate::{Problem, Shape, command, problem};

/// Each release and its protocol. 981ba18 is a build between two versions, and calls itself 0.1.0.
const RELEASES: [(&str, u16); 6] =
    [("0.1.0", 7), ("981ba18", 8), ("0.2.0", 9), ("0.3.0", 10), ("0.4.0", 11), ("0.5.0", 12)];

/// The program of a release, or another build of today's version.
#[derive(Clone, Debug)]
pub struct Release {
    /// Its absolute path.
    pub program: PathBuf,
    /// Such as `0.4.0`.
    pub name: &'static str,
    /// The newest that it speaks.
    pub protocol: Version,
}

impl Release {
    /// Asks the program. A version that is not listed here is an error.
    pub fn of(program: &Path) -> Result<Release, Problem> {
        let program = std::path::absolute(program).map_err(problem(program.display()))?;
        let ask = |arguments: &[&str]| {
            command(&program.to_string_lossy()).args(arguments).output().map_err(problem(program.display()))
        };
        let said = String::from_utf8_lossy(&ask(&["--version"])?.stdout).into_owned();
        let name = match said.split_whitespace().nth(1).unwrap_or_default() {
            "0.1.0" if ask(&["work", "--help"])?.status.success() => "981ba18",
            version => version,
        };
        let mut known = RELEASES.into_iter().chain([(env!("CARGO_PKG_VERSION"), Version::OWN.0)]);
        let (name, protocol) = known.find(|(known, _)| *known == name).ok_or_else(|| {
            Problem(format!("{} says {said:?}: if that is a release, add it to {}", program.display(), file!()))
        })?;
        Ok(Release { program, name, protocol: Version(protocol) })
    }

    /// Whether it has what this version of the protocol brought.
    pub fn speaks(&self, version: Version) -> bool {
        self.protocol >= version
    }

    /// Whether it reports a cut between two nodes, and hands the leadership over for one.
    pub fn detects_cuts(&self) -> bool {
        !matches!(self.name, "0.1.0" | "981ba18")
    }

    /// Whether it notices a wrong MTU, a slow port and a link that flaps.
    pub fn judges_its_network(&self) -> bool {
        !matches!(self.name, "0.1.0" | "981ba18" | "0.2.0" | "0.3.0" | "0.4.0" | "0.5.0")
    }

    /// Whether it replaces a connection whose packets vanish. 0.1.0 waits a quarter of an hour, for the kernel.
    pub fn replaces_dead_connections(&self) -> bool {
        self.name != "0.1.0"
    }

    /// Whether it runs on disks with sectors of 4096 bytes.
    pub fn runs_on_large_sectors(&self) -> bool {
        self.name != "0.1.0"
    }

    /// As much of this shape as its nodes can take.
    pub fn limit(&self, shape: Shape) -> Shape {
        match self.name {
            // These drop images that pass between their own cores. The first has no further drives, either.
            "0.1.0" => Shape { cores: 1, drives: 1, ..shape },
            "981ba18" | "0.2.0" => Shape { cores: 1, ..shape },
            _ => shape,
        }
    }
}
