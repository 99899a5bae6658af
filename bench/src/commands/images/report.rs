//! The results of `bench images`: as text, JSON, a page, and an interval log.

use cluster::Shape;
use serde_json::{Value, json};

use super::arguments::ImagesArguments;
use super::counts::KernelCounters;
use super::machine::{Ceilings, PhysicalCosts};
use crate::measure::interval_log;
use crate::measure::leader::LeaderCost;
use crate::measure::period::Period;
use crate::measure::search::RateSearch;
use crate::measure::threads::ThreadTimes;
use crate::measure::timeline::{COLUMNS, Series, SeriesRecord};
use crate::report::chart::LineStyle;
use crate::report::numbers::{at_us, name_of, print_table, round, shown};
use crate::report::{page, shape};
use crate::traffic::audit::DeliveryAudit;
use crate::traffic::stream::StreamMode;

/// Hops between processes that a small image waits for: sender, ingest, holder, leader, follower, leader, ingest,
/// sender.
const HOPS: f64 = 7.0;
/// Copies of each image, by default.
const COPIES: f64 = 2.0;
/// What JSON calls the figures of `KernelCounters::each`.
const COST_KEYS: [&str; 5] = ["node_cpu_us", "client_cpu_us", "disk_writes", "disk_flushes", "packets"];

pub struct ImagesReport<'a> {
    pub arguments: &'a ImagesArguments,
    pub shape: Shape,
    pub mean: usize,
    /// Only for started nodes, in a plain run with both ends.
    pub costs: Option<PhysicalCosts>,
    pub steps: Vec<ImagesStep>,
    pub search: Option<RateSearch>,
}

pub struct ImagesStep {
    pub period: Period,
    pub audit: DeliveryAudit,
    /// Whether senders that ran alone have ended early, at the limit of waiting images.
    pub has_filled_backlog: bool,
    /// For a running cluster, only the client's counter.
    pub spent: KernelCounters,
    pub threads: ThreadTimes,
    pub leader: Option<LeaderCost>,
    /// The nodes' system calls for each image.
    pub system_calls: Option<f64>,
    pub ceilings: Option<Ceilings>,
}

/// The images that passed in a period: a backlog, and those that were accepted.
pub fn images_in(period: &Period) -> f64 {
    let counted = [Series::Received, Series::Accepted].into_iter().filter_map(|series| period.of(series));
    counted.map(|record| record.latencies.len()).sum::<u64>().max(1) as f64
}

impl AsRef<Period> for ImagesStep {
    fn as_ref(&self) -> &Period {
        &self.period
    }
}

impl ImagesStep {
    /// The figures of `KernelCounters::each` that were measured.
    fn measured_costs(&self) -> [Option<f64>; 5] {
        let KernelCounters { cpu_ticks, client_ticks, writes, packets, .. } = self.spent;
        // A disk without a volatile cache counts writes, and really has no flushes.
        let is_measured = [cpu_ticks > 0, client_ticks > 0, writes > 0, writes > 0, packets > 0];
        let has_images = !self.period.main().latencies.is_empty();
        let costs = self.spent.each(images_in(&self.period));
        std::array::from_fn(|index| (is_measured[index] && has_images).then_some(costs[index]))
    }

    /// The part of the disk's limit that all copies of the images take.
    fn disk_share(&self, costs: PhysicalCosts) -> f64 {
        COPIES * self.period.main().mb_per_second() / costs.disk_mb_per_second.max(1e-9)
    }

    fn remarks(&self) -> Vec<String> {
        let pace = self.period.pace;
        let main = self.period.main();
        let seconds = main.lasted.as_secs_f64();
        let mut remarks = vec![format!("{pace}: audit of every image: {}", self.audit.cell())];
        if main.series == Series::Received {
            remarks.push(format!("{pace}: the backlog of {} images took {seconds:.2} s", main.latencies.len()));
        }
        if self.has_filled_backlog {
            remarks
                .push(format!("{pace}: ended after {seconds:.2} s, at the limit of waiting images: raise --backlog"));
        }
        remarks.extend(self.period.remarks());
        remarks
    }

