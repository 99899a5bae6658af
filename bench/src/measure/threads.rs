//! The CPU time of each thread of the nodes. The busiest thread bounds the rate, however many CPUs a machine has.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::ops::Add;

use serde_json::{Value, json};

use crate::report::numbers::{print_table, round, shown};

/// Threads with less than 1 / `LISTED_PARTS` of the total time share a row of the table.
const LISTED_PARTS: f64 = 200.0;

/// Nanoseconds that threads have run, by node and thread id.
#[derive(Clone, Debug, Default)]
pub struct ThreadTimes(BTreeMap<(usize, u32), ThreadTime>);

#[derive(Clone, Debug)]
struct ThreadTime {
    /// The thread's name. The kernel keeps 15 bytes, and an unnamed thread inherits its parent's name.
    name: String,
    nanoseconds: u64,
}

/// One thread's time for one image.
struct ThreadCost<'a> {
    node: usize,
    id: u32,
    name: &'a str,
    us: f64,
}

impl ThreadTimes {
    /// Reads the thread times of these processes, which are nodes 1, 2 and so on. Empty if the kernel does not count
    /// them.
    pub fn now(processes: &[u32]) -> ThreadTimes {
        let mut threads = BTreeMap::new();
        for (node, process) in (1..).zip(processes) {
            for task in fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten() {
                let read = || {
                    let id = task.file_name().to_str()?.parse().ok()?;
                    let name = fs::read_to_string(task.path().join("comm")).ok()?.trim().to_owned();
                    let times = fs::read_to_string(task.path().join("schedstat")).ok()?;
                    Some(((node, id), ThreadTime { name, nanoseconds: times.split(' ').next()?.parse().ok()? }))
                };
                threads.extend(read());
            }
        }
        ThreadTimes(threads)
    }

    /// The threads that have run since then. One that has ended meanwhile is missing.
    pub fn since(mut self, before: &ThreadTimes) -> ThreadTimes {
        self.0.retain(|key, thread| {
            let earlier = before.0.get(key).map_or(0, |thread| thread.nanoseconds);
            thread.nanoseconds = thread.nanoseconds.saturating_sub(earlier);
            thread.nanoseconds > 0
        });
        self
    }

    /// The microseconds of the busiest thread with this name. Its helper threads share the name.
    pub fn us_of(&self, name: &str) -> Option<f64> {
        self.costs(1.0).iter().find(|cost| cost.name == name).map(|cost| cost.us)
    }

    /// The microseconds of all threads.
    pub fn sum_us(&self) -> Option<f64> {
        self.costs(1.0).iter().map(|cost| cost.us).reduce(f64::add)
    }

    /// The microseconds of one node's threads with this name.
    pub fn sum_us_of(&self, node: usize, name: &str) -> Option<f64> {
        let costs = self.costs(1.0).into_iter().filter(|cost| cost.node == node && cost.name == name);
        costs.map(|cost| cost.us).reduce(f64::add)
    }

    /// Prints a table of the time per image, unless there are no threads.
    pub fn print(&self, title: &str, images: f64) {
        let costs = self.costs(images);
        let Some(busiest) = costs.first() else { return };
        let all_us: f64 = costs.iter().map(|cost| cost.us).sum();
        let (listed, others) = costs.split_at(costs.partition_point(|cost| cost.us * LISTED_PARTS >= all_us));
        let row = |cost: &ThreadCost<'_>| {
            vec![format!("n{} {}", cost.node, cost.name), cost.id.to_string(), format!("{:.1}", cost.us)]
        };
        let mut rows: Vec<_> = listed.iter().map(row).collect();
        if !others.is_empty() {
            let us: f64 = others.iter().map(|cost| cost.us).sum();
            rows.push(vec![format!("{} others", others.len()), "-".to_owned(), shown(Some(us), 1)]);
        }
        print_table(&[title, "id", "CPU us for each image"], rows);
        say!("the busiest thread bounds the rate at {:.0} images/s", 1e6 / busiest.us);
    }

    /// The time per image of all threads, as JSON.
    pub fn json(&self, images: f64) -> Value {
        let object = |cost: ThreadCost<'_>| json!({ "node": cost.node, "id": cost.id, "name": cost.name, "cpu_us": round(cost.us) });
        self.costs(images).into_iter().map(object).collect()
    }

    /// The time per image of each thread, the busiest first.
    fn costs(&self, images: f64) -> Vec<ThreadCost<'_>> {
        let mut threads = Vec::from_iter(&self.0);
        threads.sort_by_key(|(_, thread)| Reverse(thread.nanoseconds));
        let costs = threads.into_iter().map(|(&(node, id), thread)| ThreadCost {
            node,
            id,
            name: &thread.name,
            us: thread.nanoseconds as f64 / 1e3 / images,
        });
        costs.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl ThreadTimes {
        /// From the node, name and microseconds of each.
        pub fn of_us(threads: &[(usize, &str, u64)]) -> ThreadTimes {
            let threads = (0..).zip(threads).map(|(id, &(node, name, us))| {
                ((node, id), ThreadTime { name: name.to_owned(), nanoseconds: us * 1000 })
            });
            ThreadTimes(threads.collect())
        }
    }

    #[test]
    fn threads_of_one_name_stay_apart_and_count_only_their_new_time() {
        let threads = |times: &[(u32, u64)]| {
            let entry =
                |&(id, nanoseconds): &(u32, u64)| ((1, id), ThreadTime { name: "core".to_owned(), nanoseconds });
            ThreadTimes(times.iter().map(entry).collect())
        };
        let spent = threads(&[(7, 9000), (8, 500), (9, 6000)]).since(&threads(&[(6, 1), (7, 5000), (8, 500)]));
        let found: Vec<_> = spent.costs(2.0).iter().map(|cost| (cost.id, cost.us)).collect();
        assert_eq!(found, [(9, 3.0), (7, 2.0)]);
    }
}
