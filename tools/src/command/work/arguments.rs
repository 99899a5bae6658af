//! The command line of `helio work`.

use std::ffi::OsString;
use std::path::PathBuf;

use admin::access::connect::Nodes;
use clap::{ArgGroup, Args};
use heliograph::DetailsError;
use heliograph::working::worker::{REMOVE_KEY, ResultChanges};
use proto::name::check_file_name;

use crate::terminal::exit::{Cause, Failure};
use crate::workers::subprocess::results::ResultOptions;

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("receivers").args(["result_to", "outputs_to"]).multiple(true))]
#[command(after_help = "\
COMMAND runs without a shell, once for each image. {} in its arguments becomes the image's file, which is also its \
standard input. Exit code 0 means done, 65 rejects the image, and any other is a failed attempt. COMMAND may run \
twice for one image, but only one result is delivered. Without --follow, the worker ends when only failed images \
are left.

COMMAND gets these variables:
  HELIO_IMAGE_*        PATH, NAME, SENDER, ORIGIN, LABELS (JSON), TYPE, ID, ATTEMPT, MODIFIED,
                       PLACE, BYTES, CHECKSUM and ACCEPTED_MS; in an ordered pool ORDER_KEY, and BEGINS_KEY,
                       which is 1 unless this job follows a success with the key's previous image
  HELIO_RESULT_LABELS  a file for the result's labels, as KEY=VALUE lines or a JSON object;
                       @name and @type set its name and type, and @remove=KEY removes a label
  HELIO_OUTPUTS        a directory for further results; FILE.labels has the labels of FILE

An invalid label or name fails the attempt. The images' files lie below TMPDIR, which machines must not share. If \
the worker is killed, its commands and their children end too, except daemons.

Examples:
  helio work detect --jobs 4 --result-to review -- ./annotate {}
  helio work classify --pass-on --result-to sorted --label model=v2 -- ./print-verdict {}
  helio work thumbnails --follow --result-to gallery -- convert {} -resize 200x200 -

Manual: docs/guides/workers.md")]
pub struct WorkArguments {
    /// The pool: see `helio register --pool`.
    pub name: String,
    /// The program and its arguments, after --
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
    /// How many commands run in parallel.
    #[arg(long, short, default_value_t = 1, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub jobs: u16,
    /// While commands are quick, each job leases up to this many images at once; 0 for one at a time.
    #[arg(long, default_value_t = heliograph::limits::PREFETCH, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(..=128))]
    pub prefetch: u32,
    /// Keep working through any outage, until interrupted. The first SIGTERM or SIGINT lets running jobs finish; a
    /// second one costs each an attempt.
    #[arg(long)]
    pub follow: bool,
    /// This worker's name in `helio workers` and in the reasons of failed attempts [default: HOST:PID]
    #[arg(long = "name", value_name = "WORKER", value_parser = parse_name)]
    pub worker: Option<String>,
    /// Send standard output to these receivers or routes. The result inherits the image's name, path, labels, time and
    /// origin, and has the image's id in the label `input`. Its first bytes decide its content type, or else its name.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', help_heading = "Results")]
    pub result_to: Vec<String>,
    /// Send the image itself as the result, without another upload. Standard output has its new labels, if any.
    #[arg(long, requires = "result_to", conflicts_with = "allow_empty", help_heading = "Results")]
    pub pass_on: bool,
    /// A label for every result and output; may be repeated.
    #[arg(long = "label", requires = "receivers", value_name = "KEY=VALUE", value_parser = parse_label)]
    #[arg(help_heading = "Results")]
    pub labels: Vec<(String, String)>,
    /// Labels that results and outputs do not inherit.
    #[arg(long = "remove-label", requires = "receivers", value_name = "KEY,...", help_heading = "Results")]
    pub removed_labels: Vec<String>,
    /// The file name of results. {name}, {stem} and {ext} are those of the image, as in {stem}.json
    #[arg(long, requires = "result_to", value_name = "TEMPLATE", value_parser = parse_template)]
    #[arg(help_heading = "Results")]
    pub result_name: Option<String>,
    /// Send the files in $HELIO_OUTPUTS to these receivers or routes, before the result. The label `output` numbers
    /// them in the order of their names [default: those of --result-to]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', help_heading = "Results")]
    pub outputs_to: Vec<String>,
    /// Count an image as done, without a result, if standard output is empty. Otherwise that is a failed attempt.
    #[arg(long, requires = "result_to", help_heading = "Results")]
    pub allow_empty: bool,
    /// The sender of the results [default: the name in the key, or else the pool's]
    #[arg(long, requires = "receivers", value_name = "NAME", help_heading = "Results")]
    pub from: Option<String>,
    /// Send results only to receivers with one of these public keys. With --follow, the worker waits until you confirm
    /// a receiver's new public key.
    #[arg(long, requires = "receivers", value_name = "KEY,...", value_delimiter = ',', help_heading = "Sealed images")]
    pub receiver_key: Vec<String>,
    /// File with the private keys for sealed images [default: ~/.config/heliograph/NAME.seal-key, if it exists]
    #[arg(long, value_name = "FILE", help_heading = "Sealed images")]
    pub seal_key: Option<PathBuf>,
    /// Let the nodes see a sealed image's details in unsealed results, and standard error in the reason of a failure.
    /// With --pass-on, unsealed receivers get the decrypted image.
    #[arg(long, help_heading = "Sealed images")]
    pub reveal_details: bool,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each attempt.
    #[arg(long)]
    pub json: bool,
}