    fn json(&self, costs: Option<PhysicalCosts>) -> Value {
        let images = images_in(&self.period);
        let main = self.period.main();
        let [cpu, client, writes, flushes, packets] = self.spent.each(images).map(round);
        // Programs rely on these fields being numbers.
        // So `unmeasured` lists the costs that could not be measured. Latencies with a `count` of 0 also stay
        // numbers, and every other unmeasured figure is null.
        let measured = COST_KEYS.into_iter().zip(self.measured_costs());
        let unmeasured = Vec::from_iter(measured.filter(|(_, cost)| cost.is_none()).map(|(key, _)| key));
        let share = |share: f64| (share * 1e3).round() / 1e3;
        let mut object = json!({
            "images_per_second": round(main.per_second()), "mb_per_second": round(main.mb_per_second()),
            "ratio_to_baseline": costs.map(|costs| round(at_us(&main.latencies, 50.0) / least_us(costs).max(1e-9))),
            "each": {
                "node_cpu_us": cpu, "client_cpu_us": client, "disk_writes": writes, "disk_flushes": flushes,
                "packets": packets, "node_system_calls": self.system_calls, "node_threads": self.threads.json(images),
            },
            "unmeasured": unmeasured, "audit": self.audit.json(), "leader": self.leader.map(LeaderCost::json),
            "ceiling_per_second": self.ceilings.map(|ceilings| round(ceilings.written)),
            "ceiling_share": self.ceilings.map(|ceilings| share(main.per_second() / ceilings.written)),
            "fresh_ceiling_per_second": self.ceilings.and_then(|ceilings| ceilings.fresh).map(round),
            "disk_share": costs.map(|costs| share(self.disk_share(costs))), "ended_early": self.has_filled_backlog,
        });
        for series in [Series::Accepted, Series::Delivered, Series::Received] {
            let record = self.period.of(series);
            object[name_of(&series)] = record.map_or_else(|| SeriesRecord::new(series).json(), SeriesRecord::json);
        }
        self.period.add_to_json(&mut object);
        object
    }
}

