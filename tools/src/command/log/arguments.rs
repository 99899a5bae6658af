//! The command line of `helio log`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::filter::FilterArguments;

#[derive(Subcommand, Debug)]
pub enum LogCommand {
    /// Print the log's entries, or those that match filters
    Dump(Box<DumpArguments>),
    /// Count the log's entries and bytes by kind, and show its indexes, flush rounds and leaders
    Stat(LogArguments),
    /// Show what is damaged, why, and what the node will do at its next start
    Verify(VerifyArguments),
    /// Repair the files of a stopped node as the node itself would at its next start
    Repair(RepairArguments),
}

/// How every command of `helio log` names a log.
#[derive(Args, Debug)]
pub struct LogPaths {
    /// A data directory or a copy of it, the directory with its segments, or some of those segments.
    #[arg(required = true, value_name = "FILE-or-DIR")]
    pub paths: Vec<PathBuf>,
}

#[derive(Args, Debug)]
#[command(after_help = "\
This repairs the whole data directory, even if you name only a part of it. Its node must be stopped. It removes \
unfinished files, an unfinished last write and damaged entries, and restores the length of truncated files. The \
node fetches lost entries from the others when it runs. Without --yes, nothing changes and the exit code \
is that of `helio log verify`.

Examples:
  helio log repair d1
  helio log repair d1 --yes

Manual: docs/operate/inspecting.md")]
pub struct RepairArguments {
    #[command(flatten)]
    pub log: LogPaths,
    /// Make the repairs. Without this flag they are only listed.
    #[arg(long)]
    pub yes: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
This checks the whole data directory, even if you name only a part of it: everything that a start reads, and that \
the chunk files list every image that the node should have. It changes nothing, and the node may be running. \
The exit code is 11 to 14 for a fault of the log, and 16 if bytes of images are missing. \
Of several faults, 12 to 14 count first, then 16, then 11.

Examples:
  helio log verify d1
  helio log verify backup/node --images --drive backup/disk2

Manual: docs/operate/inspecting.md")]
pub struct VerifyArguments {
    #[command(flatten)]
    pub log: LogPaths,
    /// Also read the bytes of every image, and compare their checksums.
    #[arg(long)]
    pub images: bool,
    /// Read a further drive here, and not where the node last had it. Give it once for each drive. With --images it is
    /// required, unless the node is running.
    #[arg(long, value_name = "DIR")]
    pub drive: Vec<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
It also lists the last terms that began in the log, each with its leader and the cause of its election. While the \
node runs, the last entries may be missing.

Examples:
  helio log stat d1
  helio log stat d1 --json")]
pub struct LogArguments {
    #[command(flatten)]
    pub log: LogPaths,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Entries appear in the order in which they were written. After a change of leader, a later entry may replace one \
with the same index. An entry is committed if a later `commit` is at least its index. Damaged and undecodable \
entries are shown whatever the filters say. The node may be running.

A line begins with the entry's segment and its offset in that file, in bytes.

Examples:
  helio log dump d1 --kind election,ring --since '2h ago'
  helio log dump d1/log/*.seg --image s4.1
  helio log dump d1 --client gallery --follow --json

Manual: docs/operate/inspecting.md")]
pub struct DumpArguments {
    #[command(flatten)]
    pub log: LogPaths,
    #[command(flatten)]
    pub filter: FilterArguments,
    /// Keep printing what a running node writes, until interrupted. It needs a directory, not a segment.
    #[arg(long)]
    pub follow: bool,
    /// Print JSON, one object for each entry.
    #[arg(long)]
    pub json: bool,
}
