//! The command line of `helio erase`.

use std::path::PathBuf;

use admin::access::connect::Nodes;
use admin::erasure::ErasureOptions;
use admin::inboxes::filters::Filters;
use clap::Args;
use heliograph::{Erasure, Overturned, Query};

use super::prompt;
use crate::arguments::reference::ReferenceArguments;
use crate::terminal::consent::require_consent;
use crate::terminal::exit::{Cause, Failure};
use crate::terminal::notices::Stderr;

#[derive(Args, Debug)]
#[command(
    override_usage = "helio erase [OPTIONS] <IMAGE> [PLACE]\n       helio erase [OPTIONS] <NAME | --everywhere> <FILTERS>\n       \
                      helio erase [OPTIONS] <--everywhere | --archive-only> --archive <ARCHIVE> <FILTERS>",
    mut_arg("image", |image| image.required(false).required_unless_present_any(["everywhere", "archive", "archive_only"])),
    after_help = "\
Name one image, or take the filters of `helio find` with a receiver or --everywhere. The command says what would go, and \
asks; a script needs --yes. It cannot be undone. If it is killed, run it again.

With an administrator's key, or in a cluster without keys, an image leaves every inbox in which it waits or is retained, and \
so do its original and all copies replayed from an inbox. Any other key erases them only in the inboxes that it may manage. If you name an inbox, and an image still waits in another, nothing is erased.

Results and outputs of an image are named, and go only with --derived. What receivers and linked clusters have got stays, and so \
does an archive that --archive does not name: if the cluster knows one, --everywhere ends with exit code 3. All stages of a picture go together. A picture stays if a later stage has \
another value for a label that you ask for. What may be a copy or result without proof is named, and stays. \
Running nodes overwrite the erased bytes within a minute.

Examples:
  helio erase s109.1
  helio erase gallery 17 --yes
  helio erase DCIM/100/cat.png --all --yes
  helio erase --everywhere --label customer=acme --derived --dry-run
  helio erase --everywhere --archive s3://plant/images --label customer=acme
  helio erase --everywhere --label customer=acme --derived --at-most 500 --yes"
)]
pub struct EraseArguments {
    #[command(flatten)]
    pub image: ReferenceArguments,
    /// Erase what fits the filters in any inbox.
    #[arg(long, conflicts_with = "image")]
    pub everywhere: bool,
    /// Also erase in this archive: s3://BUCKET/PREFIX or a folder; may be repeated. It needs --everywhere or --archive-only.
    #[arg(long, value_name = "ARCHIVE")]
    pub archive: Vec<PathBuf>,
    /// Erase only in the archive. It needs no cluster.
    #[arg(long, requires = "archive", conflicts_with_all = ["image", "everywhere"])]
    pub archive_only: bool,
    /// Also erase all that workers have made of the images: results and outputs, through any number of pools.
    #[arg(long)]
    pub derived: bool,
    /// If several images have that path, or that id in an archive, erase them all. Results have the path of their input.
    #[arg(long)]
    pub all: bool,
    /// Erase nothing if more images than this would go. With --derived, results count too.
    #[arg(long, value_name = "COUNT")]
    pub at_most: Option<u64>,
    /// Only say what would go, and what would remain.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub filters: Filters,
}

impl EraseArguments {
    pub(super) fn request(&self) -> ErasureOptions<'_> {
        let EraseArguments { everywhere, derived, all, dry_run, .. } = *self;
        ErasureOptions {
            nodes: &self.nodes,
            archive: &self.archive,
            everywhere,
            derived,
            all,
            dry_run,
            observer: &Stderr,
        }
    }

    /// The query of the filters; `None` if the arguments name an image.
    pub(super) fn query(&self) -> Result<Option<Query>, Failure> {
        self.filters.check_ends(&Stderr)?;
        let usage = |text| Err(Failure::new(Cause::Usage, text));
        match (self.filters.is_empty(), self.image.word()) {
            (true, _) if self.everywhere => usage("--everywhere needs a filter, such as --label customer=acme"),
            (true, _) if self.image.is_number() => usage(
                "a plain number could mean another image: give its id (s109.1), its receiver and place, or ./NAME for a file",
            ),
            (true, _) => Ok(None),
            (false, _) if self.everywhere => Ok(Some(self.filters.query_everywhere()?)),
            (false, Some(name)) => Ok(Some(self.filters.query(name)?)),
            (false, None) => usage("with filters, write the place as --place"),
        }
    }

    pub(super) fn query_of_archive(&self) -> Result<Query, Failure> {
        self.filters.check_ends(&Stderr)?;
        if self.filters.is_empty() || !(self.everywhere || self.archive_only) {
            let text = "--archive needs --everywhere or --archive-only, and a filter such as --label customer=acme or --image s109.1";
            return Err(Failure::new(Cause::Usage, text));
        }
        let query = self.filters.query_of_archive()?;
        heliograph::describe_query(&query)?; // Refuses an empty filter, also for a dry run without a cluster.
        Ok(query)
    }

    pub(super) fn check_count(&self, erasure: &Erasure) -> Result<(), Failure> {
        Ok(self.at_most.map_or(Ok(()), |expected| erasure.check_at_most(expected))?)
    }

    pub(super) fn require_consent(&self, erasure: &Erasure, overturned: &[Overturned]) -> Result<(), Failure> {
        prompt::print_kept(overturned);
        self.check_count(erasure)?;
        let prompt = prompt::text(erasure.distinct_images());
        require_consent(self.yes || self.dry_run || erasure.left() == 0, &prompt, "nothing was erased")
    }
}
