//! The flags that `bench interfaces` and `bench builds` share.

use std::path::PathBuf;

use clap::Args;

use super::modules::Interpreters;
use crate::failure::BenchError;

/// The programs and modules of this build, where they run, and the form of the result.
#[derive(Args, Debug)]
pub struct SiteArguments {
    /// The program that runs the nodes and the commands [default: the `helio` beside this program]
    #[arg(long, value_name = "PROGRAM")]
    pub helio: Option<PathBuf>,
    /// Take the modules for Python and TypeScript from this checkout [default: the installed ones]
    #[arg(long, value_name = "DIR")]
    pub source: Option<PathBuf>,
    /// A Python with `awscrt`. A row that needs further modules names them.
    #[arg(long, default_value = "python3", value_name = "PROGRAM")]
    pub python: PathBuf,
    /// The Node.js for the rows of TypeScript.
    #[arg(long, default_value = "node", value_name = "PROGRAM")]
    pub node: PathBuf,
    /// Directory for the files and the nodes' data, which are removed afterwards.
    #[arg(long, default_value = ".", value_name = "DIR", value_parser = crate::supervisor::dir())]
    pub dir: PathBuf,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

impl SiteArguments {
    /// Fails if `--source` is no checkout.
    pub fn interpreters(&self) -> Result<Interpreters, BenchError> {
        Interpreters::new(&self.python, &self.node, self.source.as_deref(), "--source")
    }
}
