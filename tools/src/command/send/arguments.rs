//! The command line of `helio send`.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use admin::access::connect::Nodes;
use admin::text::details::SidecarFormat;
use clap::{Args, ValueEnum};
use heliograph::files::sidecar::SidecarFields;
use heliograph::limits::RATE_MIN;
use heliograph::{ClientError, Options, Sender};
use watch::inputs::InputOptions;
use watch::{PathLabels, Settings};

/// What `helio send` waits for.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitFor {
    /// The images are stored safely.
    Accepted,
    /// All receivers have acknowledged them.
    Received,
}

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
An image is accepted once enough nodes have synced it to disk. The exit code is 0 only if every image was \
accepted. If you repeat an interrupted command, some images may arrive twice, unless both runs have the same \
--idempotency-key.

--watch leaves out symbolic links, system files such as Thumbs.db, and temporary files: *.tmp, *.temp, *.part, \
*.partial, *.filepart, *.crdownload, *.download, *.swp, *~ and ~$*.

Examples:
  helio send cat.png dog.png --to gallery,archive
  helio send /srv/camera -r --watch --remove --to detect
  ffmpeg -i /dev/video0 -f mjpeg - | helio send - --frames --timeout never --to detect

Manual: docs/guides/sending.md, docs/guides/folders.md, docs/guides/cameras.md")]
pub struct SendArguments {
    /// What to send, in this order. A directory stands for its files, sorted by name, without hidden ones; - is
    /// standard input. A file that stays open for writing for 2 s, or still changes after 3 s, is not sent.
    #[arg(required = true, value_name = "FILE|DIR|-")]
    pub files: Vec<PathBuf>,
    /// Receivers: inboxes, pools or routes.
    #[arg(long, required = true, value_delimiter = ',', value_name = "NAME,...")]
    pub to: Vec<String>,
    /// Name of the sender, as receivers see it [default: that of your key, else `helio`]
    #[arg(long, value_name = "NAME")]
    pub from: Option<String>,
    /// Also send the files in subdirectories. Without it, a subdirectory that is not empty is an error.
    #[arg(long, short, help_heading = "Choosing files")]
    pub recursive: bool,
    /// Also send files and subdirectories whose names begin with a dot.
    #[arg(long, help_heading = "Choosing files")]
    pub hidden: bool,
    /// Send only the files of a directory that match, ignoring case: '*.jpg' or '*.jpg,*.png'. A pattern with a slash
    /// matches the path. ** crosses directories, and {a,b} gives alternatives. A leading slash, or the directory's own
    /// path, anchors a pattern at the directory.
    #[arg(long, value_name = "PATTERN", help_heading = "Choosing files")]
    pub include: Vec<String>,
    /// Leave out files and subdirectories that match this pattern.
    #[arg(long, value_name = "PATTERN", help_heading = "Choosing files")]
    pub exclude: Vec<String>,
    /// A label for every image; may be given up to 32 times.
    #[arg(long = "label", value_name = "KEY=VALUE", help_heading = "Names and labels")]
    pub labels: Vec<String>,
    /// Take labels from the end of each path: with '{serial}_{verdict}.jpg', A7_ok.jpg gets serial=A7 and verdict=ok. *
    /// and ? match without making a label. {verdict:pass|fail} allows only these two values, and turns FAIL into fail.
    /// A file that does not fit is reported, and not sent.
    #[arg(long, value_name = "PATTERN", help_heading = "Names and labels")]
    pub labels_from_path: Option<PathLabels>,
    /// Take the labels of a.jpg from a.jpg.json or a.json, or all details if `helio inbox` wrote that file. An image is
    /// sent only with its complete sidecar, and --remove removes both.
    #[arg(long, value_enum, ignore_case = true, value_name = "FORMAT", conflicts_with = "name")]
    #[arg(help_heading = "Names and labels")]
    pub sidecar: Option<SidecarFormat>,
    /// Take only these fields of each sidecar, as verdict,lens.mm,'sensor*'. A field that is named without a * must be
    /// present. Unnamed fields are not sent, and --remove deletes them with the sidecar.
    #[arg(long, requires = "sidecar", value_name = "FIELD,...", help_heading = "Names and labels")]
    pub sidecar_fields: Option<SidecarFields>,
    /// Content type of every image [default: by the extension of its name]
    #[arg(long, value_name = "TYPE", help_heading = "Names and labels")]
    pub content_type: Option<String>,
    /// Make it safe to repeat this command, for days and through any node: an image that was accepted under this key is
    /// not sent again. Use a new key for other images.
    #[arg(long, value_name = "KEY", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub idempotency_key: Option<String>,
    /// End when the images are `accepted`, or when all receivers have `received` them. If that takes longer than
    /// --timeout, the exit code is 17.
    #[arg(long, value_enum, default_value_t = WaitFor::Accepted, value_name = "FOR", hide_possible_values = true)]
    pub wait: WaitFor,
    /// Print one JSON object for each image. `path` is the local file, and `relative_path` the image's path.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub watching: WatchArguments,
    /// Split standard input (JPEG, PNG or multipart MJPEG) into frames, named frame-000000001.jpg and so on; --name
    /// replaces `frame`. A frame that is damaged or finds no space is reported and skipped. After Ctrl-C, it reads for
    /// up to 2 s more, and waits for the frames under way. The first failure decides the exit code.
    #[arg(long, conflicts_with_all = ["watch", "wait", "sidecar", "labels_from_path", "recursive", "hidden", "include", "exclude"])]
    #[arg(help_heading = "Choosing files")]
    pub frames: bool,
    /// File name that receivers see, for a single image [default: that of the file; for standard input `image`]
    #[arg(long, value_name = "FILE_NAME", help_heading = "Names and labels")]
    pub name: Option<String>,
    /// Send at most this many bytes a second, such as 500K or 2M.
    #[arg(long, value_name = "SIZE", value_parser = parse_rate, help_heading = "Transfer")]
    pub limit_rate: Option<u64>,
    /// How many images to send at the same time. They still arrive in order [default: 32, or up to 128 small ones]
    #[arg(long, value_name = "N", help_heading = "Transfer")]
    in_flight: Option<usize>,
    /// Send only to receivers with this public key (age1...), and remember it. Without it, this machine trusts the
    /// first public key that it sees for each receiver.
    #[arg(long, value_delimiter = ',', value_name = "KEY,...", value_parser = parse_receiver_key)]
    #[arg(help_heading = "Transfer")]
    pub receiver_key: Vec<String>,
    #[command(flatten)]
    pub nodes: Nodes,
}

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Watching a directory")]
pub struct WatchArguments {
    /// Keep sending the files that appear in the directory, each exactly once. While the cluster is down or full, files
    /// wait there.
    #[arg(long, conflicts_with_all = ["name", "idempotency_key", "wait"])]
    pub watch: bool,
    /// Delete each file once it is accepted.
    #[arg(long, requires = "watch")]
    pub remove: bool,
    /// Move each file to this directory once it is accepted. It keeps its path, and gets a number if that is taken.
    #[arg(long, requires = "watch", conflicts_with = "remove", value_name = "DIR")]
    pub move_to: Option<PathBuf>,
    /// Delete or move a file only when it has not changed for this long [default: 15m, and at least ten times --settle,
    /// where writers cannot be seen, as on network shares, FUSE and overlayfs; elsewhere no wait]
    #[arg(long, requires = "watch", value_name = "DURATION", value_parser = parse_wait)]
    pub remove_after: Option<Duration>,
    /// Send a file again if the journal does not prove that these receivers got it, so that it can be removed.
    #[arg(long, requires = "watch")]
    pub resend_unproven: bool,
    /// Also send a JPEG, PNG, BMP or TIFF that is cut short, for a camera that writes faulty files.
    // It does not require --watch, or the variable would break every other `send`.
    #[arg(long, env = "HELIO_ALLOW_TRUNCATED", value_parser = parse_switch)]
    pub allow_truncated: bool,
    /// Treat the directory as a share that may show a file's old length for this long. Files wait that much longer.
    /// Give 0 for a local directory that other machines write to [default: 5m on an rclone mount, 20s on sshfs, else 0]
    #[arg(long, requires = "watch", value_name = "DURATION", value_parser = parse_wait)]
    pub cache_time: Option<Duration>,
    /// A file is complete when it has not changed for this long.
    #[arg(long, requires = "watch", default_value = "5s", value_name = "TIME", value_parser = parse_pause)]
    pub settle: Duration,
    /// Time between two scans of all files [default: 5s, or longer if that keeps scanning below 1 % of a CPU]
    #[arg(long, requires = "watch", value_name = "TIME", value_parser = parse_pause)]
    pub scan_every: Option<Duration>,
    /// Directory for the journal, which records what was sent [default: one in ~/.local/state/heliograph/watch]
    #[arg(long, requires = "watch", value_name = "DIR")]
    pub journal: Option<PathBuf>,
    /// File for Prometheus metrics, such as the backlog [default: metrics.prom beside the journal]
    #[arg(long, requires = "watch", value_name = "FILE")]
    pub metrics_file: Option<PathBuf>,
}

