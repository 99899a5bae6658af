//! For `bench/archive.py`: adds the rows FIRST..END to an archive, in index files of ROWS each. A day has a million.
//! Their images are not stored. Every second row is a model's stage of the picture before it.

use std::ops::Range;
use std::thread;
use std::time::Duration;

use archive::{Archive, ArchiveLocation, ArchiveStore, Bytes, Error, IndexRow, ListedObject, NewObject, OpenMode};
use proto::checksum::crc64;
use proto::description::{Description, Details};
use proto::ids::{ClusterId, Fingerprint, ImageId, LogIndex};
use proto::query::FoundImage;
use proto::timelines::{Timeline, Timelines};

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

const START_MS: u64 = 1_735_689_600_000; // 2025-01-01
const DAY_MS: u64 = 86_400_000;
const DAY_ROWS: u64 = 1_000_000;
const THREADS: usize = 4;

struct WithoutImages(Box<dyn ArchiveStore>);

impl ArchiveStore for WithoutImages {
    fn put(&self, objects: &[NewObject]) -> Result<(), Error> {
        self.0.put(&Vec::from_iter(objects.iter().filter(|object| !object.name.starts_with("images/")).cloned()))
    }

    fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes, Error> {
        self.0.read(name, range)
    }

    fn size(&self, name: &str) -> Result<Option<u64>, Error> {
        self.0.size(name)
    }

    fn list(&self, folder: &str) -> Result<Vec<ListedObject>, Error> {
        self.0.list(folder)
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, Error> {
        self.0.folders(folder)
    }

    fn delete(&self, names: &[String]) -> Result<(), Error> {
        self.0.delete(names)
    }
}

fn main() -> Outcome<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [address, first, end, rows] = arguments.as_slice() else {
        return Err("usage: made_up_index ARCHIVE FIRST END ROWS".into());
    };
    let numbers = Vec::from_iter(first.parse::<u64>()?..end.parse()?);
    let files = Vec::from_iter(numbers.chunks(rows.parse::<usize>()?.max(1)));
    let store = ArchiveLocation::parse(address.as_ref())?.connect(OpenMode::Create, Duration::from_secs(60))?;
    let archive = &Archive::from_store(Box::new(WithoutImages(store)), address, OpenMode::Create)?;
    thread::scope(|scope| {
        let shares = files.chunks(files.len().div_ceil(THREADS).max(1));
        let writers = Vec::from_iter(shares.map(|share| scope.spawn(move || write(archive, share))));
        writers.into_iter().try_for_each(|writer| writer.join().map_err(|_| "a writer has panicked")?)
    })
}

fn write(archive: &Archive, files: &[&[u64]]) -> Outcome<()> {
    for numbers in files {
        archive.write(numbers.iter().map(|&number| Ok((row(number)?, Bytes::new()))).collect::<Outcome<_>>()?)?;
    }
    Ok(())
}

fn row(number: u64) -> Outcome<IndexRow> {
    let first = number - number % 2;
    let random = crc64(&first.to_le_bytes());
    let accepted_ms = |number| START_MS + number * DAY_MS / DAY_ROWS;
    let id =
        |number: u64| format!("s{}.{}", number % 16 + 1, number / 16 + 1).parse::<ImageId>().map_err(|_| "no such id");
    let camera = format!("camera-{}", first / 2 % 8);
    let name = format!("{first:09}.jpg");
    let mut details = Details::default()
        .with_path(&format!("{camera}/{name}"))?
        .with_modified_ns((accepted_ms(first) * 1_000_000 - random % 1_000_000_000) as i64)
        .with_content_type("image/jpeg")?
        .with_label("serial", &format!("SN{first:09}"))?
        .with_label("line", &(first / 4 % 4).to_string())?;
    if number > first {
        details = details
            .with_origin(&camera)?
            .with_label("input", &id(first)?.to_string())?
            .with_label("customer", &format!("customer-{}", random % 53))?
            .with_label("verdict", if random % 100 < 3 { "fail" } else { "pass" })?
            .with_label("score", &format!("0.{:04}", random % 9973))?;
    }
    // Leases and acknowledgements take records, too.
    let record = |number: u64| LogIndex(4 * number + crc64(&number.to_le_bytes()) % 4 + 1);
    let mut found = FoundImage::default();
    found.record = record(number);
    found.image = id(number)?;
    found.original = id(first)?;
    found.original_record = record(first);
    found.input = (number > first).then_some(record(first));
    found.fingerprint = Fingerprint { length: 200_000 + random % 100_003, checksum: random };
    found.sender = if number > first { "detect".to_owned() } else { camera };
    found.description = Description::new(&name, details)?;
    found.accepted_ms = accepted_ms(number);
    let timeline = Timeline { id: u64::MAX / 53, start: LogIndex(1), end: LogIndex(0) };
    let row = IndexRow::from_found(ClusterId(u128::MAX / 47), &found)
        .with_timelines(&Timelines::new(vec![timeline], found.record));
    Ok(IndexRow { pool: "records".to_owned(), place: number + 1, ..row })
}
