//! The files of one node on a full filesystem.

use std::fs;
use std::io::Write;
use std::path::Path;

use disk::repair::lengthen;
use disk::{BufferPool, ChunkFiles, DataDir, FlushMethod, LogDevice, LogFiles};
use logic::io::events::{DiskError, DriveId, FileId, LogFile, LogWrite, SegmentId};
use proto::ids::{CoreId, NodeId};

/// Space for three segments of 1 MiB and the rounds, but not for a fourth, and for no chunk file.
pub const FILESYSTEM_BYTES: u64 = 4 << 20;

pub fn run(path: &Path) {
    for method in [FlushMethod::Direct, FlushMethod::Mmap] {
        let path = path.join(method.to_string());
        let dir = DataDir::open(&path, NodeId(1), 1, true).unwrap();
        let files = LogFiles::open(&dir).unwrap();
        executor::run("full", async {
            let device = LogDevice::start(method, files, 1 << 20).await.unwrap();
            let chunks = ChunkFiles::new(&dir, CoreId(0), BufferPool::new(0));
            assert_eq!(chunks.create(FileId(1), 5).await.unwrap(), Err(DiskError::NoSpace));
            let mut made = 0;
            while device.prepare(SegmentId(made + 1), Box::new([1; 512])).await.unwrap().is_ok() {
                made += 1;
            }
            assert_eq!(made, 3);
            assert_eq!(dir.view().segments().unwrap().len(), 3);
            assert_eq!(fs::read_dir(dir.view().log_dir()).unwrap().count(), 4, "three segments and the rounds");
            assert_eq!(fs::read_dir(dir.view().core_dir(CoreId(0))).unwrap().count(), 0);
            // Preallocated space can still be written.
            let write = LogWrite { file: LogFile::Segment(SegmentId(3)), offset: 512, bytes: vec![7; 100_000] };
            device.flush(vec![write]).await.unwrap();
            assert_eq!(device.read(SegmentId(3), 512, 100_000).await.unwrap(), vec![7; 100_000]);
            assert!(chunks.free_space(DriveId(0)).await.unwrap().free_bytes < 1 << 20);
            chunks.close().await.unwrap();
            device.close().await.unwrap();
        })
        .unwrap();
        drop(dir);
        // A directory still opens when the disk is full to the last byte. A file that cannot get its length back takes
        // no space.
        let chunk_file = path.join("core-0/0000000000000001.chk");
        let segment = path.join("log/0000000000000003.seg");
        fs::write(&chunk_file, [0; 5_000]).unwrap();
        let mut ballast = fs::File::create(path.join("log/ballast")).unwrap();
        while ballast.write(&[1; 100]).is_ok_and(|written| written > 0) {}
        let dir = DataDir::open(&path, NodeId(1), 1, false).unwrap();
        let found = ChunkFiles::load(&dir, CoreId(0)).unwrap().next().unwrap().unwrap();
        ChunkFiles::repair(&dir, CoreId(0), &found.index).unwrap_err();
        let mut file = fs::File::options().append(true).open(&segment).unwrap();
        lengthen(&mut file, |file| file.write_all(&[0; 1 << 20])).unwrap_err();
        assert_eq!([&chunk_file, &segment].map(|path| fs::metadata(path).unwrap().len()), [5_000, 1 << 20]);
        drop(dir);
        fs::remove_dir_all(&path).unwrap();
    }
}
