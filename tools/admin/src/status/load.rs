//! A node's recent load, and the cluster's bottleneck, in JSON.

use heliograph::health::Bottleneck;
use proto::load::{DriveLoad, LoadCounters};
use serde_json::{Value, json};

/// Shares of the time go from 0 to 1. The numbers of images are means.
pub fn json_of_load(load: &LoadCounters) -> Value {
    let share = |us| rounded(load.share(us).min(1.0));
    let per_second = |count| load.per_second(count).round() as u64;
    let drive = |drive: &DriveLoad| {
        json!({
            "path": drive.path,
            "busy": share(drive.busy_us),
            "written_bytes_per_second": per_second(drive.write_bytes),
            "read_bytes_per_second": per_second(drive.read_bytes),
            "write_us": drive.write_us.checked_div(drive.writes),
            "read_us": drive.read_us.checked_div(drive.reads),
        })
    };
    json!({
        "seconds": rounded(load.elapsed_us as f64 / 1e6),
        "cpus": rounded(load.share(load.cpu_us)),
        "cores_busy": Vec::from_iter(load.cores.iter().map(|core| share(core.busy_us()))),
        "drives": Vec::from_iter(load.drives.iter().map(drive)),
        "log_flush_us": load.log_flush_us.checked_div(load.log_flushes),
        "bytes_per_second": {
            "from_clients": per_second(load.bytes_from_clients), "to_clients": per_second(load.bytes_to_clients),
            "from_nodes": per_second(load.bytes_from_nodes), "to_nodes": per_second(load.bytes_to_nodes),
        },
        "images_under_way": {
            "uploading": rounded(load.share(load.uploading_us)),
            "storing": rounded(load.share(load.storing_us)),
            "committing": rounded(load.share(load.committing_us)),
        },
    })
}

pub fn json_of_bottleneck(bottleneck: &Bottleneck) -> Value {
    json!({
        "kind": bottleneck.kind(),
        "nodes": Vec::from_iter(bottleneck.nodes().iter().map(|node| node.0)),
        "reason": bottleneck.reason(),
        "remedy": bottleneck.remedy(),
    })
}

fn rounded(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}
