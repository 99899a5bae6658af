//! Prints the notices and the progress of `admin`'s operations on standard error.

use admin::error::one_line;
use admin::inboxes::{pages, retention, rules};
use admin::observer::{Notice, Observer, Task, TaskObserver};
use admin::text::local_time;
use admin::text::numbers::{counted, grouped};
use heliograph::{Client, Query};

use super::progress::ProgressMeter;

/// The observer that commands pass to `admin`.
pub struct Stderr;

impl Observer for Stderr {
    fn on_notice(&self, notice: Notice<'_>) {
        print(notice);
    }

    fn on_task(&self, task: Task, total: u64) -> Box<dyn TaskObserver> {
        Box::new(match task {
            Task::EraseImages => ProgressMeter::new(total, "image", "erased"),
            Task::EraseArchiveDays => ProgressMeter::new(total, "day", "of the archive done"),
            Task::Replay => ProgressMeter::new(total, "image", "replayed"),
            Task::Refill => ProgressMeter::new(total, "image", "checked"),
        })
    }
}

impl TaskObserver for ProgressMeter {
    fn on_progress(&mut self, done: u64) {
        self.show(done);
    }

    fn on_notice(&self, notice: Notice<'_>) {
        self.suspend(|| print(notice));
    }
}

pub fn print(notice: Notice<'_>) {
    match notice {
        Notice::Stalled { cause, time_left } => match time_left {
            Some(left) => note!("helio: {}; trying again for {} s", one_line(cause), left.as_secs_f64().ceil()),
            None => note!("helio: {}; trying again", one_line(cause)),
        },
        Notice::MinutesNotMonths { flag, text } => {
            note!("{flag} '{text}': m means minutes. For months, write days, as in 180d.")
        }
        Notice::TimeRanges { name, query } => print_time_ranges(name, query),
        Notice::RangeBeforeHistory { inbox, oldest } => note!(
            "{inbox}: the range begins before the oldest retained image, which was accepted {}.",
            local_time::format(oldest.as_millis())
        ),
        Notice::NothingRetained { inbox, is_history_off: false } => note!("{inbox}: no received image is retained."),
        Notice::NothingRetained { inbox, is_history_off: true } => {
            note!("{inbox}: no received image is retained. `helio register {inbox} --retain-for 7d` turns history on.")
        }
        Notice::SealedInbox { inbox } => note!(
            "{inbox}: sealing hides paths, labels, types and file times. Find sealed images with --since, --until \
             and --sender."
        ),
        Notice::SealedInArchive => note!(
            "The archive has sealed images, which hide their paths, labels, types and file times. Find those with \
             --since, --until, --sender and --image."
        ),
        Notice::UnseenLabel { key } => {
            note!("--latest: none of these pictures has the label {key}. If some should, check its spelling.")
        }
        Notice::UnreadableIndexFile { reason } => note!("{reason}"),
        Notice::ClusterLimits { limits } => note!(
            "Beyond {}, an inbox refuses new images, or deletes its oldest if it has --when-full drop-oldest.",
            rules::size_in_words(limits)
        ),
        Notice::DefaultRetention { retention } => {
            note!("An inbox without a retention of its own {}.", retention::text_of(Some(retention)))
        }
        Notice::DeletesNothing => note!("This change deletes no waiting image now."),
        Notice::DeletesWaiting { inbox, images, total } => {
            note!("{inbox}: this deletes {} of {} within 10 minutes.", grouped(images), counted(total, "waiting image"))
        }
        Notice::TtlDeletesRetained { inbox, images, total } => print_deletes_retained(inbox, "--ttl", images, total),
        Notice::RetentionDeletesRetained { inbox, images, total } => {
            print_deletes_retained(inbox, "the new retention", images, total)
        }
        Notice::LinkLeadsElsewhere { link } => {
            note!("link {link}: it leads to another cluster than the file says, and stays as it is.")
        }
        Notice::LinkUnreachable { link, cause } => {
            note!("link {link}: {}", one_line(cause));
            note!("Its images will wait here. If that cluster is new or refuses the key, use `helio link reset`.");
        }
        Notice::ReceiversUnchecked { link, cause } => {
            note!("link {link}: its receivers are registered unchecked: {cause}")
        }
        Notice::RemoteSealDiffers { receiver } => {
            note!("{receiver} has another public key there: `helio register {receiver}` fetches it.")
        }
        Notice::KeyStaysRevoked { subject } => {
            note!("{subject} stays revoked. Write `revoked = true` there, or a new cluster would admit it.")
        }
        Notice::RemovalDeletes { inbox, waiting, retained } => note!(
            "{inbox}: removing it deletes {} and {}.",
            counted(waiting, "waiting image"),
            counted(retained, "retained image")
        ),
        Notice::ToErase { name, images } => note!("{name}: {}", counted(images, "image")),
        Notice::SearchingAgain => {
            note!("Searching again, without the pictures whose later stage contradicts the filter.")
        }
        Notice::ContinuingInboxReplay { began } => note!(
            "Continuing the replay of {}, with the images that it found then. --restart gives it up.",
            local_time::format(began.as_millis())
        ),
        Notice::ContinuingArchiveReplay { began } => {
            note!("Continuing the replay of {}. --restart gives it up.", local_time::format(began.as_millis()))
        }
        Notice::OtherReplayUnfinished => note!(
            "Another replay to these receivers is unfinished, with other filters or another key. Images that fit \
             both arrive twice."
        ),
        Notice::ClusterRestored => note!("The cluster was restored since, so it is asked again about each image."),
        Notice::ReplayForgotten { images_at_risk } => note!(
            "The cluster has forgotten this replay. If it was killed during a step, up to {} may arrive twice.",
            counted(images_at_risk, "image")
        ),
        Notice::BypassesRoute { receiver } => {
            note!("{receiver}: a replay goes to this inbox alone, not through its route.")
        }
        Notice::FollowsRoute { receiver } => {
            note!("{receiver} is a route: images from an archive follow its rules, as new ones do.")
        }
        Notice::EmptyPlaces { inbox, places } => {
            note!("{inbox}: {} of these places have no image that fits.", grouped(places))
        }
        Notice::IncludesUnreceived { inbox, images } => note!(
            "{inbox}: this includes {} not received yet; --state received leaves those out.",
            counted(images, "image")
        ),
        Notice::SeveralStagesInInbox { inbox } => print_several_stages(inbox, "--sender or --place picks one"),
        Notice::SeveralStagesInArchive { archive } => print_several_stages(archive, "--latest sends only the last one"),
        Notice::CopiesLeftOut { name, images } => {
            note!("{name}: leaving out {} that earlier replays have made of these.", counted(images, "image"))
        }
        Notice::WaitingForSpace { cause } => note!("Waiting: {}", one_line(cause)),
        Notice::ImageSkipped { cause } => note!("{}", one_line(cause)),
        Notice::ImageRefused { object, cause } => note!("{object}: {cause}"),
        Notice::NotRefilled { pool, place, reason } => note!("{pool}, place {place}: not refilled: {reason}"),
    }
}

