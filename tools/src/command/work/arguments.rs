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
COMMAND runs without a shell, once for each image. {} in its arguments becomes the image's file, which is also its standard \
input. The environment has HELIO_IMAGE_PATH (or the name, if it has no path), HELIO_IMAGE_SENDER, HELIO_IMAGE_LABELS (JSON), \
HELIO_IMAGE_ORIGIN (the first sender, also after other pools or a replay), HELIO_IMAGE_TYPE, HELIO_IMAGE_ID, HELIO_IMAGE_ATTEMPT, \
HELIO_IMAGE_NAME, HELIO_IMAGE_MODIFIED, HELIO_IMAGE_PLACE, HELIO_IMAGE_BYTES, HELIO_IMAGE_CHECKSUM and HELIO_IMAGE_ACCEPTED_MS.

Exit code 0 of COMMAND means done, and 65 rejects the image. Anything else is a failed attempt, whose reason is the end of \
standard error, the code or signal, and the worker. A worker on which 8 images in a row fail slows down until one succeeds. Children that keep its output open are waited for. A command that takes longer than the pool's --attempt-time is killed.

With --result-to, standard output is a pipe that takes the result. It has the name, path, labels, file time and origin of the image, and the image's id in the label \
`input`. COMMAND may run twice for one image, but only one result is delivered.

COMMAND may write labels for the result into the file $HELIO_RESULT_LABELS, as KEY=VALUE lines or a JSON object; with --pass-on, \
also to standard output. The keys @name and @type set its file name and content type, and @remove=KEY leaves out an \
inherited label. Files that it puts into the folder \
$HELIO_OUTPUTS are sent before the result; FILE.labels has the labels of FILE.

Without --follow it ends when only failed images are left. SIGTERM and SIGINT let running jobs finish.

Examples:
  helio work detect --jobs 4 --result-to review -- ./annotate {}
  helio work classify --pass-on --result-to sorted --label model=v2 -- ./print-verdict {}
  helio work thumbnails --follow --result-to gallery -- convert {} -resize 200x200 -")]
pub struct WorkArguments {
    /// The pool: see `helio register --pool`.
    pub name: String,
    /// The program and its arguments, after --
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
    /// How many commands run in parallel.
    #[arg(long, short, default_value_t = 1, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub jobs: u16,
    /// While commands are quick, each job leases up to so many images at once; 0 for one at a time.
    #[arg(long, default_value_t = heliograph::limits::PREFETCH, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(..=128))]
    pub prefetch: u32,
    /// Keep working until interrupted, through any outage.
    #[arg(long)]
    pub follow: bool,
    /// This worker's name in `helio workers` and in the reasons of failed attempts [default: HOST:PID]
    #[arg(long = "name", value_name = "WORKER", value_parser = parse_name)]
    pub worker: Option<String>,
    /// Send standard output to these receivers or routes.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub result_to: Vec<String>,
    /// The image itself is the result, without another upload. Standard output has its new labels, if any.
    #[arg(long, requires = "result_to", conflicts_with = "allow_empty")]
    pub pass_on: bool,
    /// A label for every result and output; may be repeated.
    #[arg(long = "label", requires = "receivers", value_name = "KEY=VALUE", value_parser = parse_label)]
    pub labels: Vec<(String, String)>,
    /// No result or output inherits these labels.
    #[arg(long = "remove-label", requires = "receivers", value_name = "KEY,...")]
    pub removed_labels: Vec<String>,
    /// The file name of results. {name}, {stem} and {ext} are those of the image, as in {stem}.json
    #[arg(long, requires = "result_to", value_name = "TEMPLATE", value_parser = parse_template)]
    pub result_name: Option<String>,
    /// Send the files in $HELIO_OUTPUTS to these receivers or routes [default: those of --result-to]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub outputs_to: Vec<String>,
    /// An image is done without a result if standard output is empty. Otherwise that is a failed attempt.
    #[arg(long, requires = "result_to")]
    pub allow_empty: bool,
    /// The sender of the results [default: the name in the key, or else the pool's]
    #[arg(long, requires = "receivers", value_name = "NAME")]
    pub from: Option<String>,
    /// Send results only to receivers with one of these public keys.
    #[arg(long, requires = "receivers", value_name = "KEY,...", value_delimiter = ',')]
    pub receiver_key: Vec<String>,
    /// File with the private keys for sealed images [default: ~/.config/heliograph/NAME.seal-key, if it exists]
    #[arg(long, value_name = "FILE")]
    pub seal_key: Option<PathBuf>,
    /// Let the nodes see a sealed image's details in a plain result or output, and standard error in the reason of a failure. With
    /// --pass-on, plain receivers get the opened picture.
    #[arg(long)]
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
        return Err("give a file name without a folder; its only fields are {name}, {stem} and {ext}");
    }
    Ok(text.to_owned())
}

fn parse_name(text: &str) -> Result<String, String> {
    proto::workers::name_error(text).map_or_else(|| Ok(text.to_owned()), Err)
}
