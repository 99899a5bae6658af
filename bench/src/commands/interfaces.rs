//! `bench interfaces`: every way in and out, as a share of the Rust client's rate.
//!
//! A machine's speed drifts. So the Rust client has a turn after every few rows, and a row's share is taken of the mean
//! of the two turns around it.

use std::collections::BTreeSet;

use clap::{Args, ValueEnum, value_parser};
use serde_json::{Value, json};

use crate::failure::{BenchError, failed};
use crate::harness::programs;
use crate::harness::testbed::check_size;
use crate::measure::rounds;
use crate::report::numbers::{name_of, print_table};
use crate::report::spread::FigureSpread;
use crate::report::{progress, shape};
use crate::traffic::interfaces::arguments::SiteArguments;
use crate::traffic::interfaces::batch::Batch;
use crate::traffic::interfaces::{Interface, Interfaces};
use crate::values::TypedFlags;

/// Rows between two turns of the Rust client.
const ROWS_BETWEEN: usize = 4;
/// The default of `--in-flight` is the lower of these.
const IN_FLIGHT_MAX: usize = 64;
const IN_FLIGHT_BYTES_MAX: usize = 40 << 20;
/// The bounds of a turn, which keep it within the default limits of an inbox.
const TURN_IMAGES_MAX: u64 = 100_000;
const TURN_BYTES_MAX: u64 = 2 << 30;

/// `bench interfaces`. Starts three nodes with keys and history. Exit code 1 if an image was lost, changed, or
/// came twice.
#[derive(Args, Debug)]
pub struct InterfacesArguments {
    /// The rows to measure [default: all]
    #[arg(long, value_delimiter = ',', value_name = "ROW,...")]
    rows: Vec<Interface>,
    /// Sizes of the images.
    #[arg(long, value_delimiter = ',', default_value = "4K,256K,5M", value_name = "SIZE,...")]
    #[arg(value_parser = proto::units::size::<usize>)]
    size: Vec<usize>,
    /// Turns of each row, after those that warm up.
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = value_parser!(u16).range(1..=999))]
    turns: u16,
    /// About how long a turn takes; at most 30. It moves at most 100,000 images and 2 GiB.
    #[arg(long, default_value_t = 0.6, value_name = "SECONDS", value_parser = proto::units::seconds)]
    seconds: f64,
    /// Move this many images in each turn instead, and do not warm up.
    #[arg(long, value_name = "N", conflicts_with = "seconds")]
    #[arg(value_parser = value_parser!(u64).range(1..=TURN_IMAGES_MAX))]
    images: Option<u64>,
    /// Images in flight of the Rust client, HTTP and S3. Commands and modules keep their own default
    /// [default: 64, or 40 MiB]
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=512))]
    in_flight: Option<u16>,
    /// Leave out the turns of the Rust client, so that a profiler sees only the chosen rows.
    #[arg(long, requires = "rows")]
    no_share: bool,
    #[command(flatten)]
    site: SiteArguments,
}

/// The turns of one row at one size.
struct RowTurns {
    row: Interface,
    batch: Batch,
    rates: Vec<f64>,
    /// Of the Rust client's rate, for each turn.
    percents: Vec<f64>,
}

/// Measures and prints.
pub fn run(arguments: &InterfacesArguments) -> Result<(), BenchError> {
    arguments.check()?;
    let helio = programs::helio(arguments.site.helio.as_deref())?;
    let interpreters = arguments.site.interpreters()?;
    let mut rows = Vec::new();
    let mut not_run = Vec::new();
    for row in arguments.chosen_rows() {
        match row.check(&interpreters) {
            Ok(()) => rows.push(row),
            Err(why) => not_run.push((name_of(&row), why.to_string())),
        }
    }
    progress::stage("preparing the cluster");
    let mut interfaces = Interfaces::start(&helio, &arguments.site.dir, &interpreters, &rows)?;
    let shape = interfaces.site.testbed.shape;
    if !arguments.site.json {
        shape::print(shape);
        say!("medians of {} turns, and their range; every image was checked", arguments.turns);
        for (row, why) in &not_run {
            say!("not run: {row}: {why}");
        }
    }
    let mut results = Vec::new();
    for &size in &arguments.size {
        let measured = measure(arguments, &mut interfaces, &rows, size)?;
        if !arguments.site.json {
            print(size, &measured);
        }
        results.extend(measured.iter().map(RowTurns::json));
    }
    if arguments.site.json {
        let not_run = Value::from_iter(not_run.iter().map(|(row, why)| json!({ "row": row, "reason": why })));
        shape::print_json(shape, json!({ "turns": arguments.turns, "rows": results, "not_run": not_run }));
    }
    Ok(())
}

impl InterfacesArguments {
    pub fn refuse_unused(&self, typed: &TypedFlags<'_>) -> Result<(), BenchError> {
        let has_python = self.chosen_rows().into_iter().any(Interface::uses_python);
        let has_node = self.chosen_rows().into_iter().any(Interface::uses_node);
        typed.only_if(has_python, &["python"], "in these rows")?;
        typed.only_if(has_node, &["node"], "in these rows")?;
        typed.only_if(has_python || has_node, &["source"], "in these rows")
    }

