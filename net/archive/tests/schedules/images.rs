//! Numbered images, and what the commands do with them.

use archive::{Archive, Bytes, Damage, Day, Error, IndexRow, IndexSearch, ObjectName, VerifyFinding};
use proto::checksum::crc64;
use proto::description::{Description, Details};
use proto::ids::ClusterId;
use proto::query::Query;

/// 2026-03-01 at 00:00 UTC.
pub const START_MS: u64 = 1_772_323_200_000;
pub const DAY_SECONDS: u64 = 86_400;

pub type Image = (IndexRow, Bytes);

/// Accepted `number` seconds after the start. The number is also its place.
pub fn image_of(number: u64, description: Description, bytes: Bytes) -> Image {
    let id = format!("s1.{number}").parse().unwrap();
    let object = ObjectName::new(ClusterId(1), id, START_MS + number * 1000, crc64(&bytes), description.name());
    let length = bytes.len() as u64;
    (
        IndexRow {
            object,
            bytes: length,
            pool: "records".into(),
            place: number,
            sender: "camera".into(),
            description,
            original: None,
            records: None,
        },
        bytes,
    )
}

pub fn labelled(number: u64, labels: &[&str]) -> Image {
    image_of(number, Description::new("a.jpg", query(labels).details).unwrap(), format!("image {number}").into())
}

pub fn image(number: u64) -> Image {
    labelled(number, &[&format!("serial={number}"), &format!("lot={}", number % 3)])
}

pub fn images(numbers: impl IntoIterator<Item = u64>) -> Vec<Image> {
    numbers.into_iter().map(image).collect()
}

pub fn name(number: u64) -> ObjectName {
    image(number).0.object
}

pub fn first_day() -> Day {
    name(1).day()
}

pub fn query(labels: &[&str]) -> Query {
    let pairs = labels.iter().map(|label| label.split_once('=').unwrap());
    let mut query = Query::everywhere();
    query.details = pairs.fold(Details::default(), |all, (key, value)| all.with_worked_label(key, value).unwrap());
    query
}

pub fn numbers(rows: &[IndexRow]) -> Vec<u64> {
    rows.iter().map(|row| row.place).collect()
}

/// It must meet no damage.
pub fn rows_of(mut search: IndexSearch<'_>) -> Result<Vec<IndexRow>, Error> {
    let rows = search.next_rows(usize::MAX)?;
    assert_eq!(*search.damage(), Damage::new());
    Ok(rows)
}

pub fn find(archive: &Archive, query: &Query) -> Vec<IndexRow> {
    archive.search(query).and_then(rows_of).unwrap()
}

pub fn bytes_of(archive: &Archive, row: &IndexRow) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    archive.read(row, |piece| {
        bytes.extend_from_slice(piece);
        Ok::<(), Error>(())
    })?;
    Ok(bytes)
}

/// As `helio erase`, which learns of the images `under_way` from the cluster.
pub fn erase(archive: &Archive, label: &str, under_way: &[u64]) -> Result<(), Error> {
    let rows = rows_of(archive.search(&query(&[label]))?.with_erased())?;
    let mut names = Vec::from_iter(rows.iter().map(|row| row.object).chain(under_way.iter().copied().map(name)));
    names.sort();
    names.dedup();
    archive.list_as_erased(&names)?;
    for day in archive.unfinished_days()? {
        assert_eq!(archive.finish_erasures(day)?, Damage::new());
    }
    Ok(())
}

/// As an archiver at its start.
pub fn sweep(archive: &Archive) -> Result<(), Error> {
    for day in archive.recently_erased_days()? {
        assert_eq!(archive.apply_erasures(day)?, Damage::new());
    }
    Ok(())
}

/// The number of intact images, and all else that a verification finds, sorted.
pub fn verify(archive: &Archive, query: &Query) -> (usize, Vec<String>) {
    let mut intact = 0;
    let mut faults = Vec::new();
    let damage = archive::verify(archive, query, &mut |finding| match finding {
        VerifyFinding::Intact(_) => intact += 1,
        VerifyFinding::Unreadable(Error::Damaged { name, .. }) => faults.push(format!("damaged {name}")),
        VerifyFinding::Unreadable(Error::Missing(name)) => faults.push(format!("missing {name}")),
        VerifyFinding::Unreadable(error) => faults.push(error.to_string()),
        VerifyFinding::Unindexed(name) => faults.push(format!("unindexed {name}")),
        VerifyFinding::Undeleted(name) => faults.push(format!("undeleted {name}")),
    });
    faults.extend(damage.unwrap().into_keys().map(|name| format!("damaged {name}")));
    faults.sort();
    (intact, faults)
}

pub fn first_hour() -> Query {
    let mut query = Query::everywhere();
    query.until_ms = Some(START_MS as i64 + 3_600_000);
    query
}