impl SendArguments {
    /// As `watch::Settings::in_flight`.
    pub fn in_flight(&self) -> usize {
        self.in_flight.map_or(0, |limit| limit.max(1))
    }

    pub(super) fn request(&self) -> InputOptions<'_> {
        InputOptions {
            files: &self.files,
            name: self.name.as_deref(),
            recursive: self.recursive,
            hidden: self.hidden,
            include: &self.include,
            exclude: &self.exclude,
            labels_from_path: self.labels_from_path.as_ref(),
            sidecar: self.sidecar.is_some(),
            sidecar_fields: self.sidecar_fields.as_ref(),
        }
    }

    /// As `connect`, at the cluster that knows the receivers.
    pub fn connect_for_receivers(&self, options: Options) -> Result<Sender, ClientError> {
        let sender = self.connect(options)?;
        sender.choose_cluster(&self.to)?;
        Ok(sender)
    }

    /// Connects the sender that these arguments describe.
    pub fn connect(&self, mut options: Options) -> Result<Sender, ClientError> {
        options.seals.pinned.clone_from(&self.receiver_key);
        let own = options.key.as_ref().and_then(|key| Some(key.load().ok()?.name()?.to_owned()));
        let name = self.from.clone().or(own).unwrap_or_else(|| "helio".to_owned());
        let sender = Sender::connect(options, &name)?;
        if let Some(rate) = self.limit_rate {
            sender.limit_rate(rate);
        }
        Ok(sender)
    }
}

