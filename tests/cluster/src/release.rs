//! Identifies the release and protocol version of a `helio` executable.

use std::path::{Path, PathBuf};

use proto::versions::Version;

use crate::{Problem, command, problem};

/// Each release that runs beside today's program, and its protocol.
const RELEASES: [(&str, u16); 1] = [("0.7.0", 14)];

/// The program of a release, or another build of today's version.
#[derive(Clone, Debug)]
pub struct Release {
    /// Its absolute path.
    pub program: PathBuf,
    /// Such as `0.7.0`.
    pub name: &'static str,
    /// The newest protocol version that it speaks.
    pub protocol: Version,
}

impl Release {
    /// Asks the program. A version that is not listed here is an error.
    pub fn from_program(program: &Path) -> Result<Release, Problem> {
        let program = std::path::absolute(program).map_err(problem(program.display()))?;
        let output = command(&program.to_string_lossy()).arg("--version").output();
        let said = String::from_utf8_lossy(&output.map_err(problem(program.display()))?.stdout).into_owned();
        let name = said.split_whitespace().nth(1).unwrap_or_default();
        let mut known = RELEASES.into_iter().chain([(env!("CARGO_PKG_VERSION"), Version::CURRENT.0)]);
        let (name, protocol) = known.find(|(known, _)| *known == name).ok_or_else(|| {
            Problem(format!(
                "{} says {said:?}: if that is a release after 0.7.0, add it to {}",
                program.display(),
                file!()
            ))
        })?;
        Ok(Release { program, name, protocol: Version(protocol) })
    }

    /// Whether it supports this version of the protocol.
    pub fn speaks(&self, version: Version) -> bool {
        self.protocol >= version
    }
}