/// Shows how the times of a query were understood.
pub fn print_time_ranges(name: &str, query: &Query) {
    let ranges =
        [("accepted", query.since_ms, query.until_ms), ("modified", query.modified_since_ms, query.modified_until_ms)];
    for (what, since_ms, until_ms) in ranges {
        match (since_ms.map(local_time::format), until_ms.map(local_time::format)) {
            (Some(since), Some(until)) => note!("{name}: images {what} since {since} and before {until}."),
            (Some(since), None) => note!("{name}: images {what} since {since}."),
            (None, Some(until)) => note!("{name}: images {what} before {until}."),
            (None, None) => {}
        }
    }
}

/// Warns if the node has no leader. For commands that show what one node knows, and succeed without a leader.
pub fn warn_if_outdated(client: &mut Client) {
    if pages::is_outdated(client) {
        note!("helio: the node that answers has no leader, so this may be out of date; see `helio status`");
    }
}

fn print_deletes_retained(inbox: &str, limit: &str, images: u64, total: u64) {
    let total = counted(total, "retained image");
    note!("{inbox}: {limit} deletes up to {} of {total} within 10 minutes.", grouped(images));
}

fn print_several_stages(source: &str, remedy: &str) {
    note!("{source}: this includes several stages of one picture, and sends each as an image; {remedy}.");
}
