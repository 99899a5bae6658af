//! `helio send --wait received`: waits until all receivers have the accepted images.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use admin::access::connect;
use admin::text::numbers::counted;
use heliograph::{Client, ClientError, Options, Receipt, Settled};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use proto::ids::ClusterId;
use proto::refusal::Refusal;
use proto::timelines::TimelinePosition;
use serde_json::json;
use watch::inputs::ImageName;

use super::arguments::SendArguments;
use super::report::with_name;
use crate::terminal::exit::{Cause, Failure};

/// Reports each image when all its receivers have it. Fails if that takes longer than `--timeout`; the images stay
/// accepted.
pub fn wait(
    arguments: &SendArguments,
    cluster: ClusterId,
    pasts: &[TimelinePosition],
    receipts: &[(ImageName, Receipt)],
) -> Result<(), Failure> {
    if receipts.is_empty() {
        return Ok(());
    }
    // In another cluster at the same address, nothing waits under these records, which would look like success.
    let mut client = Client::new(Options { cluster, ..connect::options(&arguments.nodes)? })?;
    let until = Instant::now() + Duration::from_secs(arguments.nodes.timeout);
    let bar = bar(arguments, receipts.len() as u64);
    let mut late = 0;
    let mut lost = 0;
    let mut checked = 0; // the connection on which the cluster last proved to have these receipts
    for (subject, receipt) in receipts {
        let left = until.saturating_duration_since(Instant::now());
        // If images are deleted, and the node then restarts or deletes very many more, it may no longer know whether
        // this one was received, unless every receiver retains it.
        let Settled { missing, deleted } = client.wait_settled(&receipt.records, left).map_err(|error| {
            let text = format!("{subject}: accepted, but it is not known whether it was received: {error}");
            Failure::new(Cause::Unreceived, text)
        })?;
        if checked != client.connections() {
            client.check_past(pasts).map_err(|error| match error {
                ClientError::Refused { refusal: Refusal::WrongCluster, .. } => {
                    let text =
                        "the cluster was restored from an older copy, which lacks accepted images: send them again";
                    Failure::new(Cause::Unreceived, text)
                }
                error => Failure::new(Cause::Unreceived, format!("it is not known what was received: {error}")),
            })?;
            checked = client.connections();
        }
        bar.inc(u64::from(missing == 0));
        if arguments.json {
            let image = receipt.image.to_string();
            let received = missing == 0 && deleted == 0;
            let line = json!({ "image": image, "received": received, "missing": missing, "deleted": deleted });
            say!("{}", with_name(line, subject));
        }
        bar.suspend(|| match missing {
            _ if deleted > 0 => {
                note!("helio: {subject}: accepted, and deleted before {} got it", counted(deleted.into(), "receiver"))
            }
            0 if arguments.json => {}
            0 => say!("{}: received", subject.brief()),
            _ => {
                note!("helio: {subject}: accepted, and {} did not receive it yet", counted(missing.into(), "receiver"))
            }
        });
        late += u64::from(missing > 0);
        lost += u64::from(deleted > 0);
    }
    bar.finish_and_clear();
    match late {
        0 if lost == 0 => Ok(()),
        _ if receipts.len() == 1 => Err(Failure::already_printed(Cause::Unreceived)),
        0 => Err(Failure::new(
            Cause::Unreceived,
            format!("{} accepted, and deleted before being received", counted(lost, "image")),
        )),
        _ => {
            let text =
                format!("{} accepted and not yet received: they still go to their receivers", counted(late, "image"));
            Err(Failure::new(Cause::Unreceived, text))
        }
    }
}

fn bar(arguments: &SendArguments, images: u64) -> ProgressBar {
    let is_shown = !arguments.json && std::io::stderr().is_terminal();
    let target = if is_shown { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
    let style = ProgressStyle::with_template("{bar:30} {pos} of {len} received").expect("the template is constant");
    ProgressBar::with_draw_target(Some(images), target).with_style(style)
}