impl ImagesReport<'_> {
    pub fn print(&self) {
        shape::print(self.shape);
        say!("{}; latencies in milliseconds", self.title());
        print_table(&head(), self.rows());
        if self.arguments.nodes.is_empty() && self.search.is_none() {
            self.print_costs();
        }
        for step in self.steps.iter().filter(|_| self.search.is_none()) {
            step.threads.print(&format!("threads, {}", step.period.pace), images_in(&step.period));
            if let Some(cost) = step.leader {
                cost.print();
            }
        }
        say!("{}", self.remarks().join("\n"));
    }

    pub fn json(&self) -> Value {
        let ImagesArguments { senders, receivers, rate, mode, protocol, nodes, .. } = self.arguments;
        let baseline = self.costs.map(|costs| {
            json!({
                "image_write_us": round(costs.image_write), "log_write_us": round(costs.log_write),
                "hop_us": round(costs.hop), "bare_model_us": round(costs.model),
                "disk_mb_per_second": round(costs.disk_mb_per_second),
            })
        });
        json!({
            "mean_bytes": self.mean, "senders": senders, "receivers": receivers, "rate": rate, "mode": name_of(mode),
            "protocol": name_of(protocol), "started_nodes": nodes.is_empty(), "baseline": baseline,
            "steps": Value::from_iter(self.steps.iter().map(|step| step.json(self.costs))),
            "search": self.search.as_ref().map(RateSearch::json),
        })
    }

    pub fn html(&self) -> String {
        let curves = self.steps.iter().enumerate().flat_map(|(color, step)| {
            step.period.series.iter().enumerate().map(move |(index, record)| {
                let label = format!("{}, {}", step.period.pace, name_of(&record.series));
                (LineStyle { label, color, is_dashed: index > 0 }, &record.latencies)
            })
        });
        let mut remarks = vec![format!("latencies in milliseconds; shape: {}", self.shape)];
        remarks.extend(self.remarks());
        page::html(&self.title(), &[page::percentile_chart(curves)], &head(), &self.rows(), &remarks)
    }

    pub fn interval_log(&self) -> String {
        interval_log::text(&Vec::from_iter(self.steps.iter().map(|step| &step.period)), &self.faults())
    }

    /// What the audits have found.
    pub fn faults(&self) -> Vec<String> {
        let bad = self.steps.iter().filter(|step| !step.audit.is_good());
        bad.map(|step| format!("{}: {}", step.period.pace, step.audit)).collect()
    }

    fn title(&self) -> String {
        let ends = match self.arguments.mode {
            StreamMode::Both => "",
            StreamMode::Send => ", senders alone",
            StreamMode::Receive => ", receivers alone",
            StreamMode::Drain => ", draining a backlog",
        };
        format!("images of {} bytes on average, protocol {}{ends}", self.mean, name_of(&self.arguments.protocol))
    }

    fn rows(&self) -> Vec<Vec<String>> {
        let rows = self.steps.iter().flat_map(|ImagesStep { period, .. }| {
            period.series.iter().map(|record| [vec![period.pace.to_string()], record.cells()].concat())
        });
        rows.collect()
    }

    fn print_costs(&self) {
        let head = [
            "for each image",
            "node CPU us",
            "s for 1 GB",
            "client CPU us",
            "disk writes",
            "flushes",
            "packets",
            "system calls",
            "own CPU",
            "others",
        ];
        let rows = self.steps.iter().map(|step| {
            let mut row = vec![step.period.pace.to_string()];
            let costs = step.measured_costs();
            row.extend(costs.map(|cost| shown(cost, 1)));
            row.insert(2, shown(costs[0].map(|us| us * 1e3 / self.mean as f64), 1));
            row.push(shown(step.system_calls, 1));
            row.extend([format!("{:.0}%", step.period.load.ours * 100.0), step.period.load.others_percent()]);
            row
        });
        print_table(&head, rows);
    }

    fn remarks(&self) -> Vec<String> {
        let mut remarks = self.costs.map(|costs| self.remarks_on_machine(costs)).unwrap_or_default();
        remarks.extend(self.steps.iter().flat_map(ImagesStep::remarks));
        remarks.extend(self.search.as_ref().map(RateSearch::text));
        remarks
    }

    fn remarks_on_machine(&self, costs: PhysicalCosts) -> Vec<String> {
        let PhysicalCosts { image_write, log_write, hop, disk_mb_per_second, .. } = costs;
        let mut remarks = vec![format!(
            "baseline: durable write of an image {image_write:.0} us, of the log {log_write:.0} us, one hop over \
             loopback {hop:.0} us"
        )];
        for ImagesStep { period, ceilings, .. } in &self.steps {
            let Some(Ceilings { written, fresh }) = *ceilings else { continue };
            let of = |ceiling: f64| format!("{:.0} % of", period.main().per_second() / ceiling * 100.0);
            let pace = period.pace;
            let share = of(written);
            remarks
                .push(format!("{pace}: {share} the ceiling, which only transfers and writes: {written:.0} images/s"));
            if let Some(fresh) = fresh {
                remarks.push(format!(
                    "and {} that on fresh blocks, as a history fills them: {fresh:.0} images/s",
                    of(fresh)
                ));
            }
        }
        let share = |step: &ImagesStep| format!("{:.0} % with {}", step.disk_share(costs) * 100.0, step.period.pace);
        let shares = Vec::from_iter(self.steps.iter().map(share)).join(", ");
        remarks.push(format!("the disk writes {disk_mb_per_second:.0} MB/s durably; {COPIES} copies take {shares}"));
        for step in self.steps.iter().filter(|step| step.period.pace.in_flight == 1) {
            let least = least_us(costs);
            let found = at_us(&step.period.main().latencies, 50.0);
            remarks.push(format!(
                "1 in flight: p50 {found:.0} us; image write + log write + {HOPS} hops take {least:.0} us"
            ));
        }
        remarks
    }
}

fn head() -> Vec<&'static str> {
    [&["load"][..], &COLUMNS].concat()
}

/// The lower bound of the latency: one durable write of the image, one of the log, and the hops.
fn least_us(costs: PhysicalCosts) -> f64 {
    costs.image_write + costs.log_write + HOPS * costs.hop
}
