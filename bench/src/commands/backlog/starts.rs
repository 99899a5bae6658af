//! How long a node takes to start after `kill -9`, and how much of its closed chunk files it reads for that.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::time::{Duration, Instant};

use cluster::Cluster;
use disk::chunk_file_header::ChunkFileHeader;
use proto::client::NodeStatus;
use proto::limits::SECTOR_BYTES;
use rustix::fs::{Advice, fadvise};

use crate::failure::{BenchError, failed};
use crate::report::numbers::{print_table, shown};

const TIMEOUT: Duration = Duration::from_secs(600);

/// Kills all nodes, and starts them one after the other.
pub fn measure(cluster: &mut Cluster) -> Result<(), BenchError> {
    cluster.kill_together(&cluster.numbers()).map_err(failed("killing"))?;
    let mut rows = Vec::new();
    for number in cluster.numbers() {
        let closed = cluster.drive_paths(number).iter().map(|path| cache_all_but_closed(path)).sum::<io::Result<u64>>();
        let closed = closed.map_err(failed("a data directory"))?;
        let began = Instant::now();
        cluster.start_node(number).map_err(failed("starting"))?;
        let seconds_until = |holds: &dyn Fn(&NodeStatus) -> bool| {
            while !cluster.status(number).is_ok_and(|status| holds(&status)) {
                if began.elapsed() > TIMEOUT {
                    return Err(BenchError::Check(format!(
                        "node {number} does not start: {}",
                        cluster.log_tail(number, 3)
                    )));
                }
                std::thread::sleep(Duration::from_millis(10));
            }
            Ok(format!("{:.2}", began.elapsed().as_secs_f64()))
        };
        let answers = seconds_until(&|_| true)?;
        let serves = seconds_until(&|status| {
            let stored = status.stored.iter().find(|(node, _)| node.0 == number).map_or(0, |(_, images)| *images);
            status.cores.iter().map(|core| core.images).sum::<u64>() >= stored
        })?;
        let read = crate::measure::load::figure(cluster.process(number).id(), "io", "read_bytes:");
        // A file system without a device counts no reads.
        let share = shown(if read > 0 { Some(read as f64 * 100.0 / closed as f64) } else { None }, 2);
        rows.push(vec![number.to_string(), answers, serves, (closed >> 20).to_string(), share]);
    }
    let head = ["after kill -9, node", "answers, s", "has all images, s", "closed files, MB", "read of them, %"];
    print_table(&head, rows);
    cluster.wait_ready(TIMEOUT).map(drop).map_err(failed("starting"))
}

/// Loads all other files into the page cache, so that a start reads only closed chunk files from the device. Returns
/// the size of those.
fn cache_all_but_closed(path: &Path) -> io::Result<u64> {
    if path.is_dir() {
        return fs::read_dir(path)?.map(|entry| cache_all_but_closed(&entry?.path())).sum();
    }
    let mut file = File::open(path)?;
    let mut sector = [0; SECTOR_BYTES];
    if file.read_exact(&mut sector).is_ok() && ChunkFileHeader::decode(&sector).is_ok_and(|header| !header.is_open) {
        fadvise(&file, 0, None, Advice::DontNeed)?;
        return Ok(file.metadata()?.len());
    }
    io::copy(&mut file, &mut io::sink()).map(|_| 0)
}
