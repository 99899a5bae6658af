//! The metrics of a node's load: its cores, drives and traffic, and where its images wait.

use std::fmt;

use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use proto::load::{CoreLoad, DriveLoad, LoadCounters};

/// The labels of a series, and its value.
type Series = (Vec<(&'static str, String)>, f64);

/// Writes the counters since the node's start.
pub fn encode(page: &mut DescriptorEncoder<'_>, load: &LoadCounters) -> fmt::Result {
    cores(page, load)?;
    drives(page, load)?;
    let peers = |clients, nodes| labelled("peer", [("clients", clients as f64), ("nodes", nodes as f64)]);
    let help = "Bytes that the node has received from clients, which include its own gateway, and from nodes.";
    counters(page, "network_received_bytes", help, peers(load.bytes_from_clients, load.bytes_from_nodes))?;
    let help = "Bytes that the node has sent to clients and to nodes.";
    counters(page, "network_sent_bytes", help, peers(load.bytes_to_clients, load.bytes_to_nodes))?;
    let stages = [("uploading", load.uploading_us), ("storing", load.storing_us), ("committing", load.committing_us)];
    let help = "Time that images have waited to be accepted: for their sender's bytes (uploading), their copies (storing) \
                or the leader (committing). Its rate is their mean number. For an image above 1 MiB, or one sent alone, \
                storing includes the commit.";
    counters(page, "image_wait_seconds", help, labelled("stage", stages.map(|(stage, us)| (stage, seconds(us)))))
}

fn cores(page: &mut DescriptorEncoder<'_>, load: &LoadCounters) -> fmt::Result {
    let each = |time_us: fn(&CoreLoad) -> u64| {
        let series = |(number, core): (usize, &CoreLoad)| (vec![("core", number.to_string())], seconds(time_us(core)));
        load.cores.iter().enumerate().map(series).collect()
    };
    let help = "Time in which a core had work. A rate near 1 means that it is full; take the maximum over the cores.";
    counters(page, "core_busy_seconds", help, each(CoreLoad::busy_us))?;
    let help = "The part of a core's busy time in which it waited for a CPU, or for its CPU quota.";
    counters(page, "core_starved_seconds", help, each(|core| core.runnable_us))?;
    counters(
        page,
        "cpu_seconds",
        "CPU time of the node's process, including its gateway.",
        single(seconds(load.cpu_us)),
    )
}

fn drives(page: &mut DescriptorEncoder<'_>, load: &LoadCounters) -> fmt::Result {
    type Getter = fn(&DriveLoad) -> f64;
    let all: [(&str, &str, Getter); 7] = [
        ("drive_busy_seconds", "Time in which a drive had a read or write of images under way.", |drive| {
            seconds(drive.busy_us)
        }),
        ("drive_writes", "Durable writes of images to a drive.", |drive| drive.writes as f64),
        ("drive_written_bytes", "Bytes of those writes.", |drive| drive.write_bytes as f64),
        ("drive_write_seconds", "Time of the writes to a drive, including the node's own queue.", |drive| {
            seconds(drive.write_us)
        }),
        ("drive_reads", "Reads of images from a drive.", |drive| drive.reads as f64),
        ("drive_read_bytes", "Bytes of those reads.", |drive| drive.read_bytes as f64),
        ("drive_read_seconds", "Time of the reads from a drive, including the node's own queue.", |drive| {
            seconds(drive.read_us)
        }),
    ];
    for (name, help, value) in all {
        counters(
            page,
            name,
            help,
            load.drives.iter().map(|drive| (vec![("path", drive.path.clone())], value(drive))).collect(),
        )?;
    }
    counters(page, "log_flushes", "Durable writes to the log.", single(load.log_flushes as f64))?;
    counters(page, "log_flush_seconds", "Time of the durable writes to the log.", single(seconds(load.log_flush_us)))
}

fn counters(page: &mut DescriptorEncoder<'_>, name: &str, help: &str, series: Vec<Series>) -> fmt::Result {
    let mut metric = page.encode_descriptor(name, help, None, MetricType::Counter)?;
    for (labels, value) in series {
        if labels.is_empty() {
            metric.encode_counter::<NoLabelSet, f64, u64>(&value, None)?;
        } else {
            metric.encode_family(&labels)?.encode_counter::<NoLabelSet, f64, u64>(&value, None)?;
        }
    }
    Ok(())
}

fn single(value: f64) -> Vec<Series> {
    vec![(Vec::new(), value)]
}

fn labelled(label: &'static str, values: impl IntoIterator<Item = (&'static str, f64)>) -> Vec<Series> {
    values.into_iter().map(|(text, value)| (vec![(label, text.to_owned())], value)).collect()
}

fn seconds(us: u64) -> f64 {
    us as f64 / 1e6
}