    fn check(&self) -> Result<(), BenchError> {
        for &size in &self.size {
            check_size(size)?;
            if self.images.is_some_and(|images| images > images_max(size)) {
                return Err(
                    format!("--images: a turn moves at most {} images of {size} bytes", images_max(size)).into()
                );
            }
        }
        if self.seconds == 0.0 || self.seconds > 30.0 {
            return Err("--seconds is above 0, and at most 30: for a longer run, raise --turns".into());
        }
        Ok(())
    }

    /// In the order of the table, where the Rust client is first.
    fn chosen_rows(&self) -> BTreeSet<Interface> {
        let named = if self.rows.is_empty() { Interface::value_variants() } else { &self.rows };
        let mut rows = BTreeSet::from_iter(named.iter().copied());
        if !self.no_share {
            rows.insert(Interface::Rust);
        }
        rows
    }
}

fn images_max(size: usize) -> u64 {
    TURN_IMAGES_MAX.min(TURN_BYTES_MAX / size as u64)
}

fn measure(
    arguments: &InterfacesArguments,
    interfaces: &mut Interfaces,
    rows: &[Interface],
    size: usize,
) -> Result<Vec<RowTurns>, BenchError> {
    let mut all = warm_up(arguments, interfaces, rows, size)?;
    for turn in 1..=arguments.turns {
        let mut run = |row: &mut RowTurns| {
            progress::stage(format!("{size} bytes, turn {turn} of {}: {}", arguments.turns, name_of(&row.row)));
            let rate = rate_of(interfaces, row.row, &row.batch)?;
            row.rates.push(rate);
            Ok::<f64, BenchError>(rate)
        };
        if arguments.no_share {
            all.iter_mut().try_for_each(|row| run(row).map(drop))?;
            continue;
        }
        let (rust, others) = all.split_first_mut().expect("the Rust client is chosen");
        let mut before = run(rust)?;
        for group in others.chunks_mut(ROWS_BETWEEN) {
            let rates: Vec<f64> = group.iter_mut().map(&mut run).collect::<Result<_, _>>()?;
            let after = run(rust)?;
            for (row, rate) in group.iter_mut().zip(rates) {
                row.percents.push(100.0 * rate / before.midpoint(after));
            }
            before = after;
        }
    }
    Ok(all)
}

/// Chooses the images of each row's turns.
fn warm_up(
    arguments: &InterfacesArguments,
    interfaces: &mut Interfaces,
    rows: &[Interface],
    size: usize,
) -> Result<Vec<RowTurns>, BenchError> {
    let in_flight = arguments.in_flight.map_or((IN_FLIGHT_BYTES_MAX / size).clamp(1, IN_FLIGHT_MAX), usize::from);
    let first = Batch::new(size, images_max(size).min(in_flight as u64), in_flight);
    let mut count_max = images_max(size);
    let mut all: Vec<RowTurns> = Vec::new();
    for &row in rows {
        progress::stage(format!("{size} bytes, warming up: {}", name_of(&row)));
        let trial = |count| rate_of(interfaces, row, &first.with_count(count));
        let count = match (arguments.images, all.first()) {
            (Some(count), _) => count,
            // The archiver's start would fill a turn of few images.
            (None, Some(rust)) if row == Interface::Archive && rust.row == Interface::Rust => rust.batch.count,
            (None, _) => rounds::count_for(arguments.seconds, first.count..=count_max, trial)?,
        };
        if row == Interface::Rust {
            // A replay can be much faster, but its images must first be sent.
            count_max = count_max.min(2 * count);
        }
        all.push(RowTurns { row, batch: first.with_count(count), rates: Vec::new(), percents: Vec::new() });
    }
    Ok(all)
}

fn rate_of(interfaces: &mut Interfaces, row: Interface, batch: &Batch) -> Result<f64, BenchError> {
    interfaces.measure(row, batch).map_err(failed(&format!("{}, {} bytes", name_of(&row), batch.image_bytes())))
}

fn print(size: usize, rows: &[RowTurns]) {
    let cell = |values: &[f64]| FigureSpread::new(values.iter().copied()).map_or("-".to_owned(), |found| found.text(0));
    let cells =
        |row: &RowTurns| vec![name_of(&row.row), cell(&row.percents), cell(&row.rates), row.batch.count.to_string()];
    say!("");
    print_table(&[&format!("{size} bytes"), "% of rust", "images/s", "images a turn"], rows.iter().map(cells));
}

impl RowTurns {
    fn json(&self) -> Value {
        let spread = |values: &[f64]| FigureSpread::new(values.iter().copied()).map(FigureSpread::json);
        json!({
            "row": name_of(&self.row), "image_bytes": self.batch.image_bytes(), "images": self.batch.count,
            "images_per_second": spread(&self.rates), "percent_of_rust": spread(&self.percents),
        })
    }
}