fn parse_rate(text: &str) -> Result<u64, String> {
    let rate = proto::units::size(text.strip_suffix("/s").unwrap_or(text))?;
    if rate < RATE_MIN {
        Err(format!("at least {}K are needed; a plain number counts bytes", RATE_MIN >> 10))
    } else {
        Ok(rate)
    }
}

fn parse_switch(text: &str) -> Result<bool, &'static str> {
    match text {
        "1" | "true" => Ok(true),
        "" | "0" | "false" => Ok(false),
        _ => Err("set HELIO_ALLOW_TRUNCATED to 1 or 0"),
    }
}

fn parse_pause(text: &str) -> Result<Duration, String> {
    let time = proto::units::duration(text, proto::units::SECONDS)?;
    let is_fit = Settings::PAUSES.contains(&time);
    if is_fit { Ok(time) } else { Err("it must be between 50ms and 1d".to_owned()) }
}

fn parse_wait(text: &str) -> Result<Duration, String> {
    let time = proto::units::duration(text, proto::units::SECONDS)?;
    if Settings::WAITS.contains(&time) { Ok(time) } else { Err("it must be at most 365d".to_owned()) }
}

/// Parses a receiver's public key. It may come from a file that was saved on Windows, as with `$(cat FILE)`.
fn parse_receiver_key(text: &str) -> Result<String, Infallible> {
    Ok(heliograph::files::text_file::plain(text).trim().to_owned())
}
