//! What happens when no file descriptor is left. Runs in a child process with a low limit, since other tests run in
//! this one.

#![allow(clippy::unwrap_used)]

use std::fs::{self, File};
use std::process::Command;

use logic::image::store::layout::FILE_BYTES;
use logic::io::events::{DiskError, FileId, SegmentId, SnapshotFile};
use proto::ids::{CoreId, LogIndex, NodeId};

use crate::buffers::BufferPool;
use crate::chunk_files::ChunkFiles;
use crate::descriptors;
use crate::dir::DataDir;
use crate::log_device::{FlushMethod, LogDevice};
use crate::log_files::LogFiles;
use crate::snapshot_files::SnapshotFiles;
use crate::test_dir::test_dir;

/// Set in the child.
const LOW: &str = "DISK_TEST_LOW_LIMIT";
const TEST: &str = "no_descriptor_test::files_cannot_be_created_without_descriptors_and_can_once_some_are_free";
const LIMIT: u64 = 200;

#[test]
fn files_cannot_be_created_without_descriptors_and_can_once_some_are_free() {
    if std::env::var_os(LOW).is_some() {
        return under_low_limit();
    }
    // Sets the soft and the hard limit: a node raises the first to the second.
    let script = format!("ulimit -n {LIMIT} && exec \"$1\" --exact {TEST} --nocapture");
    let output = Command::new("sh")
        .args(["-c", &script, "sh"])
        .arg(std::env::current_exe().unwrap())
        .env(LOW, "1")
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && text.contains("1 passed"), "{text}");
}

fn under_low_limit() {
    assert_eq!(descriptors::raise().unwrap(), LIMIT);
    for method in [FlushMethod::Direct, FlushMethod::Mmap] {
        let temp = test_dir();
        let dir = DataDir::open(temp.path(), NodeId(1), 1, true).unwrap();
        let core_dir = dir.view().core_dir(CoreId(0));
        let count = |path| fs::read_dir(path).unwrap().count();
        let files = LogFiles::open(&dir).unwrap();
        executor::run("low", async {
            let device = LogDevice::start(method, files, 1 << 20).await.unwrap();
            let chunks = ChunkFiles::new(&dir, CoreId(0), BufferPool::new(0));
            let snapshots = SnapshotFiles::new(&dir);

            let mut taken = Vec::new();
            while let Ok(file) = File::open("/dev/null") {
                taken.push(file);
            }
            assert_eq!(chunks.create(FileId(1), 5).await.unwrap(), Err(DiskError::Refused));
            assert_eq!(device.prepare(SegmentId(1), Box::new([1; 512])).await.unwrap(), Err(DiskError::Refused));
            assert_eq!(
                snapshots.write(SnapshotFile::Root(LogIndex(5)), 0, vec![1; 512]).await.unwrap(),
                Err(DiskError::Refused)
            );
            taken.truncate(taken.len() - 20);
            assert_eq!((count(core_dir.clone()), dir.view().segments().unwrap().len()), (0, 0));

            assert_eq!(chunks.create(FileId(1), 5).await.unwrap(), Ok(()));
            assert_eq!(device.prepare(SegmentId(1), Box::new([1; 512])).await.unwrap(), Ok(()));
            assert_eq!(snapshots.write(SnapshotFile::Root(LogIndex(5)), 0, vec![1; 512]).await.unwrap(), Ok(()));
            assert_eq!(snapshots.finish(SnapshotFile::Root(LogIndex(5))).await.unwrap(), Ok(()));
            assert_eq!(fs::metadata(dir.view().chunk_path(CoreId(0), FileId(1))).unwrap().len(), FILE_BYTES);
            chunks.close().await.unwrap();
            device.close().await.unwrap();
        })
        .unwrap();
    }
}