impl WorkArguments {
    pub fn result_options(&self) -> ResultOptions<'_> {
        ResultOptions {
            changes: self.changes().expect("they were checked at the start"),
            result_name: self.result_name.clone(),
            outputs_to: &self.outputs_to,
            has_receivers: self.sends(),
            pass_on: self.pass_on,
            allow_empty: self.allow_empty,
        }
    }

    /// Whether results or outputs have receivers.
    pub(super) fn sends(&self) -> bool {
        !self.result_to.is_empty() || !self.outputs_to.is_empty()
    }

    /// Refuses what would go wrong for every image.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let name = &self.name;
        if self.outputs_to.contains(name) || self.pass_on && self.result_to.contains(name) {
            let text = format!("images would come back into {name} without end: name another receiver");
            return Err(Failure::new(Cause::Usage, text));
        }
        self.changes()
            .map(drop)
            .map_err(|error| Failure::new(Cause::Usage, format!("--label or --remove-label: {error}")))
    }

    /// What the flags say about every result and output.
    pub(super) fn changes(&self) -> Result<ResultChanges, DetailsError> {
        let mut changes = ResultChanges::default();
        changes.add_labels(self.labels.iter().map(|(key, value)| (key.as_str(), value.as_str())))?;
        changes.add_labels(self.removed_labels.iter().map(|keys| (REMOVE_KEY, keys.as_str())))?;
        Ok(changes)
    }
}

fn parse_label(text: &str) -> Result<(String, String), DetailsError> {
    let (key, value) = text.split_once('=').ok_or_else(|| DetailsError::Label(text.to_owned()))?;
    Ok((key.to_owned(), value.to_owned()))
}

fn parse_template(text: &str) -> Result<String, &'static str> {
    let sample = ["{name}", "{stem}", "{ext}"].iter().fold(text.to_owned(), |text, field| text.replace(field, "x"));
    if sample.is_empty() || sample.contains(['{', '}']) || check_file_name(&sample).is_err() {
        return Err("give a file name without a directory; its only fields are {name}, {stem} and {ext}");
    }
    Ok(text.to_owned())
}

fn parse_name(text: &str) -> Result<String, String> {
    proto::workers::name_error(text).map_or_else(|| Ok(text.to_owned()), Err)
}
